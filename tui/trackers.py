"""Figures that outlive one snapshot. `tui.view.ViewBuilder` updates each tracker once per tick."""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass
from itertools import groupby, islice, takewhile
from statistics import median, median_low
from typing import Final, NamedTuple

from core.model.conditions import Condition
from core.model.loop import SpanTree
from core.model.program import ProgramState
from core.model.records import CycleRecord, SwarmSnapshot
from core.model.spans import INDEX
from core.model.toggles import Toggles, key_between
from core.observe.analysis.adviser import REVIEW_NS, AdviceTracker, Suggestion
from core.observe.analysis.order_path import OrderPath, median_path
from core.observe.analysis.percentiles import LatencyHeat, Percentiles, SpanHeat, SpanHistograms
from core.observe.analysis.prediction.gains import LazyGains
from core.observe.analysis.promptness import Fills, PaceSummary, summarise_pace
from core.observe.analysis.rhythm import HeavyCycles, counted_cycles, heavy_cycles
from core.observe.analysis.statistics import (
    RECENT_CYCLES,
    in_condition,
    is_current,
    round_latency_ms,
    span_table,
    under,
)
from core.observe.client.swarm_facts import StrategyRecovery
from core.timing.profile.messages import profiled_cycles_text

PROGRAM_TABLE_NS: Final = 500_000_000
HISTORY_S = 600
NODE_HISTORY_S = 180
COUNTED_AT_ONCE = 64
"""Number of cycles added to the histograms at once, because adding them one by one misses the CPU caches."""
PACE_CYCLES: Final = 30
"""The rate under a pace is taken over so few cycles that it soon forgets a halt."""
WINDOW_S: Final = 5.0
WINDOW_MAX_S: Final = 30.0
"""Longest window for rates. After this long without a cycle, the rates are 0."""
CYCLES_MIN: Final = 3
"""The rate window grows to cover this many of the latest cycles, so that slow cycles have a rate too."""
SKEW_NS_MAX: Final = 5_000_000_000
"""Largest tolerated difference between the clocks of two leaders."""
SET_BACK_S = 60
"""A backward jump in time beyond this is a clock reset, not skew between machines. The history then continues from the
new time instead of stalling until the clock catches up."""
MARKS_KEPT: Final = 64
LAGS_KEPT: Final = 10
"""Number of consecutive updates with late records after which the leader's clock is taken to be behind."""
GAP_CYCLES_MIN: Final = 2
"""A single missing record is usually one that waits for its fills."""
_CONSENSUS = INDEX["quic_consensus"]


@dataclass(frozen=True, slots=True)
class Second:
    """One second of trading; `cycle_ms` is the median cycle time, None when no recorded cycle began in it."""

    cycles: int
    cycle_ms: float | None
    starts_s: tuple[float, float] = (0.0, 1.0)
    """When its first and its last cycle began, counted from the start of the second."""


_IDLE: Final = Second(0, None)


class NodeSecond(NamedTuple):
    """One node's figures for one second; both are None if it was unreachable."""

    messages: float | None
    lag_entries: int | None


class Mark(NamedTuple):
    second: int
    """Unix time."""
    label: str
    is_fault: bool


class Rounds(NamedTuple):
    per_cycle: int | None = None
    """The median over the cycles of the span table; None if it has no cycles."""
    total: int = 0
    may_lack_some: bool = False
    """True if the session began before this monitor's records, so that a restarted node's rounds may be missing."""


class Gap(NamedTuple):
    """Consecutive cycles without records, such as those under the profiler. They count as evenly spaced."""

    start_ns: int
    end_ns: int
    cycles: int

    def cycles_between(self, start_ns: int, end_ns: int) -> int:
        return self._cycles_until(end_ns) - self._cycles_until(start_ns)

    def _cycles_until(self, time_ns: int) -> int:
        share = (time_ns - self.start_ns) / max(1, self.end_ns - self.start_ns)
        return round(self.cycles * min(1.0, max(0.0, share)))


def _missing_cycles(last: CycleRecord, record: CycleRecord) -> range:
    """Return the numbers of the cycles between two records. A change of leader is a real pause, and gives none."""
    if not record.tree.is_swarm or record.leader != last.leader or record.cycle - last.cycle <= GAP_CYCLES_MIN:
        return range(0)
    return range(last.cycle + 1, record.cycle)


class GapTracker:
    """Finds a swarm's cycles that ran but have no record, so that its throughput includes them."""

    def __init__(self) -> None:
        self._closed: deque[Gap] = deque(maxlen=MARKS_KEPT)
        self._open = Gap(0, 0, 0)
        """The cycles that the nodes have counted since the latest record arrived."""
        self._total_at_last = 0
        self._last: CycleRecord | None = None

    def update(self, snapshot: SwarmSnapshot, fresh: Sequence[CycleRecord], behind_s: int) -> tuple[Gap, ...]:
        """Return the latest gaps on this machine's clock. The leader's clock is `behind_s` behind it."""
        shift_ns = behind_s * 1_000_000_000
        for record in fresh:
            if self._last is not None and (missing := _missing_cycles(self._last, record)):
                self._closed.append(Gap(_end_ns(self._last) + shift_ns, record.started_ns + shift_ns, len(missing)))
            self._last = record
        if self._last is None or snapshot.program is not None:
            return ()
        if fresh:
            self._total_at_last = snapshot.cycles_total
            self._open = Gap(snapshot.taken_ns, snapshot.taken_ns, 0)
        counted = snapshot.cycles_total - self._total_at_last
        if counted > self._open.cycles and counted >= GAP_CYCLES_MIN:
            self._open = Gap(self._open.start_ns, snapshot.taken_ns, counted)
        return (*self._closed, self._open)


class History:
    """The number of cycles and their median time for each second of the last ten minutes.

    A cycle counts for the second in which it began, even if its record arrives after that second has ended.
    """

    def __init__(self) -> None:
        self._seconds: deque[Second] = deque([_IDLE], maxlen=HISTORY_S + 1)
        """The finished seconds, and last the running one."""
        self._running = 0
        """Unix time of the running second."""
        self._filling = 0
        """Unix time of the second in which the latest cycle began; `_wall_ms` has the times of its cycles."""
        self._wall_ms: list[float] = []
        self._first_start_s = 0.0
        self._lags_ns: deque[int] = deque([0] * LAGS_KEPT, maxlen=LAGS_KEPT)

    @property
    def behind_s(self) -> int:
        """How far the leader's clock is behind this machine's, judging by records that are late every time."""
        return max(0, min(self._lags_ns) // 1_000_000_000)

    def update(self, fresh: Sequence[CycleRecord], now_ns: int, gaps: Sequence[Gap] = ()) -> tuple[Second, ...]:
        """Add the new records `fresh`, and return all finished seconds, including the cycles of `gaps`. `now_ns` also
        closes seconds without cycles."""
        now = now_ns // 1_000_000_000
        if now < self._running - SET_BACK_S:
            self._filling -= self._running - now + 1
            self._running = now - 1
        if fresh:
            self._lags_ns.append(now_ns - _end_ns(fresh[-1]))
        for second, records in groupby(fresh, lambda record: record.started_ns // 1_000_000_000):
            self._count(second + self.behind_s, list(records))
        self._advance(now)
        return self._finished(gaps)

    def _finished(self, gaps: Sequence[Gap]) -> tuple[Second, ...]:
        seconds = list(self._seconds)[:-1]
        oldest = self._running - len(seconds)
        for gap in gaps:
            first = max(oldest, gap.start_ns // 1_000_000_000)
            last = min(self._running - 1, gap.end_ns // 1_000_000_000)
            for second in range(first, last + 1):
                recorded = seconds[second - oldest]
                missing = gap.cycles_between(second * 1_000_000_000, (second + 1) * 1_000_000_000)
                if missing:
                    seconds[second - oldest] = Second(recorded.cycles + missing, recorded.cycle_ms)
        return tuple(seconds)

    def _count(self, second: int, records: list[CycleRecord]) -> None:
        self._advance(second)
        if second > self._filling:  # after a small clock reset, cycles count for the latest cycle's second
            self._filling = second
            self._wall_ms = []
            self._first_start_s = _start_in_second_s(records[0])
        self._wall_ms += [record.wall_ms for record in records]
        starts_s = (self._first_start_s, max(self._first_start_s, _start_in_second_s(records[-1])))
        age_s = self._running - self._filling
        if age_s < len(self._seconds):
            self._seconds[-1 - age_s] = Second(len(self._wall_ms), median(self._wall_ms), starts_s)

    def _advance(self, second: int) -> None:
        if self._running:
            self._seconds.extend([_IDLE] * min(second - self._running, HISTORY_S + 1))
        self._running = max(second, self._running)


def _start_in_second_s(record: CycleRecord) -> float:
    return record.started_ns % 1_000_000_000 / 1e9


class RecentCycles:
    """Selects the window of recent cycles from which rates per second are computed.

    A record arrives when its cycle ends, so cycles are selected by their end time. The monitor and the leader may have
    different clocks, so the leader's current time is estimated as the newest end plus the time since it was first seen.
    """

    def __init__(self) -> None:
        self._newest = 0
        self._seen_at_ns = 0

    def of(self, cycles: Sequence[CycleRecord], taken_ns: int) -> tuple[list[CycleRecord], float]:
        """Return the cycles that ended within the window, newest first, and the window's length in seconds. `cycles`
        must be ordered oldest first. The window begins no earlier than the latest cycle's condition."""
        if not cycles:
            return [], WINDOW_S
        if cycles[-1].cycle != self._newest:
            self._newest, self._seen_at_ns = cycles[-1].cycle, taken_ns
        newest_ns, idle_ns = _end_ns(cycles[-1]), max(0, taken_ns - self._seen_at_ns)
        present_ns, window_s = newest_ns + idle_ns, WINDOW_S
        if len(cycles) >= CYCLES_MIN:
            took_ns = newest_ns - _end_ns(cycles[-CYCLES_MIN])
        else:
            took_ns = newest_ns - cycles[0].started_ns
        if took_ns / 1e9 > WINDOW_S:
            # A running cycle counts as a pause only once it has taken longer than the previous cycles.
            present_ns -= min(idle_ns, took_ns // min(len(cycles), CYCLES_MIN - 1))
            window_s = min(WINDOW_MAX_S, (present_ns - newest_ns + took_ns) / 1e9)
        oldest_ns = present_ns - int(window_s * 1e9)
        found: list[CycleRecord] = []
        for record in reversed(cycles):
            if not oldest_ns < _end_ns(record) <= present_ns + SKEW_NS_MAX:  # a future end predates a clock reset
                break
            if record.condition is not cycles[-1].condition:
                return found, min(window_s, max(1e-3, (present_ns - found[-1].started_ns) / 1e9))
            found.append(record)
        if len(found) == len(cycles) and cycles[0].cycle == 1:
            # the session is younger than the window
            window_s = min(window_s, max(0.5, (present_ns - cycles[0].started_ns) / 1e9))
        return found, window_s


def _end_ns(record: CycleRecord) -> int:
    return record.started_ns + int(record.wall_ms * 1e6)


class Rates:
    """Figures sampled once per second: message rates by node, and failures of the user's strategies."""

    def __init__(self) -> None:
        self._at_ns = 0
        self._counts: dict[int, int] = {}
        self._seconds: deque[dict[int, NodeSecond]] = deque(maxlen=NODE_HISTORY_S)
        self.seconds: tuple[dict[int, NodeSecond], ...] = ()
        self.messages: dict[int, float] = {}
        self._asked = self._answered = 0
        self._recovery = StrategyRecovery()
        self.strategies_silent = self.strategies_recovered = False

    def update(self, snapshot: SwarmSnapshot) -> None:
        # A replay's counters change only with each recorded state, which are about a second apart.
        at_ns, interval_s = (snapshot.recorded_ns, 0.5) if snapshot.recorded_ns else (snapshot.taken_ns, 1.0)
        elapsed_s = (at_ns - self._at_ns) / 1e9
        if elapsed_s < 0.0:  # the clock was set back, so restart the interval
            self._at_ns = at_ns
        if elapsed_s < interval_s:
            return
        counts = {
            node.node: node.replica.messages_sent + node.replica.messages_received
            for node in snapshot.nodes
            if node.replica is not None
        }
        # A count that decreased belongs to a restarted process, and gives no rate.
        self.messages = {
            node: (count - self._counts[node]) / elapsed_s
            for node, count in counts.items()
            if count >= self._counts.get(node, count + 1)
        }
        self._at_ns, self._counts = at_ns, counts
        self._seconds.append(
            {
                node.node: NodeSecond(self.messages.get(node.node), node.lag_entries)
                if node.reachable
                else NodeSecond(None, None)
                for node in snapshot.nodes
            }
        )
        self.seconds = tuple(self._seconds)
        leader = snapshot.leader_status
        told = () if leader is None else leader.strategies
        asked, answered = min((each.steps for each in told), default=0), sum(each.steps - each.silent for each in told)
        if (asked, answered) != (self._asked, self._answered):
            self.strategies_silent = asked > 0 and answered in (0, self._answered)
            self._asked, self._answered = asked, answered
        self.strategies_recovered = self._recovery.update(snapshot)


class SpanFigures:
    """Caches the span timing table and the consensus round statistics for recent cycles under the current toggles."""

    def __init__(self) -> None:
        self.table = span_table(())
        self.round_p50_ms = 0.0
        self.rounds_per_cycle: int | None = None
        self.path: OrderPath | None = None
        self.heavy: HeavyCycles | None = None
        self.fills: Fills | None = None
        self.pace: PaceSummary | None = None
        self.advice: tuple[Suggestion, ...] | None = None
        self.gains = LazyGains()
        self._adviser = AdviceTracker()
        self._key: tuple[int, tuple[Toggles, Condition], SpanTree] | None = None
        self._was_due = False
        self._measured_ns = 0

    def update(self, snapshot: SwarmSnapshot, last_cycle: int, at_once: bool, is_experiment: bool) -> None:
        """Recompute the statistics if their inputs have changed. If `at_once` is False, do so less often."""
        setting = (snapshot.toggles, snapshot.condition)
        key = (last_cycle, setting, snapshot.loop.spans)
        program = snapshot.program
        if program is None:
            is_due = not self._was_due
        else:  # ten times as many cycles as a swarm's table
            is_old = abs(snapshot.taken_ns - self._measured_ns) >= PROGRAM_TABLE_NS
            is_due = is_old or program.state is not ProgramState.RUNNING
        self._was_due = is_due or at_once or self._key is None or self._key[1] != setting
        if key == self._key or not self._was_due:
            return
        self._key, self._measured_ns = key, snapshot.taken_ns
        if program is not None:
            counted = counted_cycles(snapshot.cycles, snapshot.toggles, program.counted_from_cycle)
            self.table, self.heavy = span_table(counted, program.loop.spans), heavy_cycles(snapshot.cycles)
            self.gains = LazyGains(counted, tree=program.loop.spans)
            return
        cycles: Sequence[CycleRecord] = snapshot.cycles
        if not is_experiment:  # an earlier run under the same toggles would contradict the effect of the last key
            latest = islice(reversed(cycles), 2 * RECENT_CYCLES)
            cycles = [*takewhile(lambda record: is_current(record, snapshot), latest)][::-1] or cycles
        chosen = under(in_condition(cycles, snapshot.condition), snapshot.toggles, RECENT_CYCLES)
        self.table, self.path = span_table(chosen), median_path(chosen)
        if not self._are_gains_recent(chosen):
            self.gains = LazyGains(chosen, snapshot.settings)
        self.fills = Fills.of(chosen)
        self.pace = summarise_pace(chosen[-PACE_CYCLES:])
        self.advice = self._adviser.update(chosen, self.table, snapshot)
        self.round_p50_ms, _ = round_latency_ms(chosen, _CONSENSUS)
        self.rounds_per_cycle = median_low(record.rounds for record in chosen) if chosen else None

    def _are_gains_recent(self, chosen: Sequence[CycleRecord]) -> bool:
        """Return whether the gains cover nearly the cycles `chosen`. A replay costs too much for every refresh."""
        replayed = self.gains.cycles
        if not chosen or len(replayed) != len(chosen) or replayed[-1].toggles != chosen[-1].toggles:
            return False
        return abs(chosen[-1].started_ns - replayed[-1].started_ns) < REVIEW_NS


class Distributions:
    """Histograms of all cycles, and the percentiles and the heat map derived from them once per second."""

    def __init__(self) -> None:
        self.cycles = 0
        self.percentiles: dict[str, Percentiles] = {}
        self.heat: SpanHeat | None = None
        self._uncounted: list[CycleRecord] = []
        self._histograms = {condition: SpanHistograms() for condition in Condition}
        self._heat = LatencyHeat()
        self._derived_ns = 0

    def update(self, snapshot: SwarmSnapshot, fresh: Sequence[CycleRecord], is_shown: bool, heat_of: str) -> None:
        self._uncounted += fresh
        if is_shown or len(self._uncounted) >= COUNTED_AT_ONCE:
            for condition, records in groupby(self._uncounted, lambda record: record.condition):
                self._histograms[condition].add_all(list(records))
            self._heat.add_all(self._uncounted)
            self._uncounted.clear()
        is_missing = not self.cycles or self.heat is None or self.heat.span != heat_of
        if is_shown and (is_missing or abs(snapshot.taken_ns - self._derived_ns) >= 1_000_000_000):
            self._derived_ns, self.heat = snapshot.taken_ns, self._heat.of(heat_of)
            self.cycles, self.percentiles = self._histograms[snapshot.condition].merged(snapshot.toggles)


class RoundCounter:
    """Counts the consensus rounds that the nodes have led. The total survives node restarts that this monitor sees."""

    def __init__(self) -> None:
        self._counted: dict[int, tuple[int, int]] = {}
        """By node: its process id, and how many of that process's rounds are already in the total."""
        self._total = 0
        self._saw_first_cycle = False

    def update(self, snapshot: SwarmSnapshot, per_cycle: int | None) -> Rounds:
        self._saw_first_cycle |= bool(snapshot.cycles) and snapshot.cycles[0].cycle == 1
        for node in snapshot.nodes:
            if node.replica is not None:
                pid, counted = self._counted.get(node.node, (0, 0))
                counted *= pid == node.pid  # a restarted node counts from 0 again
                self._total += max(0, node.replica.rounds - counted)
                self._counted[node.node] = node.pid, max(counted, node.replica.rounds)
        return Rounds(per_cycle, self._total, not self._saw_first_cycle)


class MarkTracker:
    """Finds the moments that the throughput chart marks: faults, profiles, and new toggles, conditions or leaders."""

    def __init__(self) -> None:
        self._marks: tuple[Mark, ...] = ()
        self._last: CycleRecord | None = None
        self._faults: set[str] = set()
        self._reachable: set[int] = set()

    def update(
        self, snapshot: SwarmSnapshot, fresh: Sequence[CycleRecord], faults: Sequence[str], is_experiment: bool
    ) -> tuple[Mark, ...]:
        """Add chart marks for new faults, leader changes and toggle changes, and return all marks, oldest first. Toggle
        changes are not marked during an experiment, which makes too many of them."""
        reachable = {node.node for node in snapshot.nodes if node.reachable}
        for node in snapshot.nodes:
            if node.node in self._reachable - reachable:
                self._add(snapshot.taken_ns, f"node {node.node} down", is_fault=True)
        if set(faults) - self._faults:
            self._add(snapshot.taken_ns, "fault", is_fault=True)
        self._faults, self._reachable = set(faults), reachable
        for record in fresh:
            last, self._last = self._last or record, record
            missing = _missing_cycles(last, record)
            is_profiled = bool(missing) and any(each.text == profiled_cycles_text(missing) for each in snapshot.events)
            if record.toggles != last.toggles and not is_experiment:
                # Profiled cycles have no records, so a change among them shares the profile's mark.
                changed_ns = _end_ns(last) if is_profiled else record.started_ns
                self._add(changed_ns, key_between(last.toggles, record.toggles), is_fault=False)
            if is_profiled:
                self._add(_end_ns(last), "profile", is_fault=False)
            elif missing and record.started_ns - _end_ns(last) >= 1_000_000_000:
                self._add(_end_ns(last), "averaged", is_fault=False)
            if record.condition is not last.condition:
                label = "no condition" if record.condition is Condition.NONE else record.condition.value
                self._add(record.started_ns, label, is_fault=False)
            if record.leader != last.leader and record.toggles.consensus is last.toggles.consensus:
                self._add(record.started_ns, "new leader", is_fault=True)
        return self._marks

    def _add(self, time_ns: int, label: str, *, is_fault: bool) -> None:
        marks = (*self._marks[1 - MARKS_KEPT :], Mark(time_ns // 1_000_000_000, label, is_fault))
        self._marks = tuple(sorted(marks, key=lambda mark: mark.second))
