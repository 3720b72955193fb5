"""Applies the limits of `core.market.live.responses` to a ccxt exchange, which has no options for them.

Two of its methods are overridden: `open`, which creates the HTTP session, and `client`, which creates a WebSocket
client. ccxt itself limits a WebSocket message to 10 MiB on the wire.
"""

from __future__ import annotations

import zlib
from functools import partial
from typing import Any, Final

import aiohttp

from core.market.live.responses import check_value_count, read_body
from net.bounded import MIB, LimitError, shorten, size_text

UNPACKED_BYTES_MAX: Final = 16 * MIB
"""Unpacked size of a WebSocket message that an exchange compresses itself."""


class _BoundedResponse(aiohttp.ClientResponse):
    async def text(self, encoding: str | None = None, errors: str = "strict") -> str:
        return (await read_body(self.content.iter_any())).decode(encoding or "utf-8", errors)


def bounded_exchange(kind: Any, config: dict[str, Any]) -> Any:
    """Return `kind(config)` with limits. A request whose response is beyond them raises LimitError."""

    def open_session(self: Any, *arguments: Any, **named: Any) -> None:
        # Later versions of ccxt pass an argument, and refuse here to reopen a closed exchange.
        self.own_session = False
        try:
            kind.open(self, *arguments, **named)
        finally:
            self.own_session = True
        if self.session is not None:
            return
        self.tcp_connector = aiohttp.TCPConnector(ssl=self.ssl_context, enable_cleanup_closed=True)
        self.session = aiohttp.ClientSession(
            connector=self.tcp_connector, trust_env=self.aiohttp_trust_env, response_class=_BoundedResponse
        )

    def client(self: Any, url: str) -> Any:
        found = kind.client(self, url)
        if not isinstance(found.handle_message, partial):
            found.handle_message = partial(_handle_message, found, found.handle_message)
        return found

    return type(kind.__name__, (kind,), {"open": open_session, "client": client})(config)


def _handle_message(client: Any, handle: Any, message: aiohttp.WSMessage) -> None:
    try:
        if message.type is aiohttp.WSMsgType.BINARY and (client.gunzip or client.inflate):
            data = _unpacked(message.data, zlib.MAX_WBITS + 16 if client.gunzip else -zlib.MAX_WBITS)
            check_value_count(data)
            client.handle_text_or_binary_message(data.decode() if client.gunzip else data)
            return
        if isinstance(message.data, str | bytes):
            check_value_count(message.data)
        handle(message)
    except Exception as error:
        from ccxt import BaseError, NetworkError

        # ccxt would stop reading the stream without telling those who wait for it.
        reason = f"unreadable stream message: {shorten(error, 150)}"
        client.on_error(error if isinstance(error, BaseError) else NetworkError(reason))


def _unpacked(data: bytes, window_bits: int) -> bytes:
    unpacked = zlib.decompressobj(window_bits).decompress(data, UNPACKED_BYTES_MAX + 1)
    if len(unpacked) > UNPACKED_BYTES_MAX:
        raise LimitError(f"the exchange's message unpacks to more than {size_text(UNPACKED_BYTES_MAX)}")
    return unpacked
