"""Zstandard files that are written once, atomically, and carry a checksum of their contents."""

from __future__ import annotations

import importlib
import sys
from pathlib import Path
from typing import Final

from net.storage.files import DamageError, replace_file, sync_folder

SUFFIX: Final = ".zst"
CONTENT_BYTES_MAX: Final = 1 << 28
"""Limit on a file's uncompressed size, so that a file from elsewhere cannot exhaust memory."""

_zstd: Final = importlib.import_module("compression.zstd" if sys.version_info >= (3, 14) else "backports.zstd")


class DamagedFileError(ValueError, DamageError):
    """A file is truncated, fails its checksum or holds impossible values."""


def write_compressed(path: Path, content: bytes) -> None:
    """Write `content` to `path`, creating its folder. The file survives a power cut once this returns."""
    if not path.parent.is_dir():
        path.parent.mkdir(mode=0o700, exist_ok=True)
        sync_folder(path.parent.parent)
    replace_file(path, _zstd.compress(content, options={_zstd.CompressionParameter.checksum_flag: 1}))


def read_compressed(path: Path) -> bytes:
    """Return the contents of a file from `write_compressed`. Raises DamagedFileError or OSError."""
    decompressor = _zstd.ZstdDecompressor()
    try:
        content: bytes = decompressor.decompress(path.read_bytes(), CONTENT_BYTES_MAX)
    except _zstd.ZstdError as error:
        raise DamagedFileError(f"{path} is damaged ({error})") from None
    if not decompressor.eof or decompressor.unused_data:
        raise DamagedFileError(f"{path} is damaged (its length is wrong)")
    return content
