"""Loads the market that a session trades, recorded or live."""

from __future__ import annotations

from collections.abc import Sequence
from decimal import Decimal
from pathlib import Path

from core.market.choices import Wanted
from core.market.events import MarketData
from core.market.live.live_market import LiveMarket
from core.market.load import load_market
from core.model.market.errors import MarketDataError
from core.model.market.spec import MarketSpec
from core.model.market.symbols import resolve_symbol
from core.session.settings import Settings, parse_holdings
from core.session.store.directory import Session

_shared: dict[Path, MarketData] = {}
"""The recorded market that a supervisor loaded for the processes that it forks, by session directory."""


def share_market(session: Session, loaded: MarketData | None = None) -> None:
    """Share a session's recorded market with forks; load it unless `loaded` is given. Raises MarketDataError."""
    settings = session.settings(to_run=True)
    if not settings.market:
        _shared[session.directory] = loaded or market_data(session, settings)


def live_market(session: Session) -> LiveMarket:
    """Load the live market of a session that has the setting `market`. Raises MarketDataError if it is damaged."""
    traded = session.instruments()
    try:
        if traded is None:
            raise ValueError(f"{session.instruments_file.name} is missing")
        return LiveMarket.load(session.market_folder, traded)
    except (OSError, ValueError, TypeError, KeyError) as error:
        raise MarketDataError(session.market_folder, str(error), "Start a new session") from error


def market_data(session: Session, settings: Settings) -> MarketData:
    """Load the market data that strategies see. Raises MarketDataError.

    For a live market this is the history before step 0.
    """
    if session.directory in _shared:
        return _shared[session.directory]
    if not settings.market:
        wanted = Wanted(as_released=True) if settings.wanted_units.as_released else settings.wanted_units
        return load_market(settings.data, session.instruments(), settings.data_reading, wanted)
    return live_market(session).data(session.market_folder)


def starting_holdings(
    settings: Settings, symbols: Sequence[str], lot_sizes: Sequence[float | Decimal]
) -> list[tuple[int, int, float]]:
    """Return (instrument index, whole lots, price) for each holding in the setting `starting_holdings`."""
    held = []
    for name, amount, price in parse_holdings(settings.starting_holdings):
        symbol = resolve_symbol(name, symbols) if settings.beginning.resolves_symbols else name
        if symbol in symbols:
            at = symbols.index(symbol)
            if lots := int(Decimal(str(amount)) / Decimal(str(lot_sizes[at]))):
                held.append((at, lots, price))
    return held


def market_spec(session: Session, settings: Settings) -> MarketSpec:
    """Return the instruments and units of a session's market. Raises MarketDataError."""
    return live_market(session).spec if settings.market else market_data(session, settings).spec
