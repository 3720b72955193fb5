"""What the leader's loop and its cycles have in common."""

from __future__ import annotations

from dataclasses import dataclass

from core.node.agreement import Agreement
from core.node.execution import OrderFlow
from core.node.fits.coordinator import FitCoordinator
from core.node.gateways.stops import StopLink
from core.node.leadership.condition_check import ConditionCheck
from core.node.optimistic.early_round import EarlyRound
from core.node.optimistic.single_round import SingleRound
from core.node.prices import Prices
from core.runtime.settings import Settings
from core.state.machine import SwarmState


@dataclass(frozen=True, slots=True, kw_only=True)
class TradingParts:
    """The components that `LeaderLoop` and `CycleRunner` share."""

    settings: Settings
    state: SwarmState
    orders: OrderFlow
    agreement: Agreement
    prices: Prices
    single_round: SingleRound | None
    """Commits a batch while the peers are still judging it. If None, every batch takes two rounds."""
    condition: ConditionCheck | None = None
    """None for a leader outside a node, where no condition is injected."""
    stops: StopLink | None = None
    """None for a leader outside a node, which places no stop orders."""
    fits: FitCoordinator | None = None
    """None for a leader outside a node, which waits for no fit."""
    early_round: EarlyRound | None = None
    """None on a recording, and for a leader outside a node, which always waits for the digests of live bars."""


def needs_lockstep(settings: Settings, prices: Prices) -> bool:
    """Return whether each step must wait for the fills of the previous step.

    That is so for a user's strategy on a recording, whose trades must not depend on timing.
    """
    return bool(settings.strategy) and not prices.is_live
