"""Keeps a stopping node in the swarm until the orders of a recording's current step have ended.

A step's orders are sent only once all of it is decided. After a restart, the rest of the step would wait for a fit, and
the orders that were already decided would expire meanwhile.
"""

from __future__ import annotations

from typing import Final

from core.node.leader import LeaderLoop
from core.runtime.waiting import wait_until
from core.state.machine import SwarmState
from core.state.open_orders import orders_under_way
from core.state.signed_changes import TradingState

STEP_WAIT_S: Final = 1.5
"""A supervisor allows a node 5 s, and the stop orders and the model process need time too."""


async def finish_step(state: SwarmState, leader: LeaderLoop) -> None:
    """Start no further cycle, and wait up to `STEP_WAIT_S` for the current one."""

    def is_finished() -> bool:
        is_whole = state.is_decided(max(state.decided_step.tolist()))
        return state.trading is TradingState.HALTED or (is_whole and not orders_under_way(state))

    leader.cycles_max = max(1, state.cycles_done)
    leader.wake()
    await wait_until(is_finished, STEP_WAIT_S)
