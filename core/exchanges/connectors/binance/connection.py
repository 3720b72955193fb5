"""One connection to Binance Spot's WebSocket API: sends requests, matches responses by id, receives events.

Source: Binance Spot API documentation, "WebSocket API". Responses arrive in any order. Their rate limit counts update
the shared `RequestBudget`.
"""

from __future__ import annotations

import asyncio
import time
from asyncio import Future
from collections.abc import Callable, Mapping
from typing import Any, Final, Protocol

import msgspec
from websockets.client import ClientProtocol
from websockets.uri import parse_uri

from core.exchanges.connectors.connector import ConnectorError, NoAnswer
from core.exchanges.connectors.settings import GatewaySettings
from core.exchanges.protocols.websocket import ANSWER_BYTES_MAX, WebSocketConnection
from core.market.live.exchange_address import REGION_BLOCKED, REGION_BLOCKED_TEXT
from core.market.live.request_budget import Counted, RequestBudget
from core.market.live.responses import MALFORMED, check_value_count
from net.bounded import shorten
from net.transport.retry_after import PAUSE_S_MAX, retry_after_s

PENDING_MAX: Final = 4_096
MISSED_HEARTBEATS_MAX: Final = 3
BANNED: Final = 418
TOO_MANY: Final = 429
_BLOCKED: Final = 403
_REFUSED_FOR_A_WHILE: Final = (_BLOCKED, BANNED, TOO_MANY)
TOO_MANY_ORDERS: Final = -1015
_PAUSE_MS: Final = {TOO_MANY: 60_000}
_BAN_MS: Final = 120_000
"""How long to pause after a rate-limit error that gives no retry time: the shortest documented ban."""
_TIMER_SLACK_S: Final = 0.001
"""An event loop may run a timer this much too early."""

UNREADABLE: Final = (msgspec.DecodeError, *MALFORMED)
"""The errors that parsing a malformed message can raise."""

Reply = dict[str, Any] | NoAnswer


_Pending = tuple[Callable[[Reply], None], float, bool]
"""A request without a response: its callback, when it times out (monotonic clock), and whether it is an order."""


class WireOwner(Protocol):
    """The callbacks through which a `BinanceWire` reports to its owner."""

    def told(self, event: Mapping[str, Any]) -> None:
        """Handle an event that is not the response to a request. Raises one of `UNREADABLE` if it is malformed."""

    def drained(self) -> None:
        """Called after all messages of one socket read have been delivered."""

    def lost(self, wire: BinanceWire, reason: str) -> None:
        """Handle the loss of the connection. Every pending request has already failed with `NoAnswer`."""


class BinanceWire:
    """One WebSocket connection and its pending requests. Implements
    `core.exchanges.protocols.websocket.ConnectionHandler`."""

    def __init__(
        self,
        settings: GatewaySettings,
        budget: RequestBudget,
        clock_ms: Callable[[], int],
        owner: WireOwner,
        paused: Callable[[float], None] = lambda wait_s: None,
    ) -> None:
        """`clock_ms` returns the estimated time on the exchange's clock. `paused` receives the length of each pause
        that the exchange demands of this IP address."""
        self._paused = paused
        self._settings = settings
        self._budget = budget
        self._clock_ms = clock_ms
        self._owner = owner
        self._connection: WebSocketConnection | None = None
        self._opened: Future[None] = asyncio.get_running_loop().create_future()
        self._pending: dict[int, _Pending] = {}
        self._timeout: asyncio.TimerHandle | None = None
        """One timer serves all requests, because they time out in the order in which they were sent."""
        self._next_id = 1
        self._heartbeat: asyncio.TimerHandle | None = None
        self._missed = 0
        self._is_retired = False

    def dial(self, uri: str, path: str) -> WebSocketConnection:
        """Create the asyncio protocol for the connection that is about to be opened."""
        protocol = ClientProtocol(parse_uri(uri), max_size=ANSWER_BYTES_MAX)
        self._connection = WebSocketConnection(protocol, self, path)
        return self._connection

    async def ready(self) -> None:
        """Wait until requests may be sent. Raises ConnectorError if the exchange refuses the connection."""
        await self._opened

    @property
    def is_open(self) -> bool:
        return self._connection is not None and self._connection.is_open

    def keep_alive(self) -> None:
        """Start pinging the connection while it is silent, and abort it if nothing comes back."""
        if self._connection is not None:
            self._beat(self._connection.last_heard_s - 1)

    def _beat(self, heard_s: float) -> None:
        connection = self._connection
        if connection is None or not connection.is_open:
            return
        self._missed = 0 if connection.last_heard_s != heard_s else self._missed + 1
        if self._missed >= MISSED_HEARTBEATS_MAX:
            connection.abort(f"silent for {self._missed} heartbeats")
            return
        if self._missed:
            connection.ping()
        delay_s = self._settings.heartbeat_ms / 1e3
        self._heartbeat = asyncio.get_running_loop().call_later(delay_s, self._beat, connection.last_heard_s)

    def retire(self) -> None:
        """Close this connection once its pending requests have finished. Called when a new connection replaces it."""
        self._is_retired = True
        self._close_if_done()

    def close(self, reason: str) -> None:
        """Close the connection without calling the owner's `lost`."""
        connection, self._connection = self._connection, None
        if connection is not None:
            connection.close(reason)
        self._end(reason)

    def _end(self, reason: str) -> None:
        for timer in (self._heartbeat, self._timeout):
            if timer is not None:
                timer.cancel()
        pending, self._pending = self._pending, {}
        for answered, _, _ in pending.values():
            answered(NoAnswer(reason, link_lost=True))

    # Requests and responses

    def send(self, body: bytes, answered: Callable[[Reply], None], *, is_order: bool = False) -> None:
        """Send a request; `body` is the part of its JSON that follows the id.

        `answered` is called once, and synchronously only if there is no connection.
        """
        connection = self._connection
        if connection is None or not connection.is_open:
            answered(NoAnswer("no link to the venue", link_lost=True))
            return
        if len(self._pending) >= PENDING_MAX:
            raise ConnectorError(
                f"the request was not sent: the venue has yet to respond to {PENDING_MAX} earlier requests"
            )
        request_id = self._next_id
        self._next_id += 1
        timeout_s = self._settings.answer_timeout_ms / 1e3
        self._pending[request_id] = (answered, time.monotonic() + timeout_s, is_order)
        if self._timeout is None:
            self._timeout = asyncio.get_running_loop().call_later(timeout_s, self._time_out)
        connection.send(b'{"id":%d,%b' % (request_id, body))

    def flush(self) -> None:
        if self._connection is not None:
            self._connection.flush()

    async def reply(self, body: bytes) -> Reply:
        future: Future[Reply] = asyncio.get_running_loop().create_future()
        self.send(body, lambda reply: None if future.done() else future.set_result(reply))
        return await future

    def _time_out(self) -> None:
        now_s, self._timeout = time.monotonic(), None
        overdue = [number for number, (_, due_s, _) in self._pending.items() if due_s <= now_s + _TIMER_SLACK_S]
        callbacks = [self._pending.pop(number)[0] for number in overdue]
        if self._pending:
            _, due_s, _ = next(iter(self._pending.values()))
            self._timeout = asyncio.get_running_loop().call_later(due_s - now_s, self._time_out)
        for answered in callbacks:
            answered(NoAnswer(f"no answer within {self._settings.answer_timeout_ms:g} ms"))
        if callbacks:
            self._owner.drained()
            self._close_if_done()

    def _close_if_done(self) -> None:
        if self._is_retired and not self._pending:
            self.close("another connection has replaced it")

    def _note_limits(self, reply: Mapping[str, Any], answered: _Pending | None) -> None:
        """Update the budget with a response's rate-limit counts, and pause requests if the exchange demands it."""
        now_ms = self._clock_ms()
        if limits := reply.get("rateLimits"):
            # The exchange's count does not include orders that still await a response.
            under_way = sum([each[2] for each in self._pending.values() if each is not answered])
            self._budget.learn(limits, now_ms, under_way)
        status = reply.get("status")
        if status in _REFUSED_FOR_A_WHILE:
            error = reply.get("error") or {}
            until_ms = (error.get("data") or {}).get("retryAfter") or now_ms + _PAUSE_MS.get(status, _BAN_MS)
            until_ms = min(int(until_ms), now_ms + PAUSE_S_MAX * 1_000)
            kind = Counted.ORDERS if error.get("code") == TOO_MANY_ORDERS else None
            self._budget.pause(until_ms, kind)
            if kind is None:
                self._paused((until_ms - now_ms) / 1e3)

    # ConnectionHandler

    def opened(self, connection: WebSocketConnection) -> None:
        if not self._opened.done():
            self._opened.set_result(None)

    def message(self, connection: WebSocketConnection, data: bytes) -> None:
        """Pass a response to its request's callback, or an event to the owner."""
        if connection is not self._connection:
            return
        try:
            check_value_count(data)
            value = msgspec.json.decode(data)
            event = value.get("event")
            if event is not None:
                self._owner.told(event)
                return
            # The request stays pending until parsing succeeds, so that it receives NoAnswer if the connection is
            # aborted.
            found = self._pending.get(value.get("id"))
            if value.get("status") != 200 or "result" not in value or value.get("rateLimits"):
                _check_envelope(value)
                self._note_limits(value, found)
        except UNREADABLE as error:
            connection.abort(f"the venue sent a malformed message: {shorten(repr(error))}")
            return
        if found is not None:
            del self._pending[value["id"]]
            found[0](value)

    def drained(self, connection: WebSocketConnection) -> None:
        if connection is self._connection:
            self._owner.drained()
            self._close_if_done()

    def closed(self, connection: WebSocketConnection, reason: str) -> None:
        """Handle a lost or refused connection: fail the pending requests and notify the owner."""
        if connection is not self._connection:
            return
        self._connection = None
        refusal = connection.refusal
        if refusal is not None and refusal.status_code in _REFUSED_FOR_A_WHILE:
            given = next(iter(refusal.headers.get_all("Retry-After")), "")
            pause_s = retry_after_s(given, _PAUSE_MS.get(refusal.status_code, _BAN_MS) / 1e3)
            self._budget.pause(self._clock_ms() + round(pause_s * 1e3))
            self._paused(pause_s)
        if refusal is not None and refusal.status_code == REGION_BLOCKED:
            reason = REGION_BLOCKED_TEXT
        if not self._opened.done():
            wait_s = self._budget.paused_ms(self._clock_ms()) / 1e3
            self._opened.set_exception(ConnectorError(f"venue closed the link: {reason}", wait_s))
            self._opened.exception()  # mark it as retrieved: the caller may have given up already
        self._end(f"link lost: {reason}")
        self._owner.lost(self, reason)


def _check_envelope(reply: Mapping[str, Any]) -> None:
    """Raise ValueError unless a response has a status, and with it a result or an error of the documented types."""
    status = reply.get("status")
    if status == 200:
        if "result" not in reply:
            raise ValueError("the venue sent a response without a result")
        return
    error = reply.get("error") or {}
    if type(status) is not int or type(error.get("code", 0)) is not int or type(error.get("msg", "")) is not str:
        raise ValueError("the venue sent a response with a malformed status or error")


def now_ms() -> int:
    return time.time_ns() // 1_000_000
