"""Reads an exchange's rules, prices and account once, before a swarm starts."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from typing import TYPE_CHECKING

from core.model.market.spec import Instruments
from core.model.text.masking import mask_url
from core.session.settings import ConfigError, Settings

if TYPE_CHECKING:
    from core.exchanges.connectors.preflight import ExchangeView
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
