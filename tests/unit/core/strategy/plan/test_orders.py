"""A step's orders fit the position, the cash and the limits, together with each other and with the open orders."""

from __future__ import annotations

from dataclasses import replace

import pytest

from core.model.state.limits import Limits
from core.model.state.portfolio import Fill, Portfolio
from core.model.state.position_tracks import PositionTracks
from core.strategy.decide import DecisionConfig
from core.strategy.plan.books import books_at
from core.strategy.plan.cash import CashRules
from core.strategy.plan.orders import Orders
from tests.support.state.desk import Desk

CLOSE_TICKS = 1_000
LIMITS = Limits(
    order_notional_max=200_000,
    position_notional_max=200_000,
    gross_exposure_max=200_000,
    gross_exposure_soft=200_000,
    critical_notional=200_000,
)
SPOT = replace(LIMITS, short_max_bps=0)


def aimed_at(targets, portfolio, limits):
    books = books_at(0, [CLOSE_TICKS] * 2, portfolio, PositionTracks(2))
    orders = Orders(books, limits, DecisionConfig(), order_lots=[1, 1])
    for at, target in enumerate(targets):
        orders.reach(at, target)
    return orders


def holding_100_lots_and_no_cash():
    portfolio = Portfolio(2, 100 * CLOSE_TICKS)
    portfolio.apply([Fill("bought", 1, 0, 1, 100, CLOSE_TICKS, 0, 0)])
    return portfolio


def test_the_orders_of_a_step_share_the_room_below_the_exposure_limit():
    orders = aimed_at([150, 150], Portfolio(2, 10**6), LIMITS)
    orders.fit_exposure()
    assert [orders.change(0), orders.change(1)] == [150, 40]


def test_a_spot_account_sells_neither_what_is_being_sold_nor_what_is_being_bought():
    portfolio = holding_100_lots_and_no_cash()
    portfolio.reserve("sale", 0, -1, 30, CLOSE_TICKS)
    portfolio.reserve("purchase", 0, 1, 50, CLOSE_TICKS)
    assert aimed_at([0, 0], portfolio, SPOT).change(0) == -70


@pytest.mark.parametrize(("counts_open_sales", "bought"), [(True, 99), (False, 0)], ids=["live", "recording"])
def test_an_open_sale_pays_for_a_purchase_that_stays_due(counts_open_sales, bought):
    portfolio = holding_100_lots_and_no_cash()
    portfolio.reserve("sale", 0, -1, 100, CLOSE_TICKS)
    orders = aimed_at([0, 100], portfolio, SPOT)
    orders.fit_proceeds(CashRules(fee_ppm=1_000, counts_open_sales=counts_open_sales))
    assert orders.change(1) == bought


@pytest.mark.parametrize("filled_fraction", [0.3, 1.0])
def test_what_a_stop_has_sold_before_an_open_sale_is_not_bought_back(tmp_path, filled_fraction):
    answer = "Targets(ones * (market.step < 1), sizes=0.01, stop_loss=0.05)"
    desk = Desk(tmp_path, answer, [100, 100, 100])
    desk.state.limits = replace(desk.state.limits, short_max_bps=0)
    (bought,) = desk.trade(0)
    desk.decide(desk.propose(1))
    assert desk.state.portfolio.reserved_sell.item(0) == bought > 0
    desk.state.portfolio.apply([Fill("ts-1", 2, 0, -1, int(bought * filled_fraction), 9_500, 0, 1)])
    assert desk.propose(2)["quantity"].tolist() == [0]
