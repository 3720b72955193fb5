"""What leaves a position without a sale is not bought again."""

import numpy as np
import pytest

from core.model.orders.reports import TRANSFER
from core.model.records import OrderState
from core.model.state.entries import REPORT_DTYPE, REPORT_STATES, ReportBatch
from core.model.state.reports import apply_reports
from tests.support.state.desk import Desk

FIXED = "Targets(ones * (market.step != 3), sizes=0.1, rebalance=False)"
WEIGHTED = "Weights(0.1 * ones * (market.step != 3))"
BANDED = "Targets(ones * (market.step != 3), sizes=0.1)"


def report(desk, name, *, trade_id=0, lots=0, price=0, state=OrderState.FILLED):
    row = (desk.state.last_report + 1, trade_id, lots, price, 0, name, REPORT_STATES.index(state))
    assert not apply_reports(desk.state, ReportBatch(np.array([row], REPORT_DTYPE), b"")).problem


def transfer(desk, lots):
    report(desk, TRANSFER, price=lots)


@pytest.mark.parametrize("answer", [FIXED, WEIGHTED])
@pytest.mark.parametrize(("state", "ordered"), [(OrderState.FILLED, 0), (OrderState.EXPIRED, 1)])
def test_an_unfilled_lot_is_ordered_again_but_a_commission_is_not(answer, state, ordered, tmp_path):
    desk = Desk(tmp_path, answer, [100] * 3)
    desk.decide(desk.propose(0))
    (order,) = desk.state.open_decisions.values()
    planned_before_the_fill = desk.propose(1)
    report(desk, order.client_order_id, trade_id=99, lots=order.quantity - 1, price=10_000, state=state)
    desk.decide(planned_before_the_fill)
    assert desk.trade(2) == [ordered]


def test_what_a_slice_leaves_of_a_short_position_is_no_commission(tmp_path):
    desk = Desk(tmp_path, FIXED.replace("ones", "-ones"), [100] * 4)
    desk.trade(0)
    desk.decide(desk.propose(3))
    (order,) = desk.state.open_decisions.values()
    report(desk, order.client_order_id, trade_id=99, lots=order.quantity // 2, price=10_000)
    assert desk.state.portfolio.positions.item(0) < 0
    assert not desk.state.shortfalls


@pytest.mark.parametrize("answer", [FIXED, WEIGHTED, BANDED])
def test_a_swept_position_is_bought_again_only_after_its_signal_has_changed(answer, tmp_path):
    desk = Desk(tmp_path, answer, [100] * 5)
    (bought,) = desk.trade(0)
    transfer(desk, -bought)
    desk.change_leader()
    assert desk.state.shortfalls.drained == {0: bought}
    assert [desk.trade(step)[0] > 0 for step in range(1, 5)] == [False, False, False, True]


def test_small_sweeps_add_up_across_orders(tmp_path):
    desk = Desk(tmp_path, FIXED, [100] * 3)
    desk.trade(0)
    for step, drained in ((1, {}), (2, {0: 120})):
        transfer(desk, -60)
        assert desk.trade(step) == [0]
        assert desk.state.shortfalls.drained == drained
        desk.state.shortfalls.filled(0, commission_lots=0)


@pytest.mark.parametrize("lots", [40, 600])
def test_coins_that_return_are_held_as_before(lots, tmp_path):
    desk = Desk(tmp_path, FIXED, [100] * 3)
    desk.trade(0)
    transfer(desk, -lots)
    desk.trade(1)
    transfer(desk, lots)
    assert not desk.state.shortfalls
    assert desk.trade(2) == [0]
