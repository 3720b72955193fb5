"""Confines ccxt's Binance client to an exchange on this machine: `tradetui exchange`, or a session's own venue.

ccxt knows dozens of Binance's URLs, and a new release may add more. Besides replacing them, this module therefore gives
ccxt an HTTP connector that connects to no other server, whether a URL, a redirect or a proxy variable names it.
"""

from __future__ import annotations

from typing import Any, Final

import aiohttp
from aiohttp.connector import Connection
from yarl import URL

from core.market.live.exchange_address import ExchangeAddress
from net.transport.loopback import is_loopback

BINANCE_CLIENTS: Final = ("binance", "binanceus")
"""The ids of ccxt's clients for the Binance Spot API, which is the API that a local exchange serves."""


class LocalExchange:
    """A server of the Binance Spot API on loopback."""

    def __init__(self, address: ExchangeAddress) -> None:
        """Raises ValueError if the address is not on loopback."""
        self.address = address
        self._servers = frozenset(_server_of(URL(url)) for url in (address.requests, address.streams))
        for host, _ in self._servers:
            if not is_loopback(host):
                raise ValueError(f"ccxt accepts only an address on this machine, such as 127.0.0.1, and not {host}")

    def redirect(self, exchange: Any) -> None:
        """Replace all URLs of a new ccxt exchange object, and switch off its request for fees, outside the Spot API."""
        known = exchange.urls["api"]
        streams: dict[str, Any] = dict.fromkeys(known["ws"], f"{self.address.streams}/ws")
        streams["ws-api"] = {"spot": f"{self.address.streams}/ws-api/v3"}
        requests = dict.fromkeys(known, f"{self.address.requests}/api/v3")
        exchange.urls = {"api": requests | {"ws": streams}}
        exchange.has |= {"fetchTradingFee": False}

    def connector(self) -> aiohttp.TCPConnector:
        """Return a connector that reaches only this exchange. It needs a running event loop."""
        return _ConfinedConnector(self._servers)


class _ConfinedConnector(aiohttp.TCPConnector):
    def __init__(self, servers: frozenset[tuple[str, int | None]]) -> None:
        super().__init__()
        self._servers = servers

    async def connect(self, req: aiohttp.ClientRequest, *arguments: Any, **named: Any) -> Connection:
        target = req.proxy or req.url
        if _server_of(target) not in self._servers:
            raise aiohttp.ClientConnectionError(f"{target.origin()} is not the local exchange, so it was not contacted")
        return await super().connect(req, *arguments, **named)


def _server_of(url: URL) -> tuple[str, int | None]:
    return url.raw_host or "", url.port
