"""The folder in which a session was created, and what is known about its strategies' files on that host.

Only the host that created the session has this record; an invitation does not include it.
"""

from __future__ import annotations

import contextlib
import errno
import hashlib
import json
import os
from collections.abc import Iterable, Iterator
from pathlib import Path
from typing import Final

import msgspec

from core.runtime.project.manifest import read_manifest
from net.bounded import MIB, LimitError, read_bytes
from net.storage.files import PRIVATE, replace_file

_FILE: Final = "strategy-origin.json"
_BYTES_MAX: Final = 64 * MIB
_PATH_VARIABLES: Final = ("TRADETUI_HOME", "SSL_CERT_FILE", "NUMBA_CACHE_DIR", "TMPDIR")
_PATH_LIST_VARIABLES: Final = ("PYTHONPATH", "SSL_CERT_DIR")


class Origin(msgspec.Struct, frozen=True, kw_only=True):
    working_directory: str = ""
    in_place: tuple[str, ...] = ()
    unused: tuple[str, ...] = ()
    """The copied data files that the trial did not use."""
    linked: dict[str, str] = {}
    """The SHA-256 of each secret that the copy links to, by its path in the copy. The manifest would reveal these
    digests to other hosts, which could then guess a short password."""


def write_origin(session: Path, *, in_place: Iterable[str], unused: Iterable[str]) -> None:
    """Write the record into the directory `session`, which already has its copy. Raises OSError."""
    origin = Origin(
        working_directory=os.getcwd(),
        in_place=tuple(in_place),
        unused=tuple(unused),
        linked={name: _digest(link) for name, link in _links(session).items()},
    )
    # Unlike msgspec, `json` can store a path that is not valid UTF-8.
    replace_file(session / _FILE, json.dumps(msgspec.structs.asdict(origin), indent=1).encode() + b"\n", mode=PRIVATE)


def read_origin(session: Path) -> Origin:
    """Return the record, which is empty on other hosts and for releases up to 0.5. Raises OSError if it is damaged."""
    try:
        return msgspec.convert(json.loads(read_bytes(session / _FILE, _BYTES_MAX)), Origin)
    except FileNotFoundError:
        return Origin()
    except (ValueError, msgspec.MsgspecError, LimitError) as error:
        raise OSError(errno.EINVAL, "the file is damaged; restore or delete it", str(session / _FILE)) from error


def changed_links_notice(session: Path) -> str:
    """Return a warning if a file that the session links to has changed since its creation; otherwise "".

    This is no reason to refuse a start: keys must be replaceable, and a swarm that does not run applies no stops.
    """
    try:
        changed = [os.path.realpath(link) for link in _changed_links(session)]
    except OSError as error:
        return f"cannot tell whether the strategy's linked files have changed ({error.filename}: {error.strerror})"
    if not changed:
        return ""
    return (
        f"{', '.join(changed)} changed after this session was created. A file that holds a secret is linked instead of"
        " copied, so each node trades with the new contents once it starts or reads the file again. If you changed more"
        " than a key, undo the change or start a new session"
    )


def _changed_links(session: Path) -> Iterator[Path]:
    links = _links(session)
    digests = read_origin(session).linked if links else {}
    for name, link in links.items():
        if name in digests:
            if _digest(link) != digests[name]:
                yield link
        elif link.is_symlink() and link.stat().st_mtime_ns > link.lstat().st_mtime_ns:  # Release 0.6 kept no digests.
            yield link


def _links(session: Path) -> dict[str, Path]:
    manifest = read_manifest(session / "strategy")
    return {name: session / "strategy" / name for name in (manifest.secrets if manifest else ())}


def _digest(file: Path) -> str:
    if os.path.isfile(file):  # Reading a pipe or a device might never end.
        with contextlib.suppress(OSError), file.open("rb") as opened:
            return hashlib.file_digest(opened, "sha256").hexdigest()
    return "unreadable"  # The strategy reports the cause if it needs the file.


def enter_origin(session: Path) -> str:
    """Change to the folder in which `session` was created. Return a warning if that fails; otherwise ""."""
    try:
        if folder := read_origin(session).working_directory:
            with contextlib.suppress(FileNotFoundError):  # The current folder may have been deleted.
                _make_variables_absolute()
            os.chdir(folder)
    except OSError as error:
        return (
            f"cannot run the strategy in the folder in which the session was created ({error.filename}:"
            f" {error.strerror}), so its relative paths mean the folder in which this node was started"
        )
    return ""


def _make_variables_absolute() -> None:
    """Keep the meaning of the paths in the environment. A setting's path is absolute, or means the origin."""
    for name in (*_PATH_VARIABLES, *_PATH_LIST_VARIABLES):
        if value := os.environ.get(name):
            paths = value.split(os.pathsep) if name in _PATH_LIST_VARIABLES else [value]
            os.environ[name] = os.pathsep.join(map(os.path.abspath, paths))
