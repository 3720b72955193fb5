"""Finds the stop orders that a recording's next bar reaches, so that the other bars cost no request to the venue.

A position has one order at a time. That is its target's if the next bar reaches the target first. The result
is that of two resting orders, and no strategy learns of the bar early.
"""

from __future__ import annotations

from core.market.events import MarketData
from core.model.proposals import Reason
from core.model.state.machine import SwarmState
from core.model.state.stops import WantedStop
from core.model.state.wanted_stops import wanted_stops, wanted_targets
from core.model.stop_fills import is_target_first, stop_fill_ticks, target_fill_ticks


def is_between_steps(state: SwarmState) -> bool:
    """Return whether no step is partly decided."""
    steps = state.decided_step.tolist()
    return bool(min(steps) == max(steps))


def stops_for_next_bar(state: SwarmState, data: MarketData) -> list[WantedStop]:
    """Return the orders that should rest during the next step's bar, by ascending instrument."""
    wanted = {each.instrument: each for each in wanted_stops(state)}
    if targets := wanted_targets(state):
        bars = _next_bars(state, data)
        for target in targets:
            at = target.instrument
            trigger_ticks = wanted[at].trigger_ticks if at in wanted else 0
            if is_target_first(target.side, trigger_ticks, target.trigger_ticks, *bars[at]):
                wanted[at] = target
    return sorted(wanted.values())


def reached_stops(state: SwarmState, data: MarketData) -> list[str]:
    """Return the ids of the stop orders that the next step's bar may trigger. The venue decides whether it does."""
    if not state.stops.orders:
        return []
    bars = _next_bars(state, data)
    reached = []
    for name, (request, reason) in state.stops.orders.items():
        fill_ticks = target_fill_ticks if reason == Reason.TAKE_PROFIT else stop_fill_ticks
        if fill_ticks(request.side, request.trigger_ticks, *bars[request.instrument]) is not None:
            reached.append(name)
    return reached


def _next_bars(state: SwarmState, data: MarketData) -> list[tuple[int, int, int, int]]:
    """Return each instrument's open, high, low and close."""
    bars = data.events.bars(data.layout.row_of(state.cycles_done))
    return list(zip(bars.open.tolist(), bars.high.tolist(), bars.low.tolist(), bars.close.tolist(), strict=True))
