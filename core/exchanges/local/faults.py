"""Injects faults and delays into the venue's connections, for every front end. See `settings.Injection`."""

from __future__ import annotations

import asyncio
import random
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from core.exchanges.local.settings import Injection

DELAYED_MAX: Final = 100_000
"""Maximum number of delayed responses per connection; beyond it, the client is disconnected."""


@dataclass(frozen=True, slots=True)
class Fate:
    """The injected outcome of one request: whether the venue processes it, responds, and drops the connection."""

    acts: bool = True
    answers: bool = True
    cuts: bool = False


UNHARMED: Final = Fate()
CUT_REASON: Final = "cut by the setting disconnect_rate"


class FaultSource:
    """Randomly chooses the outcome of each request and the delay of each response."""

    def __init__(self, injection: Injection) -> None:
        self.injection = injection
        self._random = random.Random(injection.seed)
        self._faults = 0

    @property
    def harms_requests(self) -> bool:
        """Whether requests may be dropped, cause a disconnect, or be processed late."""
        injection = self.injection
        return bool(injection.drop_rate or injection.disconnect_rate or injection.late_rate)

    def fate(self) -> Fate:
        lost, cut = self._draw(self.injection.drop_rate), self._draw(self.injection.disconnect_rate)
        if not lost and not cut:
            return UNHARMED
        # Alternate between losing the request, so that the order never exists, and losing only its response.
        self._faults += 1
        return Fate(acts=self._faults % 2 == 0, answers=False, cuts=cut)

    def delay_s(self) -> float:
        injection = self.injection
        jitter = injection.jitter_ms * self._random.random() if injection.jitter_ms else 0.0
        return (injection.latency_ms + jitter) / 1e3

    def delayed(
        self, send: Callable[[bytes], None], overflow: Callable[[str], None] = lambda reason: None
    ) -> DelayedWriter:
        """Return a writer that applies the injected delay. It calls `overflow` if too many writes are queued."""
        return DelayedWriter(self.delay_s, send, overflow)

    def is_late(self) -> bool:
        return self._draw(self.injection.late_rate)

    def _draw(self, rate: float) -> bool:
        return rate > 0 and self._random.random() < rate


class DelayedWriter:
    """Delays one connection's writes, keeping their order."""

    def __init__(
        self, delay_s: Callable[[], float], send: Callable[[bytes], None], overflow: Callable[[str], None]
    ) -> None:
        self._delay_s = delay_s
        self._send = send
        self._overflow = overflow
        self._delayed: deque[tuple[float, bytes]] = deque()
        self._timer: asyncio.TimerHandle | None = None

    def send(self, data: bytes) -> None:
        """Write `data` after the injected delay, but never before an earlier write."""
        delay_s = self._delay_s()
        if not delay_s and not self._delayed:
            self._send(data)
            return
        loop = asyncio.get_running_loop()
        # Jitter must not reorder a TCP stream.
        due = max(loop.time() + delay_s, self._delayed[-1][0] if self._delayed else 0.0)
        self._delayed.append((due, data))
        if len(self._delayed) > DELAYED_MAX:
            self._overflow("too many responses are queued")
        elif self._timer is None:
            self._timer = loop.call_at(due, self._release)

    def _release(self) -> None:
        loop = asyncio.get_running_loop()
        self._timer = None
        while self._delayed and self._delayed[0][0] <= loop.time():
            self._send(self._delayed.popleft()[1])
        if self._delayed:
            self._timer = loop.call_at(self._delayed[0][0], self._release)

    def stop(self) -> None:
        if self._timer is not None:
            self._timer.cancel()
        self._delayed.clear()
