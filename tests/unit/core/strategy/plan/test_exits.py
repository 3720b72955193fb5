"""Exits under protections, the alert for refused exits, and an operator's flatten."""

from __future__ import annotations

from dataclasses import replace
from pathlib import Path

import pytest

from core.model.cuts import Cut, cuts_in
from core.model.proposals import Reason, Side, Veto
from core.model.records import OrderState
from core.model.state.entries import REPORT_STATES, Applied, encode_trading_change
from core.model.state.machine import SwarmState
from core.model.state.signed_changes import TradingChange, TradingState, sign_flatten, sign_trading
from core.orders.gateway.in_force import TradingGate
from core.session.store import GATEWAY_ID, OPERATOR_ID
from core.strategy.plan.exits import RefusedExits
from tests.support.state.desk import Desk
from tests.support.state.machine import KEYS, batch, committed, encoded, judged, make_state, proposals
from tests.support.state.validity import content_is_valid
from tests.support.state.venue_rules import publish
from tests.support.state.venue_rules import rules as order_rules

REVERSES = "Targets(ones if market.step < 1 else -ones, sizes=0.05, rebalance=False)"
HOLDS = "Targets(ones, sizes=0.05, rebalance=False)"


def sign(data: bytes) -> bytes:
    return KEYS[OPERATOR_ID].sign(data).signature


def apply(state: SwarmState, change: TradingChange) -> str:
    return state.apply(committed(state.applied_index + 1, encode_trading_change(change))).problem


def test_reduce_closes_a_reversed_position_and_refuses_only_the_new_one(tmp_path: Path) -> None:
    desk = Desk(tmp_path, REVERSES, [100] * 3)
    assert desk.trade(0) == [500]
    desk.state.trading = TradingState.REDUCING
    assert desk.trade(1) == [-500]
    assert Cut.CLOSING_ONLY in cuts_in(desk.trader.logged_cuts()[0])
    desk.trade(2)
    assert (desk.state.portfolio.positions.tolist(), desk.vetoes) == ([0], [(2, Veto.REDUCING)])


def test_a_reversal_is_one_order_unless_the_daily_loss_forbids_it(tmp_path: Path) -> None:
    assert Desk(tmp_path, REVERSES, [100, 70]).orders() == {0: 500, 1: -1203}
    assert Desk(tmp_path, REVERSES, [100, 70], daily_loss_fraction_max=0.01).orders() == {0: 500, 1: -500}


def test_after_an_unexpected_veto_the_next_attempt_only_closes(tmp_path: Path) -> None:
    desk = Desk(tmp_path, REVERSES, [100] * 3)
    desk.trade(0)
    rows = desk.propose(1)
    desk.trader.refused_exits.applied(Applied(batch(rows), denied=1, vetoes=(Veto.DAILY_LOSS,)))
    assert (rows["quantity"].tolist(), desk.propose(2)["quantity"].tolist()) == ([1000], [500])


def test_an_exit_that_keeps_being_refused_raises_an_alert_until_one_is_accepted() -> None:
    state = make_state()
    state.portfolio.transfer(0, 10, 0, 100)
    exits, rows = RefusedExits(state), proposals(0, (0, Side.SELL, 10, 100), (1, Side.SELL, 10, 100))
    order = state.apply(committed(1, encoded(judged(state, rows)))).accepted[0]
    state.portfolio.release(order.client_order_id)
    for _ in range(2):
        exits.applied(Applied(batch(rows), denied=2, vetoes=(Veto.PRICE_BAND, Veto.PRICE_BAND)))
    assert not exits.alert
    exits.applied(Applied(ended=((order, REPORT_STATES.index(OrderState.DENIED), 0),)))
    assert exits.alert == f"exits keep failing: {state.spec.symbols[0]} (3 times, last: denied by the gateway)"
    exits.applied(Applied(ended=((order, REPORT_STATES.index(OrderState.FILLED), 0),)))
    assert not exits.alert


def test_an_order_is_no_exit_if_queued_orders_already_close_the_position() -> None:
    state = make_state()
    state.portfolio.transfer(0, 10, 0, 100)
    state.portfolio.reserve("queued", 0, Side.SELL, 10, 100)
    exits = RefusedExits(state)
    for step in range(3):
        exits.applied(Applied(batch(proposals(step, (0, Side.SELL, 10, 100))), denied=1, vetoes=(Veto.EXPOSURE_LIMIT,)))
    assert not exits.alert


def test_refusals_add_up_although_steps_pass_while_each_exit_is_in_flight() -> None:
    state = make_state()
    state.portfolio.transfer(0, 10, 0, 100)
    exits, hold = RefusedExits(state), Applied(batch(proposals(0, (0, Side.HOLD, 0, 100))), vetoes=(0,))
    for step in range(3):
        rows = proposals(step, (0, Side.SELL, 10, 100))
        (order,) = state.apply(committed(step + 1, encoded(judged(state, rows)))).accepted
        exits.applied(hold)
        exits.applied(hold)
        state.portfolio.release(state.open_decisions.popitem()[0])
        exits.applied(Applied(ended=((order, REPORT_STATES.index(OrderState.REJECTED), 0),)))
        exits.applied(hold)
    assert "3 times, last: rejected by the venue" in exits.alert
    exits.applied(hold)
    assert not exits.alert


def test_flatten_closes_the_named_positions_also_under_a_new_leader(tmp_path: Path) -> None:
    desk = Desk(tmp_path, HOLDS, [[100, 100]] * 5)
    desk.trade(0)
    assert not apply(desk.state, sign_flatten((1,), "", 1, OPERATOR_ID, sign))
    assert desk.trade(1, fraction=0.5) == [0, -500]
    desk.change_leader()
    assert desk.trade(2) == [0, -250]
    desk.trade(3)
    assert (desk.state.portfolio.positions.tolist(), desk.state.trading) == ([500, 0], TradingState.REDUCING)
    apply(desk.state, sign_trading(TradingState.ACTIVE, 2, OPERATOR_ID, "", sign))
    assert desk.trade(4) == [0, 500]


def test_flatten_lifts_no_halt_in_the_log_or_at_the_gateway(tmp_path: Path) -> None:
    state, halt = make_state(), sign_trading(TradingState.HALTED, 1, OPERATOR_ID, "", sign)
    flatten = sign_flatten((0,), "", 2, OPERATOR_ID, sign)
    apply(state, halt)
    assert (apply(state, flatten), state.trading) == ("flatten does not lift a halt", TradingState.HALTED)
    gate = TradingGate(state.trading_signers, GATEWAY_ID, tmp_path / "trading")
    gate.hear(halt)
    gate.agreed(flatten)
    gate.committed(committed(2, encode_trading_change(flatten)))
    assert gate.state is TradingState.HALTED


def test_older_rules_know_neither_flatten_nor_missed_bars() -> None:
    state = make_state(rules=3)
    assert apply(state, sign_flatten((0,), "", 1, OPERATOR_ID, sign))
    assert state.trading is TradingState.ACTIVE
    missed = replace(judged(state, proposals(0, (0, Side.BUY, 1, 100))), missed=(2, 1))
    assert not content_is_valid(state, encoded(missed), signatures=False)


@pytest.mark.parametrize("entry_step", [3, 4])
def test_dust_does_not_stop_the_next_position(tmp_path: Path, entry_step) -> None:
    signals = f"ones * (not 2 <= market.step < {entry_step})"
    answer = f"Targets({signals}, sizes=0.05, rebalance=False, stop_loss=0.1, trailing_stop=0.1)"
    desk = Desk(tmp_path, answer, [100, 120, 120, 80, 80, 80, 80])
    publish(desk.state, order_rules(value="500"))
    for step in range(desk.steps):
        desk.trade(step, fraction=0.999 if step == 2 else 1.0)
    assert desk.state.tracks.latest.highs == [8_000]
    assert desk.state.portfolio.positions.item(0) > 1


def test_a_position_that_falls_below_the_minimum_still_triggers_its_stop(tmp_path: Path) -> None:
    desk = Desk(tmp_path, "Targets(ones, sizes=0.05, trailing_stop=0.1)", [100, 100, 70])
    publish(desk.state, order_rules(value="37000"))
    assert list(desk.orders()) == [0]
    assert desk.state.tracks.latest.stops == [Reason.TRAILING_STOP]
