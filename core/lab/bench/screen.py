"""Runs a monitor on a pseudo-terminal, as a user would, and counts its frames."""

from __future__ import annotations

import asyncio
import contextlib
import fcntl
import os
import pty
import struct
import termios
from dataclasses import dataclass, field

from core.lab.bench.installation import Installation
from core.session.store import Session

COLUMNS, ROWS = 120, 40
FRAME = b"\x1b[?2026h"
"""Escape sequence that starts each of Textual's repaints, if the terminal reports support for synchronised output."""
QUERY, ANSWER = b"\x1b[?2026$p", b"\x1b[?2026;2$y"


@dataclass(slots=True)
class Screen:
    """A monitor process on a pseudo-terminal, whose output is read without delay."""

    session: Session
    pid: int = 0
    frames: int = 0
    _fd: int = -1
    _tail: bytes = b""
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
        self._receive(data)

    def _receive(self, data: bytes) -> None:
        """Handle the monitor's output; `data` is empty once the monitor has exited."""
        if not data:
            asyncio.get_running_loop().remove_reader(self._fd)
        if QUERY in data:
            os.write(self._fd, ANSWER)
        seen = self._tail + data
        self.frames += seen.count(FRAME) - self._tail.count(FRAME)
        self._tail = seen[-32:]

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
