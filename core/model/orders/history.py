"""The history of one order, from proposal to last fill, as the nodes and the gateway report it to monitors.

Prices are in quote currency and quantities in units, not in ticks and lots.
"""

from __future__ import annotations

from dataclasses import asdict, dataclass
from typing import Any, TypeVar

import msgspec

from core.model.records import OrderState


@dataclass(frozen=True, slots=True)
class PeerOpinion:
    """One node's signed opinion on a proposal."""

    node: int
    side: str
    """The action that the node's own agents would take: `buy`, `sell` or `hold`."""
    confidence: float
    veto: str
    """Why the node vetoed the proposal; empty if it did not."""


@dataclass(frozen=True, slots=True)
class Decision:
    """A proposal and the opinions that the log keeps with it."""

    proposer: int
    agent: str
    """The agent or rule that contributed most to the proposal."""
    confidence: float
    target: float
    """The position that the strategy wants after the order; negative means short."""
    opinions: tuple[PeerOpinion, ...]


@dataclass(frozen=True, slots=True)
class DeniedDecision:
    """A proposal that the swarm denied, so that no order was sent."""

    step: int
    instrument: str
    side: str
    quantity: float
    limit_price: float
    veto: str
    decision: Decision


@dataclass(frozen=True, slots=True)
class OrderChange:
    """A change of an order's state, with the fill that caused it, if any."""

    time_ns: int
    """Unix time, by the clock of the change's source: the venue or the gateway."""
    state: OrderState
    quantity: float
    price: float
    fee: float
    reason: str


@dataclass(frozen=True, slots=True)
class OrderHistory:
    """The history of one order. Times are Unix times on the gateway's clock, or 0 if it has not kept them."""

    epoch: int
    index: int
    """Index of the log entry that decided the order."""
    position: int
    """Position of the decision within that entry."""
    time_in_force: str
    received_ns: int
    """When the decision reached the gateway."""
    sent_ns: int
    answered_ns: int
    changes: tuple[OrderChange, ...]
    decision: Decision | None = None
    decision_note: str = ""

    def to_dict(self) -> dict[str, Any]:
        return asdict(self)

    @classmethod
    def from_dict(cls, values: object) -> OrderHistory:
        """Decode the result of `to_dict`. Raises ValueError for invalid values."""
        return _converted(values, cls)


def denied_decisions(values: object) -> list[DeniedDecision]:
    return _converted(values, list[DeniedDecision])


_Told = TypeVar("_Told")


def _converted(values: object, kind: type[_Told]) -> _Told:
    try:
        return msgspec.convert(values, kind)
    except msgspec.ValidationError as error:
        raise ValueError(f"malformed order history: {error}") from error
