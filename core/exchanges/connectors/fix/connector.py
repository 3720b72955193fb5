"""Connector for FIX 4.4: the gateway is the initiator of one session that survives lost connections.

The first ExecutionReport counts as the response to an order; for an IOC or FOK order, the final report does. After a
lost connection the venue resends its messages. The gateway sends a gap fill instead of resending, because an order that
did not arrive has expired by then.
"""

from __future__ import annotations

import asyncio
import math
import re
import time
from asyncio import Future
from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import Final

from core.exchanges.connectors.connector import (
    CANNOT_REST,
    AccountTrade,
    Answer,
    Balances,
    ConnectorError,
    Dialer,
    EncodedOrder,
    LinkHandler,
    NoAnswer,
    Refusal,
    VenueUpdate,
    fail,
    not_traded,
    reading,
    refuse_other_units,
)
from core.exchanges.connectors.fix.messages import CORRECTION, PENDING, FixMessages, Pairs
from core.exchanges.connectors.fix.pending import Placed, Question, Refused
from core.exchanges.connectors.fix.refusals import BUSINESS_REJECT, is_definite
from core.exchanges.connectors.ranges import checked_balances
from core.exchanges.connectors.settings import GatewaySettings
from core.exchanges.connectors.trade_numbers import first_number_after, is_by_time
from core.exchanges.protocols.fix.connection import FixConnection
from core.exchanges.protocols.fix.message import FixError, FixMessage, body_of, timestamp
from core.exchanges.protocols.fix.party import OF_ANY, Counterparty
from core.exchanges.protocols.fix.session import (
    ADVANCE,
    COMP_ID,
    COMP_ID_PROBLEM,
    REJECT,
    SENDING_TIME,
    STEP_TAG,
    FixSession,
    SessionIdentity,
)
from core.exchanges.protocols.fix.store import STORE_NAME, MessageStore
from core.market.live.responses import MALFORMED
from core.model.orders import FINAL, OrderRequest, TimeInForce
from core.model.scale import MarketScale
from core.session.credentials import Credentials
from core.session.settings.fix_choices import ORDERS, POSITIONS, QUESTIONS, SECURITIES, TRADES
from net.bounded import shorten

PENDING_MAX: Final = 4_096
_UNKNOWN_ID: Final = "1"
"""The BusinessRejectReason (380) for an unknown id."""
_UNKNOWN_ORDER: Final = "5"
"""The OrdRejReason (103) for an unknown order."""


class FixConnector:
    """Connector for a FIX 4.4 venue. Implements `Connector`, `VenueClock` and `NumbersMessages`."""

    def __init__(
        self,
        endpoint: Callable[[], tuple[str, int]],
        credentials: Callable[[], Credentials] | None,
        scale: MarketScale,
        settings: GatewaySettings,
        *,
        target: str = COMP_ID,
        asks_account: bool = True,
        tls: bool = False,
        replays: bool = True,
        counterparty: Counterparty | None = None,
    ) -> None:
        """`counterparty` describes the venue. If it is None, it is built from `target` and `asks_account`.

        `target` is the venue's CompID. `asks_account` is False if the venue supports only queries about orders.
        `credentials` is None if the Logon needs no signature. `replays` is True for the embedded venue.
        """
        if counterparty is None:
            questions = frozenset(QUESTIONS if asks_account else (ORDERS,))
            counterparty = Counterparty(target=target, questions=questions)
        self._party = counterparty
        self._dialer = Dialer(endpoint, settings.connect_timeout_ms, tls)
        self._credentials = credentials
        self._scale = scale
        self._settings = settings
        self._messages = FixMessages(scale, TRADES in counterparty.questions)
        self._store = MessageStore(settings.directory / STORE_NAME)
        self._distrusts_numbers = self._store.next_in == 1
        self._must_reset = False
        """Whether the next Logon resets the sequence numbers, because the stored numbers are lost or outdated."""
        self._session = self._new_session()
        self._connection: FixConnection | None = None
        self._handler: LinkHandler | None = None
        self._opened: Future[None] | None = None
        self._orders: dict[str, Placed] = {}
        self._cancels: dict[str, Placed] = {}
        self._questions: dict[str, Question] = {}
        self._next_id = time.time_ns() // 1_000
        self.captions: tuple[str, ...] = ()
        self.replays = replays and credentials is not None
        self.enforces_deadlines = self.replays
        """True only for the embedded venue, because FIX has no field for a request's deadline. The embedded venue needs
        no such field: it allows one connection, and handles each message as it arrives."""

    def _new_session(self) -> FixSession:
        party = self._party
        heartbeat_s = party.heartbeat_s or max(1, round(self._settings.heartbeat_ms / 1e3))
        # An injected delay also holds back the Logon and the heartbeats, and must not look like a dead connection.
        heartbeat_s = max(heartbeat_s, math.ceil(self._settings.injected_delay_ms / 1e3))
        identity = SessionIdentity(
            party.sender,
            party.target,
            initiates=True,
            heartbeat_s=heartbeat_s,
            reset_on_logon=party.resets or self._must_reset,
            resends=False,
        )
        return FixSession(identity, self._store, self._logon_fields)

    def _logon_fields(self, sequence: int, sent: str) -> Pairs:
        if self._credentials is None or self._party.logon == "none":
            return []
        return self._party.logon_fields(self._credentials(), sequence, sent)

    def distrust_numbers(self) -> None:
        """Mark the stored sequence numbers as possibly outdated, so that a failed Logon leads to their reset."""
        self._distrusts_numbers = True

    # Connecting

    async def connect(self, handler: LinkHandler) -> None:
        self._opened = asyncio.get_running_loop().create_future()
        self._handler = handler
        try:
            self._logon_fields(1, "")
        except RuntimeError as error:
            raise ConnectorError(str(error)) from error
        await self._dialer.open(self._new_connection, self._greet, self.close)

    def _new_connection(self, host: str, port: int) -> FixConnection:
        self._session = self._new_session()
        self._connection = FixConnection(self, self._session, self._now_s)
        return self._connection

    def _now_s(self) -> float:
        return self._settings.now_ms() / 1e3

    async def _greet(self) -> None:
        assert self._opened is not None
        await self._opened
        if SECURITIES in self._party.questions:
            await self._check_market()

    async def _check_market(self) -> None:
        """Raise ConnectorError unless the venue trades the session's instruments with the same tick and lot sizes."""
        request_id = str(self._take_id())
        (listed,) = await self._ask(request_id, "x", [(320, request_id), (559, 4)], lambda message: True)
        with reading("SecurityList"):
            steps = self._messages.steps(listed)
        traded = {value for tag, value in body_of(listed) if tag == 55}
        for instrument, name in enumerate(self._scale.instruments):
            if name not in traded:
                raise not_traded(name)
            if name in steps:
                refuse_other_units(self._scale, instrument, *steps[name])

    async def close(self) -> None:
        self._handler = None
        connection, self._connection = self._connection, None
        if connection is not None:
            connection.abort("the gateway closes")
        self._fail_pending("the gateway closed the link")
        self._store.rest()

    # Orders

    def encode(self, request: OrderRequest) -> EncodedOrder:
        """Return the order with an empty body: a FIX message is built when it is sent and gets its sequence number."""
        return EncodedOrder(request, self._settings.now_ms(), b"")

    def place(self, order: EncodedOrder, answered: Callable[[Answer], None]) -> None:
        request = order.request
        if not self._is_open(answered):
            return
        if request.trigger_ticks:
            asyncio.get_running_loop().call_soon(self._refuse_stop, answered)
            return
        timer = self._timer(self._orders, request.client_order_id)
        at_once = request.time_in_force in (TimeInForce.IOC, TimeInForce.FOK)
        self._orders[request.client_order_id] = Placed(answered, timer, at_once, self._store.next_out)
        self._send("D", self._party.with_fields(self._messages.new_order(request, timestamp(self._now_s()))))

    def _refuse_stop(self, answered: Callable[[Answer], None]) -> None:
        answered(CANNOT_REST)
        if self._handler is not None:
            self._handler.drained()

    def cancel(self, request: OrderRequest, answered: Callable[[Answer], None]) -> None:
        if not self._is_open(answered):
            return
        cancel_id = f"c-{self._take_id()}"
        timer = self._timer(self._cancels, cancel_id)
        self._cancels[cancel_id] = Placed(answered, timer, False, self._store.next_out)
        pairs = self._messages.cancel(request, cancel_id, timestamp(self._now_s()))
        self._send("F", self._party.with_fields(pairs, OF_ANY))

    def recall_unsent(self, reason: str) -> None:
        """Do nothing, because `place` writes at once."""

    def advance(self, step: int) -> Future[int]:
        future: Future[int] = asyncio.get_running_loop().create_future()
        if not self.replays:
            fail(future, ConnectorError("this venue does not replay; it keeps its own time"))
            return future
        request_id = str(self._take_id())
        question = self._questions[request_id] = Question(lambda message: True, self._store.next_out)
        question.future.add_done_callback(lambda done: self._advanced(request_id, done, future))
        if self._connection is None:
            question.fail("no link to the venue")
        else:
            self._send(ADVANCE, [(568, request_id), (STEP_TAG, step)])
        return future

    def _advanced(self, request_id: str, done: Future[list[FixMessage]], future: Future[int]) -> None:
        self._questions.pop(request_id, None)
        error = done.exception()
        if error is not None:
            fail(future, error)
        elif not future.done():
            try:
                future.set_result(done.result()[0].integer(STEP_TAG))
            except FixError as unreadable:
                fail(future, ConnectorError(f"{ADVANCE}: {unreadable}"))

    # Queries

    async def query(self, request: OrderRequest) -> VenueUpdate | None:
        request_id = str(self._take_id())
        pairs = self._party.with_fields([*self._messages.names(request), (790, request_id)], OF_ANY)
        try:
            (report,) = await self._ask(request_id, "H", pairs, lambda message: True, request.client_order_id)
        except Refused as refused:
            if refused.is_unknown:
                return None
            raise
        if report.get(39) == "8" and (report.get(37) in (None, "NONE") or report.get(103) == _UNKNOWN_ORDER):
            return None
        with reading("OrderStatusRequest"):
            update = self._messages.update(report)
            if not update.cumulative_quantity:
                return update
            if TRADES not in self._party.questions:
                return replace(update, value_quanta=self._messages.value_quanta(report))
        request_id = str(self._take_id())
        asked: Pairs = [(568, request_id), (569, 1), (263, "0"), *self._messages.names(request)]
        trades = self._trades(await self._ask(request_id, "AD", asked, _is_last_trade))
        return replace(update, trades=tuple(found.trade for found in trades))

    async def open_orders(self) -> Sequence[VenueUpdate]:
        """Return the open orders. Empty if the venue cannot list them; each order is then queried separately."""
        if ORDERS not in self._party.questions:
            return []
        request_id = str(self._take_id())
        reports = await self._ask(request_id, "AF", [(584, request_id), (585, 7)], lambda m: m.get(912, "Y") == "Y")
        ours = [report for report in reports if report.get(39) != "8" and self._messages.is_ours(report)]
        with reading("OrderMassStatusRequest"):
            return [self._messages.update(report) for report in ours]

    async def trades_after(self, instrument: int, trade_id: int) -> Sequence[AccountTrade]:
        if TRADES not in self._party.questions:
            return []
        request_id = str(self._take_id())
        symbol = self._scale.instruments[instrument]
        pairs: Pairs = [(568, request_id), (569, 1), (263, "0"), (55, symbol)]
        if not is_by_time(trade_id):
            pairs.append((818, trade_id + 1))
        found = self._trades(await self._ask(request_id, "AD", pairs, _is_last_trade))
        first = first_number_after(trade_id)
        return [each for each in found if each.trade.trade_id >= first and each.trade.trade_id != trade_id]

    def _trades(self, messages: Sequence[FixMessage]) -> list[AccountTrade]:
        ours = [message for message in messages if message.kind == "AE" and not self._messages.is_foreign(message)]
        with reading("TradeCaptureReport"):
            return [self._messages.account_trade(message) for message in ours]

    async def balances(self) -> Balances | None:
        count = len(self._scale.instruments)
        if POSITIONS not in self._party.questions:
            return None
        request_id = str(self._take_id())
        sent, account = timestamp(self._now_s()), dict(self._party.order_fields).get(1, "1")
        pairs: Pairs = [(710, request_id), (724, 0), (1, account), (581, 1), (715, sent[:8]), (60, sent)]
        heard = 0

        def is_last(message: FixMessage) -> bool:
            nonlocal heard
            heard += 1
            return heard >= message.integer(727)

        reports = await self._ask(request_id, "AN", pairs, is_last)
        with reading("PositionReport"):
            found = dict(self._messages.position(each) for each in reports if not self._messages.is_foreign(each))
            return checked_balances(Balances(found.get(None, 0), tuple(found.get(at, 0) for at in range(count))))

    async def cannot_arrive(self, signed_until_ms: int) -> None:
        """Wait for one round trip: FIX delivers in order, so all earlier messages have then arrived.

        If the venue cannot list open orders, this returns at once; the caller's preceding lookup was that round trip.
        """
        await self.open_orders()

    async def venue_time_ms(self) -> int:
        """Return the SendingTime of the venue's response to a status request."""
        request_id = str(self._take_id())
        first, *_ = await self._ask(request_id, "AF", [(584, request_id), (585, 7)], lambda m: m.get(912, "Y") == "Y")
        with reading("OrderMassStatusRequest"):
            return int(first.time(52) * 1e3)

    # The wire

    def _is_open(self, answered: Callable[[Answer], None]) -> bool:
        if self._connection is None or not self._connection.is_logged_on:
            answered(NoAnswer("no link to the venue", link_lost=True))
            return False
        if len(self._orders) + len(self._cancels) >= PENDING_MAX:
            raise ConnectorError(
                f"the request was not sent: the venue has yet to respond to {PENDING_MAX} earlier requests"
            )
        return True

    def _take_id(self) -> int:
        self._next_id += 1
        return self._next_id

    def _timer(self, pending: dict[str, Placed], name: str) -> asyncio.TimerHandle:
        timeout_s = self._settings.answer_timeout_ms / 1e3
        return asyncio.get_running_loop().call_later(timeout_s, self._timed_out, pending, name)

    def _send(self, kind: str, pairs: Pairs) -> None:
        if self._connection is not None:
            self._connection.send(kind, pairs)

    async def _ask(
        self, request_id: str, kind: str, pairs: Pairs, is_last: Callable[[FixMessage], bool], order: str = ""
    ) -> list[FixMessage]:
        """Send a request and return its responses. `order` is a ClOrdID that identifies responses without an id."""
        if self._connection is None or not self._connection.is_logged_on:
            raise ConnectorError(f"{kind}: no link to the venue")
        question = self._questions[request_id] = Question(is_last, self._store.next_out)
        if order:
            self._questions[order] = question
        try:
            self._send(kind, pairs)
            async with asyncio.timeout(self._settings.answer_timeout_ms / 1e3):
                return await question.future
        except TimeoutError:
            raise ConnectorError(f"{kind}: no answer within {self._settings.answer_timeout_ms:g} ms") from None
        finally:
            self._questions.pop(request_id, None)
            self._questions.pop(order, None)

    def _timed_out(self, pending: dict[str, Placed], name: str) -> None:
        pending.pop(name).answered(NoAnswer(f"no answer within {self._settings.answer_timeout_ms:g} ms"))
        if self._handler is not None:
            self._handler.drained()

    def _fail_pending(self, reason: str) -> None:
        lost = NoAnswer(reason, link_lost=True)
        orders, self._orders = self._orders, {}
        cancels, self._cancels = self._cancels, {}
        for placed in (*orders.values(), *cancels.values()):
            placed.answer(lost)
        for question in list(self._questions.values()):
            question.fail(reason)

    # FixHandler

    def session_of(self, connection: FixConnection, first: FixMessage) -> FixSession | None:
        """Accept no incoming session, because the gateway is always the initiator."""
        return None

    def logged_on(self, connection: FixConnection) -> None:
        self._distrusts_numbers = self._must_reset = False
        if self._opened is not None and not self._opened.done():
            self._opened.set_result(None)

    def message(self, connection: FixConnection, message: FixMessage) -> None:
        """Handle an application message: a report on an order, or the response to a request."""
        try:
            self._take(message)
        except MALFORMED as error:
            connection.abort(f"the venue sent a malformed message: {shorten(repr(error), 150)}")

    def _take(self, message: FixMessage) -> None:
        request_id = next((value for tag in (790, 584, 568, 710, 320) if (value := message.get(tag))), None)
        is_status = message.kind == "8" and message.get(150) == "I"
        question = self._questions.get(request_id or (is_status and message.get(11)) or "")
        if question is not None:
            question.hear(message)
        elif message.kind == "8" and not self._messages.is_ours(message):
            return
        elif message.kind == "8" and not is_status:
            self._take_report(message)
        elif message.kind == "8" and request_id is None:
            self._take_duplicate(message)
        elif message.kind == "9":
            self._take_cancel_reject(message)
        elif message.kind in (BUSINESS_REJECT, REJECT):
            self._take_refused(message)

    def _take_report(self, message: FixMessage) -> None:
        name, kind = self._messages.client_order_id(message), message.get(150)
        placed = self._orders.get(name)
        if kind in PENDING:
            return
        if kind in CORRECTION:
            # The fill stays in the journal. Reconnecting compares the balances and adopts the venue's.
            raise FixError(
                f"the venue corrected or cancelled trade {message.get(19)} of order {name}; reconciling balances"
            )
        if placed is not None and kind == "8":
            del self._orders[name]
            placed.answer(_rejection(message, message.get(58) or "refused"))
            return
        if kind == "8" and not is_definite(message):
            return
        update = self._messages.update(message)
        if placed is not None and placed.ends_at_once and update.state not in FINAL:
            # An IOC or FOK order ends at once, so wait for its final report.
            placed = None
        cancel = self._cancels.pop(message.get(11) or "", None)
        if cancel is not None:
            cancel.answer(update)
        elif placed is not None:
            del self._orders[name]
            placed.answer(update)
        elif self._handler is not None:
            self._handler.updated(update)

    def _take_duplicate(self, message: FixMessage) -> None:
        """Fail an order request with NoAnswer if the venue already has the order. This forces a lookup."""
        placed = self._orders.pop(self._messages.client_order_id(message), None)
        if placed is not None:
            placed.answer(NoAnswer("the venue holds this order already"))

    def _take_cancel_reject(self, message: FixMessage) -> None:
        cancel = self._cancels.pop(message.text(11), None)
        if cancel is not None:
            cancel.answer(Refusal(*_code(message.get(58) or "refused")))

    def _take_refused(self, message: FixMessage) -> None:
        """Fail the request that a Reject or BusinessMessageReject names by its sequence number."""
        number, text = message.integer(45, 0), message.get(58) or f"refused by {message.kind}"
        if message.kind == REJECT and message.integer(373, 0) in (COMP_ID_PROBLEM, SENDING_TIME):
            return  # the session ends, and its orders are then looked up
        for pending in (self._orders, self._cancels):
            for name in [name for name, placed in pending.items() if placed.number == number]:
                pending.pop(name).answer(_rejection(message, text))
        is_unknown = message.kind == BUSINESS_REJECT and message.get(380) == _UNKNOWN_ID
        for question in list(self._questions.values()):
            if question.number == number or not number:
                fail(question.future, Refused(f"refused: {text}", is_unknown))

    def drained(self, connection: FixConnection) -> None:
        if self._handler is not None and connection is self._connection:
            self._handler.drained()

    def closed(self, connection: FixConnection, reason: str) -> None:
        """Handle a lost connection. The FIX session and its sequence numbers are kept."""
        if connection is not self._connection:
            return
        self._connection = None
        if self._opened is not None and not self._opened.done():
            self._opened.set_exception(ConnectorError(f"venue closed the link: {reason}{self._after_failed_logon()}"))
            self._handler = None
        self._fail_pending(f"link lost: {reason}")
        handler, self._handler = self._handler, None
        if handler is not None:
            handler.lost(reason)

    def _after_failed_logon(self) -> str:
        """Decide whether the next Logon resets the sequence numbers, and return a hint for the user.

        A reset drops the reports that the venue kept for us. Nothing is lost, as every open order is looked up.
        """
        is_refused = "too low" in self._session.peer_logout_text.lower()  # FIX has no code for this
        is_too_low = is_refused or self._session.has_received_too_low
        if self._party.resets:
            return ""
        # Many counterparties hang up without a reason, so every second attempt resets doubtful numbers.
        self._must_reset = not self._must_reset and (self._distrusts_numbers or is_refused)
        if self._must_reset:
            return "; this gateway's sequence numbers may be lost or outdated, so the next Logon resets them"
        return "; set fix_reset = true to restart sequence numbers at each Logon" if is_too_low else ""


def _rejection(message: FixMessage, text: str) -> Refusal | NoAnswer:
    return Refusal(*_code(text)) if is_definite(message) else NoAnswer(text)


def _is_last_trade(message: FixMessage) -> bool:
    """Return whether a message ends a trade query: an acknowledgement of zero reports, or the last report."""
    if message.kind == "AQ":
        return message.integer(748, 0) == 0
    return message.get(912) == "Y"


def _code(text: str) -> tuple[int, str]:
    """Split our own venue's error text into code and message. Text without a leading code gets code 0."""
    first, _, rest = text.partition(" ")
    return (int(first), rest) if re.fullmatch(r"-?[0-9]{1,9}", first) else (0, text)
