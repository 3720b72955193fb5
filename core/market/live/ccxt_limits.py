"""Adds what ccxt has no options for to a ccxt exchange: size limits, proxy variables and the host's rate budget.

Three of its methods are overridden: `init_throttler`, `open`, which creates the HTTP session, and `client`, which
creates a WebSocket client. ccxt itself limits a WebSocket message to 10 MiB on the wire.
"""

from __future__ import annotations

import asyncio
import contextlib
import json
import os
import time
import zlib
from collections.abc import Callable
from functools import partial
from typing import Any, Final

import aiohttp
import numpy as np
from aiohttp.connector import Connection

from core.market.live.budget.ccxt_budget import CcxtBudget, SharedThrottler
from core.market.live.ccxt_local import BINANCE_CLIENTS, LocalExchange
from core.market.live.ccxt_spot import load_only_spot_markets
from core.market.live.exchange_address import REGION_BLOCKED, REGION_BLOCKED_TEXT
from core.market.live.responses import check_value_count, read_body
from net.bounded import MIB, NESTING_MAX, LimitError, parse_json, shorten, size_text
from net.transport.proxy_connector import ProxyConnector

UNPACKED_BYTES_MAX: Final = 16 * MIB
"""Maximum unpacked size of a WebSocket message that the exchange compresses at the application level."""
BINANCE_PING_MS: Final = 8_000
"""Interval between pings to Binance's API. ccxt drops a connection after two missed pongs, so with its own interval of
three minutes, a stream that died in an outage would hold up prices and stops long after the network is back."""
ROUND_TRIP_S_MAX: Final = 5.0
_HANDOVER_S: Final = 0.02
"""The time in which ccxt passes a message that it has received to the task that waits for it."""
_SHUTDOWN: Final = '"serverShutdown"'
_SHUTDOWN_LENGTH_MAX: Final = 200
_DEPTH_CHANGES: Final = bytes.maketrans(b"[{]}", b"\x01\x01\xff\xff")
"""Maps each bracket to its change of the nesting depth, as a signed byte."""
_NOT_BRACKETS: Final = bytes(byte for byte in range(256) if byte not in b"[{]}")


def bounded_exchange(
    kind: Any,
    config: dict[str, Any],
    budget: CcxtBudget | None = None,
    is_direct: Callable[[str], bool] = lambda host: False,
    *,
    local: LocalExchange | None = None,
) -> Any:
    """Return the ccxt exchange `kind(config)` with size and rate limits. An oversized response raises LimitError.

    Hosts for which `is_direct` is true never use a proxy. Each WebSocket client gets the attributes `has_received`, and
    `is_expiring`, which is true once the exchange has announced that it will close the connection.

    With `local`, the object connects to that exchange and to nothing else.
    """

    class Response(aiohttp.ClientResponse):
        async def start(self, connection: Connection) -> aiohttp.ClientResponse:
            await super().start(connection)
            if budget is not None:
                budget.note_response(self.status, self.headers)
            if self.status == REGION_BLOCKED:
                from ccxt import ExchangeNotAvailable

                raise ExchangeNotAvailable(REGION_BLOCKED_TEXT)
            return self

        async def text(self, encoding: str | None = None, errors: str = "strict") -> str:
            body = await read_body(self.content.iter_any())
            _check_nesting(body)
            return body.decode(encoding or "utf-8", errors)

    def init_throttler(self: Any, *arguments: Any) -> None:
        kind.init_throttler(self, *arguments)
        if budget is not None:
            self.throttler = SharedThrottler(self, budget)

    def open_session(self: Any, *arguments: Any, **named: Any) -> None:
        # Later versions of ccxt pass an argument, and refuse here to reopen a closed exchange.
        self.own_session = False
        try:
            kind.open(self, *arguments, **named)
        finally:
            self.own_session = True
        if self.session is not None:
            return
        self.tcp_connector = ProxyConnector(is_direct, self.ssl_context) if local is None else local.connector()
        self.session = aiohttp.ClientSession(connector=self.tcp_connector, response_class=Response)

    def client(self: Any, url: str) -> Any:
        found = kind.client(self, url)
        if isinstance(found.handle_message, partial):
            return found
        found.has_received = found.is_expiring = False
        found.awaited_pongs = {}
        found.handle_message = partial(_handle_message, found, found.handle_message)
        if budget is not None:
            open_now = found.open
            found.open = lambda *arguments: budget.connect(
                found, partial(open_now, *arguments), lambda: found in self.clients.values()
            )
        return found

    # ccxt bundles its own certificates, which do not include that of a TLS-inspecting proxy.
    if os.path.isfile(certificates := os.environ.get("SSL_CERT_FILE", "")):
        config = {"cafile": certificates, **config}
    methods = {"init_throttler": init_throttler, "open": open_session, "client": client}
    exchange = type(kind.__name__, (kind,), methods)(config)
    if exchange.id in BINANCE_CLIENTS:
        exchange.streaming = exchange.streaming | {"keepAlive": BINANCE_PING_MS}
    load_only_spot_markets(exchange)
    if local is not None:
        local.redirect(exchange)
    return exchange


async def round_trip(exchange: Any) -> bool:
    """Ping each WebSocket of a `bounded_exchange`, and return whether all responded in time.

    If they did, everything that the exchange had sent before the call has been delivered.
    """
    payload = str(time.monotonic_ns()).encode()  # The response to an earlier ping proves nothing.
    pongs = {client: asyncio.Event() for client in exchange.clients.values()}
    try:
        async with asyncio.timeout(ROUND_TRIP_S_MAX):
            for client, pong in pongs.items():
                client.awaited_pongs = {payload: pong}
                if not client.closed():
                    await client.connection.ping(payload)
            for pong in pongs.values():
                await pong.wait()
    except TimeoutError:
        return False
    await asyncio.sleep(_HANDOVER_S)
    return True


def _handle_message(client: Any, handle: Any, message: aiohttp.WSMessage) -> None:
    client.has_received |= message.type is not aiohttp.WSMsgType.PING
    if message.type is aiohttp.WSMsgType.PONG and (pong := client.awaited_pongs.get(bytes(message.data))):
        pong.set()
    if isinstance(message.data, str) and len(message.data) < _SHUTDOWN_LENGTH_MAX and _SHUTDOWN in message.data:
        client.is_expiring = True
        return
    try:
        if message.type is aiohttp.WSMsgType.BINARY and (client.gunzip or client.inflate):
            data = _unpacked(message.data, zlib.MAX_WBITS + 16 if client.gunzip else -zlib.MAX_WBITS)
            check_value_count(data)
            _check_nesting(data)
            client.handle_text_or_binary_message(data.decode() if client.gunzip else data)
            return
        if isinstance(message.data, str | bytes):
            check_value_count(message.data)
            _check_nesting(message.data)
        handle(message)
    except Exception as error:
        from ccxt import BaseError, NetworkError

        # ccxt would stop reading the stream without notifying the waiting tasks.
        reason = f"unreadable stream message: {shorten(error, 150)}"
        client.on_error(error if isinstance(error, BaseError) else NetworkError(reason))


def _check_nesting(text: bytes | bytearray | str) -> None:
    """Raise LimitError for deeply nested JSON. ccxt has only the interpreter's limit, which varies with its version."""
    data = text.encode() if isinstance(text, str) else text
    changes = data.translate(_DEPTH_CHANGES, _NOT_BRACKETS)
    if len(changes) <= NESTING_MAX or np.frombuffer(changes, np.int8).cumsum(dtype=np.int32).max() <= NESTING_MAX:
        return
    # The brackets may be inside strings, or in a binary message, so the parser decides.
    with contextlib.suppress(json.JSONDecodeError, UnicodeDecodeError):
        parse_json(text, "the exchange's response")


def _unpacked(data: bytes, window_bits: int) -> bytes:
    unpacked = zlib.decompressobj(window_bits).decompress(data, UNPACKED_BYTES_MAX + 1)
    if len(unpacked) > UNPACKED_BYTES_MAX:
        raise LimitError(f"the exchange's message unpacks to more than {size_text(UNPACKED_BYTES_MAX)}")
    return unpacked
