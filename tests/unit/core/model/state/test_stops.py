"""Stops within a bar in the replicated state: what is wanted, the life of a stop order, and what a firing outlasts."""

from __future__ import annotations

from dataclasses import replace

import numpy as np
import pytest

from core.model.orders import InvalidOrder, initialise
from core.model.orders.reports import BOOKED_BY_HAND, KEPT, TOUCH, TRANSFER
from core.model.proposals import Reason, Side, bar_rows
from core.model.records import OrderState
from core.model.state.due_order import DueOrder
from core.model.state.entries import (
    REPORT_DTYPE,
    REPORT_STATES,
    GatewayBatch,
    ReportBatch,
    Withdrawal,
    encode_exits,
    encode_reports,
    encode_withdrawal,
    exit_bytes,
)
from core.model.state.handover import KeptHolding, decode_handover, encode_handover
from core.model.state.snapshot import restore_snapshot, take_snapshot
from core.model.state.stops import WantedStop
from core.model.state.wanted_stops import unwanted_stops, wanted_stops
from core.model.stops import Distances
from core.model.toggles import Serialization
from core.session.store import GATEWAY_ID
from core.strategy.plan.basis import Basis
from tests.support.state.generations import DEADLINE_MS, Log, signer
from tests.support.state.machine import SPEC, batch, encoded, make_state, proposals

HOURLY = replace(SPEC, step_ms=3_600_000)
WITHIN_BAR = Distances(stop_loss=0.05, within_bar=True)


class Position(Log):
    """100 lots that were bought at 1,000 ticks. The state goes through a snapshot after each entry."""

    def __init__(self, distances=WITHIN_BAR):
        self.state = make_state(HOURLY)
        self.appoint()
        (purchase,) = self.decide(target=100, lots=100, distances=(distances,)).accepted
        self.reported(purchase.client_order_id, OrderState.FILLED, lots=100, price=1_000)

    def apply(self, payload):
        applied = super().apply(payload)
        assert not applied.problem
        restored = make_state(HOURLY)
        restore_snapshot(restored, take_snapshot(self.state))
        assert restored.state_hash() == self.state.state_hash()
        self.state = restored
        return applied.parts[0][1]

    def decide(self, *, target, lots=0, close=1_000, reason=Reason.OWN, **fields):
        step = int(self.state.decided_step[0]) + 1
        side = Side(np.sign(lots))
        rows = proposals(step, (0, side, abs(lots), close + 2 * side))
        rows["reason"] = reason
        rows["target"] = target
        bars = bar_rows(np.array([step]), np.array([0]), np.full((1, 5), close))
        return self.apply(encoded(replace(batch(rows), bars=bars, generation=1, deadline_ms=DEADLINE_MS, **fields)))

    def signed_stop(self):
        rows = proposals(0, (0, Side.SELL, 100, 950))
        rows["reason"] = Reason.STOP_LOSS
        stops = GatewayBatch(0, 0, rows, (), generation=1, deadline_ms=DEADLINE_MS, are_stops=True)
        signed = replace(stops, signature=signer(GATEWAY_ID)(exit_bytes(stops)))
        return encode_exits(signed)

    def commit_stop(self):
        return self.apply(self.signed_stop()).accepted[0].client_order_id

    def rest_stop(self):
        name = self.commit_stop()
        self.reported(name, OrderState.ACCEPTED)
        return name

    def reported(self, name, state=OrderState.INITIALISED, *, lots=0, price=950):
        number = self.state.last_report + 1
        row = (number, number if lots else 0, lots, price, 0, name, REPORT_STATES.index(state))
        reports = ReportBatch(np.array([row], REPORT_DTYPE), bytes(64), self.state.generations.current.number)
        return self.apply(encode_reports(reports, Serialization.CAPNP))

    def assert_closes(self, lots):
        assert self.state.due_exits() == [DueOrder(0, -1, lots, Reason.STOP_LOSS)]
        assert wanted_stops(self.state) == []

    @property
    def stays_flat(self):
        return self.state.tracks.latest.stops[0] == Reason.STOP_LOSS


def test_a_stop_is_wanted_until_the_strategy_withdraws_it():
    position = Position()
    name = position.rest_stop()
    assert wanted_stops(position.state) == [WantedStop(0, -1, 100, Reason.STOP_LOSS, 950)]
    assert unwanted_stops(position.state) == []
    position.decide(target=100, distances=(Distances(stop_loss=0.05),))
    assert wanted_stops(position.state) == []
    assert unwanted_stops(position.state) == [name]
    assert not position.reported(TOUCH).firings


def test_the_stop_of_a_position_that_has_reversed_is_unwanted():
    position = Position()
    name = position.rest_stop()
    (sale,) = position.decide(target=-50, lots=-150, distances=(WITHIN_BAR,)).accepted
    position.reported(sale.client_order_id, OrderState.FILLED, lots=150, price=1_000)
    assert unwanted_stops(position.state) == [name]


def test_a_stop_that_a_replaced_gateway_signed_opens_no_order():
    position = Position()
    position.appoint()
    applied = Log.apply(position, position.signed_stop())
    assert "a change of gateway" in applied.problem
    assert not position.state.open_decisions


def test_a_resting_stop_is_neither_open_nor_reserved_nor_unfilled():
    position = Position()
    name = position.rest_stop()
    assert not position.state.open_decisions
    assert not position.state.portfolio.reserved_sell.any()
    assert not position.reported(name, OrderState.CANCELLED).ended
    assert position.state.orders_closed == {OrderState.FILLED: 1}
    assert not position.state.stops


@pytest.mark.parametrize("has_rested", [False, True])
def test_the_next_gateway_inherits_the_trigger(has_rested):
    position = Position()
    name = position.rest_stop() if has_rested else position.commit_stop()
    handover = position.appoint()
    (order,) = handover.orders
    assert (order.request.trigger_ticks, order.request.limit_ticks, order.has_rested) == (950, 0, has_rested)
    assert not handover.books().reserved_sell.any()
    assert (name in position.state.generations.in_doubt) != has_rested
    position.reported(name, OrderState.ACCEPTED)
    assert not position.state.generations.in_doubt
    with pytest.raises(InvalidOrder, match="needs a trigger"):
        initialise(replace(order.request, trigger_ticks=0))


def test_a_partial_fill_is_dated_today_and_makes_the_rest_due():
    position = Position()
    name = position.rest_stop()
    position.decide(target=100)
    (fill,) = position.reported(name, OrderState.PARTIALLY_FILLED, lots=30).fills
    assert fill.step == 1
    position.assert_closes(70)
    assert position.stays_flat
    assert position.appoint().fired == ((0, position.state.last_report),)


def test_the_loss_at_a_stop_belongs_to_the_bar_in_which_it_fired():
    position = Position()
    position.reported(position.rest_stop(), OrderState.FILLED, lots=100, price=940)
    assert [Basis.of(position.state).lost_within_bar(step) for step in (1, 2)] == [6_000, 0]


@pytest.mark.parametrize(("rules", "loss"), [(6, 1_500), (5, 0)])
def test_a_loss_by_hand_belongs_to_its_bar_and_leaves_the_position_alone(rules, loss):
    state = Position().state
    state.rules = rules
    portfolio = state.portfolio
    cash = portfolio.cash
    paid_in = portfolio.starting_cash
    row = (state.last_report + 1, 0, 0, 0, 1_500, TRANSFER, REPORT_STATES.index(OrderState.PARTIALLY_FILLED))
    current = state.generations.current
    reports = ReportBatch(np.array([row], REPORT_DTYPE), b"", generation=current.number, gateway=current.gateway)
    assert not state._apply_reports(reports).problem
    assert (portfolio.cash, portfolio.realised[0]) == (cash - 1_500, -loss)
    assert portfolio.starting_cash == paid_in - 1_500 + loss
    assert [Basis.of(state).lost_within_bar(step) for step in (1, 2)] == [loss, 0]
    assert (portfolio.positions[0], portfolio.average_price(0)) == (100, 1_000)
    assert not state.shortfalls


def test_the_newest_booked_trade_by_hand_survives_a_snapshot():
    position = Position()
    position.reported(BOOKED_BY_HAND, price=2**62)
    assert position.state.generations.booked_by_hand == {0: 2**62}


def test_the_next_gateway_learns_the_kept_lots_and_which_position_lacks_its_stop():
    position = Position()
    position.reported(KEPT, price=500)
    holding = KeptHolding(0, 500, contested_lots=100, entry_step=position.state.decided_step.item(0), has_rested=False)
    assert decode_handover(encode_handover(position.state, 1)).kept == (holding,)
    position.rest_stop()
    assert decode_handover(encode_handover(position.state, 1)).kept == (
        holding._replace(contested_lots=0, has_rested=True),
    )


def test_under_rules_6_the_state_has_no_kept_lots():
    position = Position()
    position.state.rules = 6
    position.reported(KEPT, price=500)
    assert position.state.kept_lots == {}


def test_a_plan_from_before_the_firing_does_not_erase_it():
    position = Position()
    known = position.state.last_report
    position.reported(TOUCH)
    position.decide(target=100, last_report=known)
    position.assert_closes(100)
    assert position.stays_flat


def test_a_withdrawn_step_does_not_erase_a_firing():
    position = Position()
    position.decide(target=100)
    position.reported(TOUCH)
    position.apply(encode_withdrawal(Withdrawal(epoch=1, term=1, step=1, instruments=(0,))))
    position.assert_closes(100)
    assert position.stays_flat


def test_what_an_exit_leaves_until_the_next_bar_keeps_its_stop():
    position = Position()
    (sale,) = position.decide(target=0, lots=-60, reason=Reason.TAKE_PROFIT).accepted
    position.reported(sale.client_order_id, OrderState.FILLED, lots=60)
    assert position.state.due_exits() == []
    assert wanted_stops(position.state) == [WantedStop(0, -1, 40, Reason.STOP_LOSS, 950)]


def test_a_purchase_that_was_under_way_is_closed_too():
    position = Position()
    name = position.rest_stop()
    (purchase,) = position.decide(target=120, lots=20).accepted
    position.reported(name, OrderState.FILLED, lots=100)
    position.reported(purchase.client_order_id, OrderState.FILLED, lots=20)
    position.assert_closes(20)


def test_a_firing_after_the_signal_has_ended_does_not_swallow_the_next_entry():
    position = Position()
    position.decide(target=0, lots=-100)
    position.reported(TOUCH)
    position.assert_closes(100)
    assert not position.stays_flat


@pytest.mark.parametrize(("target", "due_lots"), [(0, [70]), (100, [])])
def test_only_a_new_signal_ends_the_exit_of_a_stop_that_overtook_the_last_sale(target, due_lots):
    position = Position()
    name = position.rest_stop()
    (sale,) = position.decide(target=0, lots=-100).accepted
    position.reported(name, OrderState.EXPIRED, lots=30)
    position.decide(target=target, last_report=position.state.last_report)
    position.reported(sale.client_order_id, OrderState.EXPIRED)
    assert [each.lots for each in position.state.due_exits()] == due_lots


@pytest.mark.parametrize("was_missed", [False, True])
def test_a_recovery_puts_no_limit_on_a_passed_stop_whose_signal_has_ended(was_missed):
    position = Position(Distances(stop_loss=0.05))
    if not was_missed:
        (sale,) = position.decide(target=0, lots=-100, close=940).accepted
        position.reported(sale.client_order_id, OrderState.EXPIRED)
    position.decide(target=0, lots=-100, missed=(1_000, 940) if was_missed else ())
    position.assert_closes(100)


def test_a_signal_that_ends_at_a_close_beyond_the_stop_sells_at_any_price():
    position = Position(Distances(stop_loss=0.05))
    position.decide(target=0, lots=-100, close=940)
    position.assert_closes(100)
    assert not position.stays_flat


def test_the_last_exit_is_the_fill_that_ends_the_position():
    position = Position(Distances(within_bar=True, stop_ticks=950, target_ticks=1_200))
    assert position.state.stop_levels(0) == (1, 950, 1_200, None)
    name = position.rest_stop()
    position.reported(name, OrderState.PARTIALLY_FILLED, lots=40, price=949)
    assert position.state.last_exits == {}
    position.reported(name, OrderState.FILLED, lots=60, price=948)
    assert position.state.last_exits == {0: (1, 948, Reason.STOP_LOSS)}


def test_an_exit_in_flight_is_the_last_exit_until_it_fills():
    position = Position()
    (sale,) = position.decide(target=0, lots=-100).accepted
    assert Basis.of(position.state).books(2, [990], {}).exits() == {0: (2, 990, Reason.OWN)}
    position.reported(sale.client_order_id, OrderState.FILLED, lots=100, price=999)
    assert Basis.of(position.state).books(2, [990], {}).exits() == {0: (2, 999, Reason.OWN)}
