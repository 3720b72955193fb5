"""Where numba stores compiled kernels.

numba's own cache checks only the file that holds a function, so it goes stale when an imported module changes, or when
the same home directory is used on another processor. Therefore each combination of sources, compiler and processor has
its own directory, shared by all installations of it (`kernels.compiled`). Loading from the cache executes code, so the
directory must belong to this user alone, and each process first removes damaged files (`kernels.checksums`).
"""

from __future__ import annotations

import fcntl
import functools
import hashlib
import logging
import os
import platform
import shutil
import sys
import tempfile
import time
from collections.abc import Iterable, Iterator
from contextlib import contextmanager, suppress
from importlib.metadata import PackageNotFoundError, version
from pathlib import Path
from typing import Final

from platformdirs import user_cache_path

from kernels.checksums import INDEX_SUFFIX, add_checksum, is_intact
from kernels.numba_version import internals_known

VARIABLE: Final = "NUMBA_CACHE_DIR"
UNUSED_DAYS_MAX: Final = 7
"""Days without use after which the cache directory of another version of the kernels is removed."""
DAMAGE_WARNING: Final = "the kernel cache had damaged files; they were removed, and their kernels are compiled again"

_KERNEL_FOLDERS: Final = ("kernels", "kernels_*", "step_*")
"""The folders of our kernels in the cache: the one of `KernelLocator`, and those that numba chooses without it."""
_OURS: Final = "TRADETUI_NUMBA_CACHE_DIR"
"""Environment variable that tells child processes that this module, not the user, chose the cache directory."""


def use() -> Path:
    """Set NUMBA_CACHE_DIR to a directory for the current `state()`, unless the user set it, and return the directory.

    It lies in the user's cache folder, or in a private temporary folder if that cannot be written. A child process that
    runs the same kernels reuses its parent's directory.
    """
    chosen = os.environ.get(VARIABLE)
    key = state()
    if chosen and chosen != os.environ.get(_OURS):
        return Path(chosen)
    if chosen and Path(chosen).name == key and _usable(Path(chosen)):
        return Path(chosen)
    directory = _first_usable(_candidates(), key)
    os.environ[VARIABLE] = os.environ[_OURS] = str(directory)
    loaded = sys.modules.get("numba")
    if loaded is not None:
        loaded.config.CACHE_DIR = str(directory)
    return directory


def remove_stale() -> list[Path]:
    """Remove other kernel versions' directories that were unused for `UNUSED_DAYS_MAX` days, and return their paths.

    Nothing is removed if the user chose the cache directory.
    """
    current = use()
    if os.environ.get(VARIABLE) != os.environ.get(_OURS):
        return []
    oldest = time.time() - UNUSED_DAYS_MAX * 86_400.0
    removed = []
    for directory in current.parent.iterdir():
        doomed = directory.with_name(f"{directory.name}.{os.getpid()}")
        try:
            if directory == current or directory.stat().st_mtime >= oldest:
                continue
            directory.rename(doomed)
        except FileNotFoundError:
            # Another process, starting at the same time, has already removed it.
            continue
        shutil.rmtree(doomed)
        removed.append(directory)
    return removed


def mark_compiled(name: str) -> None:
    """Record that the cache holds the current version of kernel `name`. Raises OSError if it cannot be written."""
    directory = use()
    directory.mkdir(parents=True, exist_ok=True)
    _mark(name).touch()


def is_compiled(name: str) -> bool:
    """Return whether any process has marked the current version of kernel `name` as compiled."""
    remove_damaged()
    return _mark(name).exists()


def _mark(name: str) -> Path:
    # The file name includes the key, because a directory that the user chose stays the same after a source edit.
    return use() / f"{state()}.{name}.compiled"


def add_checksums() -> None:
    """Append a checksum to each cache file that lacks one."""
    for file in _files():
        # A file without a checksum still works, and the next compilation tries again.
        with suppress(OSError):
            add_checksum(file)


@functools.cache
def remove_damaged() -> bool:
    """Remove damaged files with a warning, so that numba compiles their kernels again. Return whether there were any.

    Only the first call in a process reads the files.
    """
    damaged = [file for file in _files() if _is_damaged(file)]
    if not damaged:
        return False
    log = logging.getLogger("tradetui")
    try:
        _remove(damaged)
    except OSError as error:
        log.warning("cannot remove damaged files from the kernel cache (%s); delete %s", error.strerror, use())
    else:
        log.warning(DAMAGE_WARNING)
    return True


def awaits_repair() -> bool:
    """Return whether any process has removed damaged files since the last call of `mark_repaired`."""
    return _damage_mark().exists()


def mark_repaired() -> None:
    """Record that the kernels of all removed files were compiled again."""
    _damage_mark().unlink(missing_ok=True)


def _damage_mark() -> Path:
    return use() / f"{state()}.damaged"


def _files() -> list[Path]:
    directory = use()
    # Our directory also caches the functions of users' strategies. The user's own may hold other programs' files.
    is_ours = os.environ.get(VARIABLE) == os.environ.get(_OURS)
    folders = ("*",) if is_ours else _KERNEL_FOLDERS
    return [file for folder in folders for file in directory.glob(f"{folder}/*.nb[ic]")]


def _is_damaged(file: Path) -> bool:
    try:
        return not is_intact(file)
    except FileNotFoundError:
        # Another process, starting at the same time, has already removed it.
        return False
    except OSError:
        return True


def _remove(damaged: Iterable[Path]) -> None:
    # The marks go first: a node that trusted them would wait for the compiler instead of trading on numpy.
    for mark in use().glob(_mark("*").name):
        mark.unlink(missing_ok=True)
    _damage_mark().touch()
    for file in damaged:
        if file.suffix == INDEX_SUFFIX:
            # A new index numbers its data files from 1 again, and must not find those of other signatures.
            for data_file in file.parent.glob(f"{file.stem}.*.nbc"):
                data_file.unlink(missing_ok=True)
        file.unlink(missing_ok=True)


@contextmanager
def one_compiler() -> Iterator[None]:
    """Hold the cache's lock, so that only one process compiles at a time. Raises OSError if the cache is unwritable."""
    directory = use()
    directory.mkdir(parents=True, exist_ok=True)
    with (directory / "compiling.lock").open("w", encoding="utf-8") as lock:
        fcntl.flock(lock, fcntl.LOCK_EX)
        yield


@functools.cache
def state() -> str:
    """Return the cache key: tradetui's version and a hash of the kernel sources, Python, numba and the processor."""
    compiler = f"{sys.implementation.cache_tag} {version('numba')} {internals_known()}"
    digest = hashlib.sha256(f"{compiler}\n{_processor()}".encode())
    for source in sorted(Path(__file__).parent.rglob("*.py")):
        digest.update(source.name.encode() + b"\0" + source.read_bytes())
    return f"{_version()}-{digest.hexdigest()[:16]}"


def _version() -> str:
    try:
        return version("tradetui")
    except PackageNotFoundError:
        return "source"


def _processor() -> str:
    """Describe the processor's name and features, including environment overrides, without the slow load of LLVM."""
    forced = (os.environ.get(name, "") for name in ("NUMBA_CPU_NAME", "NUMBA_CPU_FEATURES"))
    words = [platform.machine(), platform.processor(), *forced]
    with suppress(OSError):  # Other systems lack the file, and a sandbox may forbid it.
        first = Path("/proc/cpuinfo").read_text(encoding="utf-8").split("\n\n")[0].splitlines()
        words += [line for line in first if line.startswith(("model name", "flags", "Features", "CPU part"))]
    return "\n".join(words)


def _candidates() -> Iterable[Path]:
    yield user_cache_path("tradetui") / "numba"
    yield Path(tempfile.gettempdir()) / f"tradetui-numba-{os.getuid()}"


def _first_usable(roots: Iterable[Path], key: str) -> Path:
    for root in roots:
        try:
            root.mkdir(mode=0o700, parents=True, exist_ok=True)
            # Resolve symbolic links, which could be redirected after the ownership check.
            directory = root.resolve() / key
            directory.mkdir(mode=0o700, exist_ok=True)
        except OSError:
            # Read-only or full: try the next candidate.
            continue
        if _usable(directory):
            return directory
    directory = Path(tempfile.mkdtemp(prefix="tradetui-numba-")) / key
    directory.mkdir(mode=0o700)
    return directory


def _usable(directory: Path) -> bool:
    """Return whether this user, and no other, can write to `directory`. Also update its time of last use."""
    try:
        os.utime(directory)
        owned = [path.stat() for path in (directory, directory.parent)]
    except OSError:
        return False
    if any(s.st_uid != os.getuid() or s.st_mode & 0o022 for s in owned):
        return False
    return os.access(directory, os.W_OK)
