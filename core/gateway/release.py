"""A leader's request to send orders, and the gateway's response: outcomes, or the reason for a refusal."""

from __future__ import annotations

import asyncio
from typing import Generic, TypeVar

from core.model.records import OrderState, VenueState
from net.frozen import dataclass

CertificateT = TypeVar("CertificateT")


@dataclass(frozen=True, slots=True)
class Authority(Generic[CertificateT]):
    """By what right orders are released. `epoch` and `term` are the office that the sender says it holds, and must not
    be lower than the fence; `certificate` proves that `payload`, the entry that the orders come from, is committed."""

    epoch: int
    term: int
    certificate: CertificateT
    payload: bytes
    proven: tuple[int, int] = (0, 0)
    """Epoch and term in which the certificate says that the entry was decided: as far as it may raise the fence."""
    by_quorum: bool = False
    """Whether a Byzantine quorum signed it: then the journal keeps that the orders' steps are decided."""


@dataclass(frozen=True, slots=True)
class Prepared:
    """One order after `prepare`. `duplicate`: it was known before; `state` is how it stands."""

    client_order_id: str
    state: OrderState
    duplicate: bool


@dataclass(frozen=True, slots=True)
class Outcome:
    """How an order stood once the venue had answered. `duplicate`: it was released before, nothing was sent now."""

    client_order_id: str
    state: OrderState
    cumulative_quantity: int
    duplicate: bool
    reason: str


class Release:
    """Orders on their way. They are journalled, whatever becomes of this object."""

    def __init__(self, outcomes: list[asyncio.Future[Outcome] | Outcome]) -> None:
        self._outcomes = outcomes

    async def answered(self) -> tuple[Outcome, ...]:
        """Once the venue has answered every one, or it is known that it never will, in the order asked."""
        waiting = [item for item in self._outcomes if isinstance(item, asyncio.Future)]
        if waiting:
            # wait, not gather: a caller that gives up must not cancel what others wait for.
            await asyncio.wait(waiting)
        return tuple(item.result() if isinstance(item, asyncio.Future) else item for item in self._outcomes)


class GatewayError(RuntimeError):
    """The gateway refuses a request; the text says why and what to do. Nothing was sent or journalled."""


class VenueUnavailable(GatewayError):
    """The venue cannot be reached, or the journal is being reconciled with it. Ask again once it is connected."""

    def __init__(self, state: VenueState, reason: str) -> None:
        super().__init__(f"venue is {state}: {reason}" if reason else f"venue is {state}")
        self.state = state
        self.reason = reason


class TradingHalted(GatewayError):
    """The kill switch: no order leaves until trading is resumed."""

    def __init__(self, reason: str) -> None:
        super().__init__(f"trading is halted: {reason}; `tradetui resume` ends it")
        self.reason = reason


class GatewayStopping(GatewayError):
    """The gateway takes no new order: it waits for what is on the wire, and ends."""

    def __init__(self) -> None:
        super().__init__("the gateway is stopping; retry after it has restarted")


class FencedError(GatewayError):
    """A later leader has already been here: this one has lost its office."""

    def __init__(self, asked: tuple[int, int], highest: tuple[int, int]) -> None:
        super().__init__(
            f"epoch {asked[0]}, term {asked[1]} is fenced off by epoch {highest[0]}, term {highest[1]};"
            " follow the new leader"
        )
        self.asked = asked
        self.highest = highest


class UnknownOrder(GatewayError):
    """The order was never prepared."""


class OtherTerms(GatewayError):
    """The client order id already exists with different terms."""


class GatewayFull(GatewayError):
    """Too many orders are prepared or waiting."""


class GatewayJournalError(RuntimeError):
    """The journal is held by another process, or is no journal of ours."""
