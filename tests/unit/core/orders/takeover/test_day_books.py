"""The fraction of equity that a stopped session lost on its last day, and what its successor takes over."""

from decimal import Decimal

import pytest

from core.model.state.portfolio import Portfolio
from core.orders.takeover.day_books import DayBooks, DayResult, carried_loss

CLOSES = {4: {0: 100}, 5: {0: 80}, 6: {0: 80}}


@pytest.mark.parametrize(
    "transfers",
    [
        pytest.param([], id="none"),
        pytest.param([(5, 0, 90_000)], id="a deposit"),
        pytest.param([(6, 500, 0)], id="coins after the last close"),
        pytest.param([(4, 0, -5_000)], id="a withdrawal in the bar of the fall"),
        pytest.param([(5, -50, -5_000)], id="emptied"),
        pytest.param([(5, -50, -5_000), (6, 0, 900)], id="emptied and funded again"),
        pytest.param([(5, -50, -5_000), (6, 0, 90_000)], id="emptied and funded with more"),
    ],
)
def test_transfers_keep_the_lost_fraction(transfers):
    portfolio = Portfolio(1, 0)
    books = DayBooks(midnight_step=4)
    for step, lots, cash in [(3, 50, 5_000), *transfers]:
        portfolio.transfer(0, lots, cash, 1)
        books.transfer(step, 0, lots=lots, cash_quanta=cash)
    result = books.result(
        portfolio, marks=CLOSES[6], closes_at=lambda step: CLOSES.get(step, {}), inherited_quanta=0, quantum=Decimal(1)
    )
    assert float(result.equity / result.opening_equity) == pytest.approx(0.9, abs=0.001)


@pytest.mark.parametrize(
    ("predecessors", "equity", "loss"),
    [
        pytest.param(1, 900, 100, id="unchanged"),
        pytest.param(1, 9_000, 1_000, id="a deposit between the sessions"),
        pytest.param(1, 90, 10, id="a withdrawal between the sessions"),
        pytest.param(2, 900, 200, id="two sessions shared their cash"),
        pytest.param(2, 1_800, 200, id="two sessions had their own capital"),
    ],
)
def test_the_successor_has_lost_the_same_fraction(predecessors, equity, loss):
    results = [DayResult(opening_equity=Decimal(1_000), equity=Decimal(900))] * predecessors
    assert carried_loss(results, Decimal(equity)) == loss
