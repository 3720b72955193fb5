"""Decides how long a step waits for each instrument's bar. No I/O; times are the exchange's.

The wait starts with the step's first bar, so a delay that all symbols share makes none of them late. A step does not
wait for an instrument that was late just before, so one slow symbol cannot delay the others step after step.
"""

from __future__ import annotations

from typing import Final

from core.market.live.live_market import LiveMarket

GRACE_MS_MAX: Final = 5_000
"""After a step's first bar, the others have a quarter of a step to arrive, and at most this long."""
PROBATION_STEPS: Final = 2
"""A late instrument is waited for again after this many consecutive bars on time."""
_STEPS_KEPT: Final = 8


class Punctuality:
    def __init__(self, market: LiveMarket) -> None:
        self._market = market
        self._grace_ms = min(market.step_ms // 4, GRACE_MS_MAX)
        self._steps: dict[int, tuple[int, set[int]]] = {}
        """For each recent step that has a bar: its deadline, and the instruments that met it."""

    def arrived(self, step: int, instrument: int, now_ms: int) -> None:
        if step not in self._steps:
            self._steps[step] = max(now_ms, self._market.closing_ms(step)) + self._grace_ms, set()
        deadline_ms, on_time = self._steps[step]
        if now_ms <= deadline_ms:
            on_time.add(instrument)
        if len(self._steps) > _STEPS_KEPT:
            del self._steps[min(self._steps)]

    def deadline_ms(self, step: int) -> int | None:
        """Return when the wait for a step's bars ends; None until the first has arrived."""
        return self._steps[step][0] if step in self._steps else None

    def is_awaited(self, step: int, instrument: int) -> bool:
        before = (self._steps.get(earlier) for earlier in range(step - PROBATION_STEPS, step))
        return all(each is None or instrument in each[1] for each in before)

    def was_on_time(self, step: int, instrument: int) -> bool:
        return step in self._steps and instrument in self._steps[step][1]
