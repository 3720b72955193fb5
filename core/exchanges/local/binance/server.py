"""The venue's WebSocket server: manages connections, writes the journal before each response, pushes events."""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import Callable
from typing import Final

import msgspec
from websockets.server import ServerProtocol

from core.exchanges.local.account import VenueOrder
from core.exchanges.local.binance.api import ApiSession, SpotApi, is_new_order, timed_out
from core.exchanges.local.binance.public_market import PublicMarket
from core.exchanges.local.binance.streams import MarketStreams
from core.exchanges.local.clock import unix_ms
from core.exchanges.local.exchange import Happened
from core.exchanges.local.faults import CUT_REASON, FaultSource
from core.exchanges.local.journal import JournalError, VenueJournal
from core.exchanges.local.settings import ConnectionRules
from core.exchanges.protocols.api_path import PATH
from core.exchanges.protocols.websocket import REQUEST_BYTES_MAX, WebSocketConnection

STREAMS_PATH: Final = "/ws"
"""Path for market streams. A stream's name may follow, as in `/ws/btcusdt@trade`."""
COMBINED_PATH: Final = "/stream"
"""Path for combined market streams, which wrap each event with the name of its stream."""
ENGINE_TIMEOUT_S: Final = 10.0
"""An order that an injected fault delays for longer than this gets a timeout response."""


class _Client:
    def __init__(self, faults: FaultSource, connection: WebSocketConnection, now_ms: int) -> None:
        self.session = ApiSession(
            shows_limits="returnRateLimits=false" not in connection.requested_query, opened_ms=now_ms
        )
        writer = faults.delayed(connection.send, connection.abort)
        self.send, self._stop = writer.send, writer.stop
        self.responses: list[bytes] = []
        """Responses that are held until their events are journalled."""
        self.timers: list[asyncio.TimerHandle] = []
        self.pinging: asyncio.TimerHandle | None = None
        self.second, self.messages = 0, 0
        """The current second, and the number of messages received in it."""

    def stop(self) -> None:
        self._stop()
        for timer in (*self.timers, self.pinging):
            if timer is not None:
                timer.cancel()


class VenueServer:
    """Serves one `SpotApi` on a TCP port."""

    def __init__(
        self,
        api: SpotApi,
        journal: VenueJournal,
        faults: FaultSource,
        clock_ms: Callable[[], int] = unix_ms,
        rules: ConnectionRules | None = None,
        market: PublicMarket | None = None,
    ) -> None:
        self._api = api
        self._journal = journal
        self._faults = faults
        self._clock_ms = clock_ms
        self._rules = rules or ConnectionRules()
        self.streams = MarketStreams(api.exchange, api.answers, clock_ms, market)
        self._clients: dict[WebSocketConnection, _Client] = {}
        self._connections: set[WebSocketConnection] = set()
        self._server: asyncio.Server | None = None
        self.on_unlinked: Callable[[int], None] = lambda owner: None
        """Called with the account whose subscribed connection has closed."""
        self.on_failed: Callable[[JournalError], None] = lambda failure: None
        """Called when the journal or the archive fails; the venue must then stop."""
        self._failure: JournalError | None = None
        self._listeners: list[Callable[[list[Happened]], None]] = []
        self._loop: asyncio.AbstractEventLoop | None = None

    async def start(self, host: str, port: int, accept: Callable[[], asyncio.Protocol] | None = None) -> int:
        """Start listening, and return the bound port. Raises OSError if the port is in use.

        `accept` creates the protocol for each new connection, and defaults to `self.accept`.
        """
        loop = self._loop = asyncio.get_running_loop()
        self._server = await loop.create_server(accept or self.accept, host, port)
        bound: int = self._server.sockets[0].getsockname()[1]
        return bound

    async def stop(self) -> None:
        """Close every connection and the port, and start no further checkpoint."""
        self._loop = None
        if self._server is not None:
            self._server.close()
        for connection in list(self._connections):
            connection.close("the venue stops")
        if self._server is not None:
            await self._server.wait_closed()

    async def shut_down(self, notice_s: float | None = None) -> None:
        """Simulate a shutdown: announce it, wait `notice_s`, then close the connections that were open at the start.

        The server keeps accepting new connections.
        """
        before = list(self._clients)
        self.announce_shutdown()
        await asyncio.sleep(self._rules.shutdown_notice_s if notice_s is None else notice_s)
        for connection in before:
            connection.close("the server was shut down")

    def cut_streams(self) -> None:
        for connection in list(self._clients):
            if connection.requested_path != PATH:
                connection.close("market streams are refused")

    def announce_shutdown(self) -> None:
        now_ms = self._clock_ms()
        self.streams.announce_shutdown(now_ms)
        told = msgspec.json.encode({"event": {"e": "serverShutdown", "E": now_ms}})
        for connection, client in self._clients.items():
            if connection.requested_path == PATH:
                client.send(told)

    def accept(self) -> WebSocketConnection:
        # origins=[None]: web pages must not be able to reach a venue on loopback.
        protocol = ServerProtocol(origins=[None], max_size=REQUEST_BYTES_MAX)
        connection = WebSocketConnection(protocol, self, PATH, STREAMS_PATH, COMBINED_PATH)
        self._connections.add(connection)
        return connection

    def owners(self) -> set[int]:
        """Return the accounts that have a connection subscribed to their user stream."""
        found = (client.session.subscribed for client in self._clients.values())
        return {owner for owner in found if owner is not None}

    def add_listener(self, listener: Callable[[list[Happened]], None]) -> None:
        """Register a callback that receives events once they are journalled."""
        self._listeners.append(listener)

    def publish(self) -> None:
        """Journal the pending events, then push them to subscribers. Call it before any response that depends on them.

        Raises JournalError if the write fails, and on every later call: the state in memory is then not durable, so no
        client may see it, even in response to a query.
        """
        if self._failure is not None:
            raise self._failure
        # Publishing may requote a book, which can fill a resting order and so create more events.
        while happened := self._api.exchange.take_happened():
            self._write(happened)
            self._api.times.journalled()
            self.streams.published(happened)
            for listener in self._listeners:
                listener(happened)
            subscribers = [client for client in self._clients.values() if client.session.subscribed is not None]
            for client in subscribers:
                owner, responded = client.session.subscribed, client.session.responded
                for item in happened:
                    order = item.order
                    if order and order.owner == owner and item.event.number > responded.get(order.order_id, 0):
                        self._push(item, order, client)
        self._api.times.journalled()  # for requests without events, such as a rejected order
        if self._loop is not None and self._api.exchange.is_checkpoint_due:
            self._loop.call_soon(self._checkpoint)  # after the response, which need not wait for it

    def _write(self, happened: list[Happened]) -> None:
        try:
            self._journal.append([item.event for item in happened])
        except JournalError as failure:
            self.fail(failure)
            raise

    def _checkpoint(self) -> None:
        if self._loop is None or self._failure is not None or not self._api.exchange.is_checkpoint_due:
            return
        try:
            self._api.exchange.checkpoint(self._journal.position)
            self._journal.rotate_if_large()
        except JournalError as failure:
            self.fail(failure)

    def fail(self, failure: JournalError) -> None:
        """Stop responding, because the journal or the archive is unusable."""
        self._failure = failure
        self.on_failed(failure)

    def abort_links(self, reason: str) -> None:
        for connection in list(self._connections):
            connection.abort(reason)

    def _push(self, item: Happened, order: VenueOrder, client: _Client) -> None:
        answers, exchange = self._api.answers, self._api.exchange
        client.send(msgspec.json.encode({"subscriptionId": 0, "event": answers.execution_report(item)}))
        if exchange.settings.as_documented:
            position = answers.account_position(exchange.accounts[order.owner], order.instrument, item.event.time_ms)
            client.send(msgspec.json.encode({"subscriptionId": 0, "event": position}))

    # ConnectionHandler

    def opened(self, connection: WebSocketConnection) -> None:
        if len(self._clients) >= self._rules.connections_max:
            connection.close("too many connections")
            return
        client = self._clients[connection] = _Client(self._faults, connection, self._clock_ms())
        if connection.requested_path != PATH:
            self.streams.opened(client, connection.requested_path, connection.requested_query)
        loop = asyncio.get_running_loop()
        if self._rules.life_s:
            client.timers.append(loop.call_later(self._rules.life_s, connection.close, "the connection is too old"))
        if self._rules.ping_s:
            client.pinging = loop.call_later(self._rules.ping_s, self._ping, connection, client)

    def _ping(self, connection: WebSocketConnection, client: _Client) -> None:
        if time.monotonic() - connection.last_heard_s > 3 * self._rules.ping_s:
            connection.abort("no pong came back")
            return
        connection.ping()
        loop = asyncio.get_running_loop()
        client.pinging = loop.call_later(self._rules.ping_s, self._ping, connection, client)

    def _is_too_talkative(self, client: _Client) -> bool:
        second = self._clock_ms() // 1_000
        client.messages = client.messages + 1 if second == client.second else 1
        client.second = second
        return 0 < self._rules.stream_messages_max < client.messages

    def message(self, connection: WebSocketConnection, data: bytes) -> None:
        client = self._clients.get(connection)
        if client is None:
            return
        if connection.requested_path != PATH:
            if self._is_too_talkative(client):
                connection.close("too many messages in one second")
            else:
                client.send(self.streams.message(client, data))
            return
        if client.session.omits_responded and not self._faults.harms_requests and self._api.limits is None:
            self._api.times.request()
            client.responses.append(self._api.handle(data, client.session, self._clock_ms()))
            return
        self._respond(client)
        fate = self._faults.fate()
        if fate.acts and self._faults.is_late() and is_new_order(data):
            self._take_late(client, data)
        elif fate.acts:
            answer = self._take(client, data, None)
            if fate.answers:
                client.send(answer)
            if self._api.limits is not None and self._clock_ms() < self._api.limits.banned_until_ms:
                connection.close("banned")
        if fate.cuts:
            connection.abort(CUT_REASON)

    def _take(self, client: _Client, data: bytes, arrived_ms: int | None) -> bytes:
        self._api.times.request()
        answer = self._api.handle(data, client.session, self._clock_ms(), arrived_ms)
        client.session.responded.clear()  # this response may be withheld, so its events are pushed
        self.publish()
        return answer

    def _respond(self, client: _Client) -> None:
        """Journal the pending events, then send the responses that were held for this client."""
        if client.responses:
            responses, client.responses = client.responses, []
            self.publish()
            client.session.responded.clear()
            for response in responses:
                client.send(response)

    def _take_late(self, client: _Client, data: bytes) -> None:
        """Process an order after the injected delay, by which time its client may have timed out or disconnected."""
        arrived_ms, late_s = self._clock_ms(), self._faults.injection.late_ms / 1e3
        loop = asyncio.get_running_loop()
        if late_s > ENGINE_TIMEOUT_S:
            client.timers.append(loop.call_later(ENGINE_TIMEOUT_S, client.send, timed_out(data)))

        def take() -> None:
            with contextlib.suppress(JournalError):  # already reported through `on_failed`
                answer = self._take(client, data, arrived_ms)
                if late_s <= ENGINE_TIMEOUT_S:
                    client.send(answer)

        loop.call_later(late_s, take)

    def drained(self, connection: WebSocketConnection) -> None:
        if (client := self._clients.get(connection)) is not None:
            self._respond(client)

    def closed(self, connection: WebSocketConnection, reason: str) -> None:
        self._connections.discard(connection)
        client = self._clients.pop(connection, None)
        if client is not None:
            with contextlib.suppress(JournalError):  # already reported through `on_failed`
                self._respond(client)
            client.stop()
            self.streams.forget(client)
            if client.session.subscribed is not None:
                self.on_unlinked(client.session.subscribed)
