"""A leader's proof that it may have orders sent, and the errors with which the gateway refuses a request."""

from __future__ import annotations

from typing import Generic, TypeVar

from core.model.records import VenueState
from net.frozen import dataclass

CertificateT = TypeVar("CertificateT")


@dataclass(frozen=True, slots=True)
class Authority(Generic[CertificateT]):
    """The proof that a leader may have orders sent.

    `epoch` and `term` are those that the sender claims to lead; they must not be below the gateway's fencing token.
    `certificate` proves that `payload`, which holds the orders' decisions, is committed.
    """

    epoch: int
    term: int
    certificate: CertificateT
    payload: bytes
    proven: tuple[int, int] = (0, 0)
    """The certificate's (epoch, term). The gateway raises its fencing token to this, not to the claimed term."""


class GatewayError(RuntimeError):
    """The gateway refuses a request; the message says why and what to do. Nothing was sent or journalled."""


class VenueUnavailable(GatewayError):
    """The venue is unreachable, or is being reconciled with the journal. Retry once it is connected."""

    def __init__(self, state: VenueState, reason: str) -> None:
        super().__init__(f"venue is {state}: {reason}" if reason else f"venue is {state}")


class TradingHalted(GatewayError):
    """The kill switch is on: no order is sent until trading is resumed."""

    def __init__(self, reason: str) -> None:
        super().__init__(f"trading is halted: {reason}; `tradetui resume` ends it")


class GatewayStopping(GatewayError):
    """The gateway is shutting down: it waits for the orders in flight, and accepts no new ones."""

    def __init__(self) -> None:
        super().__init__("the gateway is stopping; retry after it has restarted")


class FencedError(GatewayError):
    """The request is from a former leader: the gateway has seen a later epoch or term."""

    def __init__(self, asked: tuple[int, int], highest: tuple[int, int]) -> None:
        super().__init__(
            f"epoch {asked[0]}, term {asked[1]} is fenced off by epoch {highest[0]}, term {highest[1]};"
            " follow the new leader"
        )


class UnknownOrder(GatewayError):
    """The order was never prepared."""


class OtherTerms(GatewayError):
    """The client order id already exists with different terms."""


class GatewayFull(GatewayError):
    """Too many orders are prepared or waiting."""


class GatewayJournalError(RuntimeError):
    """The journal cannot be opened: another process holds it, or its format is not supported."""
