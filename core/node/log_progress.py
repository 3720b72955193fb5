"""Lets a follower wait until it has applied the entries on which the leader based its proposals."""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Callable

from core.model.state.machine import SwarmState
from core.node.wakeup import Wakeup

WAITING_MAX = 256


class LogProgress:
    """Wakes tasks and runs callbacks that wait for a log entry to be applied."""

    def __init__(self, state: SwarmState) -> None:
        self._state = state
        self._advanced = Wakeup()
        self._waiting: deque[tuple[int, float, Callable[[], None]]] = deque(maxlen=WAITING_MAX)

    def advanced(self) -> None:
        """Wake the waiting tasks and run the due callbacks. Call it after each applied entry or restored snapshot."""
        self._advanced.set()
        for _ in range(len(self._waiting)):
            index, until_s, act = waiter = self._waiting.popleft()
            if index > self._state.applied_index:
                self._waiting.append(waiter)
            elif time.monotonic() <= until_s:
                act()

    def when_reached(self, index: int, timeout_s: float, act: Callable[[], None]) -> None:
        """Call `act` when entry `index` is applied, unless that takes longer than `timeout_s`. `act` must not raise.

        `act` runs in the event loop iteration that applies the entry, which a task would not. Its messages can
        therefore share a packet with this node's consensus vote.
        """
        if self._state.applied_index >= index:
            act()
        else:
            self._waiting.append((index, time.monotonic() + timeout_s, act))

    async def reached(self, index: int, timeout_s: float) -> bool:
        """Wait until entry `index` is applied. Return False if that takes longer than `timeout_s`."""
        return await self._advanced.until(lambda: self._state.applied_index >= index, timeout_s)
