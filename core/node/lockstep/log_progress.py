"""Lets a follower wait until it has applied the entries on which the leader based its proposals."""

from __future__ import annotations

import asyncio

from core.state.machine import SwarmState


class LogProgress:
    """Wakes waiting tasks when the state advances."""

    def __init__(self, state: SwarmState) -> None:
        self._state = state
        self._advanced = asyncio.Event()

    def advanced(self) -> None:
        """Call after an entry was applied or a snapshot restored."""
        self._advanced.set()

    async def reached(self, index: int, timeout_s: float) -> bool:
        """Wait until entry `index` is applied. Return False if that takes longer than `timeout_s`."""
        if self._state.applied_index >= index:
            return True
        try:
            async with asyncio.timeout(timeout_s):
                while self._state.applied_index < index:
                    self._advanced.clear()
                    await self._advanced.wait()
        except TimeoutError:
            return False
        return True
