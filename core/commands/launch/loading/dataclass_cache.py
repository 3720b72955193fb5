"""Stores the compiled methods of dataclasses, as Python stores the bytecode of modules.

`dataclasses` writes `__init__`, `__eq__` and the other methods as source text, and compiles that text at every import.
For our several hundred classes, this takes a seventh of the time of all imports. The cache maps each text to its
bytecode, so an entry cannot become stale: a changed class has a different text.

Loading the cache executes code, so its files are in the private directory of the compiled kernels (`kernels.cache`).
A file that is missing, damaged, unwritable or not private costs only time.
"""

from __future__ import annotations

import contextlib
import dataclasses
import marshal
import os
import sys
import zlib
from collections.abc import Iterator
from importlib.util import MAGIC_NUMBER
from pathlib import Path
from typing import Any, Final

from kernels import cache

NEWEST_KNOWN_PYTHON: Final = (3, 14)
"""Up to this version, `dataclasses` is known to call `exec(text, globals, locals)`. Later ones are left alone."""
UNUSED_ENTRIES_MAX: Final = 500
"""A file keeps this many entries that its last writer did not need, since a command's imports vary with its flags."""
_CHECKSUM_BYTES: Final = 4


@contextlib.contextmanager
def cached_dataclasses(name: str) -> Iterator[None]:
    """Use the cache file `name` for the dataclasses that the block defines, and add the missing ones to it."""
    if sys.version_info[:2] > NEWEST_KNOWN_PYTHON:
        yield
        return
    file = cache.use() / f"{name}.{sys.implementation.cache_tag}.dataclasses"
    stored = _read(file)
    used: dict[str, bytes] = {}

    def execute(text: str, global_names: dict[str, Any], local_names: dict[str, Any]) -> None:
        if text not in used:
            used[text] = stored.get(text) or marshal.dumps(compile(text, "<string>", "exec", dont_inherit=True))
        # Each class gets its own code object, because the interpreter specialises code for the types that it sees.
        exec(marshal.loads(used[text]), global_names, local_names)

    vars(dataclasses)["exec"] = execute  # This hides the built-in function from that module only.
    try:
        yield
    finally:
        del vars(dataclasses)["exec"]
    if used.keys() - stored.keys():
        unused = [entry for entry in stored.items() if entry[0] not in used]
        _write(file, used | dict(unused[:UNUSED_ENTRIES_MAX]))


def _checksum(content: bytes) -> bytes:
    """Return a checksum that also covers the version of Python's bytecode."""
    return zlib.crc32(content, zlib.crc32(MAGIC_NUMBER)).to_bytes(_CHECKSUM_BYTES)


def _read(file: Path) -> dict[str, bytes]:
    try:
        with file.open("rb") as stream:
            status = os.fstat(stream.fileno())
            if status.st_uid != os.getuid() or status.st_mode & 0o022:
                return {}  # The user may have set NUMBA_CACHE_DIR to a shared directory.
            data = stream.read()
    except OSError:
        return {}
    content = data[_CHECKSUM_BYTES:]
    if data[:_CHECKSUM_BYTES] != _checksum(content):
        return {}
    entries: dict[str, bytes] = marshal.loads(content)
    return entries


def _write(file: Path, entries: dict[str, bytes]) -> None:
    """Overwrite the file. After a crash or a simultaneous write, the checksum fails until the next write."""
    content = marshal.dumps(entries)
    with contextlib.suppress(OSError):
        descriptor = os.open(file, os.O_WRONLY | os.O_CREAT | os.O_TRUNC | os.O_NOFOLLOW, 0o600)
        with open(descriptor, "wb") as stream:
            stream.write(_checksum(content) + content)
