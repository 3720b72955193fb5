"""The backtest's broker gives the fills and rejections of the embedded exchange."""

from __future__ import annotations

import random

import pytest

from core.commands.backtest.broker import Broker, Order
from core.exchanges.local.events import Traded
from core.exchanges.local.exchange import Exchange
from core.exchanges.local.liquidity import LiquiditySettings
from core.exchanges.local.order_book import NewOrder
from core.exchanges.local.rejects import VenueReject
from core.exchanges.local.settings import ExchangeSettings, Halt
from core.model.market.spec import Instrument, MarketSpec
from core.model.orders import TimeInForce
from core.model.scale import scale_of
from core.model.state.portfolio import Portfolio

INSTRUMENTS = (Instrument(0, "A"), Instrument(1, "B"))
SPEC = MarketSpec("two", "", INSTRUMENTS, 0.01, 1.0, 200, "day", False, "", 252.0, order_lots=(1, 10))
CASH = 2_000_000


@pytest.mark.parametrize("spread_bps", [0.0, 7.0])
def test_random_orders_end_as_they_do_at_the_exchange(spread_bps: float) -> None:
    liquidity = LiquiditySettings(spread_bps, depth_per_level=4_000.0, spread_ticks_min=0)
    settings = ExchangeSettings(liquidity=liquidity, halts=(Halt(1, 10, 20),))
    broker, exchange = Broker(SPEC, settings, Portfolio(2, CASH)), Exchange(scale_of(SPEC), settings)
    exchange.open_account(1, CASH, 0)
    draw, endings = random.Random(1), set()
    for step in range(150):
        closes = [draw.randint(9_900, 10_100), draw.randint(1_990, 2_010)]
        exchange.advance(step, closes, 0)
        for at, close in enumerate(closes):
            side, lots = draw.choice((1, 1, -1)), draw.randint(1, 300) * SPEC.order_lots[at]
            limit = draw.choice((0, close + side * draw.randint(-2, 8)))
            order, is_rejected = Order(step, at, side, lots, limit), False
            try:
                exchange.place(1, NewOrder(f"{step}-{at}", at, side, limit, lots, TimeInForce.IOC), 0)
            except VenueReject:
                is_rejected = True
            trades = [each.event for each in exchange.take_happened() if isinstance(each.event, Traded)]
            refusal = broker.refusal(order, closes)
            fills = [] if refusal else broker.fill(order, close)
            assert bool(refusal) == is_rejected
            assert [(each.price, each.quantity, each.fee) for each in fills] == [
                (each.price_ticks, each.quantity_lots, each.fee_quanta) for each in trades
            ]
            endings.add(refusal or len(fills))
    assert endings == {"venue: balance", "venue: market closed", 0, 1, 2, 3, 4, 5}
