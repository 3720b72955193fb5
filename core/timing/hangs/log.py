"""Decides which cycles are overdue, and keeps them in bounded memory. It does no I/O.

A *sighting* is one look at a cycle in progress: a `Hang` with the age, cause and stack of that instant.
"""

from __future__ import annotations

from collections import deque
from collections.abc import Callable, Hashable, Sequence
from dataclasses import dataclass, field, replace
from statistics import median_low, mode
from typing import Final

from core.model.hangs import Hang, HangState
from core.model.traced_cycles import CycleCause
from core.timing.causes.selection import WINDOW_CYCLES
from core.timing.causes.timeline import CAUSE_OF_WAIT
from core.timing.probe.agent.waits import Wait

OVERDUE_MIN_MS: Final = 1_000.0
MEDIAN_FACTOR: Final = 2.0
HEAVY_FACTOR: Final = 1.5
"""A cycle is overdue only if it also exceeds the usual heavy cycles by this factor."""
HABIT_COUNT: Final = 3
"""After this many hangs have ended normally in one function, such a duration is usual there."""
SIGHTINGS_KEPT: Final = 40
LATEST_SIGHTINGS: Final = 5
HANGS_KEPT: Final = 10
PLACES_KEPT: Final = 5
PAUSE_MIN_MS: Final = 5_000.0
PAUSE_FACTOR: Final = 3.0
RHYTHM_MS: Final = 2_000.0
"""Pauses are judged once they add up to this. Until then, the cycles may be the first batch of an hourly bot."""
OWN_RHYTHM_MS: Final = 60_000.0
"""The same for a program that sleeps or computes, which it probably does on purpose."""


def cause_of(wait: Wait) -> CycleCause:
    return CycleCause.COMPUTING if wait is Wait.RUNNING else CAUSE_OF_WAIT.get(wait, CycleCause.UNKNOWN)


class UsualTimes:
    """The latest durations of cycles, or of the pauses between them."""

    def __init__(self) -> None:
        self._times_ms: deque[float] = deque(maxlen=WINDOW_CYCLES)

    def add(self, ms: float) -> None:
        self._times_ms.append(ms)

    @property
    def median_ms(self) -> float | None:
        return median_low(self._times_ms) if self._times_ms else None

    @property
    def longest_ms(self) -> float | None:
        return max(self._times_ms, default=None)

    @property
    def limit_ms(self) -> float:
        """The age from which a cycle is overdue."""
        ordered = sorted(self._times_ms) or [0.0]
        p90_ms = ordered[9 * (len(ordered) - 1) // 10]
        return max(OVERDUE_MIN_MS, MEDIAN_FACTOR * median_low(ordered), HEAVY_FACTOR * p90_ms)


class UsualPauses(UsualTimes):
    def __init__(self) -> None:
        super().__init__()
        self._total_ms = 0.0

    def add(self, ms: float) -> None:
        super().add(ms)
        self._total_ms += ms

    def is_unusual(self, ms: float, wait: Wait) -> bool:
        """Return whether a wait for the next cycle is worth reporting. Feeds are far less regular than cycles."""
        needed_ms = OWN_RHYTHM_MS if wait in (Wait.SLEEP, Wait.RUNNING) else RHYTHM_MS
        return self._total_ms >= needed_ms and ms >= max(PAUSE_MIN_MS, PAUSE_FACTOR * (self.longest_ms or 0.0))


@dataclass(slots=True)
class _Watched:
    usual: UsualTimes
    sightings: deque[Hang] = field(default_factory=lambda: deque(maxlen=SIGHTINGS_KEPT))
    hang: Hang | None = None
    """Set once the cycle is overdue."""


class HangLog:
    """Follows cycles in progress, each under a key of the caller's choice, until the caller ends them."""

    def __init__(self, report: Callable[[Hang], None] = lambda hang: None) -> None:
        """`report` receives each hang when it becomes overdue and when it is over."""
        self._report = report
        self._watched: dict[Hashable, _Watched] = {}
        self._past: list[Hang] = []
        self._habits: deque[Hang] = deque(maxlen=WINDOW_CYCLES)
        self._unjudged: deque[tuple[Hang, UsualTimes]] = deque(maxlen=HANGS_KEPT)
        """Long cycles that ended before there was anything to compare them with."""

    def see(self, key: Hashable, sighting: Hang, usual: UsualTimes) -> None:
        watched = self._watched.setdefault(key, _Watched(usual))
        watched.sightings.append(sighting)
        hang = _summary(list(watched.sightings))
        if watched.hang is not None:
            watched.hang = replace(hang, usual_ms=watched.hang.usual_ms, longest_ms=watched.hang.longest_ms)
        elif hang.ms >= max(usual.limit_ms, HEAVY_FACTOR * self._habit_ms(hang)):
            watched.hang = replace(hang, usual_ms=usual.median_ms, longest_ms=usual.longest_ms)
            if usual.median_ms is not None:
                self._report(watched.hang)

    def identify(self, key: Hashable, new_key: Hashable, cycle: int, usual: UsualTimes) -> None:
        """Continue under `new_key` what was seen under `key`, which has turned out to be `cycle`."""
        if watched := self._watched.pop(key, None):
            watched.hang = watched.hang and replace(watched.hang, cycle=cycle)
            watched.usual = usual
            self._watched[new_key] = watched

    def end(self, key: Hashable, state: HangState, ms: float | None = None) -> None:
        """Stop following `key`. `ms` is the whole duration, if it is known."""
        watched = self._watched.pop(key, None)
        if watched is None or watched.hang is None:
            return
        hang = replace(watched.hang, state=state, ms=ms or watched.hang.ms)
        if state is HangState.ENDED:
            self._habits.append(hang)
            if hang.usual_ms is None:
                self._unjudged.append((hang, watched.usual))
                return
        if len(self._past) >= HANGS_KEPT:
            self._past.remove(min(self._past, key=lambda each: each.ms))
        self._past.append(hang)
        self._report(hang)

    @property
    def open(self) -> list[Hang]:
        return [each.hang for each in self._watched.values() if each.hang is not None]

    @property
    def hangs(self) -> tuple[Hang, ...]:
        """The open hangs, the latest past one and the longest others, by their start."""
        found = [*self._past, *self.open]
        for hang, usual in self._unjudged:
            if usual.median_ms is not None and hang.ms >= usual.limit_ms:
                found.append(hang)
        return tuple(sorted(found, key=lambda each: each.started_ns))

    def _habit_ms(self, hang: Hang) -> float:
        """Return how long cycles have repeatedly taken in the function of `hang`, as at each candle's close; or 0."""
        times_ms = sorted(each.ms for each in self._habits if _function(each.where) == _function(hang.where))
        return times_ms[-HABIT_COUNT] if len(times_ms) >= HABIT_COUNT else 0.0


def _function(place: str) -> str:
    return place.rpartition(":")[0]


def _summary(sightings: Sequence[Hang]) -> Hang:
    """Return the last sighting, with the cause and place on which the recent ones agree."""
    latest = sightings[::-1][:LATEST_SIGHTINGS]
    cause = mode(each.cause for each in latest)
    stack = mode(each.stack for each in latest if each.cause is cause)
    if cause is CycleCause.COMPUTING:
        stacks = [each.stack for each in sightings if each.cause is cause]
        # Work that was done before the cycle first reached its present places is not part of an endless loop.
        first = min(stacks.index(each.stack) for each in latest if each.cause is cause)
        stack = _common_callers(stacks[first:]) or stack
    return replace(sightings[-1], cause=cause, stack=stack[:PLACES_KEPT])


def _common_callers(stacks: Sequence[tuple[str, ...]]) -> tuple[str, ...]:
    """Return the calls that have not returned in any of `stacks`: an endless loop, rather than its helpers."""
    common: list[str] = []
    for places in zip(*(stack[::-1] for stack in stacks), strict=False):
        if len(set(map(_function, places))) > 1:
            break
        common.append(mode(places))
        if len(set(places)) > 1:
            break
    return tuple(reversed(common))
