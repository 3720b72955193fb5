"""Chooses the open decisions that a leader sends to the gateway again after a takeover or an outage."""

from __future__ import annotations

from typing import Final

from core.state.cash import sales_first
from core.state.entries import OpenDecision
from core.state.machine import SwarmState
from core.state.signed_changes import TradingState
from core.state.snapshot import is_proven

RESENT_TOGETHER: Final = 256
"""Most orders that are given to the gateway again before the leader waits for their ends."""


def decisions_to_resend(state: SwarmState, *, is_lockstep: bool) -> list[OpenDecision]:
    """Return the decisions in the order in which they must be sent."""
    in_doubt = state.generations.in_doubt  # the gateway asks the venue about these
    decisions = [each for name, each in state.open_decisions.items() if name not in in_doubt]
    decisions = [each for each in decisions if is_proven(each.committed)]
    if is_lockstep and state.trading is not TradingState.HALTED:
        # Hold back the orders of a partly decided step: their fills would influence its remaining decisions.
        decisions = [each for each in decisions if state.is_decided(each.step)]
    return sales_first(decisions, state.limits)
