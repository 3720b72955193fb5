"""The hashes of a strategy's files, and how a node's host gets files that match them.

No file of a strategy is ever sent, because any of them may hold a key. Users deploy their own code.
"""

from __future__ import annotations

import hashlib
from collections.abc import Iterable, Mapping
from pathlib import Path
from typing import Final

import msgspec

from core.session.project.manifest import read_manifest
from core.session.store import Session, SessionError
from net.bounded import MIB, LimitError, read_bytes
from net.storage.files import replace_file

FOLDER: Final = "strategy"
_HASHES_FILE: Final = "strategy-hashes.json"
"""Holds the hashes with which a host joined. Only nodes have the files, but any operator can invite."""
_HASHES_BYTES_MAX: Final = 16 * MIB


def strategy_hashes(session: Session) -> dict[str, str]:
    """Return the SHA-256 of each file that a node needs, by its path in the copy. Raises SessionError or OSError."""
    file = session.directory / _HASHES_FILE
    if not file.exists():
        return hashes_in(session.directory / FOLDER, _copied_names(session.directory / FOLDER))
    try:
        return msgspec.json.decode(read_bytes(file, _HASHES_BYTES_MAX), type=dict[str, str])
    except (msgspec.MsgspecError, LimitError, UnicodeDecodeError):
        raise SessionError(f"{file} is damaged; copy it from another host") from None


def store_hashes(session: Session, hashes: Mapping[str, str]) -> None:
    replace_file(session.directory / _HASHES_FILE, msgspec.json.format(msgspec.json.encode(hashes)))


def _copied_names(copy: Path) -> Iterable[str]:
    if manifest := read_manifest(copy):
        return manifest.files
    paths = (file.relative_to(copy) for file in sorted(copy.rglob("*")))
    return (path.as_posix() for path in paths if "__pycache__" not in path.parts)


def hashes_in(folder: Path, names: Iterable[str]) -> dict[str, str]:
    """Return the SHA-256 of each of the files `names` that `folder` has. Raises OSError."""
    hashes = {}
    for name in names:
        if (folder / name).is_file():
            with (folder / name).open("rb") as file:
                hashes[name] = hashlib.file_digest(file, "sha256").hexdigest()
    return hashes


def read_deployed(project: Path, hashes: Mapping[str, str]) -> dict[str, bytes]:
    """Return the contents of the user's files in `project`, by their paths in a session directory.

    Raises SessionError unless all files match `hashes`.
    """
    found = hashes_in(project, hashes)
    problems = []
    if missing := [name for name in hashes if name not in found]:
        problems.append(f"missing: {', '.join(missing)}")
    if different := [name for name in found if found[name] != hashes[name]]:
        problems.append(f"different: {', '.join(different)}")
    if problems:
        raise SessionError(
            f"a node needs the strategy's files as they were at `tradetui init`, but {project.absolute()} lacks them "
            f"({'; '.join(problems)}). Copy them to this host, for example from the folder `{FOLDER}` of the first "
            "operator's session. Then run `tradetui join` in their folder, or name it with --project DIR"
        )
    return {f"{FOLDER}/{name}": (project / name).read_bytes() for name in hashes}
