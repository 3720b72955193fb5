"""The swarm's recorded cycles as flows, one for each number of orders, with the mean time of each span.

The leader analyses and votes in sequence. With `o`, the peers' opinions run beside the vote. With `c`, the gateway is
the second part of a pipeline: it sends one cycle's orders while the leader decides the next. The wait for opinions or
votes ends with the message that completes the quorum, so its recorded time already leaves the slowest peers out.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from functools import cached_property
from math import ceil
from statistics import fmean, median
from typing import Final, NamedTuple

import numpy as np

from core.model.loop import SWARM_SPANS
from core.model.records import CycleRecord
from core.model.spans import INDEX
from core.model.toggles import Toggles
from core.observe.analysis.link_bytes import LinkTimes, link_times, slowest_link
from core.observe.analysis.prediction.flow import Flow, replay
from core.observe.analysis.promptness import fill_times_ms
from core.observe.analysis.statistics import span_table

OPINIONS: Final = "quic_coordination"
"""The span whose own time is the wait for the peers' opinions."""
VOTE: Final = "quic_consensus"
PLACEMENT: Final = "order_placement"
CONFIRMATION: Final = "order_confirmation"
"""With `c`, this span's work is the venue's, in the background."""
BACKPRESSURE: Final = "order_backpressure"
BACKLOG_SHARE_MIN: Final = 0.05
"""From this share of the cycle, the wait for the gateway's backlog is taken to set the pace."""
ORDER_WORK_MS: Final = 0.7
"""Part of an order's time at the venue that is computing. Parallel orders do not save it."""
ORDERS_IN_FLIGHT: Final = 8
"""Stands in for that setting if a snapshot lacks it."""
FLOWS_MAX: Final = 12
_ORDER_WAITS: Final = (PLACEMENT, CONFIRMATION, BACKPRESSURE)
_BEFORE_FILLS: Final = frozenset(
    span
    for stage in ("market_data_ingestion", "pattern_matching_dtw", "news_sentiment_analysis", "reasoningbank_query")
    for span in SWARM_SPANS.family(stage)
)
"""The spans that run before a cycle in lockstep waits for the previous step's fills."""


class Times(NamedTuple):
    cycle_ms: float
    fill_ms: float
    """The mean time to an order's fill; without orders, to the decision."""


@dataclass(frozen=True, kw_only=True)
class SwarmCycles:
    """Recorded cycles of one setting, or a prediction of those of another."""

    toggles: Toggles
    own_ms: Mapping[str, float]
    """The leader's own time in each span, without what it waits for the gateway, or for `beside_vote_ms`."""
    beside_vote_ms: float
    """How long the opinions take that are gathered during the vote."""
    gateway_ms: float = 0.0
    """Round trip between the leader and the gateway."""
    venue_ms: float = 0.0
    """Time for which an order occupies one of the gateway's slots."""
    placement_share: float
    """The share of `PLACEMENT` in the wait for an order. The rest is `CONFIRMATION`."""
    fixed_fill_ms: float = 0.0
    """Part of the time to the fill that no span explains, such as the wait for a live bar."""
    decisions: float
    """The mean number of decisions in a cycle."""
    order_counts: Mapping[int, int]
    """Number of cycles, keyed by the number of orders that they sent."""
    orders_in_flight: int
    is_lockstep: bool
    """Whether each step waits for the fills of the previous step, even with `c` on."""
    has_pauses: bool
    """Whether the market or a pace leaves the gateway time to finish between two cycles."""
    link: LinkTimes

    @property
    def slots(self) -> int:
        return self.orders_in_flight if self.toggles.parallel_orders else 1

    @property
    def spans(self) -> set[str]:
        """The spans that have work."""
        return {span for span, ms in self.own_ms.items() if ms} | set(_ORDER_WAITS if any(self.order_counts) else ())

    def times(self, factors: Mapping[str, float]) -> Times:
        """Replay the cycles, with the work of each span in `factors` multiplied by its factor."""
        ends_ms = [replay(flow, factors)[-2:] for flow in self._flows]
        cycles = list(self.order_counts.values())
        orders = [orders * count for orders, count in self.order_counts.items()]
        return Times(
            cycle_ms=fmean([end_ms for _, end_ms in ends_ms], cycles),
            fill_ms=self.fixed_fill_ms + fmean([fill_ms for fill_ms, _ in ends_ms], orders if any(orders) else cycles),
        )

    @cached_property
    def _flows(self) -> list[Flow]:
        return [self._flow(orders) for orders in self.order_counts]

    def _flow(self, orders: int) -> Flow:
        """Return the flow of a cycle with so many orders. It ends with the mean fill, and then the cycle's end."""
        flow = Flow()
        is_async = self.toggles.async_confirmation and orders > 0
        ready = [flow.add({span: ms for span, ms in self.own_ms.items() if span in _BEFORE_FILLS})]
        if is_async and self.is_lockstep:
            ready.append(flow.add(self._order_work(self._response_ms(orders))))
        rest_ms = {span: ms for span, ms in self.own_ms.items() if span not in _BEFORE_FILLS and span != VOTE}
        proposed = flow.add(rest_ms, *ready)
        decided = [flow.add({VOTE: self.own_ms[VOTE]}, proposed), flow.add({OPINIONS: self.beside_vote_ms}, proposed)]
        ends = decided
        if not is_async:
            ends = [flow.add(self._order_work(self._response_ms(orders)), *decided)]
        elif not (self.is_lockstep or self.has_pauses):
            journal = flow.add({PLACEMENT: self.gateway_ms})
            sending = flow.add({CONFIRMATION: orders * self.venue_ms / self.slots})
            ends = [*decided, journal, sending]
        flow.add(self._order_work(self._fill_ms(orders)), *decided)
        flow.add({}, *ends)
        return flow

    def _order_work(self, time_ms: float) -> dict[str, float]:
        placement_ms = self.placement_share * time_ms
        if self.toggles.async_confirmation:
            placement_ms = min(time_ms, self.gateway_ms / 2)
        return {PLACEMENT: placement_ms, CONFIRMATION: time_ms - placement_ms}

    def _response_ms(self, position: float) -> float:
        """Return the time from the decision until the leader has the response to the order at `position`, from 1."""
        if not position:
            return 0.0
        if self.toggles.parallel_orders:
            work_ms = min(self.venue_ms, ORDER_WORK_MS)
            return self.gateway_ms + position * work_ms + ceil(position / self.slots) * (self.venue_ms - work_ms)
        if self.toggles.async_confirmation:
            return self.gateway_ms + position * self.venue_ms
        return position * (self.gateway_ms + self.venue_ms)

    def _fill_ms(self, orders: int) -> float:
        """Return the time from the decision until the gateway has the fill of the middle order."""
        if not orders:
            return 0.0
        fill_ms = self._response_ms((orders + 1) / 2) - self.gateway_ms / 2
        if not self.toggles.async_confirmation or self.is_lockstep or self.has_pauses:
            return fill_ms
        # Consecutive cycles compete for the processors and for the slots.
        sending_ms = orders * self.venue_ms / self.slots
        utilisation = sending_ms / max(sending_ms, sum(self.own_ms.values()), 1e-9)
        return fill_ms + orders * min(self.venue_ms, ORDER_WORK_MS) + utilisation * self.venue_ms / 2


def recorded_cycles(cycles: Sequence[CycleRecord], settings: Mapping[str, object]) -> SwarmCycles:
    """Describe at least one cycle. All must have the same toggles and condition. `settings` are the swarm's."""
    table = span_table(cycles)
    latest = cycles[-1]
    own_ms = {row.name: row.exclusive_ms / table.cycles for row in table.rows}
    waits_ms = {span: own_ms.pop(span) for span in _ORDER_WAITS}
    vote_ms = table.rows[INDEX[VOTE]].inclusive_ms / table.cycles
    opinions_ms = fmean([record.opinions_ms or 0.0 for record in cycles])
    late_ms = min(own_ms[OPINIONS], max(0.0, opinions_ms - vote_ms))
    own_ms[OPINIONS] -= late_ms
    in_flight = settings.get("orders_in_flight")
    is_live = latest.bars_ms is not None
    found = SwarmCycles(
        toggles=latest.toggles,
        own_ms=own_ms,
        beside_vote_ms=max(0.0, own_ms[VOTE] + late_ms - max(0.0, vote_ms - opinions_ms)),
        placement_share=waits_ms[PLACEMENT] / (waits_ms[PLACEMENT] + waits_ms[CONFIRMATION] or 1.0),
        decisions=fmean([record.decisions_committed + record.decisions_denied for record in cycles]),
        order_counts=_order_counts(cycles),
        orders_in_flight=in_flight if isinstance(in_flight, int) else ORDERS_IN_FLIGHT,
        is_lockstep=bool(settings.get("strategy") or latest.own_spans) and not is_live,
        has_pauses=is_live or _keeps_pace(cycles),
        link=link_times(cycles, slowest_link(settings.get("link"))),
    )
    wall_ms = table.wall_ms / table.cycles
    if any(found.order_counts):
        found = _with_pipeline(found, cycles) if latest.toggles.async_confirmation else _with_waits(found, cycles)
    # What the orders do not explain stays with the span that waited longest, so that the flows add up to the cycles.
    times = found.times({})
    longest = max(waits_ms, key=waits_ms.__getitem__)
    found = replace(found, own_ms={**own_ms, longest: wall_ms - times.cycle_ms})
    return replace(found, fixed_fill_ms=max(0.0, _measured_fill_ms(cycles) - found.times({}).fill_ms))


def _keeps_pace(cycles: Sequence[CycleRecord]) -> bool:
    return cycles[-1].late_ms is not None and median(each.late_ms or 0.0 for each in cycles) < cycles[-1].wall_ms


def _order_counts(cycles: Sequence[CycleRecord]) -> Counter[int]:
    """Count the cycles by their orders. Similar numbers are merged if there are more than `FLOWS_MAX`."""
    counts = Counter(record.orders_sent for record in cycles)
    if len(counts) <= FLOWS_MAX:
        return counts
    merged = +Counter({0: counts[0]})
    for group in np.array_split(sorted(each for each in counts.elements() if each), FLOWS_MAX - 1):
        merged[round(group.mean())] += len(group)
    return merged


def _with_waits(found: SwarmCycles, cycles: Sequence[CycleRecord]) -> SwarmCycles:
    """Divide the leader's wait for its orders between the way to the gateway and the venue, while `c` is off."""
    waited_ms = fmean([_orders_ms(record) for record in cycles])
    is_parallel = found.toggles.parallel_orders
    round_trips = fmean([min(1, each.orders_sent) if is_parallel else each.orders_sent for each in cycles])
    # A cycle ends half a round trip after its last fill.
    returns_ms = [(each.bars_ms or 0.0) + each.wall_ms - times[-1] for each in cycles if (times := _responses_ms(each))]
    gateway_ms = 2 * max(0.0, fmean(returns_ms or [0.0])) + found.link.request_ms
    found = _with_cycle_time(replace(found, gateway_ms=min(gateway_ms, waited_ms / round_trips)), cycles)
    gaps_ms = _gaps_ms(cycles, 1)
    if is_parallel or not gaps_ms:
        return found
    # Rare long gaps between serial fills are retransmissions on the link to the gateway.
    venue_ms = min(found.venue_ms, max(0.0, median(gaps_ms) - found.gateway_ms))
    return replace(found, venue_ms=venue_ms, gateway_ms=found.gateway_ms + found.venue_ms - venue_ms)


def _with_pipeline(found: SwarmCycles, cycles: Sequence[CycleRecord]) -> SwarmCycles:
    """Take the gateway's times from the fills while `c` is on, when no span covers them."""
    firsts_ms = [
        times[0] - ((each.bars_ms or 0.0) + each.wall_ms - each.inclusive_ms.item(INDEX[BACKPRESSURE]))
        for each in cycles
        if (times := _responses_ms(each))
    ]
    if not firsts_ms:
        return _with_cycle_time(found, cycles)
    first_ms = max(0.0, float(np.quantile(firsts_ms, 0.25)))  # Many first orders queue behind the previous cycle's.
    venue_ms = fmean(_gaps_ms(cycles, found.slots) or [first_ms])
    wall_ms = fmean([record.wall_ms for record in cycles])
    backlog_ms = fmean([record.inclusive_ms.item(INDEX[BACKPRESSURE]) for record in cycles])
    gateway_ms = min(2 * (first_ms - venue_ms), wall_ms - backlog_ms)  # The leader awaits the journal in every cycle.
    found = replace(found, venue_ms=venue_ms, gateway_ms=max(gateway_ms, found.link.request_ms))
    if backlog_ms > BACKLOG_SHARE_MIN * wall_ms or found.times({}).cycle_ms > wall_ms:
        return _with_cycle_time(found, cycles)
    return found


def _with_cycle_time(found: SwarmCycles, cycles: Sequence[CycleRecord]) -> SwarmCycles:
    """Return `found` with the longest `venue_ms` that the recorded cycle time allows."""
    wall_ms = fmean([record.wall_ms for record in cycles])
    if found.has_pauses and found.toggles.async_confirmation:
        return found
    low_ms = 0.0
    high_ms = wall_ms * found.slots / fmean([record.orders_sent for record in cycles])
    for _ in range(16):
        middle_ms = (low_ms + high_ms) / 2
        if replace(found, venue_ms=middle_ms).times({}).cycle_ms > wall_ms:
            high_ms = middle_ms
        else:
            low_ms = middle_ms
    return replace(found, venue_ms=low_ms)


def _orders_ms(record: CycleRecord) -> float:
    return sum(record.exclusive_ms.item(INDEX[span]) for span in (PLACEMENT, CONFIRMATION))


def _responses_ms(record: CycleRecord) -> list[float]:
    """Return the sorted times of the venue's responses. Those of lost orders say nothing about its speed."""
    if record.order_times is None:
        return []
    return sorted(record.order_times.filled_ms + record.order_times.unfilled_ms)


def _gaps_ms(cycles: Sequence[CycleRecord], slots: int) -> list[float]:
    """Return the times between the responses to orders that followed each other in one slot."""
    responses_ms = map(_responses_ms, cycles)
    return [later - earlier for times in responses_ms for earlier, later in zip(times, times[slots:], strict=False)]


def _measured_fill_ms(cycles: Sequence[CycleRecord]) -> float:
    """Return the mean time to the fill, or else to the acknowledgement, which old recordings hold; or else 0."""
    times_ms = [time_ms for record in cycles for time_ms in fill_times_ms(record)]
    if not times_ms:
        times_ms = [record.acknowledged_ms for record in cycles if record.acknowledged_ms is not None]
    return sum(times_ms) / max(1, len(times_ms))
