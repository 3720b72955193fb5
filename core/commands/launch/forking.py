"""Starts processes quickly, by forking a process that has already imported everything.

Imports, including the compiled kernels, take most of a node's start-up time. The supervisor imports everything, then
forks a helper whose only job is to fork one process for each member of the swarm. The supervisor cannot fork the
members itself, because it soon has an event loop, threads, locked files and the venue's keys. The helper has none of
these and never changes, so a restarted member begins like the first. Members are reparented to the supervisor.
"""

from __future__ import annotations

import asyncio
import ctypes
import os
import select
import signal
import socket
import sys
from contextlib import suppress
from pathlib import Path
from typing import BinaryIO, Final, Self

from core.commands.launch.key_pipe import key_pipe, read_keys
from core.session.process.module_command import keys_of

_SET_CHILD_SUBREAPER: Final = 36
"""Option of prctl(2) that makes this process the parent of its orphaned descendants."""
_PIDFD_OPEN: Final = 434
"""Number of the system call pidfd_open(2). Python builds for old C libraries, such as conda's, lack `os.pidfd_open`."""
_NAME_BYTES_MAX: Final = 100


def _pidfd_open(pid: int) -> int:
    handle: int = ctypes.CDLL(None, use_errno=True).syscall(*map(ctypes.c_long, (_PIDFD_OPEN, pid, 0)))
    if handle < 0:
        raise OSError(ctypes.get_errno(), os.strerror(ctypes.get_errno()))
    return handle


def can_fork() -> bool:
    """Return whether an event loop can wait for a forked process, which needs Linux 5.3 or later."""
    if sys.platform != "linux" or not hasattr(select, "epoll"):
        return False
    try:
        os.close(_pidfd_open(os.getpid()))
    except OSError:
        return False
    return True


class ForkedProcess:
    """A forked child, with the part of the interface of `asyncio.subprocess.Process` that the supervisor uses."""

    def __init__(self, pid: int, stdin: int, stdout: asyncio.StreamReader) -> None:
        """`stdin` is the write end of the child's standard input. The child exits when that pipe is closed."""
        self.pid = pid
        self.stdout = stdout
        self.returncode: int | None = None
        self._stdin = stdin
        self._ended = asyncio.Event()
        self._handle = _pidfd_open(pid)
        asyncio.get_running_loop().add_reader(self._handle, self._reap)

    def _reap(self) -> None:
        asyncio.get_running_loop().remove_reader(self._handle)
        os.close(self._handle)
        os.close(self._stdin)
        self.returncode = os.waitstatus_to_exitcode(os.waitpid(self.pid, 0)[1])
        self._ended.set()

    async def wait(self) -> int:
        """Wait for the process, and return its exit code or the negated number of the signal that killed it."""
        await self._ended.wait()
        assert self.returncode is not None
        return self.returncode

    def send_signal(self, number: int) -> None:
        if self.returncode is None:
            os.kill(self.pid, number)

    def terminate(self) -> None:
        self.send_signal(signal.SIGTERM)

    def kill(self) -> None:
        self.send_signal(signal.SIGKILL)


class Forking:
    """The supervisor's connection to a helper process, which starts the swarm's processes by forking itself."""

    def __init__(self, pid: int, channel: socket.socket) -> None:
        self.pid = pid
        self._channel = channel

    @classmethod
    def begin(cls) -> Self | str | None:
        """Fork the helper process. Call this before an event loop exists.

        Returns a `Forking` in the supervisor, and later the process's name in each forked process. Returns None if the
        system lacks the Linux calls that this needs.
        """
        if not can_fork() or ctypes.CDLL(None).prctl(_SET_CHILD_SUBREAPER, 1, 0, 0, 0):
            return None
        try:
            ours, theirs = socket.socketpair(socket.AF_UNIX, socket.SOCK_SEQPACKET)
        except OSError:
            return None
        pid = os.fork()
        if pid:
            theirs.close()
            return cls(pid, ours)
        ours.close()
        return _serve(theirs)

    async def start(self, name: str, log: BinaryIO) -> ForkedProcess:
        """Start the session's process `name`. Raises OSError if the helper process has exited."""
        stdin, our_stdin = os.pipe()
        our_stdout, stdout = os.pipe()
        said = asyncio.StreamReader()
        protocol = asyncio.StreamReaderProtocol(said)
        transport, _ = await asyncio.get_running_loop().connect_read_pipe(lambda: protocol, os.fdopen(our_stdout, "rb"))
        try:
            try:
                with key_pipe(keys_of(name)) as keys:
                    socket.send_fds(self._channel, [name.encode()], [stdin, stdout, log.fileno(), keys])
            finally:
                os.close(stdin)
                os.close(stdout)
            pid = await said.readline()
            if not pid:
                raise ConnectionResetError("cannot start a process quickly: the fork helper process has exited")
            return ForkedProcess(int(pid), our_stdin, said)
        except BaseException:
            transport.close()
            os.close(our_stdin)  # If the process was forked after all, this ends it.
            raise

    def end(self) -> None:
        """End the helper process. The processes that it forked keep running."""
        self._channel.close()
        os.kill(self.pid, signal.SIGKILL)
        os.waitpid(self.pid, 0)


def _serve(channel: socket.socket) -> str:
    """Run the helper: fork a process for each request. Only the forked process returns, with its name."""
    while True:
        name, files, _, _ = socket.recv_fds(channel, _NAME_BYTES_MAX, 4)
        if not name:
            os._exit(0)
        is_orphan, hold = os.pipe()
        between = os.fork()
        if between == 0:
            if os.fork():
                os._exit(0)  # The orphaned child is reparented to the supervisor.
            os.close(hold)
            os.read(is_orphan, 1)
            *streams, keys = files
            os.environ.update(read_keys(keys))
            for number, file in enumerate(streams):
                os.dup2(file, number)
            for file in (*streams, is_orphan, channel.detach()):
                os.close(file)
            # The name is only for `top` and `ps`, and /proc may be missing or read-only.
            with suppress(OSError):
                Path("/proc/self/comm").write_bytes(name)
            print(os.getpid(), flush=True)
            return name.decode()
        os.waitpid(between, 0)
        for file in (*files, is_orphan, hold):
            os.close(file)
