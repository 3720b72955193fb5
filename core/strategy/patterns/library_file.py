"""Reads the arrays of a pattern library (.npz). All headers are checked before any array is allocated."""

from __future__ import annotations

import io
import math
import tokenize
import zipfile
import zlib
from pathlib import Path
from typing import Any, Final

import numpy as np
from numpy.lib import format as npy
from numpy.typing import NDArray

from net.bounded import KIB, MIB, LimitError, size_text
from net.storage.files import DamageError

UNPACKED_BYTES_MAX: Final = 512 * MIB
"""Maximum total size of the arrays; enough for a million patterns of 128 steps."""
SYMBOLS_MAX: Final = 100_000
PER_PATTERN: Final = ("forward_return", "instrument", "end_row")

_OPTIONAL: Final = ("symbols", "span_ns")
"""Arrays that files from earlier releases lack."""
_HEADER_BYTES_MAX: Final = 16 * KIB
_UNREADABLE: Final = (
    ArithmeticError, EOFError, LookupError, RuntimeError, SyntaxError, TypeError, ValueError,
    tokenize.TokenError, zipfile.BadZipFile, zlib.error,
)  # fmt: skip


class _RefusalError(ValueError, DamageError):
    """The file's arrays do not form a usable library."""


class _ShortReads(io.FileIO):
    """A file that refuses long reads: zipfile reads an archive's directory in one call, whatever size it claims."""

    def read(self, size: int | None = -1, /) -> bytes:
        if size is not None and size > MIB:
            raise zipfile.BadZipFile("the zip archive's directory is too large for a pattern library")
        return super().read(size)


def read_arrays(path: Path) -> dict[str, NDArray[Any]]:
    """Return the library's arrays by name. Raises ValueError with cause and remedy.

    `patterns` is float32 [count, length], those of `PER_PATTERN` are [count], `horizon` is one number. If present,
    `symbols` is a list of strings and `span_ns` is two numbers. All numbers are finite.
    """
    try:
        if path.exists() and not path.is_file():
            raise zipfile.BadZipFile("not a regular file")
        with _ShortReads(path) as file, zipfile.ZipFile(file) as archive:
            names = ["patterns", *PER_PATTERN, "horizon"]
            names += [name for name in _OPTIONAL if f"{name}.npy" in archive.namelist()]
            _check_headers(path, {name: _header(archive, name) for name in names})
            arrays = {name: _array(archive, name) for name in names}
    except (_RefusalError, LimitError):
        raise
    except OSError as error:
        raise ValueError(f"{path} cannot be read ({error.strerror}); write a library with tradetui mine") from error
    except _UNREADABLE as error:
        raise ValueError(f"{path} is not a pattern library; create one with `tradetui mine`") from error
    for name, array in arrays.items():
        # Any NaN or infinity shows in the minimum or maximum, which need no temporary array.
        if name != "symbols" and not np.isfinite([array.min(), array.max()]).all():
            raise _refusal(path, name)
    return arrays


def _header(archive: zipfile.ZipFile, name: str) -> tuple[tuple[int, ...], np.dtype[Any]]:
    member = archive.getinfo(f"{name}.npy")
    if member.compress_type not in (zipfile.ZIP_STORED, zipfile.ZIP_DEFLATED):
        raise zipfile.BadZipFile("unsupported compression method")
    with archive.open(member) as file:
        head = io.BytesIO(file.read(_HEADER_BYTES_MAX))
    read = npy.read_array_header_1_0 if npy.read_magic(head) == (1, 0) else npy.read_array_header_2_0
    shape, _, dtype = read(head)
    if min(shape, default=0) < 0:
        raise ValueError("negative dimension")
    return shape, dtype


def _array(archive: zipfile.ZipFile, name: str) -> NDArray[Any]:
    with archive.open(f"{name}.npy") as file:
        return npy.read_array(file, allow_pickle=False)


def _check_headers(path: Path, headers: dict[str, tuple[tuple[int, ...], np.dtype[Any]]]) -> None:
    if sum(math.prod(shape) * dtype.itemsize for shape, dtype in headers.values()) > UNPACKED_BYTES_MAX:
        limit = size_text(UNPACKED_BYTES_MAX)
        raise LimitError(f"{path} unpacks to more than {limit}, the limit for a pattern library; mine fewer patterns")
    for name, (shape, dtype) in headers.items():
        numeric = dtype.kind in "iuf"
        if name == "patterns":
            valid = len(shape) == 2 and 0 not in shape and dtype == np.float32
        elif name == "horizon":
            valid = numeric and shape in ((), (1,))
        elif name == "span_ns":
            valid = dtype.kind == "i" and shape == (2,)
        elif name == "symbols":
            valid = shape == (0,) or (dtype.kind == "U" and dtype.itemsize <= KIB and len(shape) == 1)
            if valid and shape[0] > SYMBOLS_MAX:
                raise LimitError(f"{path} names more than {SYMBOLS_MAX:,} symbols, the limit for a pattern library")
        else:
            valid = numeric and shape == headers["patterns"][0][:1]
        if not valid:
            raise _refusal(path, name)


def _refusal(path: Path, name: str) -> _RefusalError:
    cause = f"is damaged: its arrays are inconsistent ({name} has the wrong shape, type or values)"
    if name == "patterns":
        cause = "holds no usable patterns"
    return _RefusalError(f"{path} {cause}; create it again with tradetui mine")
