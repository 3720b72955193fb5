"""The profile in a report: spans ranked by three ways of counting time, the eight stages, QUIC and DTW in detail."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from enum import StrEnum

import numpy as np

from core.model.loop import SWARM_SPANS
from core.model.records import CycleRecord, OrderState
from core.model.spans import INDEX, NAMES, PARENT, ROOT
from core.model.toggles import Toggles
from core.observe.analysis.bootstrap import median_interval, quotient_intervals
from core.observe.analysis.prediction.swarm import SwarmCycles, recorded_cycles
from core.observe.analysis.promptness import FillSummary, summarise_fills
from core.observe.analysis.statistics import (
    SpanTable,
    exclusive_times,
    in_condition,
    own_span_names,
    round_latency_ms,
    span_table,
)
from core.observe.report.evidence import Evidence

SEED = 1
UNFILLED = (OrderState.CANCELLED, OrderState.REJECTED, OrderState.EXPIRED)
STEPS = tuple(name for name in NAMES if name != ROOT and PARENT[name] == ROOT)
"""The eight steps of a cycle, in the order in which screens and reports show them."""


class Verdict(StrEnum):
    """A rating of how much of the wall time a span takes. The labels are those of the reference profile."""

    CRITICAL = "CRITICAL"
    HIGH = "HIGH"
    MEDIUM = "MEDIUM"
    ACCEPTABLE = "ACCEPTABLE"
    NEGLIGIBLE = "NEGLIGIBLE"


LIMITS = (
    (0.10, Verdict.CRITICAL),
    (0.05, Verdict.HIGH),
    (0.03, Verdict.MEDIUM),
    (0.01, Verdict.ACCEPTABLE),
)
"""The minimum share of wall time for each verdict, highest first."""


def verdict_of(share: float) -> Verdict:
    return next((verdict for limit, verdict in LIMITS if share >= limit), Verdict.NEGLIGIBLE)


@dataclass(frozen=True, slots=True)
class RankedSpan:
    """One row of the ranking: a span, or `untimed`.

    Times are in ms per cycle and shares are 0 to 1. `low` and `high` bound the scatter of `exclusive_share`.
    """

    rank: int
    name: str
    calls_per_cycle: float
    exclusive_ms: float
    inclusive_ms: float
    background_ms: float
    p50_ms: float
    p99_ms: float
    exclusive_share: float
    low: float
    high: float
    inclusive_share: float
    flat_share: float
    verdict: Verdict


@dataclass(frozen=True, slots=True)
class Step:
    """The mean time per cycle that a top-level span, including its nested spans, spends on the critical path.
    `low_ms` and `high_ms` bound the scatter of the mean."""

    name: str
    ms: float
    low_ms: float
    high_ms: float
    share: float


@dataclass(frozen=True, slots=True)
class Summary:
    """Totals over all profiled cycles, with the scatter of the median cycle time."""

    cycles: int
    wall_s: float
    cycle_ms_mean: float
    cycle_ms_p50: float
    cycle_ms_p50_low: float
    cycle_ms_p50_high: float
    cycle_ms_p95: float
    cycle_ms_p99: float
    cycles_per_s: float
    decisions: int
    denied: int
    """Number of decisions that were denials: a vetoed proposal commits as a denial."""
    orders_sent: int
    orders_filled: int
    """Number of orders sent in these cycles that were filled, even if the fill came later."""
    orders_rejected: int
    """Number of orders sent in these cycles that ended without a complete fill."""
    orders_denied: int = 0
    """Number of orders that the gateway denied and never sent."""


@dataclass(frozen=True, slots=True)
class QuicBreakdown:
    """A breakdown of coordination costs, per cycle unless a field's name gives another unit.

    `share` is the fraction of wall time. `link_round_trip_ms` has the leader's latest round-trip time to each peer.
    """

    rounds: float
    decisions_per_round: float
    round_ms_p50: float
    round_ms_p99: float
    messages: float
    datagrams: float
    bytes_on_wire: float
    bytes_per_decision: float
    serialization_ms: float
    serializations: float
    send_ms: float
    consensus_ms: float
    opinions_ms: float
    share: float
    link_round_trip_ms: dict[int, float]


@dataclass(frozen=True, slots=True)
class KernelFigure:
    """The cost of one DTW kernel in a session, as medians over the cycles that used it."""

    kernel: str
    cycles: int
    pairs_per_cycle: float
    ns_per_pair: float
    ms_per_cycle: float


@dataclass(frozen=True, slots=True)
class SettingFigure:
    """The cycle times under one combination of toggles.
    Combinations ran at different times, not interleaved, so their figures cannot be compared."""

    toggles: str
    cycles: int
    cycle_ms_p50: float
    cycle_ms_p99: float
    cycle_ms_mean: float | None = None
    fills: FillSummary | None = None


@dataclass(frozen=True, slots=True)
class Profile:
    summary: Summary
    ranking: tuple[RankedSpan, ...]
    steps: tuple[Step, ...]
    """The eight top-level spans and `untimed`; together they add up to the mean cycle."""
    quic: QuicBreakdown
    kernels: tuple[KernelFigure, ...]
    settings: tuple[SettingFigure, ...]
    table: SpanTable
    recorded: SwarmCycles

    def share(self, name: str) -> float:
        """Return the share of wall time that `name` and its nested spans take on the critical path."""
        own = {row.name: row.exclusive_share for row in self.table.rows}
        return sum(own[each] for each in (SWARM_SPANS.family(name) if name in INDEX else (name,)))


def make_profile(evidence: Evidence) -> Profile:
    cycles = evidence.cycles
    table = span_table(cycles)
    return Profile(
        summary=_summary(evidence.cycles, evidence.orders_ended, timed=cycles),
        ranking=ranking(cycles, table),
        steps=_steps(cycles),
        quic=_quic(evidence, table),
        kernels=_kernels(evidence.by_toggles),
        settings=tuple(_setting(toggles, found) for toggles, found in evidence.by_toggles.items()),
        table=table,
        recorded=recorded_cycles(cycles, evidence.settings.model_dump()),
    )


def summary_of_all(evidence: Evidence) -> Summary:
    """Summarise every cycle that was read, across all toggle settings and including warm-up.

    The totals cover every injected condition, but the cycle times and the rate only that of the report.
    """
    cycles = evidence.end.cycles
    return _summary(cycles, evidence.all_orders_ended, timed=in_condition(cycles, evidence.condition))


def _summary(cycles: Sequence[CycleRecord], ended: dict[str, int], timed: Sequence[CycleRecord]) -> Summary:
    """Return the totals of `cycles`, with the distribution of the cycle times of `timed`."""
    denied = ended.get(OrderState.DENIED, 0)
    # Either count can be too low: a leader that dies loses its cycle's record, and a busy recorder drops orders.
    sent_by_cycles = sum(record.orders_sent for record in cycles) - denied
    sent_by_orders = sum(ended.values()) - denied - ended.get(OrderState.INITIALISED, 0)
    wall = np.array([record.wall_ms for record in timed])
    low, high = median_interval(wall, SEED)
    p50, p95, p99 = np.quantile(wall, (0.5, 0.95, 0.99)).tolist()
    return Summary(
        cycles=len(cycles),
        wall_s=sum(record.wall_ms for record in cycles) / 1e3,
        cycle_ms_mean=float(wall.mean()),
        cycle_ms_p50=p50,
        cycle_ms_p50_low=low,
        cycle_ms_p50_high=high,
        cycle_ms_p95=p95,
        cycle_ms_p99=p99,
        cycles_per_s=len(timed) / float(wall.sum()) * 1e3,
        decisions=sum(record.decisions_committed for record in cycles),
        denied=sum(record.decisions_denied for record in cycles),
        orders_sent=max(sent_by_cycles, sent_by_orders),
        orders_filled=ended.get(OrderState.FILLED, 0),
        orders_rejected=sum(ended.get(state, 0) for state in UNFILLED),
        orders_denied=denied,
    )


def ranking(cycles: Sequence[CycleRecord], table: SpanTable) -> tuple[RankedSpan, ...]:
    """Rank the spans by their share of wall time, not counting nested spans. Idle spans are left out.
    The root span comes last, because its own time is 0 by definition."""
    own = exclusive_times(cycles, own_span_names(cycles), table.tree)
    wall = np.array([record.wall_ms for record in cycles])
    n, idle = len(cycles), table.idle
    low, high = quotient_intervals(own, wall, SEED) if n > 1 else (np.zeros(len(table.rows)), np.ones(len(table.rows)))
    shown = (k for k, row in enumerate(table.rows) if row.name not in idle)
    order = sorted(shown, key=lambda k: (k == 0, -table.rows[k].exclusive_share))
    found = []
    for rank, k in enumerate(order, 1):
        row = table.rows[k]
        found.append(
            RankedSpan(
                rank=rank,
                name=row.name,
                calls_per_cycle=row.count / n,
                exclusive_ms=row.exclusive_ms / n,
                inclusive_ms=row.inclusive_ms / n,
                background_ms=row.background_ms / n,
                p50_ms=row.p50_ms,
                p99_ms=row.p99_ms,
                exclusive_share=row.exclusive_share,
                low=float(low[k]),
                high=float(high[k]),
                inclusive_share=row.inclusive_ms / (table.wall_ms or 1.0),
                flat_share=row.flat_share,
                verdict=verdict_of(row.exclusive_share),
            )
        )
    return tuple(found)


def _steps(cycles: Sequence[CycleRecord]) -> tuple[Step, ...]:
    own = np.array([record.exclusive_ms for record in cycles])
    columns = [own[:, [INDEX[each] for each in SWARM_SPANS.family(name)]].sum(axis=1) for name in STEPS]
    columns.append(np.array([record.untimed_ms for record in cycles]))
    parts = np.column_stack(columns)
    wall = sum(record.wall_ms for record in cycles)
    low, high = quotient_intervals(parts, np.ones(len(cycles)), SEED)
    return tuple(
        Step(name, float(parts[:, k].mean()), float(low[k]), float(high[k]), float(parts[:, k].sum()) / wall)
        for k, name in enumerate((*STEPS, "untimed"))
    )


def _quic(evidence: Evidence, table: SpanTable) -> QuicBreakdown:
    cycles, n = evidence.cycles, len(evidence.cycles)
    rows = {row.name: row for row in table.rows}
    rounds = sum(record.rounds for record in cycles)
    decisions = sum(record.decisions_committed for record in cycles)
    bytes_on_wire = sum(record.bytes_on_wire for record in cycles)
    p50, p99 = round_latency_ms(cycles, INDEX["quic_consensus"])
    links = {
        link.peer: link.round_trip_ms
        for node in evidence.end.nodes
        if node.node == evidence.end.leader
        for link in node.links
        if link.connected and evidence.end.condition is evidence.condition
    }
    own = {name: rows[name].exclusive_ms / n for name in SWARM_SPANS.family("quic_coordination")}
    return QuicBreakdown(
        rounds=rounds / n,
        decisions_per_round=decisions / rounds if rounds else 0.0,
        round_ms_p50=p50,
        round_ms_p99=p99,
        messages=sum(record.messages for record in cycles) / n,
        datagrams=sum(record.datagrams for record in cycles) / n,
        bytes_on_wire=bytes_on_wire / n,
        bytes_per_decision=bytes_on_wire / decisions if decisions else 0.0,
        serialization_ms=own["quic_message_serialization"],
        serializations=rows["quic_message_serialization"].count / n,
        send_ms=own["quic_network_send"],
        consensus_ms=own["quic_consensus"],
        opinions_ms=own["quic_coordination"],
        share=sum(own.values()) * n / table.wall_ms,
        link_round_trip_ms=links,
    )


def _kernels(groups: dict[Toggles, tuple[CycleRecord, ...]]) -> tuple[KernelFigure, ...]:
    index = INDEX["pattern_matching_dtw_single"]
    by_kernel: dict[str, list[CycleRecord]] = {}
    for toggles, cycles in groups.items():
        by_kernel.setdefault(str(toggles.dtw_kernel), []).extend(cycles)
    found = []
    for kernel, ran_under in by_kernel.items():
        pairs = np.array([record.count[index] for record in ran_under], np.float64)
        took_ms = np.array([record.inclusive_ms[index] for record in ran_under])
        ran = pairs > 0
        if ran.any():
            per_pair = float(np.median(took_ms[ran] / pairs[ran])) * 1e6
            found.append(
                KernelFigure(
                    kernel, int(ran.sum()), float(np.median(pairs[ran])), per_pair, float(np.median(took_ms[ran]))
                )
            )
    return tuple(found)


def _setting(toggles: Toggles, cycles: Sequence[CycleRecord]) -> SettingFigure:
    p50, p99 = np.quantile([record.wall_ms for record in cycles], (0.5, 0.99)).tolist()
    mean_ms = sum(record.wall_ms for record in cycles) / len(cycles)
    return SettingFigure(toggles.label(), len(cycles), p50, p99, cycle_ms_mean=mean_ms, fills=summarise_fills(cycles))
