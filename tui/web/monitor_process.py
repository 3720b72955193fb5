"""The monitor process behind one page."""

from __future__ import annotations

import asyncio
import contextlib
from typing import Final

from textual_serve.app_service import AppService

COLUMNS_MAX: Final = 1_000
ROWS_MAX: Final = 300
"""A monitor's memory grows with the size that the page reports, so larger sizes are clamped."""
EXIT_TIMEOUT_S: Final = 60.0
"""How long a monitor with control may take to restore the toggles of an experiment, or to stop the swarm."""


class MonitorProcess(AppService):
    """textual-serve's process, with a bounded screen size and an exit that can be awaited."""

    async def start(self, width: int, height: int) -> None:
        await super().start(*_clamped(width, height))

    async def set_terminal_size(self, width: int, height: int) -> None:
        await super().set_terminal_size(*_clamped(width, height))

    async def on_data(self, payload: bytes) -> None:
        with contextlib.suppress(ConnectionError):  # keep reading: a full pipe would block the process's exit
            await super().on_data(payload)

    async def wait(self) -> int:
        """Return the exit code once the process has ended and its output has been forwarded."""
        assert self._process is not None
        if self._task is not None:
            await asyncio.wait([self._task])
        return await self._process.wait()

    async def end(self, timeout_s: float) -> None:
        """Ask the process to quit, and kill it after `timeout_s`."""
        if self._process is None:
            return
        try:
            async with asyncio.timeout(timeout_s):
                await self.send_meta({"type": "quit"})
                await self.wait()
        except TimeoutError:
            with contextlib.suppress(ProcessLookupError):
                self._process.kill()
            await self._process.wait()


def _clamped(width: int, height: int) -> tuple[int, int]:
    return max(1, min(int(width), COLUMNS_MAX)), max(1, min(int(height), ROWS_MAX))
