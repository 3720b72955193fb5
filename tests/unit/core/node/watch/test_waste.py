"""Which lost orders are the leader's fault."""

from __future__ import annotations

from dataclasses import replace
from unittest.mock import Mock

import pytest

from core.model.orders.reports import TOUCH
from core.model.proposals import Reason, Veto
from core.model.records import OrderState
from core.model.state.entries import Applied, decode
from core.model.stops import Firing
from core.node.watch.debts import LATE_CHECKS
from core.node.watch.waste import WastedOrders
from tests.support.state.generations import DEADLINE_MS, Log
from tests.support.state.machine import encoded

LIFETIME_MS = 8_000
START_MS = DEADLINE_MS - LIFETIME_MS


class Follower:
    def __init__(self, step_ms: int = 3_600_000, *, has_judged: bool = True) -> None:
        self.log = Log()
        self.log.appoint()
        state = self.log.state
        view = Mock(open_decisions=state.open_decisions, generations=state.generations, recent=state.recent)
        view.stops = state.stops
        view.spec = Mock(step_ms=step_ms)
        self.waste = WastedOrders(
            view, LIFETIME_MS, Mock(given_on=lambda batch: batch.proposals if has_judged else None)
        )

    def decide(self, **changes: object) -> Applied:
        batch = replace(decode(self.log.decisions(0)), **changes)
        applied = self.log.apply(encoded(batch))
        self.waste.applied(applied, START_MS)
        return applied

    def objects_to(self, **changes: object) -> bool:
        self.decide(**changes)
        return self.waste.check(START_MS, lost_s=0.0)


@pytest.mark.parametrize(
    "changes", [{}, {"generation": 9}, {"judged_index": 99}, {"limit_vetoes": bytes([Veto.POSITION_LIMIT])}], ids=str
)
def test_one_false_field_is_enough_with_long_bars(changes):
    assert Follower().objects_to(**changes) == bool(changes)


def test_an_order_beyond_the_limits_is_not_wasted():
    follower = Follower()
    rows = decode(follower.log.decisions(0)).proposals.copy()
    rows["quantity"] = 10**7
    _, vetoes = follower.log.state.judge_limits(rows)
    assert follower.decide(proposals=rows, limit_vetoes=vetoes).denied
    assert not follower.waste.check(START_MS, lost_s=0.0)


@pytest.mark.parametrize(
    ("states", "ended_ms", "lost_s", "is_wasted"),
    [
        ([OrderState.EXPIRED], DEADLINE_MS, 0.0, True),
        ([OrderState.REJECTED], DEADLINE_MS, 0.0, True),
        ([OrderState.EXPIRED], DEADLINE_MS, 1.0, False),
        ([OrderState.EXPIRED], START_MS + 100, 0.0, False),
        ([OrderState.FILLED], DEADLINE_MS, 0.0, False),
        ([OrderState.UNKNOWN, OrderState.EXPIRED], DEADLINE_MS, 0.0, False),
    ],
)
def test_an_order_is_wasted_if_it_runs_out_of_time_without_an_obstacle(states, ended_ms, lost_s, is_wasted):
    follower = Follower()
    follower.waste.check(START_MS - 60_000, lost_s=1.0)
    follower.waste.check(START_MS - 1_000, lost_s=0.0)
    (order,) = follower.decide().accepted
    follower.waste.check(START_MS, lost_s)
    for state in states:
        lots = 10 if state is OrderState.FILLED else 0
        report = follower.log.report(order.client_order_id, state, trade_id=lots, lots=lots)
        follower.waste.applied(follower.log.apply(report), ended_ms)
    assert follower.waste.check(ended_ms, lost_s=0.0) == is_wasted


@pytest.mark.parametrize(("veto", "is_wasted"), [(Veto.CLOCK_SKEW, True), (Veto.DAILY_LOSS, False)])
def test_a_late_veto_counts_like_an_early_one(veto, is_wasted):
    follower = Follower()
    (order,) = follower.decide().accepted
    follower.waste.applied(Applied(parts=((b"", Applied(ended=((order, 0, veto),))),)), START_MS)
    assert follower.waste.check(START_MS, lost_s=0.0) == is_wasted


def test_a_restarted_follower_does_not_time_the_orders_that_ended_without_it():
    follower = Follower(has_judged=False)
    (order,) = follower.decide().accepted
    report = follower.log.report(order.client_order_id, OrderState.REJECTED, trade_id=0, lots=0)
    follower.waste.applied(follower.log.apply(report), DEADLINE_MS)
    assert not follower.waste.check(DEADLINE_MS, lost_s=0.0)


def test_short_bars_allow_a_few_wasted_orders():
    follower = Follower(step_ms=1_000)
    assert [follower.objects_to(generation=9) for _ in range(LATE_CHECKS)].index(True) == LATE_CHECKS - 1


def test_elections_become_rarer_if_they_do_not_help():
    follower = Follower()
    for leader in range(2):
        assert follower.objects_to(generation=9)
        follower.waste.replaced(leader, faults=1)
    assert not follower.objects_to(generation=9)
    assert follower.objects_to(generation=9)


@pytest.mark.parametrize(("fired_at_report", "is_wasted"), [(0, True), (1, False)])
def test_only_a_stop_that_fired_after_the_plan_excuses_a_dropped_order(fired_at_report, is_wasted):
    follower = Follower()
    (order,) = follower.decide(last_report=0).accepted
    follower.log.state.stops.fired[0] = Firing(0, 1, Reason.STOP_LOSS.value, TOUCH, fired_at_report)
    report = follower.log.report(order.client_order_id, OrderState.EXPIRED)
    follower.waste.applied(follower.log.apply(report), DEADLINE_MS)
    assert follower.waste.check(DEADLINE_MS, lost_s=0.0) == is_wasted
