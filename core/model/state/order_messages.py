"""The bodies of the messages between nodes and gateways, on `Channel.ORDER`. Both ends use these definitions.

A body is a MessagePack map with the fields' names as keys. Members of different releases work together, so a field must
keep its name, a new field needs a default, and unknown keys are ignored.
"""

from __future__ import annotations

from enum import IntEnum
from typing import Annotated, ClassVar, Final, Protocol, Self

import msgspec

from core.model.conditions import Condition
from core.model.messages import OrderKind
from core.model.node_status import ExitObstacle
from core.model.order_times import Acknowledgement
from core.model.records import VenueState
from core.model.state.due_order import DueOrder
from core.model.state.stops import WantedStop
from net.consensus.certificate import FIRST_RULES
from net.messages import Application, Channel, Mode

AUDITED_MAX: Final = 256
"""Maximum number of orders in one `Audit`."""


class Wire(Protocol):
    """Sends messages to peers. `send` returns False if the peer is unreachable."""

    def send(self, peer_id: int, message: Application, *, round_id: int = 0) -> bool: ...


class OrderBody(msgspec.Struct, omit_defaults=True):
    """The base class of the message bodies. A field that has its default value is not sent."""

    kind: ClassVar[OrderKind]

    def message(self, step: int = 0) -> Application:
        return Application(Channel.ORDER, self.kind, 0, step, 0, b"", msgspec.msgpack.encode(self))

    @classmethod
    def decode(cls, body: bytes) -> Self:
        """Decode `body`, accepting a float or a string for an integer. Raises ValueError if `body` is malformed."""
        return msgspec.msgpack.decode(body, type=cls, strict=False)

    @classmethod
    def from_values(cls, values: object) -> Self:
        """Convert a body that is already unpacked. Raises ValueError, TypeError or OverflowError if it is malformed."""
        # `msgspec.convert` would accept a string in place of bytes, as Base64.
        return cls.decode(msgspec.msgpack.encode(values))


# Node to gateway


class Prepare(OrderBody):
    """Asks the gateway to build a payload's orders ahead of the commit, without sending them.
    `epoch` and `index` say where in the log the payload is expected to commit."""

    kind = OrderKind.PREPARE
    epoch: int
    index: int
    payload: bytes


class Execute(OrderBody):
    """Asks the gateway to send orders of a committed log entry.
    `part` is the index of the payload within the entry, and `positions` are row numbers within that payload."""

    kind = OrderKind.EXECUTE
    epoch: int
    term: int
    """The sender's term. The gateway rejects a leader whose epoch and term are outdated."""
    in_flight: int
    part: int
    positions: list[int]
    ids: list[str]
    proof: bytes
    """An encoded `CommittedEntries` that holds the entry and its certificate."""
    opinions: bytes = b""
    """The encoded `LateOpinions`, if the entry was decided in a single round."""
    since: int = -1
    """Unless negative, the response includes the execution reports after this sequence number."""


class ReportsSince(OrderBody):
    kind = OrderKind.REPORTS_SINCE
    sequence: int


class Members(OrderBody, omit_defaults=False):
    """The voters (`net.consensus.membership`), consensus mode and log version of the sender's epoch."""

    kind = OrderKind.MEMBERS
    epoch: int
    mode: Mode
    membership: bytes
    rules: int = FIRST_RULES
    last_report: int = 0
    """The number of the last report in the sender's log."""
    warrant: bytes | msgspec.UnsetType = msgspec.UNSET


class OperatorChange(OrderBody):
    """A committed change of the trading state or of the limits. One of the two fields is set."""

    kind = OrderKind.TRADING
    applied: bytes = b""
    """The log payload of the last such change that the sender applied."""
    proof: bytes = b""
    """An encoded `CommittedEntries` that holds the change's entry and its certificate."""


class Appointed(OrderBody):
    """Announces the active gateway's appointment. Only that gateway gets `handover`, the signed state to start from."""

    kind = OrderKind.GENERATION
    number: int
    nonce: bytes
    wanted: bool
    """Whether the receiving gateway should offer to become the next active gateway."""
    handover: bytes = b""
    signature: bytes = b""


class ConditionReport(OrderBody):
    """The injected condition in the sender's state, and the timestamp of the change that chose it."""

    kind = OrderKind.CONDITION
    condition: Condition
    signed_ns: int
    wants_confirmation: bool = False
    """Whether the gateway should pass the condition on to the venue, and respond with `ConditionApplied`."""


class OrdersDue(OrderBody):
    """The orders that are due in the sender's state, and have no open order. It replaces the sender's last report."""

    kind = OrderKind.EXITS_DUE
    exits: list[DueOrder]


class PriceOrders(OrderBody):
    """Requests signed orders for `exits`, at the venue's current quotes."""

    kind = OrderKind.EXIT_PRICES
    number: int
    applied_index: int
    exits: list[DueOrder]
    is_retry: bool = False
    """Whether an earlier order closed nothing, perhaps because a part of the holding is locked."""


class StopsWanted(OrderBody):
    """The stops within a bar that the sender's state asks for. It replaces the sender's last report."""

    kind = OrderKind.STOPS
    stops: list[WantedStop]
    unwanted: list[str]
    """The ids of the stop orders that should be cancelled."""
    last_report: int
    applied_index: int
    step: int = 0
    """The last step at which the sender's log has decided every instrument."""
    due_bar: int | None = None
    """On a recording, the next step, if its bar reaches a stop order and all earlier orders have their result."""
    untraded: tuple[int, ...] = ()
    """The instruments that the sender's log shows as halted or delisted."""
    targets: tuple[WantedStop, ...] = ()
    """On a live market, the targets to watch."""


class PlayBar(OrderBody):
    """Asks the gateway to advance a recording's venue to a `StopsWanted.due_bar`, which reaches the stops `ids`."""

    kind = OrderKind.PLAY_BAR
    number: int
    step: int
    ids: list[str]


class SignStops(OrderBody):
    """Requests signed orders for the stops that are due."""

    kind = OrderKind.STOP_ORDERS
    number: int
    applied_index: Annotated[int, msgspec.Meta(ge=0)]


class Audit(OrderBody):
    """A follower's request for an `AuditResult`. `ids` names the oldest orders that are open in its log."""

    kind = OrderKind.AUDIT
    ids: list[str]


# Gateway to node


class AuditResult(OrderBody):
    """What the gateway knows of the leader's work. It is sent only on request."""

    kind = OrderKind.AUDIT
    is_ready: bool
    """Whether the gateway could take orders. If not, the other fields are unset."""
    last_report: int = 0
    missing: list[str] = msgspec.field(default_factory=list)
    """The requested orders that the gateway has neither sent nor denied."""
    working: list[int] = msgspec.field(default_factory=list)
    """The instruments with an order that is queued or at the venue, or whose stop order cannot be signed yet."""
    attempted: list[int] = msgspec.field(default_factory=list)
    """The instruments whose exit needs no further attempt yet."""
    due_stops: list[int] = msgspec.field(default_factory=list)
    """The instruments whose stop order the leader owes."""


class StopsDue(OrderBody):
    """Asks the leader to commit the reports up to `last_report`, and to place the stops of `instruments`."""

    kind = OrderKind.STOPS
    instruments: list[int]
    last_report: int


class StopsSigned(OrderBody):
    """The response to the `SignStops` or `PlayBar` with the same `number`."""

    kind = OrderKind.STOP_ORDERS
    number: int
    payload: bytes
    """An encoded `GatewayBatch` of stop orders; empty if none is due."""
    is_settled: bool = False
    """Whether the gateway has nothing left to do for the request."""
    last_report: int = 0
    """The number of the gateway's last report."""


class OrdersPriced(OrderBody):
    """The response to the `PriceOrders` with the same `number`."""

    kind = OrderKind.EXIT_PRICES
    number: int
    payload: bytes
    """An encoded `GatewayBatch`; empty if no order is possible."""
    obstacles: dict[int, ExitObstacle]
    """Why each of the other instruments has no order."""


class ConditionApplied(OrderBody):
    """The gateway and the venue run under the condition that was signed at `signed_ns`, unless there is a `problem`."""

    kind = OrderKind.CONDITION
    signed_ns: int
    problem: str = ""


class Journaled(OrderBody):
    kind = OrderKind.JOURNALED
    ids: list[str]


class Placed(OrderBody):
    """Tells the leader that the venue acknowledged the orders `ids`.
    The outcome of the orders `in_doubt` is unknown, and the leader must stop waiting for them."""

    kind = OrderKind.PLACED
    ids: list[str]
    in_doubt: list[str] = msgspec.field(default_factory=list)
    first: Acknowledgement | None = None


class OrderEnd(IntEnum):
    """How an order ended, in the terms of `core.model.order_times`."""

    UNKNOWN = 0
    FILLED = 1
    UNFILLED = 2
    EXPIRED = 3
    DENIED = 4


class OrderEnds(msgspec.Struct, array_like=True):
    """How and when the orders of a `Closed` ended. Ages count back from `sent_ns`, the gateway's Unix time."""

    kinds: list[OrderEnd]
    ages_us: list[int]
    request_age_us: int
    """The age of the first request for the first order's step. It limits how far the two clocks can differ."""
    sent_ns: int
    round_trip_ms: float | None
    """How long the venue has recently taken to respond to an order; None before its first response."""


class Closed(OrderBody):
    """These orders have ended. `states` has each order's `OrderState`, or `trade_changes.VETOED`."""

    kind = OrderKind.CLOSED
    ids: list[str]
    states: list[str]
    ends: OrderEnds | None = None


class Refused(OrderBody):
    kind = OrderKind.REFUSED
    ids: list[str]
    reason: str
    trouble: bool = False
    """Whether the fault lies with the gateway rather than the orders, so that the leader may resend them."""


class Offer(OrderBody):
    """A gateway's request to become the active one."""

    kind = OrderKind.CANDIDACY
    candidacy: bytes
    """The result of `core.model.state.generations.encode_candidacy`."""
    rules: int
    """The log version under which the gateway trades."""


class VenueStatus(OrderBody, omit_defaults=False):
    """The state of a gateway's connection to the venue, and the number of that gateway's appointment."""

    kind = OrderKind.VENUE
    state: VenueState
    generation: int
    rules: int
    """The log version under which the gateway trades."""


class UncommittedChange(OrderBody, omit_defaults=False):
    """A signed change of the trading state that the gateway has applied, and that the leader should commit."""

    kind = OrderKind.TRADING
    change: bytes
    generation: int = 0
