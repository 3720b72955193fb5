"""A model of the swarm's mean cycle, fitted to measured cycles, that predicts the effect of pressing a key.

A cycle first decides, and then sends its orders. `b`, `s`, `m`, `o` and `d` shorten the deciding. `p` and `c` change
how the orders queue. The constants are rounded from measurements of four nodes on two cores; they only need to be good
enough to rank the keys, which tests/unit/core/observe/analysis/test_adviser.py checks on measured cycles.
"""

from __future__ import annotations

from collections import Counter
from collections.abc import Mapping, Sequence
from dataclasses import dataclass, replace
from itertools import pairwise
from math import ceil
from statistics import fmean, median
from typing import Final

from core.model.records import CycleRecord
from core.model.spans import INDEX
from core.model.toggles import DtwKernel, Toggles, pressed
from core.observe.analysis.link_bytes import LinkTimes, link_times
from core.observe.analysis.statistics import SpanTable
from net.transport.udp import PLAIN, LinkModel

BATCH_COST: Final = 1.5
"""Time of a round with a whole batch, as a multiple of a round with one proposal."""
RAFT_SAVING: Final = 0.6
"""Share of the time for sending and voting that Raft saves."""
CODEC_SAVING: Final = 1.5
"""Time that Cap'n Proto saves, as a multiple of the leader's encoding time. The peers encode and decode too."""
KERNEL_SAVING: Final = {DtwKernel.PYTHON: 0.98, DtwKernel.NUMBA: 0.9, DtwKernel.BATCH: 0.45}
"""Share of each DTW kernel's time that the next kernel saves."""
ROUND_WORK_MS: Final = 2.0
"""Part of a wait for the peers in which they compute. Overlapping two waits does not save it."""
ORDER_WORK_MS: Final = 0.7
"""Part of an order's time at the venue that is computing. Parallel orders do not save it."""


@dataclass(frozen=True, slots=True, kw_only=True)
class CycleModel:
    """The mean cycle under `toggles`."""

    toggles: Toggles
    deciding_ms: float
    """Time from the cycle's start until its orders leave for the gateway."""
    gateway_ms: float
    """Round trip between the leader and the gateway."""
    venue_ms: float
    """Time for which an order occupies one of the gateway's slots."""
    order_counts: Mapping[int, int]
    """Number of cycles, keyed by the number of orders that they sent."""
    orders_in_flight: int
    is_lockstep: bool
    """Whether each step waits for the fills of the previous step, even with `c` on."""
    link: LinkTimes

    @property
    def slots(self) -> int:
        return self.orders_in_flight if self.toggles.parallel_orders else 1

    @property
    def cycle_ms(self) -> float:
        times_ms = [self._cycle_ms(orders) for orders in self.order_counts]
        return fmean(times_ms, self.order_counts.values())

    @property
    def fill_ms(self) -> float:
        """The mean time from the cycle's start to a fill; without orders, to the decision."""
        weights = [orders * cycles for orders, cycles in self.order_counts.items()]
        if not any(weights):
            return self.deciding_ms
        middle_ms = [
            self._response_ms((orders + 1) / 2) + self._overlap_delay_ms(orders) for orders in self.order_counts
        ]
        return self.deciding_ms + fmean(middle_ms, weights) - self.gateway_ms / 2

    @property
    def sending_ms(self) -> float:
        """The mean time per cycle for which the orders occupy all of the gateway's slots."""
        return fmean(self.order_counts, self.order_counts.values()) * self.venue_ms / self.slots

    def _overlap_delay_ms(self, orders: int) -> float:
        """Return how much `c` delays fills: consecutive cycles then compete for processors and for the slots."""
        if not self.toggles.async_confirmation or self.is_lockstep or not orders:
            return 0.0
        utilisation = orders * self.venue_ms / self.slots / self._cycle_ms(orders)
        return orders * min(self.venue_ms, ORDER_WORK_MS) + utilisation * self.venue_ms / 2

    def _cycle_ms(self, orders: int) -> float:
        if not orders:
            return self.deciding_ms
        if self.toggles.async_confirmation and not self.is_lockstep:
            # Back-pressure: deciding and sending overlap, and the slower of the two sets the rate.
            return max(self.deciding_ms, self.gateway_ms, orders * self.venue_ms / self.slots)
        return self.deciding_ms + self._response_ms(orders)

    def _response_ms(self, position: float) -> float:
        """Return the time from the decision until the leader has the response to the order at `position`, from 1."""
        if self.toggles.parallel_orders:
            work_ms = min(self.venue_ms, ORDER_WORK_MS)
            return self.gateway_ms + position * work_ms + ceil(position / self.slots) * (self.venue_ms - work_ms)
        if self.toggles.async_confirmation:
            return self.gateway_ms + position * self.venue_ms
        return position * (self.gateway_ms + self.venue_ms)


def fit_model(
    cycles: Sequence[CycleRecord], *, orders_in_flight: int, is_lockstep: bool, link: LinkModel = PLAIN
) -> CycleModel:
    """Fit the model to at least one cycle on the configured `link`. All must have the same toggles and condition."""
    wall_ms = fmean([record.wall_ms for record in cycles])
    orders_ms = fmean([_orders_ms(record) for record in cycles])
    model = CycleModel(
        toggles=cycles[-1].toggles,
        deciding_ms=wall_ms - orders_ms,
        gateway_ms=0.0,
        venue_ms=0.0,
        order_counts=Counter([record.orders_sent for record in cycles]),
        orders_in_flight=orders_in_flight,
        is_lockstep=is_lockstep,
        link=link_times(cycles, link),
    )
    turns = fmean([ceil(record.orders_sent / model.slots) for record in cycles])
    if not turns:
        return model
    if model.toggles.async_confirmation:
        return replace(model, gateway_ms=model.link.request_ms, venue_ms=_venue_ms_from_fills(cycles, model.slots))
    gateway_ms = min(_gateway_ms_from_fills(cycles) + model.link.request_ms, orders_ms / _round_trips(cycles))
    model = replace(model, gateway_ms=gateway_ms, venue_ms=ORDER_WORK_MS)
    unexplained_ms = wall_ms - model.cycle_ms
    model = replace(model, venue_ms=max(0.0, model.venue_ms + unexplained_ms / turns))
    if not model.toggles.parallel_orders:
        return _with_retransmissions(model, cycles)
    return model


def after_key(model: CycleModel, key: str, table: SpanTable) -> CycleModel:
    """Return the model after `key` has switched its optimisation on. `table` covers the cycles of the model."""
    saving_ms = _deciding_saving_ms(key, model.toggles, table)
    after = replace(model, toggles=pressed(model.toggles, key), deciding_ms=model.deciding_ms - saving_ms)
    return with_fewer_bytes(after) if key == "s" else after


def with_fewer_bytes(model: CycleModel) -> CycleModel:
    """Return the model without the time that a packed layout saves on a limited link: at most two thirds."""
    return replace(
        model,
        deciding_ms=max(model.deciding_ms - model.link.deciding_saving_ms, model.deciding_ms / 3),
        gateway_ms=max(model.gateway_ms - model.link.request_saving_ms, model.gateway_ms / 3),
    )


def _deciding_saving_ms(key: str, toggles: Toggles, table: SpanTable) -> float:
    def own_ms(span: str) -> float:
        return table.rows[INDEX[span]].exclusive_ms / table.cycles

    rounds_in_turn = 1.0
    if not toggles.batching:
        rounds_in_turn = max(1.0, table.rows[INDEX["quic_consensus"]].count / table.cycles)

    def overlap_ms(votes_ms: float) -> float:
        """Return the time saved if the peers judge during the vote."""
        return max(0.0, min(own_ms("quic_coordination"), votes_ms) - rounds_in_turn * ROUND_WORK_MS)

    votes_ms = own_ms("quic_consensus")
    coordination_ms = table.rows[INDEX["quic_coordination"]].inclusive_ms / table.cycles
    if key == "b":
        return coordination_ms * max(0.0, 1.0 - BATCH_COST / rounds_in_turn)
    if key == "m":
        saving_ms = RAFT_SAVING * (votes_ms + own_ms("quic_network_send"))
        if toggles.optimistic_execution:
            saving_ms += overlap_ms((1.0 - RAFT_SAVING) * votes_ms)
        return saving_ms
    if key == "o":
        return overlap_ms(votes_ms)
    if key == "s":
        return min(CODEC_SAVING * own_ms("quic_message_serialization"), coordination_ms / 2)
    if key == "d":
        return KERNEL_SAVING[toggles.dtw_kernel] * own_ms("pattern_matching_dtw_single")
    return 0.0


def _with_retransmissions(model: CycleModel, cycles: Sequence[CycleRecord]) -> CycleModel:
    """Attribute rare long gaps between serial fills to the link to the gateway, instead of to the venue."""
    gaps_ms = [later - earlier for record in cycles for earlier, later in pairwise(sorted(_responses_ms(record)))]
    if not gaps_ms:
        return model
    venue_ms = min(model.venue_ms, max(0.0, median(gaps_ms) - model.gateway_ms))
    return replace(model, venue_ms=venue_ms, gateway_ms=model.gateway_ms + model.venue_ms - venue_ms)


def _round_trips(cycles: Sequence[CycleRecord]) -> float:
    """Return the mean number of round trips to the gateway per cycle, while `c` is off."""
    if cycles[-1].toggles.parallel_orders:
        return fmean([record.orders_sent > 0 for record in cycles])
    return fmean([record.orders_sent for record in cycles])


def _orders_ms(record: CycleRecord) -> float:
    return record.inclusive_ms.item(INDEX["order_execution"])


def _responses_ms(record: CycleRecord) -> tuple[float, ...]:
    """Return the times of the orders that the venue responded to; those of lost orders say nothing about its speed."""
    if record.order_times is None:
        return ()
    return record.order_times.filled_ms + record.order_times.unfilled_ms


def _gateway_ms_from_fills(cycles: Sequence[CycleRecord]) -> float:
    """Estimate the round trip to the gateway: with `c` off, a cycle ends half a round trip after its last fill."""
    returns_ms = []
    for record in cycles:
        if times_ms := _responses_ms(record):
            end_ms = (record.bars_ms or 0.0) + record.wall_ms
            returns_ms.append(max(0.0, end_ms - max(times_ms)))
    if not returns_ms:
        return 0.0
    return 2 * fmean(returns_ms)


def _venue_ms_from_fills(cycles: Sequence[CycleRecord], slots: int) -> float:
    """Estimate an order's time at the venue while `c` is on, when no span covers it. Return 0 without timed fills."""
    total_ms = 0.0
    turns = 0
    for record in cycles:
        times_ms = _responses_ms(record)
        if slots == 1 and len(times_ms) > 1:  # the gaps between fills exclude the way to the gateway
            total_ms += max(times_ms) - min(times_ms)
            turns += len(times_ms) - 1
        elif times_ms:
            decided_ms = (record.bars_ms or 0.0) + record.wall_ms - _orders_ms(record)
            total_ms += max(0.0, min(times_ms) - decided_ms)
            turns += 1
    return total_ms / max(1, turns)
