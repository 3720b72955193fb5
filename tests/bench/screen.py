"""A monitor on a pseudo-terminal, in which a benchmark presses keys and waits for what they draw."""

from __future__ import annotations

import asyncio
import os
import time
from dataclasses import dataclass, field

from core.lab.bench.screen import Screen
from core.session.store import SessionError

KEY_TIMEOUT_S = 3.0


@dataclass
class OperatedScreen(Screen):
    _waiting: list[tuple[bytes, asyncio.Future[float]]] = field(default_factory=list)

    def _receive(self, data: bytes) -> None:
        for word, future in self._waiting:
            if future.done():
                continue
            if not data:
                message = f"the monitor of {self.installation.name} has exited; run its `tradetui monitor` to see why"
                future.set_exception(SessionError(message))
            elif word in self._tail + data:
                future.set_result(time.perf_counter())
        super()._receive(data)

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
