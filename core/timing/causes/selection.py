"""Chooses the cycles to trace: those that are slow, and now and then a usual one to compare them with."""

from __future__ import annotations

from collections import deque
from collections.abc import Hashable
from dataclasses import dataclass, field
from statistics import median
from typing import Final, NamedTuple

WINDOW_CYCLES: Final = 100
CYCLES_MIN: Final = 5
"""Number of cycles with the same toggles that must have run before one can be called slow."""
EXCESS_MIN_MS: Final = 2.0
LARGE_EXCESS_MS: Final = 20.0
SCATTER_FACTOR: Final = 5.0
"""A slow cycle exceeds the median by at least this many median absolute deviations."""
USUAL_INTERVAL_S: Final = 2.0
FIRST_USUAL: Final = 4
"""Number of usual cycles that are traced at shorter intervals after the toggles change."""
SETTINGS_KEPT: Final = 32
TRACES_PER_S: Final = 3.0
CREDIT_MAX: Final = 12.0
LARGE_COST: Final = 0.3
DEBT_MAX: Final = 60.0
"""Tracing a slow cycle costs one credit, of which `TRACES_PER_S` are earned per second. A cycle with a large excess
costs only `LARGE_COST`, and may run up this debt."""


class Choice(NamedTuple):
    is_slow: bool
    usual_ms: float
    setting: int
    """A number that identifies the cycle's toggles."""
    skipped: int
    """Number of slow cycles that were passed over since the previous choice."""


@dataclass(slots=True)
class _History:
    """The latest cycles under one setting of the toggles."""

    number: int
    times_ms: deque[float] = field(default_factory=lambda: deque(maxlen=WINDOW_CYCLES))
    count: int = 0
    median_ms: float = 0.0
    usual_chosen: int = 0
    usual_due_s: float = 0.0

    def add(self, wall_ms: float) -> None:
        self.times_ms.append(wall_ms)
        self.count += 1
        if self.count < 16 or not self.count % 8:
            self.median_ms = median(self.times_ms)

    def is_slow(self, wall_ms: float) -> bool:
        excess_ms = wall_ms - self.median_ms
        if excess_ms < max(min(self.median_ms, LARGE_EXCESS_MS), EXCESS_MIN_MS):
            return False
        return excess_ms >= SCATTER_FACTOR * median([abs(each - self.median_ms) for each in self.times_ms])


class CycleSelection:
    """Judges each cycle against the recent ones with the same toggles."""

    def __init__(self) -> None:
        self._histories: dict[Hashable, _History] = {}
        self._settings = 0
        self._credit = CREDIT_MAX
        self._credited_s = 0.0
        self._excesses_ms: deque[float] = deque(maxlen=32)
        self._skipped = 0

    def choose(self, setting: Hashable, wall_ms: float, now_s: float, *, may_be_usual: bool = True) -> Choice | None:
        """Add a finished cycle, and return how to trace it; None if it is not to be traced.

        Unless `may_be_usual`, the cycle becomes a usual one only if its setting has none yet.
        """
        history = self._histories.get(setting)
        if history is None:
            if len(self._histories) >= SETTINGS_KEPT:
                del self._histories[next(iter(self._histories))]
            self._settings += 1
            history = self._histories[setting] = _History(self._settings)
        choice = self.choose_if_slow(setting, wall_ms, now_s)
        is_due = not history.usual_chosen or (may_be_usual and now_s >= history.usual_due_s)
        is_usual = wall_ms <= 1.15 * history.median_ms and (
            wall_ms >= 0.7 * history.median_ms or not history.usual_chosen
        )
        if choice is None and is_due and is_usual and history.count >= CYCLES_MIN - 1:
            history.usual_chosen += 1
            history.usual_due_s = now_s + USUAL_INTERVAL_S / (8 if history.usual_chosen < FIRST_USUAL else 1)
            choice = self._choice(history, is_slow=False)
        history.add(wall_ms)
        return choice

    def can_judge(self, setting: Hashable) -> bool:
        """Return whether enough cycles have run under `setting` to call one slow."""
        history = self._histories.get(setting)
        return history is not None and history.count >= CYCLES_MIN

    def choose_if_slow(self, setting: Hashable, wall_ms: float, now_s: float) -> Choice | None:
        """Judge a cycle like `choose`, but do not count it among the recent ones."""
        if not self.can_judge(setting):
            return None
        history = self._histories[setting]
        if not history.is_slow(wall_ms):
            return None
        if self._can_afford(wall_ms - history.median_ms, now_s):
            return self._choice(history, is_slow=True)
        self._skipped += 1
        return None

    def _choice(self, history: _History, *, is_slow: bool) -> Choice:
        skipped, self._skipped = self._skipped, 0
        return Choice(is_slow, history.median_ms, history.number, skipped)

    def _can_afford(self, excess_ms: float, now_s: float) -> bool:
        self._credit = min(self._credit + max(now_s - self._credited_s, 0.0) * TRACES_PER_S, CREDIT_MAX)
        self._credited_s = now_s
        self._excesses_ms.append(excess_ms)
        if excess_ms >= LARGE_EXCESS_MS:
            cost, reserve = LARGE_COST, -DEBT_MAX
        else:  # When credit runs short, it is saved for the slower half.
            cost, reserve = 1.0, 0.0 if excess_ms >= median(self._excesses_ms) else CREDIT_MAX / 2
        if self._credit - cost < reserve:
            return False
        self._credit -= cost
        return True
