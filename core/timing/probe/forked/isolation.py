"""Keep a forked copy of the program from acting on the outside world. This is not a sandbox: native code can evade it.

- An audit hook refuses connections, datagrams, new processes, signals and changes of files.
- Python raises no audit event for a write to an open descriptor, so inherited descriptors are replaced. Standard
  output, standard error and the files of `logging` go to the null device, and read-only files are opened again. All
  others lead to a trap, where any use shows.
- SQLite does its own I/O, so its inherited connections get an authorizer that refuses statements.
- Shared memory becomes read-only, and the limit on the size of written files is zero.
"""

from __future__ import annotations

import contextlib
import fcntl
import gc
import io
import os
import resource
import signal
import socket
import stat
import sys
from collections.abc import Callable, Iterator
from os import fork
from typing import Any

from . import memory

WRITES_FILE = "writes to a file"
_CONNECTS = "uses the network"
_STARTS = "starts a process"
_SIGNALS = "sends a signal"
_CHANGES = "creates, renames, deletes or changes a file"
_SQLITE = "uses an SQLite database"

_REFUSED_EVENTS = {
    event: action
    for action, events in {
        _CONNECTS: "socket.connect socket.bind socket.sendto socket.sendmsg socket.getaddrinfo socket.gethostbyname "
        "socket.gethostbyaddr socket.getnameinfo syslog.syslog",
        _STARTS: "subprocess.Popen os.system os.exec os.posix_spawn os.spawn os.fork os.forkpty",
        _SIGNALS: "os.kill os.killpg signal.pthread_kill",
        _CHANGES: "os.remove os.rename os.mkdir os.rmdir os.link os.symlink os.truncate os.chmod os.chown os.chflags "
        "os.utime os.setxattr os.removexattr",
        "locks a file": "fcntl.flock fcntl.lockf",
        WRITES_FILE: "open",
        _SQLITE: "sqlite3.connect",
    }.items()
    for event in events.split()
}
_UNAUDITED_FUNCTIONS = (
    ("_posixsubprocess", "fork_exec", _STARTS),
    ("signal", "pidfd_send_signal", _SIGNALS),
    ("signal", "raise_signal", _SIGNALS),
    ("os", "mkfifo", _CHANGES),
    ("os", "mknod", _CHANGES),
    ("_posixshmem", "shm_open", _CHANGES),
    ("_posixshmem", "shm_unlink", _CHANGES),
)
_WRITE_FLAGS = os.O_WRONLY | os.O_RDWR | os.O_CREAT | os.O_TRUNC | os.O_APPEND
_SQLITE_READS = (20, 21, 31, 33)
"""The authorizer's codes for READ, SELECT, FUNCTION and RECURSIVE."""


class Isolation:
    """The guards that isolate one forked copy. The program creates this object, and the child calls `enter`."""

    def __init__(self, keep: tuple[int, ...]) -> None:
        self.on_refusal: Callable[[str], object] | None = None
        """Called with the refused action, before PermissionError is raised."""
        self.failure = "its fork handler did not run"
        """Why the copy is not isolated; empty if it is."""
        self.has_shared_memory = False
        self._keep = keep
        self._collected_garbage = gc.isenabled()
        self._permitted = ""
        self._offsets: dict[int, int] = {}
        self._written_files: set[int] = set()
        self._has_database_file = False
        self._buffers: list[Any] = []

    def enter(self) -> None:
        """Begin isolating the forked child: replace its inherited file descriptors and install the audit hook.

        The program is blocked meanwhile, so the slower guards are installed by other methods later.
        """
        gc.disable()  # A collection would run finalizers of the program's objects.
        try:
            signal.signal(signal.SIGALRM, signal.SIG_DFL)
            signal.pthread_sigmask(signal.SIG_UNBLOCK, [signal.SIGALRM])
            self._replace_descriptors()
            sys.addaudithook(self._audit)
            self.failure = ""
        except Exception as error:
            self.failure = str(error)

    def detach(self) -> None:
        """Leave the program's process group, and drop its signal handlers and tracers."""
        signal.alarm(0)
        os.setpgid(0, 0)
        sys.settrace(None)
        sys.setprofile(None)
        signal.set_wakeup_fd(-1)
        for number in signal.valid_signals():
            if number in (signal.SIGCHLD, signal.SIGXFSZ) or callable(signal.getsignal(number)):
                signal.signal(number, signal.SIG_DFL)
        signal.pthread_sigmask(signal.SIG_SETMASK, ())

    def restrict(self) -> None:
        """Forbid writes to files and shared memory, and disable the risky functions that the audit hook cannot see."""
        sys.dont_write_bytecode = True
        with contextlib.suppress(OSError, ValueError):  # Unlike the next limit, this one protects no data.
            resource.setrlimit(resource.RLIMIT_CORE, (0, 0))
        resource.setrlimit(resource.RLIMIT_FSIZE, (0, 0))
        self.has_shared_memory = memory.protect_shared()
        for module, name, action in _UNAUDITED_FUNCTIONS:
            with contextlib.suppress(ImportError):
                owner = {"signal": signal}.get(module) or __import__(module)  # The program may have a signal.py.
                if hasattr(owner, name):
                    setattr(owner, name, lambda *_, action=action, **__: self._refuse(action))

    def guard_objects(self) -> None:
        """Find the program's buffered files and SQLite connections, and guard them. This scans the whole heap."""
        sqlite = sys.modules.get("_sqlite3")
        if sqlite is None and not self._written_files:
            return
        kinds = (io.TextIOWrapper, io.BufferedWriter, io.BufferedRandom, *([sqlite.Connection] if sqlite else []))
        for each in _instances(kinds):
            with contextlib.suppress(Exception):  # The object may be closed, or belong to another thread.
                if not isinstance(each, io.IOBase):
                    each.set_authorizer(self._authorize)
                elif each.fileno() in self._written_files:
                    os.dup2(self._null, each.fileno())
                    try:
                        each.flush()
                    finally:
                        os.dup2(self._file_trap, each.fileno())
                    self._buffers.append(each)

    def before_call(self) -> None:
        """Prepare for the next call: clear the record of descriptor use, rewind the files, and run `gc.freeze`."""
        for descriptor in self.traps:
            with contextlib.suppress(BlockingIOError):
                while os.read(descriptor, 65536):
                    pass
        self.rewind()
        gc.freeze()
        if self._collected_garbage:
            gc.enable()

    def after_call(self) -> None:
        """Flush the buffered files, so that any write to them is detected."""
        try:
            for each in self._buffers:
                each.flush()
        except (OSError, ValueError):
            self._refuse(WRITES_FILE)

    def rewind(self) -> bool:
        """Return the read-only files to the program's offsets, and return whether any had moved."""
        has_moved = False
        for descriptor, offset in self._offsets.items():
            with contextlib.suppress(OSError):
                has_moved |= os.lseek(descriptor, 0, os.SEEK_CUR) != offset
                os.lseek(descriptor, offset, os.SEEK_SET)
        return has_moved

    def trapped(self) -> str:
        """Return how the function used a descriptor inherited from the program; empty if it used none."""
        for descriptor, action in self.traps.items():
            with contextlib.suppress(BlockingIOError):
                os.read(descriptor, 1)
                return action
        with contextlib.suppress(OSError):
            if self._socket_trap.recv(1, socket.MSG_PEEK):
                return ""
        return "reads from an open socket, pipe or terminal"

    def fork(self) -> int:
        self._permitted = "os.fork"
        return fork()

    def kill(self, pid: int) -> None:
        self._permitted = "os.kill"
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)

    def _audit(self, event: str, arguments: tuple[Any, ...]) -> None:
        if event not in _REFUSED_EVENTS:
            return
        if event == self._permitted:
            self._permitted = ""
        elif not _is_harmless(event, arguments):
            self._refuse(_REFUSED_EVENTS[event])

    def _authorize(self, action: int, *_: object) -> int:
        # Reading a file would take locks that the program's own transactions then wait for.
        if self._has_database_file or action not in _SQLITE_READS:
            self._refuse(_SQLITE)
        return 0

    def _refuse(self, action: str) -> None:
        if self.on_refusal is not None:
            self.on_refusal(action)
        raise PermissionError(f"tradetui's --try refuses code that {action}")

    def _replace_descriptors(self) -> None:
        inherited = dict(_open_descriptors())
        output = {(status.st_dev, status.st_ino) for each, status in inherited.items() if each in (1, 2)}
        logs = set(_log_descriptors())
        self._null = os.open(os.devnull, os.O_RDWR)
        null_device = os.fstat(self._null).st_rdev
        # A pipe cannot be locked for reading, so SQLite never mistakes the trap for an empty database and deletes
        # the real one's journal.
        file_outlet, self._file_trap = os.pipe()
        self._socket_trap, self._socket_outlet = socket.socketpair()
        # If this byte is missing later, something has read from the trap.
        self._socket_outlet.send(b"\n")
        self._socket_outlet.shutdown(socket.SHUT_WR)
        self.traps = {file_outlet: WRITES_FILE, self._socket_outlet.fileno(): "writes to an open socket or pipe"}
        for descriptor in self.traps:
            os.set_blocking(descriptor, False)

        for descriptor, status in inherited.items():
            is_read_only = fcntl.fcntl(descriptor, fcntl.F_GETFL) & os.O_ACCMODE == os.O_RDONLY
            is_device = stat.S_ISCHR(status.st_mode) and not os.isatty(descriptor)
            if descriptor in self._keep or stat.S_ISDIR(status.st_mode):
                continue
            if is_device and (is_read_only or status.st_rdev == null_device):
                continue
            if descriptor in logs or (descriptor and (status.st_dev, status.st_ino) in output):
                os.dup2(self._null, descriptor)
            elif not stat.S_ISREG(status.st_mode):
                os.dup2(self._socket_trap.fileno(), descriptor)
            elif self._is_database(descriptor) or not is_read_only:
                self._written_files.add(descriptor)
                os.dup2(self._file_trap, descriptor)
            else:
                self._reopen(descriptor)

    def _is_database(self, descriptor: int) -> bool:
        with contextlib.suppress(OSError):
            if "_sqlite3" in sys.modules and os.pread(descriptor, 16, 0) == b"SQLite format 3\0":
                self._has_database_file = True
                return True
        return False

    def _reopen(self, descriptor: int) -> None:
        """Reopen a read-only file, because an inherited descriptor shares its offset with the program."""
        try:
            offset = os.lseek(descriptor, 0, os.SEEK_CUR)
            reopened = os.open(f"/proc/self/fd/{descriptor}", os.O_RDONLY)
        except OSError:
            os.dup2(self._socket_trap.fileno(), descriptor)
        else:
            os.dup2(reopened, descriptor)
            os.close(reopened)
            self._offsets[descriptor] = offset


def _is_harmless(event: str, arguments: tuple[Any, ...]) -> bool:
    if event == "open":
        path, _, flags = arguments
        return not flags & _WRITE_FLAGS or isinstance(path, int) or path == os.devnull
    if event == "os.mkdir":
        return os.path.isdir(arguments[0])
    return event == "sqlite3.connect" and arguments[0] in (":memory:", b":memory:")


def _open_descriptors() -> Iterator[tuple[int, os.stat_result]]:
    for name in os.listdir("/proc/self/fd" if sys.platform == "linux" else "/dev/fd"):
        with contextlib.suppress(OSError):  # The listing includes its own descriptor.
            yield int(name), os.fstat(int(name))


def _log_descriptors() -> Iterator[int]:
    for reference in getattr(sys.modules.get("logging"), "_handlerList", ()):
        with contextlib.suppress(Exception):
            yield reference().stream.fileno()


def _instances(kinds: tuple[type, ...]) -> list[Any]:
    gc.unfreeze()
    objects = gc.get_objects()
    if sys.version_info < (3, 10):
        # The collector tracks neither SQLite connections nor dictionaries that hold only such objects.
        objects += [each for each in gc.get_referents(*objects) if not gc.is_tracked(each)]
        objects += gc.get_referents(*(each for each in objects if type(each) is dict and not gc.is_tracked(each)))
    # `isinstance` would run the code of proxies.
    wanted = {kind for kind in set(map(type, objects)) if issubclass(kind, kinds)}
    return [each for each in objects if type(each) in wanted]
