"""Which stop orders are due, and when."""

from __future__ import annotations

from dataclasses import replace

import pytest

from core.exchanges.connectors.connector import StopTerms
from core.market.live.request_budget import Counted, Limit
from core.model.orders import OrderRequest, TimeInForce
from core.model.orders.rules import OrderGrid
from core.model.protection import StopCause
from core.model.state.stops import WantedStop
from core.orders.gateway.stops.policy import Situation, StopPolicy

STOP = WantedStop(0, -1, 599, 1, 9_507)
BARE = Situation(STOP, OrderGrid(1), StopTerms())


def order(lots: int = 599, trigger_ticks: int = 9_507, index: int = 1) -> OrderRequest:
    return OrderRequest("ts-1", 0, -1, lots, 0, TimeInForce.IOC, 0, 1, index, 0, trigger_ticks=trigger_ticks)


@pytest.mark.parametrize(
    ("changes", "expected"),
    [
        ({"grid": OrderGrid(10, 5)}, (590, 9_505)),
        ({"grid": OrderGrid(1, 5), "wanted": STOP._replace(side=1), "free_lots": 0}, (599, 9_510)),
        ({"terms": StopTerms(lots_max=250, step_lots=100)}, (200, 9_507)),
        ({"free_lots": 300}, (300, 9_507)),
        ({"resting": order(trigger_ticks=9_508)}, (599, 9_507)),
        ({"resting": order(600, 9_000)}, (599, 9_507)),
        ({"resting": order()}, StopCause.NONE),
        ({"resting": order(trigger_ticks=9_508, index=0)}, StopCause.NONE),
        ({"resting": order(trigger_ticks=9_000)}, StopCause.TIGHTENED),
        ({"resting": order(300), "free_lots": 0}, StopCause.LOCKED),
        ({"resting": order(250), "terms": StopTerms(lots_max=250)}, StopCause.ABOVE_MAXIMUM),
        ({"resting": order(599, 9_900), "terms": StopTerms(value_quanta_min=599 * 9_600)}, StopCause.BELOW_MINIMUM),
        ({"resting": order(300), "grid": OrderGrid(1, is_stopped=True)}, StopCause.NOT_TRADED),
        ({"resting": order(600), "obstacle": StopCause.HALTED}, StopCause.HALTED),
        ({"obstacle": StopCause.IN_DOUBT}, StopCause.IN_DOUBT),
        ({"terms": None}, StopCause.UNSUPPORTED),
    ],
)
def test_the_due_order_or_the_reason_for_none(changes: dict, expected: object) -> None:
    policy = StopPolicy(is_recording=False)
    policy.placed(0, 0.0)
    verdict = policy.judge([replace(BARE, **changes)], 29.0)[0]
    assert (verdict.cause if verdict.order is None else (verdict.order.lots, verdict.order.trigger_ticks)) == expected
    assert not verdict.must_cancel


def test_an_oversized_order_without_a_successor_is_cancelled() -> None:
    situation = replace(BARE, resting=order(900), terms=StopTerms(lots_min=600))
    assert StopPolicy(is_recording=False).judge([situation], 0.0)[0].must_cancel


def test_refusals_cause_growing_pauses_and_one_warning() -> None:
    policy = StopPolicy(is_recording=False)
    attempts = {s: policy.refused(order(), "filter", s) for s in range(800) if policy.judge([BARE], s)[0].order}
    assert attempts == {0: True, 2: False, 10: False, 40: False, 160: False, 460: False, 760: False}


def test_a_failed_trial_is_repeated_every_2_s_and_costs_no_resting_order() -> None:
    policy = StopPolicy(is_recording=False)
    loosened = replace(BARE, resting=order(trigger_ticks=9_900))
    tried_s = []
    for now_s in range(9):
        verdict = policy.judge([loosened], now_s)[0]
        assert not verdict.must_cancel
        if verdict.order is not None:
            assert verdict.needs_trial
            tried_s.append(now_s)
            policy.refused(order(), "filter", now_s, is_trial=True)
    assert tried_s == [0, 2, 4, 6, 8]


def after_a_refused_successor() -> StopPolicy:
    policy = StopPolicy(is_recording=False)
    policy.judge([replace(BARE, resting=order(500, 9_900))], 0.0)
    policy.refused(order(), "filter", 1.0)
    return policy


def test_the_last_accepted_terms_return_at_once_and_then_stay() -> None:
    policy = after_a_refused_successor()
    verdict = policy.judge([BARE], 1.0)[0]
    assert (verdict.order.lots, verdict.order.trigger_ticks, verdict.needs_trial) == (500, 9_900, False)
    policy.accepted(order(500, 9_900))
    restored = replace(BARE, resting=order(500, 9_900))
    assert policy.judge([restored], 300.0)[0].cause is StopCause.REFUSED
    assert policy.judge([restored], 301.0)[0].order == STOP
    assert policy.judge([replace(restored, wanted=STOP._replace(trigger_ticks=9_600))], 3.0)[0].order is not None


def test_the_returning_order_never_exceeds_the_position() -> None:
    smaller = replace(BARE, wanted=STOP._replace(lots=300))
    assert after_a_refused_successor().judge([smaller], 1.0)[0].order.lots == 300


def test_terms_whose_trigger_was_passed_do_not_return() -> None:
    policy = after_a_refused_successor()
    policy.trigger_reached(0)
    assert policy.judge([BARE], 1.0)[0].cause is StopCause.REFUSED


def test_an_order_below_the_band_is_due_as_soon_as_the_price_allows_it() -> None:
    policy = StopPolicy(is_recording=False)
    for now_s in (0, 2, 10, 40, 160):
        policy.refused(order(), "filter", now_s)
    assert policy.judge([replace(BARE, floor_ticks=9_508)], 170.0)[0].cause is StopCause.PRICE_BAND
    assert policy.judge([replace(BARE, floor_ticks=9_507)], 171.0)[0].order == STOP


def test_unprotected_positions_get_half_of_the_order_limit_before_any_move() -> None:
    policy = StopPolicy(is_recording=False)
    terms = StopTerms(order_limits=(Limit(Counted.ORDERS, 10_000, 4),))
    waiting = {at: replace(BARE, wanted=STOP._replace(instrument=at), terms=terms) for at in range(4)}
    waiting[0] = replace(waiting[0], resting=order(trigger_ticks=9_000))
    placed_s = {}
    for now_s in range(30):
        for at, verdict in policy.judge(waiting.values(), now_s).items():
            if verdict.order is not None:
                policy.placed(at, now_s)
                placed_s[at] = now_s
                del waiting[at]
    assert placed_s == {1: 0, 2: 0, 3: 10, 0: 20}


def test_nothing_depends_on_the_time_on_a_recording() -> None:
    policy = StopPolicy(is_recording=True)
    policy.placed(0, 0.0)
    policy.refused(order(), "filter", 0.0)
    moved = replace(BARE, wanted=STOP._replace(trigger_ticks=9_600), resting=order())
    assert policy.judge([moved], 0.0)[0].order == moved.wanted
    assert policy.judge([BARE], 1e6)[0].cause is StopCause.REFUSED
