"""The file that describes the layout of a session's copy of a project.

A copy has no manifest if it holds only strategy files and the files that their code names in their own folders. Such a
copy has each strategy at its top, which is the only layout that releases up to 0.5 know.
"""

from __future__ import annotations

import errno
import os
from pathlib import Path
from typing import Final

import msgspec

from net.bounded import MIB, LimitError, read_bytes

MANIFEST: Final = "tradetui-copy.json"
_BYTES_MAX: Final = 16 * MIB


class Manifest(msgspec.Struct, frozen=True, kw_only=True, omit_defaults=True):
    """The contents of a copy. All paths but `origin` are relative to the copy's top folder."""

    origin: str
    """The folder that the copy mirrors, on the host that created the session."""
    strategies: tuple[str, ...]
    files: tuple[str, ...]
    """Every copied file. Whatever else the copy holds is `linked`, or the strategy's output."""
    linked: tuple[str, ...] = msgspec.field(default=(), name="secrets")
    """The files that releases 0.6 and 0.7 took for secrets, and linked to instead of copying them."""
    folders: tuple[str, ...]
    search_path: tuple[str, ...]
    """The folders to add to `sys.path`."""


def read_manifest(folder: Path) -> Manifest | None:
    """Return the manifest of the copy in `folder`, or None if it has none. Raises OSError if it is damaged."""
    file = folder / MANIFEST
    if not os.path.isfile(file):
        return None
    damaged = OSError(errno.EINVAL, "the file is damaged; restore it, or start a new session", str(file))
    try:
        manifest = msgspec.json.decode(read_bytes(file, _BYTES_MAX), type=Manifest)
    except (msgspec.MsgspecError, LimitError, UnicodeDecodeError) as error:
        raise damaged from error
    names = (*manifest.strategies, *manifest.files, *manifest.linked, *manifest.folders, *manifest.search_path)
    # The user's consent to run a session covers only the files inside its copy.
    for name in names:
        if os.path.isabs(name) or ".." in name.split("/") or "\0" in name:
            raise damaged
    return manifest


def enclosing_copy(strategy: Path) -> tuple[Path, Manifest] | None:
    """Return the top folder and the manifest of the copy that lists the file `strategy`, if any. Raises OSError."""
    for folder in strategy.parents:
        if (manifest := read_manifest(folder)) is not None:
            return (folder, manifest) if str(strategy.relative_to(folder)) in manifest.strategies else None
    return None


def copied_strategy(original: Path, folder: Path) -> Path:
    """Return the path of the strategy file `original` within the copy in `folder`. Raises OSError."""
    manifest = read_manifest(folder)
    names = manifest.strategies if manifest else ()
    return folder / next((name for name in names if Path(name).name == original.name), original.name)
