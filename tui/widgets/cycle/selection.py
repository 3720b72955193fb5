"""Which cycle the cycle screen shows, and which part of that cycle's time."""

from __future__ import annotations

from bisect import bisect_left
from typing import Final, NamedTuple

from core.model.records import CycleRecord, SwarmSnapshot
from core.model.traced_cycles import TracedCycle
from core.observe.analysis.order_path import OrderPath, path_of
from core.observe.analysis.slow_cycles import detection_limits, record_of

WINDOW_NS_MIN: Final = 20_000


class ShownCycle(NamedTuple):
    """What is known of one cycle. It has a record, a trace or both."""

    number: int
    ms: float
    record: CycleRecord | None
    trace: TracedCycle | None
    usual: TracedCycle | None
    """The usual cycle with which a slow one is compared."""

    @property
    def path(self) -> OrderPath | None:
        return None if self.record is None else path_of(self.record)


class CycleSelection:
    """Follows the latest slow cycle until the user selects a cycle, which then stays even if snapshots drop it."""

    def __init__(self) -> None:
        self.shown: ShownCycle | None = None
        self.is_selected = False
        self.times_ms: dict[int, float] = {}
        """The time of every cycle that has a record or a trace, by cycle number."""
        self.numbers: list[int] = []
        """The keys of `times_ms` in ascending order."""
        self.slow: dict[int, TracedCycle] = {}
        self.zoomed: tuple[int, int] | None = None
        """The visible time range in ns from the cycle's start; None while the whole cycle is visible."""
        self._traces: dict[int, TracedCycle] = {}
        self._snapshot: SwarmSnapshot | None = None
        self._ranked_last = 0
        """The cycle that `select_slowest` chose last."""

    def update(self, snapshot: SwarmSnapshot) -> None:
        """Index the cycles of `snapshot`, and choose the cycle to show unless the user has selected one."""
        if snapshot is self._snapshot:
            return
        if self._snapshot is not None and self._snapshot.session != snapshot.session:
            self.is_selected, self.zoomed = False, None
        self._snapshot, kept = snapshot, self.shown if self.is_selected else None
        self._traces = {each.cycle: each for each in snapshot.traced or ()}
        if kept is not None:
            self._traces |= {each.cycle: each for each in (kept.trace, kept.usual) if each is not None}
        self.slow = {number: each for number, each in self._traces.items() if each.verdict is not None}
        self.times_ms = {number: each.ms for number, each in self._traces.items()}
        self.times_ms |= {record.cycle: record.wall_ms for record in snapshot.cycles}
        if kept is not None:
            self.times_ms[kept.number] = kept.ms
            self._show(kept.number, kept.record)
        elif self.times_ms:
            self._show(max(self.slow or self._traces or self.times_ms))
        else:
            self.shown = None
        self.numbers = sorted(self.times_ms)

    def _show(self, number: int, record: CycleRecord | None = None) -> None:
        assert self._snapshot is not None
        trace = self._traces.get(number)
        usual = self._traces.get(trace.usual_cycle) if trace is not None and trace.verdict is not None else None
        record = record or record_of(self._snapshot.cycles, number)
        self.shown = ShownCycle(number, self.times_ms[number], record, trace, usual)

    @property
    def limits(self) -> list[str]:
        """The sentences about causes that cannot be detected, from the trace that is nearest to the shown cycle."""
        if (shown := self.shown) is None or not self._traces:
            return []
        nearest = min(self._traces, key=lambda number: abs(number - shown.number))
        return detection_limits(self._traces[nearest])

    def select(self, number: int) -> None:
        """Show the cycle `number`, which must be one of `numbers`, until `release` is called."""
        if self.shown is None or self.shown.number != number:
            self.zoomed = None
            self._show(number)
        self.is_selected = True

    def release(self) -> None:
        """Undo the zoom or, if there is none, follow the latest slow cycle again."""
        self.is_selected, self.zoomed = self.zoomed is not None, None
        snapshot, self._snapshot = self._snapshot, None
        if snapshot is not None:
            self.update(snapshot)

    def step(self, steps: int, *, only_slow: bool = False) -> bool:
        """Select the next (`steps` 1) or previous (-1) cycle. If there is none, keep the shown one and return False."""
        if self.shown is None:
            return False
        numbers = sorted({*self.slow, self.shown.number}) if only_slow else self.numbers
        at = bisect_left(numbers, self.shown.number) + steps
        exists = 0 <= at < len(numbers)
        self.select(numbers[at] if exists else self.shown.number)
        return exists

    @property
    def is_walking(self) -> bool:
        """Whether the selected cycle is the one that `select_slowest` chose last."""
        return self.is_selected and self.shown is not None and self.shown.number == self._ranked_last

    def select_slowest(self) -> None:
        """Select the slowest of the slow cycles, or of all if none is slow. Each repeated call selects the next."""
        if self.shown is not None:
            ranked = sorted(self.slow or self.numbers, key=lambda number: (-self.times_ms[number], number))
            is_walking = self.is_walking and self._ranked_last in ranked
            self._ranked_last = ranked[(ranked.index(self._ranked_last) + 1) % len(ranked) if is_walking else 0]
            self.select(self._ranked_last)

    @property
    def whole(self) -> tuple[int, int]:
        """The time range without zoom, in ns from the cycle's start. On a live market it starts at the bar's close."""
        if (shown := self.shown) is None:
            return 0, 1
        ends_ms = path.ends_ms if (path := shown.path) else (0.0,)
        end_ms = max(shown.ms, shown.usual.ms if shown.usual else 0.0, ends_ms[-1] - ends_ms[0])
        return -round(1e6 * ends_ms[0]), max(1, round(1e6 * end_ms))

    @property
    def window(self) -> tuple[int, int]:
        """The start and end of the visible time range, in ns from the cycle's start."""
        return self.zoomed or self.whole

    def move_window(self, factor: float = 1.0, centre: float = 0.5) -> None:
        """Multiply the visible range by `factor` and centre it on `centre`, a fraction of the present range. This
        also selects the shown cycle."""
        (start, end), (first, last) = self.window, self.whole
        whole = last - first
        length = min(whole, max(WINDOW_NS_MIN, round((end - start) * factor)))
        start = min(last - length, max(first, round(start + (end - start) * centre - length / 2)))
        self.zoomed = (start, start + length) if length < 0.99 * whole else None
        self.is_selected = self.shown is not None
