"""What the leader's loop and its cycles have in common."""

from __future__ import annotations

from dataclasses import dataclass

from core.node.agreement import Agreement
from core.node.condition_check import ConditionCheck
from core.node.due_orders import DueOrders
from core.node.execution import OrderFlow
from core.node.fits.coordinator import FitCoordinator
from core.node.gateways.stops import StopLink
from core.node.optimistic.early_round import EarlyRound
from core.node.optimistic.single_round import SingleRound
from core.node.prices import Prices
from core.node.wakeup import Wakeup
from core.session.settings import Settings


@dataclass(frozen=True, slots=True, kw_only=True)
class TradingParts:
    """The components that `LeaderLoop` and `CycleRunner` share."""

    orders: OrderFlow
    agreement: Agreement
    prices: Prices
    single_round: SingleRound
    condition: ConditionCheck
    stops: StopLink
    due: DueOrders
    fits: FitCoordinator
    wakeup: Wakeup
    """Ends the idle wait of the leader's loop."""
    early_round: EarlyRound | None
    """None on a recording."""


def needs_lockstep(settings: Settings, prices: Prices) -> bool:
    """Return whether each step must wait for the fills of the previous step.

    That is so for a user's strategy on a recording, whose trades must not depend on timing.
    """
    return bool(settings.strategy) and not prices.is_live
