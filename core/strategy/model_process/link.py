"""Starts and ends a model process, and carries messages to and from it without blocking the event loop.

The process and its workers form a process group, which the terminal's Ctrl+C does not reach. The group's leader is a
shell that waits on a pipe from the node, and kills the group when the pipe closes. Unlike a thread, the shell needs no
GIL; unlike PR_SET_PDEATHSIG, it works on macOS and also ends the workers. The group stays in the node's session,
because Linux's autogroups compare priorities only within a session.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import signal
import socket
import subprocess
from pathlib import Path
from typing import Any, Final

import psutil

from core.session.process.module_command import environment_of, module_command, with_user_threads
from core.session.process.process_care import processor_s
from core.strategy.model_process.messages import HEADER, Activity, Ended, Request, Response, decode, encode

PROBE_SIGNAL: Final = signal.SIGUSR1
INTERRUPT_SIGNAL: Final = signal.SIGUSR2
STOP_MAX_S: Final = 3.5
"""Time for a normal shutdown. It is below the time after which the supervisor kills a stopping node."""
STOP_AT_WORK_S: Final = 15.0
"""Maximum extra time for a process that still uses the processor. The supervisor allows its node more than that."""
_IDLE_S: Final = 1.0
_POLL_S: Final = 0.02
_CLEAN_UP_S: Final = 0.2
"""Time in which multiprocessing's resource tracker can free the shared memory of a process that has crashed."""
_GUARD: Final = ("/bin/sh", "-c", "trap '' HUP INT TERM; read line; kill -s KILL 0")
_NO_SPINNING: Final = {"OMP_WAIT_POLICY": "PASSIVE", "KMP_BLOCKTIME": "0", "OPENBLAS_THREAD_TIMEOUT": "4"}
"""Idle threads that spin would take the cores from the fits of the host's other nodes. No result depends on this."""


class Link:
    """A node's connection to one model process."""

    def __init__(self) -> None:
        """Start the process. Raises OSError."""
        with contextlib.ExitStack() as on_failure, contextlib.ExitStack() as child_ends:
            self._socket, theirs = socket.socketpair()
            on_failure.enter_context(self._socket)
            child_ends.enter_context(theirs)
            stop_read, stop_write = os.pipe()
            self._stop_pipe = on_failure.enter_context(os.fdopen(stop_write, "wb"))
            child_ends.callback(os.close, stop_read)
            self._guard = on_failure.enter_context(
                subprocess.Popen(_GUARD, stdin=subprocess.PIPE, stdout=subprocess.DEVNULL, env={}, process_group=0)
            )
            descriptors = (theirs.fileno(), stop_read)
            self._child = subprocess.Popen(
                module_command("core.strategy.model_process.child", *map(str, descriptors)),
                stdin=subprocess.DEVNULL,
                stdout=2,  # The node's standard output carries its heartbeats.
                env=_NO_SPINNING | with_user_threads(environment_of("model")),
                pass_fds=descriptors,
                process_group=self._guard.pid,
            )
            on_failure.pop_all()
        self._loop = asyncio.get_running_loop()
        self.ended: asyncio.Future[Ended] = self._loop.create_future()
        self.is_compiling = False
        """Whether the open request was compiling or importing at the last probe that the process replied to."""
        self._response: asyncio.Future[Response] = self._loop.create_future()
        self._writer: asyncio.StreamWriter | None = None
        self._unsent: list[bytes | memoryview] = []
        """The first request, until the socket is registered with the event loop."""
        self._cause = ""
        self._is_patient = False
        self._reading = asyncio.create_task(self._read())
        self._ending = asyncio.create_task(self._end_after_reading())

    def request(self, request: Request) -> asyncio.Future[Response]:
        """Send a request. The previous one must have its response."""
        self._response = self._loop.create_future()
        self.is_compiling = False
        if self.ended.done():
            self._response.set_result(self.ended.result())
        elif self._writer is None:
            self._unsent = encode(request)
        elif not self._writer.is_closing():
            self._writer.writelines(encode(request))
        return self._response

    def probe(self) -> None:
        """Have `is_compiling` updated."""
        self._child.send_signal(PROBE_SIGNAL)

    def interrupt(self) -> None:
        """End the open request at its next line of Python."""
        self._child.send_signal(INTERRUPT_SIGNAL)

    def queued_s(self) -> float:
        """Return how long the process has waited for a free processor; 0 where the system does not say."""
        try:
            return int(Path(f"/proc/{self._child.pid}/schedstat").read_bytes().split()[1]) / 1e9
        except OSError:
            return 0.0

    async def close(self, cause: str, *, is_patient: bool = False) -> str:
        """End the process and its workers, and return what went wrong with its exit, or "".
        With `is_patient`, a process that is still working gets `STOP_AT_WORK_S` more."""
        self._cause = self._cause or cause
        self._is_patient = is_patient
        self._reading.cancel()
        return await asyncio.shield(self._ending)

    async def _read(self) -> None:
        reader, self._writer = await asyncio.open_unix_connection(sock=self._socket)
        self._writer.writelines(self._unsent)
        self._unsent = []
        try:
            while True:
                message = await _receive(reader)
                if isinstance(message, Activity):
                    self.is_compiling = message.is_compiling
                else:
                    self._response.set_result(message)
        except (asyncio.IncompleteReadError, ConnectionError):
            pass  # The exit code gives the cause.
        except Exception as error:
            self._cause = f"sent a response that cannot be read: {error!r}"

    async def _end_after_reading(self) -> str:
        try:
            await asyncio.wait({self._reading})
            self._stop_pipe.close()
            code = await _exit_code(self._child, STOP_MAX_S)
            if code is None and self._is_patient:
                code = await _exit_code_while_working(self._child)
            if code:
                with contextlib.suppress(OSError):
                    os.killpg(self._guard.pid, signal.SIGTERM)
                await asyncio.sleep(_CLEAN_UP_S)
        finally:
            self._release()
        await _exit_code(self._child, _IDLE_S)
        await _exit_code(self._guard, _IDLE_S)
        self.ended.set_result(Ended(self._cause or _cause_of(code)))
        if not self._response.done():
            self._response.set_result(self.ended.result())
        if code is None:
            return "did not stop in time and was killed"
        # A service manager sends SIGTERM to all processes, and it can arrive after Python has removed its handlers.
        return "" if code in (0, -signal.SIGTERM) else _cause_of(code)

    def _release(self) -> None:
        """Kill what is left of the process group, and close all descriptors."""
        assert self._guard.stdin is not None
        self._child.kill()
        self._guard.stdin.close()
        self._stop_pipe.close()
        if self._writer is None:
            self._socket.close()
        else:
            self._writer.transport.abort()


async def _receive(reader: asyncio.StreamReader) -> Any:
    parts = []
    is_last = False
    while not is_last:
        length, is_last = HEADER.unpack(await reader.readexactly(HEADER.size))
        parts.append(await reader.readexactly(length))
    return decode(parts)


async def _exit_code(process: subprocess.Popen[bytes], timeout_s: float) -> int | None:
    """Wait for the process to end, and return None if it still runs after `timeout_s`."""
    loop = asyncio.get_running_loop()
    deadline_s = loop.time() + timeout_s
    while process.poll() is None and loop.time() < deadline_s:
        await asyncio.sleep(_POLL_S)
    return process.returncode


async def _exit_code_while_working(process: subprocess.Popen[bytes]) -> int | None:
    """Wait while the process uses the processor. Unloading PyTorch takes seconds when all nodes stop at once."""
    with contextlib.suppress(OSError, psutil.Error):  # It has just ended.
        for _ in range(round(STOP_AT_WORK_S / _IDLE_S)):
            used_s = processor_s(process.pid)
            if await _exit_code(process, _IDLE_S) is not None:
                break
            # With its low priority, the process may get no time at all on a busy machine.
            if processor_s(process.pid) == used_s and psutil.Process(process.pid).status() != psutil.STATUS_RUNNING:
                break
    return process.poll()


def _cause_of(code: int | None) -> str:
    if code is None:
        return "closed its connection"
    if code == -signal.SIGKILL:
        return "was killed (SIGKILL), possibly for lack of memory"
    if code < 0:
        return f"crashed ({signal.strsignal(-code)}); see the node's log"
    return f"ended with exit code {code}"
