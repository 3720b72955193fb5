"""The `market_address` setting: where a Binance-compatible exchange serves requests and streams."""

from __future__ import annotations

import re
from dataclasses import dataclass
from typing import Final
from urllib.parse import urlsplit

from core.market.live.budget.names import exchange_at

REST_ADDRESS: Final = "https://data-api.binance.vision"
STREAM_ADDRESS: Final = "wss://data-stream.binance.vision"

_SANDBOX_ADDRESSES: Final = {
    "binance-sandbox": "https://testnet.binance.vision,wss://stream.testnet.binance.vision",
    "binance-demo": "https://demo-api.binance.com,wss://demo-stream.binance.com",
}
"""Source: Binance Spot API documentation, "Testnet General Info" and "Demo Mode"."""

REGION_BLOCKED: Final = 451
REGION_BLOCKED_TEXT: Final = (
    "the exchange does not serve the region of this IP address (HTTP 451); use one that operates there, such as "
    "Binance.US (binanceus) in the United States"
)

_SERVER: Final = r"s?://[^/?#@\s,]+"
_ADDRESSES: Final = re.compile(rf"(http{_SERVER})/?(?:,\s*(ws{_SERVER})/?)?")


@dataclass(frozen=True, slots=True)
class ExchangeAddress:
    """An exchange's base URLs, without a path, for requests and for streams."""

    requests: str
    streams: str

    @property
    def exchange(self) -> str:
        return _exchange_of(self.requests)

    def is_secure_link_to(self, exchange: str) -> bool:
        is_secure = self.requests.startswith("https:") and self.streams.startswith("wss:")
        return is_secure and self.exchange == _exchange_of(self.streams) == exchange


def parse_address(text: str) -> ExchangeAddress:
    """Parse `https://HOST` or `https://HOST,wss://HOST`; empty text means Binance's public hosts. Raises ValueError."""
    if not text:
        return ExchangeAddress(REST_ADDRESS, STREAM_ADDRESS)
    if found := _ADDRESSES.fullmatch(text):
        address = ExchangeAddress(found[1], found[2] or "ws" + found[1].removeprefix("http"))
        if _exchange_of(address.requests) and _exchange_of(address.streams):
            return address
    raise ValueError("expected http://HOST:PORT or https://HOST, optionally followed by ,wss://HOST for the streams")


def sandbox_market_address(venue_address: str) -> str:
    """Return the address of the prices of the Binance sandbox at `venue_address`; empty for any other venue."""
    exchange = "binance-sandbox" if venue_address == "binance:sandbox" else _exchange_of(venue_address)
    return _SANDBOX_ADDRESSES.get(exchange, "")


def _exchange_of(url: str) -> str:
    """Return the name of the exchange at `url`; empty if the host or port is invalid."""
    try:
        parts = urlsplit(url)
        port = parts.port or (443 if parts.scheme in ("https", "wss") else 80)
    except ValueError:
        return ""
    return exchange_at(parts.hostname, port) if parts.hostname else ""
