"""Lets a task sleep until it has work."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable
from typing import Final

SLEEP_MIN_S: Final = 0.001


class Wakeup(asyncio.Event):
    """Set when the log, or anything else that a task acts on, has changed. Clear it before looking for work."""

    async def sleep(self, timeout_s: float) -> None:
        """Wait until the event is set, but no longer than `timeout_s`."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(max(timeout_s, SLEEP_MIN_S)):
                await self.wait()

    async def until(self, is_done: Callable[[], bool], timeout_s: float) -> bool:
        """Wait up to `timeout_s` until `is_done` holds, and return whether it does. Each `set` checks it again."""
        if is_done():  # This is the usual case, and orders need not wait for a timer to be set.
            return True
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(timeout_s):
                while not is_done():
                    self.clear()
                    await self.wait()
        return is_done()
