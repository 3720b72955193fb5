"""Opens a node's source of prices: a recording, or its own feed from an exchange."""

from __future__ import annotations

from dataclasses import dataclass
from functools import partial

from core.market.events import MarketData
from core.market.live.bar_feed import BarFeed
from core.market.live.fits.windows import FitWindows
from core.market.live.listing_watch import watch_listings
from core.market.live.live_bars import LiveBars
from core.market.live.live_market import HISTORY_ROWS, LiveMarket
from core.market.live.opening import source_for
from core.market.live.pause import Pause
from core.market.live.source import MarketSource
from core.model.records import Severity
from core.node.context import NodeContext
from core.node.faults import FaultyWire
from core.node.live.prices import LivePrices
from core.node.prices import Prices, PricesWithGaps, RecordedPrices
from core.session.order_terms import reserved_fee_ppm
from core.session.settings import Settings
from core.session.store import Session
from core.session.store.market import live_market
from core.strategy.trader import Trader


@dataclass(frozen=True, slots=True)
class ExchangeAccess:
    """A node's access to the exchange of a live market."""

    market: LiveMarket
    source: MarketSource
    pause: Pause


def open_exchange(session: Session, settings: Settings, data: MarketData) -> ExchangeAccess | None:
    """Return the access to the session's exchange, or None if the session trades a recording."""
    if data.causes is not None or not settings.market:
        return None
    market = live_market(session)
    pause = Pause(session.pause_file)
    return ExchangeAccess(market, source_for(market, pause), pause)


def open_prices(
    context: NodeContext,
    *,
    data: MarketData,
    exchange: ExchangeAccess | None,
    trader: Trader,
    wire: FaultyWire,
) -> Prices:
    """Return the recording's prices, or set up this node's own feed of live prices from `exchange`."""
    settings = context.settings
    has_strategy = bool(settings.strategy)
    if data.causes is not None:
        return PricesWithGaps(context, trader=trader, data=data, has_strategy=has_strategy)
    if exchange is None:
        return RecordedPrices(context.state, trader, has_strategy=has_strategy)
    trader.cash_rules.fee_ppm = reserved_fee_ppm(settings, exchange.market.taker_ppm)
    bars = data.events
    assert isinstance(bars, LiveBars)
    if has_strategy:
        trader.live.window = FitWindows(exchange.market, exchange.source, bars).window
    listings = watch_listings(
        exchange.market, exchange.source, exchange.pause, on_problem=partial(context.events.add, Severity.WARNING)
    )
    # A user's strategy is not loaded yet, so fetch as many missed bars as its `history` could ask for.
    history = max(HISTORY_ROWS, bars.first) if has_strategy else data.layout.history_rows
    feed = BarFeed(
        market=exchange.market,
        source=exchange.source,
        bars=bars,
        event=partial(context.events.add, Severity.INFO),
        history=history,
        listings=listings,
    )
    return LivePrices(
        context, market=exchange.market, feed=feed, bars=bars, trader=trader, wire=wire, pause=exchange.pause
    )
