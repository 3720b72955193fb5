"""Reads an exchange's rules, prices and account once, before a swarm starts."""

from __future__ import annotations

import asyncio
from collections.abc import Sequence
from dataclasses import replace
from typing import TYPE_CHECKING

from core.model.market.spec import Instruments
from core.model.text.masking import mask_url
from core.session.settings import ConfigError, Settings

if TYPE_CHECKING:
    from core.exchanges.connectors.preflight import BotOrder, ExchangeView
    from core.market.live.opening import OpenedMarket


def view_exchange(settings: Settings, traded: Instruments | OpenedMarket) -> ExchangeView:
    """Fetch the exchange's order rules, prices and account. Raises ConfigError if the exchange cannot be used."""
    from core.exchanges.connectors.connector import ConnectorError
    from core.exchanges.connectors.factory import look_at
    from core.exchanges.connectors.preflight import clock_trouble

    symbols = traded.symbols if isinstance(traded, Instruments) else traded.market.traded.symbols

    async def look() -> ExchangeView:
        async with look_at(settings, symbols) as exchange:
            view = await exchange.view()
            return replace(view, key_refusal=await exchange.key_refusal(view))

    try:
        view = asyncio.run(look())
    except (ConnectorError, OSError) as error:
        raise ConfigError(
            f"{mask_url(settings.venue_address)}: {error}; `tradetui doctor --venue` shows details"
        ) from None
    if not settings.market and (trouble := clock_trouble(view)):  # a live market has the exchange's clock
        raise ConfigError(f"{mask_url(settings.venue_address)}: {trouble}")
    return view


def list_bot_orders(settings: Settings, symbols: Sequence[str]) -> dict[str, list[BotOrder]]:
    """Fetch tradetui's open and latest orders in each symbol, oldest first. Raises ConfigError."""
    from core.exchanges.connectors.connector import ConnectorError
    from core.exchanges.connectors.factory import look_at

    async def look() -> dict[str, list[BotOrder]]:
        found = {}
        async with look_at(settings, symbols) as exchange:
            for symbol in symbols:
                distinct = {each.name: each for each in await exchange.bot_orders(symbol)}
                found[symbol] = sorted(distinct.values(), key=lambda each: each.placed_ms)
        return found

    try:
        return asyncio.run(look())
    except (ConnectorError, OSError) as error:
        raise ConfigError(f"{mask_url(settings.venue_address)} does not list the account's orders: {error}") from None


def id_at_venue(settings: Settings, name: str) -> str:
    """Return a client order id as the venue lists it."""
    from core.exchanges.connectors.ccxt.order_ids import id_there, ways_of
    from core.exchanges.connectors.live_venue import venue_address

    address = venue_address(settings)
    if settings.gateway_protocol != "ccxt" or address is None or address.host:
        return name
    return id_there(ways_of(address.exchange), name)
