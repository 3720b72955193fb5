"""Selects the files of a session's copy that other hosts receive."""

from __future__ import annotations

from collections.abc import Collection
from pathlib import Path
from typing import NamedTuple

from core.runtime.project.manifest import MANIFEST, read_manifest
from core.runtime.project.secrets import holds_secret


class SharedFiles(NamedTuple):
    sent: list[Path]
    secrets: list[Path]
    """The files that each host must supply itself."""


def shared_files(folder: Path, strategies: Collection[Path]) -> SharedFiles:
    """Divide the files of the copy in `folder`, whose strategy files are `strategies`. Raises OSError."""
    if manifest := read_manifest(folder):
        files = [folder / name for name in (MANIFEST, *manifest.files)]
        secrets = [folder / name for name in manifest.secrets]
    else:
        names = (file.relative_to(folder) for file in sorted(folder.rglob("*")))
        files = [folder / name for name in names if not any(map(_is_hidden, name.parts))]
        secrets = []
    files = [file for file in files if file.is_file()]
    # Earlier releases copied secrets, and a running strategy can store one.
    essential = {*strategies, folder / MANIFEST}
    secrets += [file for file in files if file not in essential and holds_secret(file)]
    return SharedFiles([file for file in files if file not in secrets], secrets)


def _is_hidden(name: str) -> bool:
    return name.startswith((".", "__pycache__"))
