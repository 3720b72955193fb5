"""Binance Spot's REST API (`/api/v3/…`), served by the same handlers as the WebSocket API.

Source: Binance Spot API documentation, "REST API", "Request security". The key is sent in the header X-MBX-APIKEY. The
signature covers the query string followed directly by the body, both as sent but without the `signature` parameter.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from http import HTTPStatus
from typing import Any, Final, cast
from urllib.parse import parse_qsl

import h11

from core.exchanges.local import rejects
from core.exchanges.local.binance.api import ORDER_METHODS, SpotApi
from core.exchanges.local.binance.responses import as_json
from core.exchanges.local.faults import Fate, FaultSource
from core.exchanges.local.rejects import VenueReject
from core.exchanges.protocols.api_path import PATH
from core.session.credentials import PREFIX, is_signature
from net.bounded import shorten
from net.transport.http import origin_form
from net.transport.socket_tuning import set_no_delay

ROUTES: Final[Mapping[tuple[str, str], str]] = {
    ("GET", "ping"): "ping",
    ("GET", "time"): "time",
    ("GET", "exchangeInfo"): "exchangeInfo",
    ("GET", "depth"): "depth",
    ("GET", "trades"): "trades.recent",
    ("GET", "aggTrades"): "trades.aggregate",
    ("GET", "ticker/bookTicker"): "ticker.book",
    ("GET", "historicalTrades"): "trades.historical",
    ("GET", "klines"): "klines",
    ("GET", "uiKlines"): "uiKlines",
    ("GET", "avgPrice"): "avgPrice",
    ("GET", "ticker/24hr"): "ticker.24hr",
    ("GET", "ticker/tradingDay"): "ticker.tradingDay",
    ("GET", "ticker/price"): "ticker.price",
    ("GET", "ticker"): "ticker",
    ("POST", "order"): "order.place",
    ("POST", "order/test"): "order.test",
    ("DELETE", "order"): "order.cancel",
    ("DELETE", "openOrders"): "openOrders.cancelAll",
    ("GET", "order"): "order.status",
    ("PUT", "order/amend/keepPriority"): "order.amend.keepPriority",
    ("GET", "openOrders"): "openOrders.status",
    ("GET", "allOrders"): "allOrders",
    ("GET", "myTrades"): "myTrades",
    ("GET", "account"): "account.status",
    ("GET", "account/commission"): "account.commission",
    ("GET", "rateLimit/order"): "account.rateLimits.orders",
    ("POST", "replay/advance"): "replay.advance",
    ("GET", "replay/times"): "replay.times",
}
"""Maps each HTTP method and path to the name of the same request in the WebSocket API."""

CONTROL_PATH: Final = "/control"


class RestServer:
    """Serves one `SpotApi` over HTTP."""

    def __init__(
        self,
        api: SpotApi,
        publish: Callable[[], None],
        faults: FaultSource,
        clock_ms: Callable[[], int],
    ) -> None:
        """`publish` journals and pushes the pending events; it is called before each response is sent."""
        self._api = api
        self._publish = publish
        self._faults = faults
        self._clock_ms = clock_ms
        self._server: asyncio.Server | None = None
        self._connections: set[HttpConnection] = set()
        self.control: Callable[[RestRequest], HttpAnswer] | None = None
        """Handler for `CONTROL_PATH`, which is exempt from rate limits and injected drops."""
        self.streams_refused_until_ms = 0
        """An injected fault: until this time, new market streams are refused with HTTP status 503."""

    async def start(self, host: str, port: int) -> int:
        """Start listening, and return the bound port. Raises OSError if the port is in use."""
        self._server = await asyncio.get_running_loop().create_server(self.accept, host, port)
        bound: int = self._server.sockets[0].getsockname()[1]
        return bound

    async def stop(self) -> None:
        if self._server is not None:
            self._server.close()
        for connection in list(self._connections):
            connection.close()
        if self._server is not None:
            await self._server.wait_closed()

    def accept(self, websocket: Callable[[], asyncio.Protocol] | None = None) -> HttpConnection:
        """Return the protocol for a new connection. `websocket` creates the protocol for after a WebSocket upgrade."""
        upgrade = None if websocket is None else lambda path: self._refusal(path) or websocket()
        connection = HttpConnection(self._answer_or_not, self._faults, self._connections.discard, upgrade)
        self._connections.add(connection)
        return connection

    def _refusal(self, path: str) -> HttpAnswer | None:
        """Return the error response if a WebSocket upgrade must be refused now, otherwise None."""
        if self._api.limits is None:
            return None
        now_ms = self._clock_ms()
        try:
            self._api.limits.connection(now_ms)
            if path == PATH:
                self._api.charge("connect", {}, now_ms)
        except VenueReject as reject:
            return _refused(reject, now_ms)
        if path != PATH and now_ms < self.streams_refused_until_ms:
            return _refused(VenueReject(rejects.UNKNOWN_ERROR, "Market streams are refused (injected).", 503), now_ms)
        return None

    def _answer_or_not(self, request: RestRequest) -> HttpAnswer | Fate:
        """Return the response to a request, or the injected fault (`Fate`) that suppresses the response."""
        if request.path == CONTROL_PATH and self.control is not None:
            return self.control(request)
        fate = self._faults.fate()
        if not fate.acts:
            return fate
        answer = self.answer(request)
        return answer if fate.answers else fate

    def answer(self, request: RestRequest) -> HttpAnswer:
        """Return the response to a request. Never raises, whatever the client sends."""
        self._api.times.request()
        now_ms, method = self._clock_ms(), _method(request)
        answer: HttpAnswer
        try:
            result = self._dispatch(request, method, now_ms)
            answer = 200, as_json(result), {}
        except VenueReject as reject:
            answer = _refused(reject, now_ms)
        self._publish()
        if self._api.limits is None:
            return answer
        status, body, headers = answer
        return status, body, {**headers, **self._api.limits.headers(method in ORDER_METHODS and status == 200, now_ms)}

    def _dispatch(self, request: RestRequest, method: str | None, now_ms: int) -> Any:
        sent = request.query, request.body.decode("latin-1")
        params = _parameters(sent[1]) | _parameters(sent[0])
        self._api.charge(method or "", params, now_ms)
        if method is None or not self._api.supports(method):
            raise VenueReject(
                rejects.UNSUPPORTED, f"This operation is not supported: {request.method} {request.path[:100]}", 404
            )
        if self._api.is_public(method):
            result = self._api.public(method, params, now_ms)
            if method == "exchangeInfo":
                # Binance lists this limit only in the WebSocket API, and strict REST clients reject it.
                result["rateLimits"] = [row for row in result["rateLimits"] if row["rateLimitType"] != "CONNECTIONS"]
            return result
        key = request.headers.get("x-mbx-apikey", "")
        owner = self._api.owner(key, params, now_ms, lambda secret: _is_signed(secret, sent, params))
        return self._api.signed(method, params, owner, now_ms)


def _refused(reject: VenueReject, now_ms: int) -> HttpAnswer:
    headers = {}
    if reject.retry_at_ms is not None:
        headers["Retry-After"] = str(max(1, -((now_ms - reject.retry_at_ms) // 1_000)))
    return reject.status, as_json({"code": reject.code, "msg": reject.message}), headers


def _method(request: RestRequest) -> str | None:
    """Return the request's method name in the WebSocket API, or None for an unknown route."""
    if not request.path.startswith(PREFIX):
        return None
    return ROUTES.get((request.method, request.path.removeprefix(PREFIX)))


def _parameters(sent: str) -> dict[str, str]:
    try:
        pairs = parse_qsl(sent, keep_blank_values=True, strict_parsing=bool(sent), max_num_fields=64)
    except ValueError:
        raise VenueReject(rejects.UNKNOWN_ERROR, "Parameters must be name=value pairs.") from None
    return dict(pairs)


def _is_signed(secret: str, sent: tuple[str, str], params: Mapping[str, str]) -> bool:
    payload = "".join("&".join(pair for pair in part.split("&") if not pair.startswith("signature=")) for part in sent)
    return is_signature(secret, payload.encode("latin-1"), params.get("signature", ""))


# A small HTTP/1.1 server for REST, with keep-alive and in-order responses. Source: RFC 9112.
# It refuses what exchange clients do not use: chunked bodies, and more than `PIPELINED_MAX` pipelined requests.

HEAD_BYTES_MAX: Final = 16_384

BODY_BYTES_MAX: Final = 65_536

PIPELINED_MAX: Final = 64

HttpAnswer = tuple[int, bytes, Mapping[str, str]]
"""An HTTP response: status, JSON body and extra headers."""


@dataclass(frozen=True, slots=True)
class RestRequest:
    """A parsed HTTP request, with header names in lower case."""

    method: str
    path: str
    query: str
    headers: Mapping[str, str]
    body: bytes


class HttpError(ValueError):
    """A malformed or unsupported HTTP request. The server responds with status 400 and closes the connection."""


class HttpParser:
    def __init__(self, *, upgrades: bool = False) -> None:
        """If `upgrades` is true, parsing stops at a WebSocket handshake request.

        That request and all bytes after it are then left in `self.upgrade`.
        """
        self._buffer = b""
        self._upgrades = upgrades
        self.upgrade = b""

    def feed(self, data: bytes) -> list[RestRequest]:
        """Append `data` and return every complete request. Raises HttpError."""
        self._buffer += data
        found = []
        try:
            while self._buffer and (request := self._next()) is not None:
                found.append(request)
                if len(found) > PIPELINED_MAX:
                    raise HttpError("too many requests at once")
        except h11.RemoteProtocolError as error:
            raise HttpError(f"invalid HTTP request: {shorten(error, 200)}") from None
        return found

    def _next(self) -> RestRequest | None:
        # Each request gets its own parser, because h11 reads on only after a response, which a fault may withhold.
        parser = h11.Connection(h11.SERVER, max_incomplete_event_size=HEAD_BYTES_MAX)
        parser.receive_data(self._buffer)
        head = parser.next_event()
        if not isinstance(head, h11.Request):
            return None
        headers = {name.decode(): value.decode("latin-1") for name, value in head.headers}
        if self._upgrades and headers.get("upgrade", "").lower() == "websocket":
            self.upgrade = self._buffer
            return None
        if "transfer-encoding" in headers or int(headers.get("content-length", 0)) > BODY_BYTES_MAX:
            raise HttpError("the body must have a Content-Length, of 64 kB at most")
        body = b""
        while isinstance(event := parser.next_event(), h11.Data):
            body += event.data
        if event is h11.NEED_DATA:
            return None
        self._buffer, _ = parser.trailing_data
        path, _, query = origin_form(head.target.decode()).partition("?")
        return RestRequest(head.method.decode(), path, query, headers, body)


def response(status: int, body: bytes, headers: Mapping[str, str] | None = None, *, close: bool = False) -> bytes:
    reason = HTTPStatus(status).phrase
    end = "".join(f"{name}: {value}\r\n" for name, value in (headers or {}).items())
    end += "Connection: close\r\n" if close else ""
    head = f"HTTP/1.1 {status} {reason}\r\nContent-Type: application/json\r\nContent-Length: {len(body)}\r\n{end}\r\n"
    return head.encode() + body


class HttpConnection(asyncio.Protocol):
    def __init__(
        self,
        answer: Callable[[RestRequest], HttpAnswer | Fate],
        faults: FaultSource,
        closed: Callable[[HttpConnection], None],
        upgrade: Callable[[str], asyncio.Protocol | HttpAnswer] | None = None,
    ) -> None:
        """`answer` returns a request's response, or the injected fault (`Fate`) that suppresses the response.

        After such a fault the connection is dropped or stays silent, because a later response would be mistaken for the
        lost one.
        """
        self._answer = answer
        self._closed = closed
        self._upgrade = upgrade
        self._parser = HttpParser(upgrades=upgrade is not None)
        self._transport: asyncio.Transport | None = None
        self._send = faults.delayed(self._write).send
        self._is_silent = False

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        set_no_delay(self._transport.get_extra_info("socket"))

    def data_received(self, data: bytes) -> None:
        try:
            for request in self._parser.feed(data):
                if self._is_silent:
                    return
                self._take(request)
        except HttpError as error:
            self._write(response(400, as_json({"code": rejects.UNKNOWN_ERROR, "msg": str(error)}), close=True))
            if self._transport is not None:
                self._transport.close()
        if self._parser.upgrade and self._upgrade is not None and self._transport is not None:
            self._go_on(self._transport, self._upgrade, self._parser.upgrade)

    def _go_on(
        self, transport: asyncio.Transport, upgrade: Callable[[str], asyncio.Protocol | HttpAnswer], data: bytes
    ) -> None:
        path = data.split(b" ", 2)[1].decode("latin-1").partition("?")[0]
        protocol = upgrade(path)
        if isinstance(protocol, tuple):
            self._write(response(*protocol, close=True))
            transport.close()
            return
        self.connection_lost(None)
        transport.set_protocol(protocol)
        protocol.connection_made(transport)
        protocol.data_received(data)

    def _take(self, request: RestRequest) -> None:
        if "origin" in request.headers:  # web pages must not be able to reach a venue on loopback
            self._send(response(403, b'{"code":0,"msg":"no browsers"}'))
            return
        answer = self._answer(request)
        if not isinstance(answer, Fate):
            self._send(response(*answer))
            return
        self._is_silent = True
        if answer.cuts and self._transport is not None:
            self._transport.abort()

    def connection_lost(self, exc: Exception | None) -> None:
        self._transport = None
        self._closed(self)

    def close(self) -> None:
        if self._transport is not None:
            self._transport.close()

    def _write(self, data: bytes) -> None:
        if self._transport is not None and not self._transport.is_closing():
            self._transport.write(data)
