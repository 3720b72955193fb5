"""Keeps a stopping node in the swarm until the stop orders that are due have been placed."""

from __future__ import annotations

from typing import Final

from core.node.leader import LeaderLoop
from core.node.prices import Prices
from core.runtime.waiting import wait_until
from core.state.machine import SwarmState
from core.state.signed_changes import TradingState
from core.state.wanted_stops import wanted_stops

PLACEMENT_WAIT_S: Final = 3.0
"""Only the gateway knows which stops cannot rest, so those cost the whole wait. A supervisor allows a node 5 s."""


async def finish_placements(state: SwarmState, leader: LeaderLoop, prices: Prices) -> None:
    """Start no further cycle, and wait up to `PLACEMENT_WAIT_S` until the log shows every wanted stop as resting."""
    if not state.has_stops_within_bar:
        return
    last_step = int(state.decided_step.min())
    # The leader may have traded a closed bar before this node learns of the commit, and then needs its vote.
    if prices.is_live and leader.may_trade and prices.closing_ms(last_step + 1) <= prices.now_ms():
        last_step += 1
    leader.cycles_max = max(1, state.cycles_done)
    leader.wake()
    await wait_until(lambda: state.decided_step.min() >= last_step and not _may_place_stop(state), PLACEMENT_WAIT_S)


def _may_place_stop(state: SwarmState) -> bool:
    if state.trading == TradingState.HALTED:
        return False
    if state.open_decisions:  # Any fill makes another stop due.
        return True
    requests = (each.request for each in state.stops.orders.values())
    resting = {(each.instrument, each.quantity_lots, each.trigger_ticks) for each in requests}
    return resting != {(each.instrument, each.lots, each.trigger_ticks) for each in wanted_stops(state)}
