"""Runs a monitor on a pseudo-terminal, as a user would, and watches what it draws."""

from __future__ import annotations

import asyncio
import contextlib
import fcntl
import os
import pty
import struct
import termios
import time
from dataclasses import dataclass, field

from core.lab.bench.installation import Installation
from core.session.store import Session, SessionError

COLUMNS, ROWS = 120, 40
FRAME = b"\x1b[?2026h"
"""Escape sequence that starts each of Textual's repaints, if the terminal reports support for synchronised output."""
QUERY, ANSWER = b"\x1b[?2026$p", b"\x1b[?2026;2$y"
KEY_TIMEOUT_S = 3.0


@dataclass(slots=True)
class Screen:
    """A monitor process on a pseudo-terminal, whose output is read without delay."""

    session: Session
    pid: int = 0
    frames: int = 0
    _fd: int = -1
    _tail: bytes = b""
    _waiting: list[tuple[bytes, asyncio.Future[float]]] = field(default_factory=list)
    installation: Installation = field(default_factory=Installation)

    def start(self, command: list[str] | None = None) -> None:
        """Run `command`, by default the one that attaches the installation's monitor to the session."""
        command = command or self.installation.command("tui.entry", "attach", "--session", str(self.session.directory))
        self.pid, self._fd = pty.fork()
        if self.pid == 0:
            os.environ.update({"TERM": "xterm-256color", "COLORTERM": "truecolor"})
            os.execv(command[0], command)
        fcntl.ioctl(self._fd, termios.TIOCSWINSZ, struct.pack("HHHH", ROWS, COLUMNS, 0, 0))
        os.set_blocking(self._fd, False)
        asyncio.get_running_loop().add_reader(self._fd, self._read)

    def _read(self) -> None:
        try:
            data = os.read(self._fd, 1 << 16)
        except BlockingIOError:
            return
        except OSError:  # Linux reports a closed terminal as an error, and macOS as the end of the file.
            data = b""
        if not data:
            self._note_exit()
            return
        if QUERY in data:
            os.write(self._fd, ANSWER)
        seen = self._tail + data
        self.frames += seen.count(FRAME) - self._tail.count(FRAME)
        for word, future in list(self._waiting):
            if word in seen and not future.done():
                future.set_result(time.perf_counter())
        self._tail = seen[-32:]

    def _note_exit(self) -> None:
        asyncio.get_running_loop().remove_reader(self._fd)
        message = f"the monitor of {self.installation.name} has exited; run its `tradetui monitor` to see why"
        for _, future in self._waiting:
            if not future.done():
                future.set_exception(SessionError(message))

    async def key(self, key: bytes, until: bytes) -> float:
        """Press `key` and return the milliseconds until the monitor writes `until`. Raises TimeoutError."""
        began_s = time.perf_counter()
        self.press(key)
        return (await self.wait_for(until, KEY_TIMEOUT_S) - began_s) * 1e3

    async def wait_for(self, text: bytes, timeout_s: float) -> float:
        """Return the `time.perf_counter()` at which the monitor next writes `text`.

        Raises TimeoutError, or SessionError if the monitor exits first.
        """
        future: asyncio.Future[float] = asyncio.get_running_loop().create_future()
        entry = (text, future)
        self._waiting.append(entry)
        try:
            async with asyncio.timeout(timeout_s):
                return await future
        finally:
            self._waiting.remove(entry)

    def press(self, key: bytes) -> None:
        """Press `key` without waiting for its effect."""
        os.write(self._fd, key)

    async def stop(self) -> None:
        """Send SIGTERM to the monitor, and SIGKILL if it still runs after 5 s."""
        asyncio.get_running_loop().remove_reader(self._fd)
        with contextlib.suppress(ProcessLookupError):
            os.kill(self.pid, 15)
        for _ in range(100):
            with contextlib.suppress(OSError):
                os.read(self._fd, 1 << 16)
            if os.waitpid(self.pid, os.WNOHANG)[0]:  # noqa: ASYNC222 (it does not wait)
                break
            await asyncio.sleep(0.05)
        else:
            os.kill(self.pid, 9)
            os.waitpid(self.pid, 0)  # noqa: ASYNC222 (it was killed)
        os.close(self._fd)
