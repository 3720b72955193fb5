"""Proposals under the venue's steps and minimums, for a user's strategy and for the built-in agents."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import replace
from pathlib import Path
from typing import Any

import numpy as np
import pytest

from core.model.cuts import Cut, cuts_in
from core.model.orders.rules import OrderGrid
from core.model.state.limits import limits_for_equity
from core.model.state.portfolio import Portfolio
from core.node.gateways.rules_relay import describe
from core.strategy.decide import Combined, plan_of_agents
from core.strategy.risk import Sizing
from tests.support.state.desk import Desk
from tests.support.state.venue_rules import publish, rules

pytestmark = pytest.mark.slow

MakeDesk = Callable[[str, Any], Desk]
FLIP = "Targets(ones * (1 - market.step % 2), sizes=0.0053, rebalance=False)"


@pytest.fixture
def desk_of(tmp_path: Path) -> Iterator[MakeDesk]:
    made: list[Desk] = []

    def make(answer: str, closes: Any) -> Desk:
        made.append(Desk(tmp_path, answer, closes))
        return made[-1]

    yield make
    made[0].trader.close()


def notes(desk: Desk) -> list[str]:
    return [describe(note, desk.state.spec) for note in desk.state.venue_rules.notes]


def test_dust_is_reported_once_and_left_alone_under_any_leader(desk_of: MakeDesk) -> None:
    desk = desk_of("Targets(ones * 0)", [1.0] * 5)
    desk.state.portfolio.transfer(0, 2, 0, 100)
    publish(desk.state, rules(value="5"))
    assert desk.orders(changing_leaders=True) == {}
    assert notes(desk) == ["S0: the position of 2 is dust and is left alone: an order needs a value of 5 or more"]


def test_dust_is_sold_once_it_is_worth_enough(desk_of: MakeDesk) -> None:
    desk = desk_of("Targets(ones * 0)", [2.0, 2.5, 2.6])
    desk.state.portfolio.transfer(0, 2, 0, 100)
    publish(desk.state, rules(value="5"))
    assert desk.orders() == {2: -2}, "at 2.50 the order's limit price is below the minimum"


def test_orders_follow_a_coarser_lot_and_its_reversal(desk_of: MakeDesk) -> None:
    desk = desk_of(FLIP, [[100, 100]] * 8)
    publish(desk.state, rules(), rules())
    assert desk.trade(0) == [53, 53]
    publish(desk.state, rules(), rules(lot="10"))
    desk.change_leader()
    assert [desk.trade(step) for step in (1, 3, 4)] == [[-53, -50], [0, 0], [53, 40]]
    publish(desk.state, rules(), rules())
    assert desk.trade(5) == [-53, -43]
    assert notes(desk) == [
        "S1: the lot size changed from 1 to 10; orders are now multiples of 10; a remainder that is too small to sell "
        "is left alone",
        "S1: the position of 3 is dust and is left alone: an order needs a quantity of 10 or more",
        "S1: the lot size changed from 10 to 1; orders are now multiples of 1",
    ]


def test_a_stopped_instrument_is_held_while_the_others_trade(desk_of: MakeDesk) -> None:
    desk = desk_of(FLIP, [[100, 100]] * 4)
    desk.trade(0)
    publish(desk.state, rules(status="BREAK"), rules())
    assert desk.trade(1) == [0, -53]
    assert Cut.VENUE_RULE in cuts_in(desk.trader.logged_cuts()[0])
    publish(desk.state, rules(), rules())
    assert desk.trade(3) == [-53, 0]


@pytest.mark.parametrize(
    ("side", "tick", "own", "price"),
    [
        (1, "0.25", "", 10_025),
        (-1, "0.25", "", 9_975),
        (1, "5", "", 10_000),  # the next step lies outside the price band
        (1, "0.25", ", limit_prices=100.4", 10_025),
        (-1, "0.25", ", limit_prices=100.1", 10_025),
        (1, "7", "", None),
    ],
)
def test_a_limit_price_lies_on_a_coarser_tick(
    desk_of: MakeDesk, side: int, tick: str, own: str, price: int | None
) -> None:
    desk = desk_of(f"Targets(ones * {side}, sizes=0.01{own})", [100])
    publish(desk.state, rules(tick=tick))
    (row,) = desk.propose(0)
    assert (row["limit_price"] if row["side"] else None) == price


def test_the_built_in_agents_respect_each_minimum() -> None:
    grids = [OrderGrid(1), OrderGrid(1, lots_min=86), OrderGrid(1, value_min_quanta=900_000), OrderGrid(10, 25)]
    wanted = Combined(np.ones(4), np.ones(4, np.uint8)), Sizing(np.full(4, 0.01), 1.0)
    account = Portfolio(4, 10**8), limits_for_equity(10**8)
    plan = plan_of_agents(0, np.full(4, 10_000), *wanted, *account, False, grids=grids)
    orders = [(row.instrument, row.quantity, row.limit_price) for row in plan.orders]
    assert orders == [(0, 85, 10_020), (3, 80, 10_025)]
    assert plan.cut_instruments[Cut.VENUE_RULE] == {1, 2}


@pytest.mark.parametrize("has_rules", [False, True])
def test_a_halted_instrument_takes_no_exposure_from_the_others(desk_of: MakeDesk, has_rules: bool) -> None:
    desk = desk_of("Targets(ones * [1, 1, 0], sizes=0.05, rebalance=False)", [[100, 100, 100]])
    desk.state.limits = replace(desk.state.limits, gross_exposure_max=22_000_000, gross_exposure_soft=1)
    desk.state.portfolio.transfer(2, 1_400, -14_000_000, 10_000)
    desk.trader.live.states = lambda step: ["halted", "trading", "halted"]
    if has_rules:
        publish(desk.state, rules(), rules(), rules())
    assert desk.propose(0)["quantity"].tolist() == [0, 500, 0]
