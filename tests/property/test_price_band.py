"""At unchanged prices, the limits and the gateway accept every order that the planner makes, at any tick size."""

from dataclasses import replace
from types import SimpleNamespace

import numpy as np
import pytest
from hypothesis import assume, example, given, settings
from hypothesis import strategies as st

from core.market.live.books import LiveBooks
from core.model.orders import OrderRequest, TimeInForce
from core.model.orders.rules import OrderGrid
from core.model.state.limits import check, limits_for_equity
from core.model.state.portfolio import Portfolio
from core.orders.gateway.live_quotes import LiveQuotes
from core.strategy.decide import DecisionConfig
from core.strategy.plan.books import books_at
from core.strategy.plan.orders import Orders
from tests.support.market.live_exchange import STEP_MS, Exchange, market_now
from tests.support.tiers import sized

MARKET = market_now(0)
STEP = 10
CASH = 10**10
BIDS = st.floats(1, 6).map(lambda exponent: round(10**exponent))
BANDS = st.sampled_from([1, 20, 100, 500])
SIDES = st.sampled_from([1, -1])


def denial(price, side, *, quote, limits):
    bid, ask = quote
    books = LiveBooks(Exchange(MARKET), 2, 1, STEP_MS, lambda text: None)
    books._heard()
    books._told(0, [(bid, 5)], [(ask, 5)])
    quotes = LiveQuotes(
        MARKET,
        books,
        gate=SimpleNamespace(limits=limits),
        clock=SimpleNamespace(now_ms=lambda: MARKET.closing_ms(STEP)),
        has_heartbeat=False,
    )
    return quotes.denials([OrderRequest("tt-1", 0, side, 5, price, TimeInForce.IOC, STEP, 1, 1, 0)]).get("tt-1")


@settings(max_examples=sized(330, full=1_000), deadline=None)
@given(
    bid=BIDS,
    closes_at_ask=st.booleans(),
    side=SIDES,
    kind=st.sampled_from(["entry", "exit", "closing exit", "exit at the strategy's own price"]),
    band_bps=BANDS,
    venue_ticks=st.sampled_from([1, 1, 2, 10]),
)
@example(bid=244, closes_at_ask=False, side=-1, kind="exit", band_bps=100, venue_ticks=1)
@example(bid=10, closes_at_ask=True, side=1, kind="entry", band_bps=100, venue_ticks=1)
def test_planned_orders_pass(bid, closes_at_ask, side, kind, band_bps, venue_ticks):
    quote = (bid * venue_ticks, (bid + 1) * venue_ticks)
    close = quote[closes_at_ask]
    assume(venue_ticks <= 2 * max(close * band_bps // 10_000, 2))  # A tick raised beyond this halts the instrument.
    limits = limits_for_equity(CASH, price_band_bps=band_bps)
    portfolio = Portfolio(1, CASH)
    lots = CASH // 5 // close
    if kind != "entry":
        portfolio.transfer(0, -side * lots, 0, close)
    orders = Orders(books_at(STEP, [close], portfolio), limits, DecisionConfig(), [1], [OrderGrid(1, venue_ticks)])
    orders.reach(0, side * lots if kind == "entry" else 0)
    own_prices = [close * (1 + side / 2)] if kind == "exit at the strategy's own price" else None

    rows = orders.plan([1.0], [1], own_prices, last_of_lap=kind == "closing exit").proposals

    assert rows["side"].tolist() == [side]
    assert check(rows, portfolio, np.array([close]), limits).tolist() == [0]
    assert denial(int(rows["limit_price"][0]), side, quote=quote, limits=limits) is None


@settings(max_examples=sized(100, full=300), deadline=None)
@given(bid=BIDS, side=SIDES, band_bps=BANDS, excess_ticks=st.integers(1, 7))
def test_orders_beyond_the_band_are_denied(bid, side, band_bps, excess_ticks):
    limits = limits_for_equity(CASH, price_band_bps=band_bps)
    ask = bid + 1
    distance_ticks = max(ask * band_bps // 10_000, 2) + excess_ticks
    for price in (bid - distance_ticks, ask + distance_ticks):
        assert "too far from the venue's quote" in denial(price, side, quote=(bid, ask), limits=limits)


@pytest.mark.parametrize(("price", "side"), [(4_990, -1), (10_020, 1)])
def test_an_order_into_an_emptied_book_is_denied(price, side):
    assert "too far" in denial(price, side, quote=(5_000, 10_000), limits=limits_for_equity(CASH))


@pytest.mark.parametrize("close", [10, 25, 49, 50, 244])
def test_the_cash_covers_a_purchase_at_its_limit_price(close):
    limits = replace(limits_for_equity(10 * CASH), short_max_bps=0)
    orders = Orders(books_at(STEP, [close], Portfolio(1, CASH)), limits, DecisionConfig(), [1])
    orders.reach(0, CASH // close)
    orders.fit_cash()
    (row,) = orders.plan([1.0], [1]).proposals
    assert 0.9 * CASH < row["quantity"] * row["limit_price"] < 0.99 * CASH
