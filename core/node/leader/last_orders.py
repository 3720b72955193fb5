"""Keeps a stopping node in the swarm until its last orders have ended and the due stop orders are placed."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from core.model.state.machine import SwarmState
from core.model.state.open_orders import orders_under_way
from core.model.state.signed_changes import TradingState
from core.model.state.wanted_stops import wanted_stops
from core.node.leader.loop import LeaderLoop
from core.node.prices import Prices
from core.session.process.waiting import wait_until

STEP_WAIT_S: Final = 1.5
"""A supervisor allows a node 5 s, and the stop orders and the model process need time too."""
PLACEMENT_WAIT_S: Final = 3.0
"""Only the gateway knows which stops cannot rest, so those cost the whole wait. A supervisor allows a node 5 s."""


async def finish_step(state: SwarmState, leader: LeaderLoop, follows_leader: Callable[[], bool]) -> None:
    """Start no further cycle, and wait up to `STEP_WAIT_S` until the orders of a recording's current step have ended.

    A step's orders are sent only once all of it is decided. Those that are decided and not sent would expire before a
    restart, and the strategy would then trade otherwise than in its backtest. Only the leader knows of a step that has
    begun but is not in the log yet, so the other nodes keep voting until it has left.
    """

    def is_finished() -> bool:
        if state.trading is TradingState.HALTED:
            return True
        is_whole = state.is_decided(max(state.decided_step.tolist()))
        return is_whole and not (orders_under_way(state) or leader.is_in_cycle or follows_leader())

    _start_no_further_cycle(state, leader)
    await wait_until(is_finished, STEP_WAIT_S)


async def finish_placements(state: SwarmState, leader: LeaderLoop, prices: Prices) -> None:
    """Start no further cycle, and wait up to `PLACEMENT_WAIT_S` until the log shows every wanted stop as resting."""
    if not state.has_stops_within_bar:
        return
    last_step = int(state.decided_step.min())
    # The leader may have traded a closed bar before this node learns of the commit, and then needs its vote.
    if prices.is_live and leader.may_trade and prices.closing_ms(last_step + 1) <= prices.now_ms():
        last_step += 1
    _start_no_further_cycle(state, leader)
    await wait_until(lambda: state.decided_step.min() >= last_step and not _may_place_stop(state), PLACEMENT_WAIT_S)


def _start_no_further_cycle(state: SwarmState, leader: LeaderLoop) -> None:
    leader.cycles_max = max(1, state.cycles_done)
    leader.wake()


def _may_place_stop(state: SwarmState) -> bool:
    if state.trading == TradingState.HALTED:
        return False
    if state.open_decisions:  # Any fill makes another stop due.
        return True
    requests = (each.request for each in state.stops.orders.values())
    resting = {(each.instrument, each.quantity_lots, each.trigger_ticks) for each in requests}
    return resting != {(each.instrument, each.lots, each.trigger_ticks) for each in wanted_stops(state)}
