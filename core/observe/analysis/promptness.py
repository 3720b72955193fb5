"""Summarises how promptly cycles trade: the time to the fill, and the lateness under a pace."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Sequence
from dataclasses import dataclass

import numpy as np

from core.model.records import CycleRecord
from core.observe.analysis.experiments.fills import OrderTotals, fill_time_text


@dataclass(frozen=True, slots=True, kw_only=True)
class FillSummary(OrderTotals):
    """The totals of at least one order, with the percentiles of the time to the fill."""

    mean_ms: float
    p50_ms: float
    p99_ms: float


@dataclass(frozen=True, slots=True)
class Fills:
    """The orders of some cycles, if their times were recorded."""

    summary: FillSummary | None
    is_recorded: bool

    @classmethod
    def of(cls, cycles: Sequence[CycleRecord]) -> Fills:
        lacks_times = any(record.orders_sent and record.order_times is None for record in cycles)
        return cls(summarise_fills(cycles), is_recorded=not lacks_times)

    @property
    def totals(self) -> OrderTotals | None:
        """None if orders were sent, but not timed."""
        if self.summary is None and self.is_recorded:
            return OrderTotals(orders=0, unfilled=0, expired=0, waiting=0, mean_ms=None)
        return self.summary

    def text(self, duration: Callable[[float], str]) -> str:
        return fill_time_text(self.totals, duration)


def fill_times_ms(record: CycleRecord) -> tuple[float, ...]:
    """Return the time to the fill of each order of a cycle; none if it sent no orders, or they were not timed."""
    if record.order_times is None:
        return ()
    return record.order_times.all_ms


def summarise_fills(cycles: Iterable[CycleRecord]) -> FillSummary | None:
    """Summarise the orders of `cycles`. Return None if no order was timed."""
    timed = [record.order_times for record in cycles if record.order_times is not None]
    times_ms = np.array([time_ms for each in timed for time_ms in each.all_ms])
    if not times_ms.size:
        return None
    p50_ms, p99_ms = np.percentile(times_ms, (50, 99)).tolist()
    return FillSummary(
        orders=times_ms.size,
        unfilled=sum(len(each.unfilled_ms) for each in timed),
        expired=sum(len(each.expired_ms) for each in timed),
        waiting=sum(len(each.waiting_ms) for each in timed),
        mean_ms=float(times_ms.mean()),
        p50_ms=p50_ms,
        p99_ms=p99_ms,
    )


@dataclass(frozen=True, slots=True, kw_only=True)
class PaceSummary:
    """The rate that paced cycles reached, and how late they started."""

    steps_per_s: float
    late_p50_ms: float
    late_p99_ms: float
    late_last_ms: float


def summarise_pace(cycles: Sequence[CycleRecord]) -> PaceSummary | None:
    """Summarise consecutive cycles, oldest first. Return None unless at least two ran under a pace."""
    paced = [record for record in cycles if record.late_ms is not None]
    if len(paced) < 2 or paced[-1].started_ns <= paced[0].started_ns:
        return None
    elapsed_s = (paced[-1].started_ns - paced[0].started_ns) / 1e9
    late_ms = [record.late_ms or 0.0 for record in paced]
    p50_ms, p99_ms = np.percentile(late_ms, (50, 99)).tolist()
    return PaceSummary(
        steps_per_s=(paced[-1].cycle - paced[0].cycle) / elapsed_s,
        late_p50_ms=p50_ms,
        late_p99_ms=p99_ms,
        late_last_ms=late_ms[-1],
    )
