"""Provides the input of mining: the library's part of a recording, memory-mapped from a local cache folder.

Each machine reads and partitions its own copy of the recording, so no market data is sent to workers. The folders are
in the user's cache, are shared by a machine's processes, and are deleted after a week without use.
"""

from __future__ import annotations

import hashlib
import logging
import math
import os
import shutil
import tempfile
import time
import warnings
import zlib
from contextlib import suppress
from functools import lru_cache
from importlib.metadata import version
from pathlib import Path
from typing import Final

import numpy as np
from numpy.typing import NDArray
from platformdirs import user_cache_path

from core.market.files.partition import Partitions, open_partitions, partition_panel, write_partitions
from core.market.load import load_market, market_files, panel_file
from core.market.shipped import SHIPPED_MARKETS
from core.market.sql import connect
from core.model.market.errors import MarketDataError
from net.storage.files import take_lock

UNUSED_DAYS_MAX: Final = 7
_FORMAT: Final = 7
_CHECKSUM_FILE: Final = "checksum"
_READ_BYTES: Final = 1 << 20


def closes_of(source: str, digest: str = "", reading: str = "") -> NDArray[np.float64]:
    """Return the closes from which patterns are mined, as a memory-mapped float64[instruments, rows].

    `digest`, unless empty, is the recording's expected digest. `reading` is the setting `data_reading`. Raises
    MarketDataError if the recording is invalid, ValueError if this machine's copy has another digest, and OSError if
    the cache cannot be written.
    """
    found = partitions_of(source, reading)
    if digest and found.digest != digest:
        raise ValueError(
            f"{source} on {os.uname().nodename} differs from the recording that mining started with: give every machine"
            " the same file"
        )
    return found.closes


def partitions_of(source: str, reading: str = "") -> Partitions:
    """Return the recording's closes, split by instrument, from this machine's cache, which is filled if needed.
    Raises MarketDataError or OSError."""
    return _partitions(source, reading, _key(source, reading))


@lru_cache(maxsize=2)
def _partitions(source: str, reading: str, key: str) -> Partitions:
    root = _root()
    folder = root / key
    with (root / f"{key}.lock").open("w", encoding="utf-8") as lock:
        # The first process on this machine creates the partitions while the others wait.
        take_lock(lock, wait_s=math.inf)
        if folder.is_dir() and not _is_intact(folder):
            logging.getLogger("tradetui").warning(
                "the cached prices in %s are damaged; reading %s again", folder, source
            )
            shutil.rmtree(folder)
        if not folder.is_dir():
            _remove_unused(root)
            partial = Path(tempfile.mkdtemp(prefix=f"{key}.part-", dir=root))
            try:
                _make(source, reading, partial)
                (partial / _CHECKSUM_FILE).write_bytes(_checksum(partial))
                partial.rename(folder)
            except BaseException:
                shutil.rmtree(partial, ignore_errors=True)
                raise
        os.utime(folder)
        return open_partitions(folder)


def _is_intact(folder: Path) -> bool:
    """Return whether the files match their checksum. Zeros left by a power cut would otherwise pass for prices."""
    try:
        return (folder / _CHECKSUM_FILE).read_bytes() == _checksum(folder)
    except OSError:
        return False


def _checksum(folder: Path) -> bytes:
    crc = 0
    for file in sorted(folder.iterdir()):
        if file.name == _CHECKSUM_FILE:
            continue
        with file.open("rb") as stream:
            while block := stream.read(_READ_BYTES):
                crc = zlib.crc32(block, crc)
    return b"%08x" % crc


def _make(source: str, reading: str, folder: Path) -> None:
    panel = None
    if source not in SHIPPED_MARKETS and not reading:
        with connect(reads=market_files(source)) as connection:
            panel = panel_file(connection, source)
    if panel is not None:
        with suppress(MarketDataError):
            partition_panel(*panel, folder)
            return
    # A recording that cannot be read in parts is loaded whole, with the same checks as for trading.
    data = load_market(source, reading=reading)
    rows = data.layout.library_rows
    span_ns = int(data.ts_ns[0]), int(data.ts_ns[rows - 1])
    write_partitions(data.closes(0, rows), data.spec.symbols, span_ns, folder)


def _key(source: str, reading: str) -> str:
    """Return a cache key for the source's current state and reading options."""
    digest = hashlib.sha256(f"{_FORMAT} {version('tradetui')} {source} {reading}".encode())
    path = Path(source).expanduser()
    if source not in SHIPPED_MARKETS and path.exists():
        files = [path, *sorted(path.iterdir())] if path.is_dir() else [path]
        for file in files:
            about = file.stat()
            digest.update(f"{file.resolve()} {about.st_size} {about.st_mtime_ns}".encode())
    return digest.hexdigest()[:24]


def _root() -> Path:
    root = user_cache_path("tradetui") / "partitions"
    try:
        root.mkdir(mode=0o700, parents=True, exist_ok=True)
        if os.access(root, os.W_OK):
            return root
        reason = "permission denied"
    except OSError as error:
        reason = error.strerror or type(error).__name__
    warnings.warn(f"{root} cannot be written ({reason}): this process builds its own partitions", stacklevel=2)
    return Path(_private_folder().name)


@lru_cache(maxsize=1)
def _private_folder() -> tempfile.TemporaryDirectory[str]:
    """Return a temporary folder that replaces an unwritable cache. It is deleted when this process exits."""
    return tempfile.TemporaryDirectory(prefix="tradetui-partitions-")


def _remove_unused(root: Path) -> None:
    oldest = time.time() - UNUSED_DAYS_MAX * 86_400.0
    for folder in root.iterdir():
        if folder.is_dir() and folder.stat().st_mtime < oldest:
            shutil.rmtree(folder, ignore_errors=True)
