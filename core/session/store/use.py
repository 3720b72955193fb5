"""Finds out whether any process still uses a session directory, however that process was started.

Each process of a swarm holds a shared lock on the directory. The lock is visible across users and containers, and the
system releases it however the process ends. Monitors and processes of earlier releases hold no lock; they are found by
their command lines and open files.
"""

from __future__ import annotations

import contextlib
import math
import os
from collections.abc import Iterator
from pathlib import Path
from typing import Final

import psutil

from core.session.home import default_home
from net.storage.files import take_lock

TURN_WAIT_S: Final = 1.0
"""How long to wait for another process's probe. That process may be frozen."""


@contextlib.contextmanager
def _opened(directory: Path) -> Iterator[int]:
    descriptor = os.open(directory, os.O_RDONLY)
    try:
        yield descriptor
    finally:
        os.close(descriptor)


@contextlib.contextmanager
def in_use(directory: Path) -> Iterator[None]:
    """Protect the session from removal while the block runs."""
    with _opened(directory) as descriptor:
        with contextlib.suppress(OSError):  # On a file system without locks, `OtherProcesses` still finds the process.
            take_lock(descriptor, shared=True, wait_s=math.inf)
        yield


@contextlib.contextmanager
def exclusive(directory: Path) -> Iterator[bool]:
    """Try to lock the session exclusively, without waiting. Yield False if another process is using it.
    While the lock is held, `in_use` waits."""
    with _opened(directory) as descriptor:
        with _turn(directory):
            free = _try_lock(descriptor)
        yield free


def _try_lock(descriptor: int) -> bool:
    try:
        return take_lock(descriptor)
    except OSError:  # The file system has no locks.
        return True


@contextlib.contextmanager
def _turn(directory: Path) -> Iterator[None]:
    """Let one process at a time try the directory's lock, so that none mistakes another's probe for a swarm."""
    with contextlib.ExitStack() as stack:
        with contextlib.suppress(OSError):
            descriptor = os.open(directory / "session.toml", os.O_RDONLY | os.O_NONBLOCK)
            stack.callback(os.close, descriptor)
            take_lock(descriptor, wait_s=TURN_WAIT_S)
        yield


def is_in_use(directory: Path) -> bool:
    """Return whether any process holds the lock that `in_use` takes on the session."""
    try:
        with _turn(directory), _opened(directory) as descriptor:
            return not _try_lock(descriptor)
    except OSError:
        return False


class OtherProcesses:
    """A snapshot of the paths that other Python processes name on their command lines or have open."""

    def __init__(self) -> None:
        self._arguments: list[tuple[psutil.Process, Path]] = []
        self._folders: set[Path] = set()
        # A wrapper such as `timeout` repeats the arguments of this very command.
        own = {os.getpid(), *(parent.pid for parent in psutil.Process().parents())}
        for process in psutil.process_iter():
            with contextlib.suppress(psutil.Error, OSError):  # It has ended, or belongs to another user.
                words = process.cmdline()
                if process.pid in own or not any("python" in word.lower() or "tradetui" in word for word in words[:2]):
                    continue
                self._arguments += [(process, Path(word.rpartition("=")[2])) for word in words]
                self._folders.update(folder for file in process.open_files() for folder in Path(file.path).parents)

    def use(self, directory: Path) -> bool:
        """Return whether any of the processes refers to the session in `directory`."""
        if directory in self._folders:
            return True
        namesakes = ((process, path) for process, path in self._arguments if path.name == directory.name)
        return any(_may_mean(process, path, directory) for process, path in namesakes)


def _may_mean(process: psutil.Process, argument: Path, directory: Path) -> bool:
    """Return whether an argument that ends in the name of a stored session may refer to it. In doubt, it does."""
    try:
        folder = Path(process.cwd())
        home = process.environ().get("TRADETUI_HOME")
    except psutil.NoSuchProcess:
        return False
    except (psutil.Error, OSError):
        return True
    if _is_in_container(process) or os.path.realpath(folder / argument) == str(directory):
        return True
    if argument.is_absolute():
        return False
    # A command looks a name up in its own home. A relative `TRADETUI_HOME` depends on the folder that it started in.
    its_home = Path(home) if home else default_home()
    return not its_home.is_absolute() or os.path.realpath(its_home / "sessions") == str(directory.parent)


def _is_in_container(process: psutil.Process) -> bool:
    """Return whether the process has another root folder, so that its paths cannot be compared with ours."""
    try:
        return not os.path.samefile(f"/proc/{process.pid}/root", "/")
    except OSError:
        return False
