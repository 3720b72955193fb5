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
    """What one node signed about a proposal."""

    node: int
    side: str
    """What its own agents would do: `buy`, `sell` or `hold`."""
    confidence: float
    veto: str
    """Why it refused the proposal; empty where it did not."""


@dataclass(frozen=True, slots=True)
class Decision:
    """A proposal and the opinions that the log keeps with it."""

    proposer: int
    agent: str
    """The agent, or the rule, that had the largest say."""
    confidence: float
    target: float
    """What the strategy wants to hold afterwards; below 0 is short."""
    opinions: tuple[PeerOpinion, ...]


@dataclass(frozen=True, slots=True)
class DeniedDecision:
    """A proposal that the swarm refused: no order came of it."""

    step: int
    instrument: str
    side: str
    quantity: float
    limit_price: float
    veto: str
    """Why."""
    decision: Decision


@dataclass(frozen=True, slots=True)
class OrderChange:
    """A change of state, with what was traded by it."""

    time_ns: int
    """Unix time, by the clock of whoever told it: the venue, or the gateway."""
    state: OrderState
    quantity: float
    price: float
    fee: float
    reason: str


@dataclass(frozen=True, slots=True)
class OrderHistory:
    """Times are Unix times on the gateway's clock, and 0 where the gateway no longer knows them."""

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
    """Oldest first."""
    decision: Decision | None = None
    decision_note: str = ""
    """Why there is none."""

    def to_dict(self) -> dict[str, Any]:
        return asdict(self)

    @classmethod
    def from_dict(cls, values: object) -> OrderHistory:
        """Raises ValueError for what is none."""
        return _converted(values, cls)


def denied_decisions(values: object) -> list[DeniedDecision]:
    """A list of them back from plain values. Raises ValueError for anything else."""
    return _converted(values, list[DeniedDecision])


_Told = TypeVar("_Told")


def _converted(values: object, kind: type[_Told]) -> _Told:
    try:
        return msgspec.convert(values, kind)
    except msgspec.ValidationError as error:
        raise ValueError(f"malformed order history: {error}") from error
