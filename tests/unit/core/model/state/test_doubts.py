"""What the replicated state lets pass an order in doubt."""

from __future__ import annotations

from dataclasses import replace

import numpy as np
import pytest

from core.model.orders import OrderRequest, TimeInForce
from core.model.proposals import Reason, Side, Veto, bar_rows
from core.model.state.adopted_orders import AdoptedOrder, adopt_in_doubt
from core.model.state.doubts import without_open_orders
from core.model.state.due_order import DueOrder
from core.model.state.machine import SwarmState
from core.model.state.order_requests import request_of
from core.model.state.snapshot import restore_snapshot, take_snapshot
from core.strategy.decide import DecisionConfig
from core.strategy.plan.basis import Basis
from core.strategy.plan.orders import Orders
from tests.support.state.machine import SPEC, batch, committed, encoded, make_state, proposals

HOURLY = replace(SPEC, step_ms=3_600_000)


def in_doubt(doubt_lots: int, held: int = 10) -> SwarmState:
    state = make_state(HOURLY)
    state.portfolio.transfer(0, held, 0, 1_000)
    side = 1 if doubt_lots > 0 else -1
    request = OrderRequest("tt-lost", 0, side, abs(doubt_lots), 1_000, TimeInForce.IOC, 0, 0, 0, 0, deadline_ms=7)
    adopt_in_doubt(state, [AdoptedOrder(request, Reason.OWN.value, {})])
    return state


def decide(state: SwarmState, lots: int, reason: Reason = Reason.OWN) -> int:
    rows = proposals(0, (0, Side(np.sign(lots)), abs(lots), 1_000))
    rows["reason"] = reason
    bars = bar_rows(np.array([0]), np.array([0]), np.full((1, 5), 1_000))
    (_, applied), *_ = state.apply(committed(1, encoded(replace(batch(rows), bars=bars, own_limits=())))).parts
    return applied.vetoes[0]


@pytest.mark.parametrize("side", [1, -1], ids=["long", "short"])
@pytest.mark.parametrize(
    ("doubt_lots", "lots", "passes"), [(4, -10, True), (4, -11, False), (4, 1, False), (-4, -6, True), (-4, -7, False)]
)
def test_only_a_certain_reduction_passes(side: int, doubt_lots: int, lots: int, passes: bool) -> None:
    assert decide(in_doubt(side * doubt_lots, side * 10), side * lots) == (Veto.NONE if passes else Veto.IN_DOUBT)


def test_an_older_log_still_denies_every_order() -> None:
    state = in_doubt(4)
    state.rules = 8
    assert decide(state, -10) == Veto.IN_DOUBT


@pytest.mark.parametrize(("doubt_lots", "lots", "passes"), [(4, 4, True), (-4, 10, True), (-4, 4, False)])
def test_only_a_partial_exit_waits_for_a_sale(doubt_lots: int, lots: int, passes: bool) -> None:
    due = DueOrder(0, -1, lots, Reason.OWN)
    assert without_open_orders([due], in_doubt(doubt_lots)) == ([due] if passes else [])


def test_a_stop_at_the_close_is_due_although_its_plan_counts_on_a_sale() -> None:
    state = in_doubt(-10)
    decide(state, 0, Reason.STOP_LOSS)
    assert state.due_exits() == [DueOrder(0, -1, 10, Reason.STOP_LOSS)]


def planned_lots(state: SwarmState, target_lots: int) -> int:
    books = Basis.of(state).books(1, [1_000] * state.portfolio.instruments, {})
    orders = Orders(books, state.limits, DecisionConfig(), state.spec.order_lots)
    orders.reach(0, target_lots)
    return orders.change(0)


@pytest.mark.parametrize("side", [1, -1], ids=["long", "short"])
@pytest.mark.parametrize(("target_lots", "lots"), [(12, 0), (7, -3), (0, -10), (-5, -10)])
def test_a_plan_does_not_count_on_an_entry_in_doubt(side: int, target_lots: int, lots: int) -> None:
    assert planned_lots(in_doubt(side * 4, side * 10), side * target_lots) == side * lots


def test_a_plan_does_not_buy_back_a_sale_that_was_repeated() -> None:
    state = in_doubt(-10, held=0)
    state.limits = replace(state.limits, short_max_bps=0)
    assert planned_lots(state, 0) == 0


def test_an_adopted_order_outlasts_a_snapshot() -> None:
    state = in_doubt(4)
    restored = make_state(HOURLY)
    restore_snapshot(restored, take_snapshot(state))
    assert restored.state_hash() == state.state_hash()
    assert request_of(restored.open_decisions["tt-lost"]).deadline_ms == 7
    assert restored.open_decisions["tt-lost"].reason == Reason.OWN
