"""The view that screens draw: an immutable snapshot with the figures derived from it, computed once per tick."""

from __future__ import annotations

from collections import deque
from collections.abc import Sequence
from dataclasses import dataclass, field
from itertools import islice, takewhile
from statistics import median, median_low
from typing import Final, NamedTuple

from core.analysis.advice import overload_share
from core.analysis.before_after import Change, EffectTracker
from core.analysis.captions import CaptionKind
from core.analysis.drift import SlowdownTracker
from core.analysis.experiment_elsewhere import is_switched_in_turn
from core.analysis.experiment_log import ExperimentState
from core.analysis.percentiles import LatencyHeat, Percentiles, SpanHeat, SpanHistograms
from core.analysis.rhythm import HeavyCycles, counted_cycles, cycles_per_s, heavy_cycles, slowest_cycles
from core.analysis.statistics import SpanTable, by_toggles, newer_than, round_latency_ms, span_table, under
from core.client.alerts import Alert, alerts
from core.client.profile_snapshot import PairDiff
from core.client.quote_reading import QuoteReading
from core.model.book_ladder import BookLadder
from core.model.loop import SpanTree
from core.model.price_chart import PriceChart
from core.model.program import ProgramState, ProgramStatus
from core.model.records import CycleRecord, SwarmSnapshot
from core.model.spans import INDEX, ROOT
from core.model.toggles import Toggles
from core.tracing.cycle_trace import SwarmTrace
from core.tracing.stacks import FlameFrame
from net.former_names import first_is_not, former_arguments
from tui.figures import bar_scale
from tui.marks import Mark, MarkTracker

WINDOW_CYCLES = 200
SLOWEST_KEPT: Final = 20
PROGRAM_TABLE_NS: Final = 500_000_000
HISTORY_S = 600
NODE_HISTORY_S = 180
COUNTED_AT_ONCE = 64
"""Batch size for adding cycles to the histograms, which are flushed before display. Single cycles hit cold caches."""
WINDOW_S: Final = 5.0
WINDOW_MAX_S: Final = 30.0
"""Longest window for rates. After this long without a cycle, the rates are 0."""
CYCLES_MIN: Final = 3
"""The rate window grows to cover this many of the latest cycles, so that slow cycles have a rate too."""
SKEW_NS_MAX: Final = 5_000_000_000
"""Largest tolerated difference between the clocks of two leaders."""
MENDED_STEPS: Final = 20
"""Steps without a failure after which a strategy's alert clears."""
_CONSENSUS = INDEX["quic_consensus"]


@dataclass(frozen=True, slots=True)
class Second:
    """One second of trading; `cycle_ms` is the median cycle time, None when no cycle began in it."""

    cycles: int
    cycle_ms: float | None


class NodeSecond(NamedTuple):
    """One node's figures for one second; both are None if it was unreachable."""

    messages: float | None
    lag_entries: int | None


@dataclass(frozen=True, slots=True)
class ProfileShown:
    """A profile snapshot as screens show it."""

    title: str
    """Says what was sampled, when, and under which setting."""
    flame: FlameFrame
    pair: PairDiff | None = None
    """The comparison of an A/B profile, in which case `flame` is that of B; otherwise None."""


class TourLine(NamedTuple):
    """The progress of a guided tour, as shown in the headline."""

    number: int
    steps: int
    explanations: tuple[str, ...]
    """The same explanation in several lengths, the longest first."""


@former_arguments(
    "is_experiment_elsewhere",
    "results message_rates equity trace trace_note instrument ladder quotes ladder_note profile heat"
    " histogram_cycles percentiles",
    when=first_is_not(bool),
)
@dataclass(frozen=True, slots=True)
class View:
    """Everything that the panels draw."""

    snapshot: SwarmSnapshot
    now_ns: int
    table: SpanTable
    """Span statistics over the last `WINDOW_CYCLES` cycles since the toggles changed; during an experiment, over those
    of the current setting. A program's table has no such limit, because its heavy cycles may be rare."""
    scale_ms: float
    """A round number of ms that covers the p99 of every span except the root, for use as an axis scale."""
    cycles_per_s: float
    rounds_per_s: float
    round_p50_ms: float
    round_p99_ms: float
    decisions_per_cycle: float
    orders_per_cycle: float
    seconds: tuple[Second, ...]
    """Throughput per finished second, oldest first."""
    change: Change | None
    alerts: tuple[Alert, ...]
    asked: frozenset[str] = frozenset()
    """Toggle keys that are awaiting a response."""
    experiment: ExperimentState | None = None
    """The running experiment, or else the last one."""
    is_experiment_elsewhere: bool = False
    """True if another client's experiment is switching the toggles."""
    results: tuple[ExperimentState, ...] = ()
    """Finished experiments of this session, oldest first."""
    message_rates: dict[int, float] = field(default_factory=dict)
    """Consensus messages sent and received per second, by node."""
    node_seconds: tuple[dict[int, NodeSecond], ...] = ()
    """Each node's figures for each recent second, oldest first."""
    strategies_silent: bool = False
    """True if all of the user's strategies failed at each of the leader's latest steps."""
    trace: SwarmTrace | None = None
    """The latest cycle trace received; polled only while a screen shows it."""
    trace_note: str = ""
    """Why there is no trace."""
    instrument: str = ""
    """The instrument whose order book is shown; empty while nothing is traded."""
    ladder: BookLadder | None = None
    """The latest order book received; polled only while a screen shows it."""
    quotes: QuoteReading | None = None
    """Indicators computed from the best quotes of `ladder` and of earlier books."""
    ladder_note: str = ""
    """Why `ladder` is missing."""
    chart: PriceChart | None = None
    """The latest prices received, possibly of the previous `instrument`; polled only while a screen shows them."""
    chart_note: str = ""
    """Why `chart` is missing."""
    steps_a_column: int = 1
    """Market steps per column of the price chart."""
    profile: ProfileShown | None = None
    """The last profile snapshot taken by this monitor."""
    heat: SpanHeat | None = None
    """One span's latency over time; kept only while a screen shows it."""
    histogram_cycles: int = 0
    percentiles: dict[str, Percentiles] = field(default_factory=dict)
    """Percentiles by span, over all cycles under the current toggles since this monitor opened. Cycles with uncompiled
    kernels count only if there are no others. Updated only while a screen shows them."""
    equity: tuple[float, ...] = ()
    """Equity sampled once per second, oldest first."""
    slowest: tuple[CycleRecord, ...] = ()
    """A program's slowest cycles under the present switches since the monitor opened, the slowest first."""
    heavy: HeavyCycles | None = None
    """Set if a program does much of its work in rare cycles."""
    chosen_span: str = ROOT
    """The span whose time the profile screen shows."""
    rounds_per_cycle: int | None = None
    """The median number of rounds in the cycles of `table`; None if it has no cycles."""
    rounds_total: int = 0
    """Rounds that the nodes have led since they started; a restart that this monitor saw does not reset it."""
    overload_share: float | None = None
    """The share of the latest cycles' time that was spent waiting for a CPU; None unless the machine is overloaded."""
    marks: tuple[Mark, ...] = ()
    tour: TourLine | None = None
    may_lack_rounds: bool = False
    """True if the session began before this monitor's records, so that a restarted node's rounds may be missing."""

    @property
    def silent_s(self) -> float:
        """Seconds since the last message from the swarm."""
        return (self.now_ns - self.snapshot.taken_ns) / 1e9

    @property
    def started(self) -> bool:
        return self.snapshot.cycles_total > 0 and (self.snapshot.program is None or bool(self.snapshot.cycles))


SET_BACK_S = 60
"""A backward jump in time beyond this is a clock reset, not skew between machines. The history then continues from the
new time instead of stalling until the clock catches up."""


class History:
    """The number of cycles and their median time for each second of the last ten minutes."""

    def __init__(self) -> None:
        self._done: deque[Second] = deque(maxlen=HISTORY_S)
        self._second = 0
        self._wall_ms: list[float] = []
        self._tuple: tuple[Second, ...] = ()

    def update(self, fresh: Sequence[CycleRecord], now_ns: int) -> tuple[Second, ...]:
        """Add the new records `fresh` and return all finished seconds. `now_ns` also closes seconds without cycles."""
        if now_ns // 1_000_000_000 < self._second - SET_BACK_S:
            self._second = now_ns // 1_000_000_000
        for record in fresh:
            self._advance(record.started_ns // 1_000_000_000)
            self._wall_ms.append(record.wall_ms)
        self._advance(now_ns // 1_000_000_000)
        return self._tuple

    def _advance(self, second: int) -> None:
        if self._second == 0:
            self._second = second
        if second <= self._second:  # after a small clock reset too, cycles count for the running second
            return
        self._done.append(Second(len(self._wall_ms), median(self._wall_ms) if self._wall_ms else None))
        for _ in range(min(second - self._second - 1, HISTORY_S)):
            self._done.append(Second(0, None))
        self._second, self._wall_ms = second, []
        self._tuple = tuple(self._done)


class RecentCycles:
    """Selects the window of recent cycles from which rates per second are computed.

    A record arrives when its cycle ends, so cycles are selected by their end time. The monitor and the leader may have
    different clocks, so the leader's current time is estimated as the newest end plus the time since it was first seen.
    """

    def __init__(self) -> None:
        self._newest = 0
        self._seen_at_ns = 0

    def of(self, cycles: Sequence[CycleRecord], taken_ns: int) -> tuple[list[CycleRecord], float]:
        """Return the recent records of `cycles` (oldest first), newest first, and the window's length in seconds."""
        if not cycles:
            return [], WINDOW_S
        if cycles[-1].cycle != self._newest:
            self._newest, self._seen_at_ns = cycles[-1].cycle, taken_ns
        newest_ns, idle_ns = _end_ns(cycles[-1]), max(0, taken_ns - self._seen_at_ns)
        present_ns, window_s = newest_ns + idle_ns, WINDOW_S
        if len(cycles) >= CYCLES_MIN and (took_ns := newest_ns - _end_ns(cycles[-CYCLES_MIN])) / 1e9 > WINDOW_S:
            # A running cycle counts as a pause only once it has taken longer than the previous cycles.
            present_ns -= min(idle_ns, took_ns // (CYCLES_MIN - 1))
            window_s = min(WINDOW_MAX_S, (present_ns - newest_ns + took_ns) / 1e9)
        oldest_ns = present_ns - int(window_s * 1e9)
        found: list[CycleRecord] = []
        for record in reversed(cycles):
            if not oldest_ns < _end_ns(record) <= present_ns + SKEW_NS_MAX:  # a future end predates a clock reset
                break
            found.append(record)
        if len(found) == len(cycles) and cycles[0].cycle == 1:
            # the session is younger than the window
            window_s = min(window_s, max(0.5, (present_ns - cycles[0].started_ns) / 1e9))
        return found, window_s


def _end_ns(record: CycleRecord) -> int:
    return record.started_ns + int(record.wall_ms * 1e6)


class _Rates:
    """Figures sampled once per second: message rates by node, equity, and failures of the user's strategies."""

    def __init__(self) -> None:
        self._at_ns = 0
        self._counts: dict[int, int] = {}
        self._seconds: deque[dict[int, NodeSecond]] = deque(maxlen=NODE_HISTORY_S)
        self.seconds: tuple[dict[int, NodeSecond], ...] = ()
        self.messages: dict[int, float] = {}
        self.equity: tuple[float, ...] = ()
        self._asked = self._answered = self._failures = self._failed_at = 0
        self.strategies_silent = self.strategies_mended = False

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
        if snapshot.cycles_total:
            self.equity = (*self.equity[1 - HISTORY_S :], snapshot.equity)
        self._seconds.append(
            {
                node.node: NodeSecond(self.messages.get(node.node), node.lag_entries)
                if node.reachable
                else NodeSecond(None, None)
                for node in snapshot.nodes
            }
        )
        self.seconds = tuple(self._seconds)
        told = next((node.strategies for node in snapshot.nodes if node.node == snapshot.leader), ())
        asked, answered = min((each.steps for each in told), default=0), sum(each.steps - each.silent for each in told)
        if asked != self._asked:
            self.strategies_silent = asked > 0 and answered in (0, self._answered)
            self._asked, self._answered = asked, answered
        failures = sum(each.silent for node in snapshot.nodes for each in node.strategies)
        if failures != self._failures or asked < self._failed_at:
            self._failures, self._failed_at = failures, asked
        self.strategies_mended = failures > 0 and asked - self._failed_at >= MENDED_STEPS


class ViewBuilder:
    """Turns snapshots into views; keeps what outlives one snapshot: history and the effect of the last change."""

    def __init__(self) -> None:
        self._restart("")

    def _restart(self, session: str) -> None:
        self._session = session
        self._history = History()
        self._tracker = EffectTracker()
        self._drift = SlowdownTracker()
        self._slowest: dict[Toggles, tuple[CycleRecord, ...]] = {}
        self._heavy: HeavyCycles | None = None
        self._last_cycle = 0
        self._scale_ms = 1.0
        self._table_key: tuple[int, Toggles, SpanTree] | None = None
        self._table_is_new = False
        self._measured_ns = 0
        self._table = span_table(())
        self._round_ms = (0.0, 0.0)
        self._rounds_per_cycle: int | None = None
        self._rounds_of: dict[int, tuple[int, int]] = {}
        """By node: its process id, and how many of that process's rounds are already in the total."""
        self._rounds_total = 0
        self._saw_first_cycle = False
        self._overload_share: float | None = None
        self._marks = MarkTracker()
        self._uncounted: list[CycleRecord] = []
        self._histograms = SpanHistograms()
        self._heat = LatencyHeat()
        self._span_heat: SpanHeat | None = None
        self._ranks: tuple[int, dict[str, Percentiles]] = (0, {})
        self._ranked_ns = 0
        self._rates = _Rates()
        self._recent = RecentCycles()
        self._own_until = 0
        """The last cycle before a toggle change or during an experiment of this monitor."""
        self._is_experiment_elsewhere = False

    def build(
        self,
        snapshot: SwarmSnapshot,
        now_ns: int,
        asked: frozenset[str] = frozenset(),
        experiments: tuple[ExperimentState, ...] = (),
        trace: SwarmTrace | None = None,
        trace_note: str = "",
        profile: ProfileShown | None = None,
        book: tuple[str, BookLadder | None, str, QuoteReading | None] = ("", None, "", None),
        chart: tuple[PriceChart | None, str, int] = (None, "", 1),
        *,
        with_percentiles: bool = False,
        heat_of: str = ROOT,
        at_once: bool = True,
    ) -> View:
        """Return the view of `snapshot` at `now_ns` (Unix time). `experiments` are those of the session, oldest first.

        Unless `at_once`, a swarm's span table is recomputed at every other call, and a program's every 0.5 s.
        """
        if snapshot.session != self._session:
            self._restart(snapshot.session)
        fresh = newer_than(snapshot.cycles, self._last_cycle)
        if fresh:
            self._last_cycle = fresh[-1].cycle
        program = snapshot.program
        if program is None:
            self._uncounted += fresh
        else:
            with_percentiles = False  # a program's table has exact percentiles, even below one microsecond
            for toggles, records in by_toggles(fresh).items():
                self._slowest[toggles] = slowest_cycles((*self._slowest.get(toggles, ()), *records), SLOWEST_KEPT)
        if with_percentiles or len(self._uncounted) >= COUNTED_AT_ONCE:
            self._count()
        is_own = bool(experiments) and experiments[-1].running
        self._measure(snapshot, at_once, is_own or self._is_experiment_elsewhere)
        self._rates.update(snapshot)
        other = self._span_heat is None or self._span_heat.span != heat_of
        if with_percentiles and (
            abs(snapshot.taken_ns - self._ranked_ns) >= 1_000_000_000 or not self._ranks[0] or other
        ):
            self._ranked_ns = snapshot.taken_ns
            self._span_heat = self._heat.of(heat_of)
            self._ranks = self._histograms.merged(snapshot.toggles)
        recent, span_s = self._recent.of(snapshot.cycles, snapshot.taken_ns)
        if is_own:
            self._own_until = self._last_cycle
        if fresh and program is None:  # on a slow loop, a person's key presses would look like an experiment
            others = newer_than(snapshot.cycles, self._own_until)
            self._is_experiment_elsewhere = not is_own and is_switched_in_turn(others)
        drift = self._drift.update(snapshot.cycles) if program is None else None  # a program's work varies by itself
        faults = tuple(CaptionKind.FAULT.among(snapshot.captions))
        is_experiment = is_own or self._is_experiment_elsewhere
        if fresh:
            self._overload_share = overload_share(snapshot.cycles)
        return View(
            snapshot=snapshot,
            now_ns=now_ns,
            table=self._table,
            scale_ms=self._scale_ms,
            cycles_per_s=len(recent) / span_s if program is None else _program_rate(snapshot, program),
            rounds_per_s=sum(record.rounds for record in recent) / span_s,
            round_p50_ms=self._round_ms[0],
            round_p99_ms=self._round_ms[1],
            decisions_per_cycle=_mean([record.decisions_committed for record in recent]),
            orders_per_cycle=_mean([record.orders_sent for record in recent]),
            seconds=self._history.update(fresh, snapshot.taken_ns) if self._last_cycle else (),
            change=self._change(snapshot, faults, is_experiment),
            alerts=alerts(snapshot, now_ns, drift, self._rates.strategies_mended),
            asked=asked,
            experiment=experiments[-1] if experiments else None,
            is_experiment_elsewhere=self._is_experiment_elsewhere,
            results=tuple(each for each in experiments if not each.running),
            message_rates=self._rates.messages,
            equity=self._rates.equity,
            node_seconds=self._rates.seconds,
            strategies_silent=self._rates.strategies_silent,
            trace=trace,
            trace_note=trace_note,
            profile=profile,
            instrument=book[0],
            ladder=book[1],
            ladder_note=book[2],
            quotes=book[3],
            chart=chart[0],
            chart_note=chart[1],
            steps_a_column=chart[2],
            heat=self._span_heat if with_percentiles else None,
            histogram_cycles=self._ranks[0],
            percentiles=self._ranks[1],
            slowest=self._slowest.get(snapshot.toggles, ()),
            heavy=self._heavy,
            chosen_span=heat_of if heat_of in self._table.tree else self._table.tree.root,
            rounds_per_cycle=self._rounds_per_cycle,
            rounds_total=self._count_rounds(snapshot),
            may_lack_rounds=not self._saw_first_cycle,
            overload_share=self._overload_share,
            marks=self._marks.update(snapshot, fresh, faults, is_experiment),
        )

    def note_own_change(self) -> None:
        """Record that this monitor changes the toggles, so that slow cycles do not make it look like an experiment."""
        if not self._is_experiment_elsewhere:
            self._own_until = self._last_cycle

    def _count_rounds(self, snapshot: SwarmSnapshot) -> int:
        self._saw_first_cycle |= bool(snapshot.cycles) and snapshot.cycles[0].cycle == 1
        for node in snapshot.nodes:
            if node.replica is not None:
                pid, counted = self._rounds_of.get(node.node, (0, 0))
                counted *= pid == node.pid  # a restarted node counts from 0 again
                self._rounds_total += max(0, node.replica.rounds - counted)
                self._rounds_of[node.node] = node.pid, max(counted, node.replica.rounds)
        return self._rounds_total

    def _change(self, snapshot: SwarmSnapshot, faults: tuple[str, ...], is_experiment: bool) -> Change | None:
        if is_experiment:
            self._tracker.forget(snapshot.cycles)
            return None
        return self._tracker.update(snapshot.cycles, faults)

    def _count(self) -> None:
        self._histograms.add_all(self._uncounted)
        self._heat.add_all(self._uncounted)
        self._uncounted.clear()

    def _measure(self, snapshot: SwarmSnapshot, at_once: bool, is_experiment: bool) -> None:
        """Update the span table if it is due. `scale_ms` changes only if a p99 exceeds it or all fall to about half."""
        key = (self._last_cycle, snapshot.toggles, snapshot.loop.spans)
        other_toggles = self._table_key is None or self._table_key[1] != snapshot.toggles
        is_due = at_once or other_toggles or not self._table_is_new
        if snapshot.program is not None:  # ten times as many cycles as a swarm's table
            is_due = at_once or other_toggles or snapshot.program.state is not ProgramState.RUNNING
            is_due = is_due or abs(snapshot.taken_ns - self._measured_ns) >= PROGRAM_TABLE_NS
        self._table_is_new = is_due
        if key == self._table_key or not is_due:
            return
        self._table_key, self._measured_ns = key, snapshot.taken_ns
        if (program := snapshot.program) is not None:
            counted = counted_cycles(snapshot.cycles, snapshot.toggles, program.counted_from_cycle)
            self._table, self._heavy = span_table(counted, program.loop.spans), heavy_cycles(snapshot.cycles)
            return
        cycles: Sequence[CycleRecord] = snapshot.cycles
        if not is_experiment:  # an earlier run under the same toggles would contradict the effect of the last key
            latest = islice(reversed(cycles), 2 * WINDOW_CYCLES)
            cycles = [*takewhile(lambda record: record.toggles == snapshot.toggles, latest)][::-1] or cycles
        chosen = under(cycles, snapshot.toggles, WINDOW_CYCLES)
        self._table = span_table(chosen)
        self._round_ms = round_latency_ms(chosen, _CONSENSUS)
        self._rounds_per_cycle = median_low(record.rounds for record in chosen) if chosen else None
        longest = max(row.p99_ms for row in self._table.rows[1:])
        if chosen and (longest > self._scale_ms or longest < self._scale_ms * 0.55):
            self._scale_ms = bar_scale(longest)


def _program_rate(snapshot: SwarmSnapshot, program: ProgramStatus) -> float:
    """Return the cycles per second; a program that has ended keeps its last rate."""
    return cycles_per_s(snapshot.cycles, snapshot.taken_ns if program.state is ProgramState.RUNNING else 0)


def _mean(values: Sequence[int]) -> float:
    return sum(values) / len(values) if values else 0.0
