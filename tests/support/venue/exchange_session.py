"""`tradetui exchange` in this process, as its arguments describe it, and clients that know no other address."""

from __future__ import annotations

import re
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from core.commands.exchange import load_exchange_market, open_exchange
from core.protocols.credentials import Credentials, load_credentials
from core.venue.process import Venue
from tui.cli.commands import build_parser


@asynccontextmanager
async def running_exchange(folder: Path, *arguments: str) -> AsyncIterator[tuple[Venue, str]]:
    """A running exchange and its address, such as 127.0.0.1:41234. TRADETUI_HOME must be a folder of the test."""
    parsed = build_parser().parse_args(["exchange", *arguments])
    venue = open_exchange(load_exchange_market(parsed), parsed, folder)
    port = await venue.start()
    try:
        yield venue, f"127.0.0.1:{port}"
    finally:
        await venue.stop()


def keys_of(venue: Venue) -> Credentials:
    return load_credentials(venue.settings.keys_file)


def ccxt_client(ccxt: Any, address: str, keys: Credentials) -> Any:
    """ccxt's binance, which knows no other address."""
    exchange = ccxt.binance(
        {
            "apiKey": keys.api_key,
            "secret": keys.secret,
            "options": {"defaultType": "spot", "fetchMarkets": {"types": ["spot"]}, "fetchMargins": False},
            "has": {"fetchCurrencies": False},
        }
    )
    set_binance_addresses(exchange, address)
    return exchange


def set_binance_addresses(exchange: Any, address: str) -> None:
    """Have an exchange of ccxt that speaks as Binance does know one address alone, such as 127.0.0.1:41234."""
    rest, ws = f"http://{address}/api/v3", f"ws://{address}"
    urls = _everywhere(exchange.urls["api"], rest)
    urls["ws"] = _everywhere(urls["ws"], f"{ws}/ws")
    if "ws-api" in urls["ws"]:
        urls["ws"]["ws-api"] = _everywhere(urls["ws"]["ws-api"], f"{ws}/ws-api/v3")
    exchange.urls, exchange.hostname = {"api": urls}, "127.0.0.1"
    refuse_other_addresses(exchange)


def refuse_other_addresses(exchange: Any) -> None:
    """Fail before an exchange of ccxt could dial anything but this machine."""
    others = sorted({url for url in _addresses(vars(exchange)) if urlsplit(url).hostname != "127.0.0.1"})
    assert not others, f"ccxt knows {others}"


def _addresses(value: Any) -> Iterator[str]:
    """Every address within."""
    if isinstance(value, str):
        yield from re.findall(r"\w+://[^\s'\"]+", value)
    elif isinstance(value, dict | list | tuple | set):
        for each in value.values() if isinstance(value, dict) else value:
            yield from _addresses(each)


def _everywhere(urls: Any, address: str) -> Any:
    return {name: _everywhere(url, address) for name, url in urls.items()} if isinstance(urls, dict) else address
