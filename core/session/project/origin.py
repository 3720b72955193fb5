"""The folder in which a session was created, and what is known about its strategies' files on that host.

Only the host that created the session has this record; an invitation does not include it.
"""

from __future__ import annotations

import contextlib
import errno
import json
import os
from collections.abc import Iterable
from pathlib import Path
from typing import Final

import msgspec

from net.bounded import MIB, LimitError, read_bytes
from net.storage.files import PRIVATE, replace_file

_FILE: Final = "strategy-origin.json"
_BYTES_MAX: Final = 64 * MIB
_PATH_VARIABLES: Final = ("TRADETUI_HOME", "SSL_CERT_FILE", "NUMBA_CACHE_DIR", "TMPDIR")
_PATH_LIST_VARIABLES: Final = ("PYTHONPATH", "SSL_CERT_DIR")


class Origin(msgspec.Struct, frozen=True, kw_only=True):
    working_directory: str = ""
    in_place: tuple[str, ...] = ()


def write_origin(session: Path, in_place: Iterable[str]) -> None:
    """Write the record into the directory `session`. Raises OSError."""
    origin = Origin(working_directory=os.getcwd(), in_place=tuple(in_place))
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
