"""`tradetui exchange` in this process, as its arguments describe it, and clients that know no other address."""

from __future__ import annotations

import re
from collections.abc import AsyncIterator, Iterator
from contextlib import asynccontextmanager
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from core.commands.exchange import load_exchange_market, open_exchange
from core.exchanges.local.process import Venue
from core.market.live.ccxt_limits import bounded_exchange
from core.market.live.ccxt_local import LocalExchange
from core.market.live.exchange_address import parse_address
from core.session.credentials import Credentials, load_credentials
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
    """Return ccxt's Binance client, confined to the exchange at `address`, such as 127.0.0.1:41234."""
    config = {"apiKey": keys.api_key, "secret": keys.secret, "options": {"defaultType": "spot"}}
    return bounded_exchange(ccxt.binance, config, local=LocalExchange(parse_address(f"http://{address}")))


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
