"""Opening compressed market files, within a budget for their unpacked size."""

from __future__ import annotations

import gzip
import importlib
import lzma
import os
import shutil
import sys
import tempfile
import zipfile
import zlib
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import IO, Any, Final

from core.market.files.limits import LINE_BYTES_MAX, UnpackBudget, long_line
from core.model.market.errors import MarketDataError, cannot_read
from net.extras import install_command

PACKED: Final = {".gz": "gzip", ".zst": "zstd"}
_PIECE_BYTES: Final = 1 << 20
_PROBE_BYTES: Final = 1 << 12
_ZIP_PIECE_BYTES: Final = 1 << 12
"""Read size for zip members; small because zipfile inflates a whole LZMA chunk at once, a thousandfold or more."""


@contextmanager
def open_unpacked(path: Path) -> Iterator[IO[bytes]]:
    """Open a plain, `.gz` or `.zst` file for reading. Damaged data raises OSError or EOFError."""
    packing = PACKED.get(path.suffix.lower())
    opener: Any = gzip.open if packing == "gzip" else open
    damaged: type[Exception] = zlib.error
    if packing == "zstd":
        zstd = importlib.import_module("compression.zstd" if sys.version_info >= (3, 14) else "backports.zstd")
        opener, damaged = zstd.open, zstd.ZstdError
    try:
        with opener(path, "rb") as stream:
            yield stream
    except damaged as error:
        raise OSError(str(error)) from error


def unpacked_bytes(path: Path, budget: UnpackBudget, *, has_lines: bool) -> int:
    """Return a text file's unpacked size, without storing it. Raises MarketDataError as soon as it exceeds a limit.

    Line lengths are checked here because DuckDB notices an overlong line only at its end, which may be gigabytes away.
    """
    is_packed = path.suffix.lower() in PACKED
    size = unbroken = 0
    with open_unpacked(path) as stream:
        while piece := stream.read(_PIECE_BYTES if is_packed or unbroken else _PROBE_BYTES):
            size += len(piece)
            unbroken = 0 if not has_lines or b"\n" in piece or b"\r" in piece else unbroken + len(piece)
            if unbroken > LINE_BYTES_MAX:
                raise long_line(path)
            if is_packed:
                budget.check(path, size)
            elif not unbroken:
                stream.seek(_PIECE_BYTES, os.SEEK_CUR)
    if not is_packed:
        return path.stat().st_size
    budget.spend(path, size)
    return size


def member_names(path: Path) -> list[str]:
    with _archive(path) as archive:
        return archive.namelist()


def extract(path: Path, name: str, scratch: Path, budget: UnpackBudget) -> Path:
    """Copy one member of a zip archive into `scratch`. Raises MarketDataError."""
    with _archive(path) as archive:
        member = archive.getinfo(name)
        if member.compress_type == zipfile.ZIP_BZIP2 and not budget.stored:
            # zipfile would inflate a few kilobytes to gigabytes before it compares them with the declared size.
            problem = "the archive is compressed with bzip2, whose unpacked size cannot be limited"
            raise MarketDataError(path, problem, "Unpack the archive yourself and give the unpacked file")
        budget.spend(path, member.file_size)  # zipfile returns no more than the declared size
        target = Path(tempfile.mkdtemp(dir=scratch)) / f"member{''.join(Path(name).suffixes[-2:])}"
        with archive.open(member) as packed, target.open("wb") as unpacked:
            shutil.copyfileobj(packed, unpacked, _ZIP_PIECE_BYTES)
        return target


def feather_as_parquet(path: Path, scratch: Path, budget: UnpackBudget) -> Path:
    """Copy a Feather file into `scratch` as Parquet, which DuckDB reads. Raises MarketDataError."""
    try:
        import pyarrow
        import pyarrow.parquet
    except ImportError:
        skipping = f"in a folder, without={path.name} in data_reading skips it"
        remedy = f"Install it with {install_command('feather')}; {skipping}"
        raise MarketDataError(path, "reading Feather files needs the package pyarrow", remedy) from None
    target = Path(tempfile.mkdtemp(dir=scratch)) / "feather.parquet"
    try:
        with pyarrow.ipc.open_file(str(path)) as source, pyarrow.parquet.ParquetWriter(target, source.schema) as copy:
            size = 0
            for index in range(source.num_record_batches):
                batch = source.get_batch(index)
                size += batch.nbytes
                budget.check(path, size, is_text=False)
                copy.write_batch(batch)
    except (pyarrow.ArrowException, OSError) as error:
        raise cannot_read(path, error) from error
    return target


@contextmanager
def _archive(path: Path) -> Iterator[zipfile.ZipFile]:
    try:
        with zipfile.ZipFile(path) as archive:
            yield archive
    except (zipfile.BadZipFile, zlib.error, lzma.LZMAError, RuntimeError, OSError, EOFError, ValueError) as error:
        raise cannot_read(path, error) from error
