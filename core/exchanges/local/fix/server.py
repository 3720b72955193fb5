"""The venue's FIX 4.4 front end, which shares the exchange and journal with the other front ends.

In a Logon, Username (553) is the API key. RawData (96) is the hex HMAC-SHA256, keyed with the secret, of MsgType,
SenderCompID, TargetCompID, MsgSeqNum and SendingTime joined by SOH (the fields that Binance's FIX API signs).

The supported application messages are NewOrderSingle, OrderCancelRequest, OrderCancelReplaceRequest,
OrderStatusRequest, OrderMassStatusRequest, TradeCaptureReportRequest, RequestForPositions, SecurityListRequest, and our
own UAD, which advances a replaying venue to the step in tag 5001.
"""

from __future__ import annotations

import asyncio
import contextlib
import hmac
import re
import sqlite3
from collections.abc import Callable, Mapping
from pathlib import Path
from typing import Final

from core.exchanges.local import rejects
from core.exchanges.local.account import VenueOrder
from core.exchanges.local.clock import unix_ms
from core.exchanges.local.exchange import Exchange, Happened
from core.exchanges.local.faults import CUT_REASON, FaultSource
from core.exchanges.local.fix.reports import (
    BUSINESS_REJECT,
    CANCEL_REJECT,
    EXECUTION_REPORT,
    POSITION_REPORT,
    SECURITY_LIST,
    TRADE_REPORT,
    FixReports,
)
from core.exchanges.local.order_book import BUY, SELL, NewOrder
from core.exchanges.local.order_times import OrderTimes
from core.exchanges.local.rejects import VenueReject
from core.exchanges.protocols.fix.connection import FixConnection
from core.exchanges.protocols.fix.message import FixMessage, Pairs, TagError
from core.exchanges.protocols.fix.rules import check
from core.exchanges.protocols.fix.session import (
    ADVANCE,
    ADVANCED,
    COMP_ID,
    LOGON,
    STEP_TAG,
    FixSession,
    SessionIdentity,
    logon_signature,
)
from core.exchanges.protocols.fix.store import MessageStore
from core.model.orders import TimeInForce, is_client_order_id
from core.model.scale import DecimalScale
from core.session.credentials import Credentials

TRADES_MAX: Final = 100_000

_CLIENT_COMP_ID: Final = re.compile(r"[A-Za-z0-9_.-]{1,32}")

_SIDES: Final = {"1": BUY, "2": SELL}

_TIMES_IN_FORCE: Final = {"1": TimeInForce.GTC, "3": TimeInForce.IOC, "4": TimeInForce.FOK}


class _Client:
    """One client's FIX session, and its current connection if it has one."""

    def __init__(self, owner: int, store: MessageStore, session: FixSession, clock_s: Callable[[], float]) -> None:
        self._clock_s = clock_s
        self.owner = owner
        self.store = store
        self.session = session
        self.connection: FixConnection | None = None

    def send(self, kind: str, pairs: Pairs) -> None:
        if self.connection is not None:
            self.connection.send(kind, pairs)
        else:
            self.session.send(kind, pairs, self._clock_s())


class FixServer:
    def __init__(
        self,
        exchange: Exchange,
        keys: Mapping[str, tuple[Credentials, int]],
        directory: Path,
        publish: Callable[[], None],
        faults: FaultSource,
        times: OrderTimes,
        advance_to: Callable[[int], int] | None = None,
        comp_id: str = COMP_ID,
        clock_ms: Callable[[], int] = unix_ms,
    ) -> None:
        """`publish` journals the pending events and pushes them to all front ends.

        `directory` holds the sessions' message stores. `times` records order timings for all front ends. `comp_id` is
        the venue's CompID in every session.
        """
        self._comp_id = comp_id
        self._now_ms = clock_ms
        self._exchange = exchange
        self._keys = keys
        self._directory = directory
        self._publish = publish
        self._faults = faults
        self._times = times
        self._muted: FixConnection | None = None
        """The connection whose output an injected fault is currently discarding."""
        self._advance_to = advance_to
        self._reports = FixReports(exchange.scale)
        self._clients: dict[str, _Client] = {}
        self._owners: dict[FixConnection, int] = {}
        self._writers: dict[FixConnection, Callable[[bytes], None]] = {}
        self._originals: dict[tuple[int, str], str] = {}
        self.on_unlinked: Callable[[int], None] = lambda owner: None
        """Called with the account whose connection has closed."""
        self._server: asyncio.Server | None = None
        self._handlers: dict[str, Callable[[FixConnection, int, FixMessage], None]] = {
            "D": self._new_order,
            "F": self._cancel,
            "G": self._replace,
            "H": self._status,
            "AF": self._mass_status,
            "AD": self._trades,
            "AN": self._positions,
            "x": self._securities,
        }
        if advance_to is not None:
            self._handlers[ADVANCE] = self._advance

    async def start(self, host: str, port: int) -> int:
        """Reopen all stored sessions, start listening, and return the bound port.

        Raises OSError if the port is in use, or sqlite3.Error for a damaged store.
        """
        for path in sorted(self._directory.glob("*-*.sqlite")):
            owner, _, sender = path.stem.partition("-")
            self._open(int(owner), sender)
        loop = asyncio.get_running_loop()
        self._server = await loop.create_server(lambda: FixConnection(self, None, self._now_s, self._write), host, port)
        bound: int = self._server.sockets[0].getsockname()[1]
        return bound

    def _now_s(self) -> float:
        return self._now_ms() / 1e3

    async def stop(self) -> None:
        if self._server is not None:
            self._server.close()
        for connection in list(self._owners):
            connection.logout("the venue stops")
            connection.close("the venue stops")
        if self._server is not None:
            await self._server.wait_closed()
        for client in self._clients.values():
            client.store.close()

    def drop_links(self) -> None:
        """Drop every connection without a Logout. The sessions and their stored messages are kept."""
        for connection in list(self._owners):
            connection.abort("dropped")

    def owners(self) -> set[int]:
        return set(self._owners.values())

    def published(self, happened: list[Happened]) -> None:
        """Send journalled events to their owners' sessions. A disconnected session gets them when it reconnects."""
        for item in happened if self._clients else ():
            clients = [each for each in self._clients.values() if item.order and each.owner == item.order.owner]
            pairs = self._reports.happened(item) if clients else None
            if pairs is None or item.order is None:
                continue
            original = self._originals.pop((item.order.owner, item.order.client_order_id), None)
            if original is not None:
                pairs.append((41, original))
            for client in clients:
                client.send(EXECUTION_REPORT, pairs)

    def _write(self, connection: FixConnection, data: bytes) -> None:
        if connection is self._muted:
            return
        writer = self._writers.get(connection)
        if writer is None:
            writer = self._writers[connection] = self._faults.delayed(connection.write_now, connection.abort).send
        writer(data)

    # FixHandler

    def session_of(self, connection: FixConnection, first: FixMessage) -> FixSession | None:
        """Return the session for a Logon that is signed with a known API key, or None to refuse the connection."""
        sender = first.get(49) or ""
        known = self._keys.get(first.get(553) or "")
        if first.kind != LOGON or known is None or not _CLIENT_COMP_ID.fullmatch(sender):
            return None
        credentials, owner = known
        expected = logon_signature(credentials.secret, sender, self._comp_id, first.sequence, first.text(52))
        if not hmac.compare_digest(expected.encode(), (first.get(96) or "").encode()):
            return None
        try:
            client = self._clients.get(sender) or self._open(owner, sender)
        except sqlite3.Error:
            return None
        if client.owner != owner or client.connection is not None:
            return None
        client.connection = connection
        self._owners[connection] = owner
        return client.session

    def _open(self, owner: int, sender: str) -> _Client:
        store = MessageStore(self._directory / f"{owner}-{sender}.sqlite")
        session = FixSession(SessionIdentity(self._comp_id, sender, initiates=False), store, check=_check)
        client = self._clients[sender] = _Client(owner, store, session, self._now_s)
        return client

    def logged_on(self, connection: FixConnection) -> None:
        """Do nothing after a logon, because it is up to the client to request the messages that it missed."""

    def message(self, connection: FixConnection, message: FixMessage) -> None:
        """Handle an application message, and respond with a reject if it is invalid.

        A response that an injected fault drops still gets a sequence number, so the client can recover it by a resend.
        """
        fate = self._faults.fate()
        self._muted = None if fate.answers else connection
        if fate.acts:
            self._handle(connection, message)
        self._muted = None
        if fate.cuts:
            connection.abort(CUT_REASON)

    def _handle(self, connection: FixConnection, message: FixMessage) -> None:
        self._times.request()
        handler = self._handlers.get(message.kind)
        try:
            if handler is None:
                raise _Business(3, f"unsupported message type {message.kind}")
            handler(connection, self._owners[connection], message)
        except TagError as error:
            connection.reject(message, error)
        except _Business as refusal:
            pairs: Pairs = [(45, message.sequence), (372, message.kind), (380, refusal.reason), (58, str(refusal))]
            connection.send(BUSINESS_REJECT, pairs)
        self._publish()

    def drained(self, connection: FixConnection) -> None:
        """Do nothing: each request's events were journalled when it was handled."""

    def closed(self, connection: FixConnection, reason: str) -> None:
        owner = self._owners.pop(connection, None)
        self._writers.pop(connection, None)
        for client in self._clients.values():
            if client.connection is connection:
                client.connection = None
        if owner is not None:
            self.on_unlinked(owner)

    # Application messages

    def _new_order(self, connection: FixConnection, owner: int, message: FixMessage) -> None:
        name, now_ms = message.text(11), self._now_ms()
        if message.get(97) == "Y" and self._find(owner, name) is not None:
            return  # PossResend of an order that has already arrived
        try:
            new = self._new(message, name)
            self._times.order(name)
            order, is_duplicate = self._exchange.place(owner, new, now_ms)
        except VenueReject as reject:
            symbol, side = message.get(55) or "NONE", message.get(54) or "1"
            connection.send(EXECUTION_REPORT, self._reports.rejected(name, symbol, side, reject, now_ms))
            return
        if is_duplicate:
            connection.send(EXECUTION_REPORT, self._reports.status(order, []))

    def _find(self, owner: int, name: str) -> VenueOrder | None:
        try:
            return self._exchange.order(owner, None, name)
        except VenueReject:
            return None

    def _new(self, message: FixMessage, name: str) -> NewOrder:
        if not is_client_order_id(name):
            raise rejects.illegal_parameter("ClOrdID")
        side = _SIDES.get(message.text(54))
        if side is None:
            raise VenueReject(rejects.SIDE, "Invalid side.")
        instrument, kind = self._instrument(message), message.text(40)
        quantity = self._lots(message, instrument)
        if kind == "1":
            return NewOrder(name, instrument, side, 0, quantity, TimeInForce.IOC)
        if kind != "2":
            raise VenueReject(rejects.ORDER_TYPE, "Invalid orderType.")
        in_force = _TIMES_IN_FORCE.get(message.get(59) or "1")
        if in_force is None:
            raise VenueReject(rejects.TIME_IN_FORCE, "Invalid timeInForce.")
        if "6" in (message.get(18) or "").split():
            in_force = TimeInForce.POST_ONLY
        return NewOrder(name, instrument, side, self._ticks(message, instrument), quantity, in_force)

    def _cancel(self, connection: FixConnection, owner: int, message: FixMessage) -> None:
        name, original = message.text(11), message.text(41)
        try:
            if not is_client_order_id(name):
                raise rejects.illegal_parameter("ClOrdID")
            self._exchange.cancel(owner, None, original, name, self._now_ms())
        except VenueReject as reject:
            self._cancel_rejected(connection, owner, message, reject, is_replace=False)

    def _replace(self, connection: FixConnection, owner: int, message: FixMessage) -> None:
        name, original = message.text(11), message.text(41)
        try:
            if not is_client_order_id(name):
                raise rejects.illegal_parameter("ClOrdID")
            instrument = self._instrument(message)
            price, lots = self._ticks(message, instrument), self._lots(message, instrument)
            self._exchange.replace(owner, None, original, name, price, lots, self._now_ms())
        except VenueReject as reject:
            self._cancel_rejected(connection, owner, message, reject, is_replace=True)
        else:
            self._originals[owner, name] = original

    def _cancel_rejected(
        self, connection: FixConnection, owner: int, message: FixMessage, reject: VenueReject, is_replace: bool
    ) -> None:
        name, original = message.text(11), message.text(41)
        order = self._find(owner, original)
        connection.send(CANCEL_REJECT, self._reports.cancel_rejected(name, original, order, is_replace, reject))

    def _status(self, connection: FixConnection, owner: int, message: FixMessage) -> None:
        name, request_id = message.text(11), message.get(790)
        extra: Pairs = [(790, request_id)] if request_id else []
        try:
            order = self._exchange.order(owner, None, name)
        except VenueReject as reject:
            pairs = self._reports.rejected(
                name, message.get(55) or "NONE", message.get(54) or "1", reject, self._now_ms()
            )
            no_event = {150: "I", 17: "0"}
            pairs = [(tag, no_event.get(tag, value)) for tag, value in pairs if tag != 103]
            connection.send(EXECUTION_REPORT, pairs + extra)
            return
        connection.send(EXECUTION_REPORT, self._reports.status(order, extra))

    def _mass_status(self, connection: FixConnection, owner: int, message: FixMessage) -> None:
        request_id = message.text(584)
        if message.text(585) != "7":
            raise _Business(5, "MassStatusReqType must be 7 (all orders)")
        orders = self._exchange.open_orders(owner)
        if not orders:
            connection.send(EXECUTION_REPORT, self._reports.no_orders(request_id, self._now_ms()))
        for at, order in enumerate(orders, start=1):
            extra: Pairs = [(584, request_id), (911, len(orders)), (912, "Y" if at == len(orders) else "N")]
            connection.send(EXECUTION_REPORT, self._reports.status(order, extra))

    def _trades(self, connection: FixConnection, owner: int, message: FixMessage) -> None:
        """Report the trades of one order (ClOrdID), or of a symbol from SecondaryTradeReportID onward."""
        request_id, exchange = message.text(568), self._exchange
        name = message.get(11)
        try:
            if name:
                order = exchange.order(owner, None, name)
                found = [(order, trade) for trade in exchange.trades_of(order)]
            else:
                from_id = message.integer(818, 0)
                trades = exchange.trades(owner, self._instrument(message), from_id, TRADES_MAX)
                found = [(exchange.order(owner, trade.order_id, None), trade) for trade in trades]
        except VenueReject as reject:
            raise _Business(5, str(reject)) from None
        ack: Pairs = [(568, request_id), (569, 1), (748, len(found)), (749, 0), (750, 0 if found else 1)]
        connection.send("AQ", ack)
        for at, (order, trade) in enumerate(found, start=1):
            last = at == len(found)
            connection.send(TRADE_REPORT, self._reports.trade(order, trade, request_id, len(found), last))

    def _positions(self, connection: FixConnection, owner: int, message: FixMessage) -> None:
        request_id, account = message.text(710), self._exchange.accounts[owner]
        instruments: list[int | None] = [None, *range(len(account.base))]
        for instrument in instruments:
            pairs = self._reports.position(account, instrument, request_id, len(instruments), self._now_ms())
            connection.send(POSITION_REPORT, pairs)

    def _securities(self, connection: FixConnection, owner: int, message: FixMessage) -> None:
        connection.send(SECURITY_LIST, self._reports.securities(message.text(320)))

    def _advance(self, connection: FixConnection, owner: int, message: FixMessage) -> None:
        assert self._advance_to is not None
        try:
            step = self._advance_to(message.integer(STEP_TAG))
        except ValueError as error:
            raise _Business(5, str(error)) from None
        connection.send(ADVANCED, [(STEP_TAG, step), (568, message.text(568))])

    def _instrument(self, message: FixMessage) -> int:
        instrument = self._exchange.scale.index.get(message.text(55))
        if instrument is None:
            raise rejects.invalid_symbol()
        return instrument

    def _lots(self, message: FixMessage, instrument: int) -> int:
        return _count(message, 38, self._exchange.scale.lots[instrument], "LOT_SIZE")

    def _ticks(self, message: FixMessage, instrument: int) -> int:
        ticks = _count(message, 44, self._exchange.scale.ticks[instrument], "PRICE_FILTER")
        if ticks < 1:
            raise rejects.filter_failure("PRICE_FILTER")
        return ticks


class _Business(Exception):
    """Refuses a request with a BusinessMessageReject. `reason` is the BusinessRejectReason (380)."""

    def __init__(self, reason: int, text: str) -> None:
        super().__init__(text)
        self.reason = reason


def _check(message: FixMessage) -> None:
    check(message, agreed={STEP_TAG})


def _count(message: FixMessage, tag: int, unit: DecimalScale, filter_name: str) -> int:
    """Parse field `tag` as a count of `unit` (ticks or lots).

    Raises TagError if the field is missing, and VenueReject for the filter `filter_name` if its value is invalid.
    """
    text = message.text(tag)
    with contextlib.suppress(ValueError):
        if len(text) <= 40:
            return unit.count(text)
    raise rejects.filter_failure(filter_name)
