"""A follower accepts the plan of a leader with the same strategy, and no other."""

from __future__ import annotations

import asyncio
from unittest.mock import Mock

import msgspec
import pytest
from msgspec.structs import replace

from core.model.proposals import BAR_DTYPE, PROPOSAL_DTYPE
from core.model.state.plan_messages import Claim, Poll, Stance, StepPlan
from core.model.state.remembered import digest_of
from core.model.state.signed_changes import TradingState
from core.model.stops import Distances
from core.model.verification import Verification
from core.node.plans.bases import RecentBases
from core.node.plans.numbers import numbers_of
from core.node.plans.own_plans import OwnPlans
from core.node.prices import RecordedPrices
from tests.support.state.desk import Desk

HOLD = "Targets(ones, sizes={}, rebalance=False, stop_loss={})"


class Pair:
    """A leader and a follower that have applied the same decisions, except those of the last close."""

    def __init__(self, folder, leaders: str, followers: str, closes, members: str = "") -> None:
        desks = []
        for name, answer in (("leader", leaders), ("follower", followers)):
            (folder / name).mkdir()
            desks.append(Desk(folder / name, answer, closes, members=members))
        self.leader, self.follower = desks
        self.step = len(closes) - 1
        for step in range(self.step):
            rows = self.follower.propose(step)
            for desk in desks:
                desk.decide(rows)
                desk.fill()
        state = self.follower.state
        self.leader.state.remembered = state.remembered
        self._prices = RecordedPrices(state, self.follower.trader, has_strategy=True)
        bases = RecentBases(state, self._prices, Mock(verification=Verification.PLANS))
        self.plans = OwnPlans(state, self.follower.trader, self._prices, bases, agreement=Mock(leads=lambda: False))

    def plan(self) -> StepPlan:
        rows = self.leader.propose(self.step)
        return StepPlan(
            step=self.step,
            index=self.leader.state.applied_index,
            rows=rows.tobytes(),
            bars=self._prices.all_bars(self.step).tobytes(),
            missed=(),
            numbers=numbers_of(self.leader.trader.computation.said),
            distances=self.leader.trader.logged_distances(rows),
            history_checksum=0,
            remembered=self.leader.trader.computation.remembered,
        )

    def accepts(self, plan: StepPlan) -> bool:
        comparison = asyncio.run(self.plans.compare(plan))
        return comparison is not None and comparison.is_same


def test_every_field_is_compared_with_one_call_of_the_strategy(tmp_path):
    pair = Pair(tmp_path, "ones", "ones", [[100, 50]])
    plan = pair.plan()
    changes = [{"step": 1}, {"index": 1}, {"missed": (9, 9, 9, 9)}, {"holds_entries": True}, {"own_limits": ()}]
    for field, table, dtype in (("rows", plan.proposals, PROPOSAL_DTYPE), ("bars", plan.bar_rows, BAR_DTYPE)):
        for name in dtype.names:
            changed = table.copy()
            changed[name][0] += 1
            changes.append({field: changed.tobytes()})
    assert [each for each in changes if pair.accepts(replace(plan, **each))] == []
    assert pair.accepts(plan)
    assert pair.follower.trader.strategies[0].steps == 1


def test_a_step_is_planned_from_the_named_entry_although_the_log_has_moved_on(tmp_path):
    answer = "Targets(ones, sizes=0.1 * market.cash / market.equity)"
    pair = Pair(tmp_path, answer, answer, [[100, 50]])
    plan = pair.plan()
    pair.follower.decide(plan.proposals[:1])
    pair.follower.fill()
    assert pair.accepts(plan)


@pytest.mark.parametrize(
    ("leaders", "followers", "closes", "is_accepted"),
    [
        pytest.param(HOLD.format(0.0999999, 0.05), HOLD.format(0.1, 0.05), [100], True, id="a lot less"),
        pytest.param(HOLD.format(0.0999, 0.05), HOLD.format(0.1, 0.05), [100], False, id="another size"),
        pytest.param(HOLD.format(0.1, 0.0500001), HOLD.format(0.1, 0.05), [100, 95], False, id="no stop"),
        pytest.param(HOLD.format(0.1, 0.05), HOLD.format(0.1, 0.0500001), [100, 95], False, id="a stop"),
        pytest.param("Weights(0.2000015 * ones)", "Weights(0.2 * ones)", [100, 90], False, id="a rebalance"),
        pytest.param("Weights(0.0500004 * ones)", "Weights(0.0500006 * ones)", [100], True, id="a weight"),
        pytest.param("1e-9 * ones", "0 * ones", [100], False, id="a sign"),
        pytest.param("1 / 0", "ones", [100], False, id="a failure"),
    ],
)
def test_last_digits_may_resize_an_order_but_decide_none(leaders, followers, closes, is_accepted, tmp_path):
    pair = Pair(tmp_path, leaders, followers, closes)
    plan = pair.plan()
    assert pair.accepts(plan) is is_accepted
    assert plan.rows != pair.follower.propose(pair.step).tobytes()


@pytest.mark.parametrize(("stop_loss", "is_accepted"), [(0.0500001, True), (0.06, False), ("np.nan", False)])
def test_the_distance_of_an_untouched_stop_is_compared(stop_loss, is_accepted, tmp_path):
    pair = Pair(tmp_path, HOLD.format(0.1, stop_loss), HOLD.format(0.1, 0.05), [100])
    plan = pair.plan()
    assert pair.accepts(plan) is is_accepted
    assert not pair.accepts(replace(plan, distances=(Distances(0.5),)))


def test_a_batch_must_name_the_strategys_own_limits_and_signs_them(tmp_path):
    plan = replace(Pair(tmp_path, "ones", "ones", [[100, 50]]).plan(), own_limits=(1,))
    claims = [Claim(kind=0, index=0, missed=(), own_limits=each) for each in (None, (), (1,))]
    assert [plan.contains(plan.proposals[:1], plan.bar_rows[:1], each) for each in claims] == [False, True, False]
    assert [plan.contains(plan.proposals, plan.bar_rows, each) for each in claims] == [False, False, True]
    assert len({each.terms for each in claims}) == 3


def test_a_batch_must_carry_its_plans_distances_and_signs_them(tmp_path):
    plan = Pair(tmp_path, HOLD.format(0.1, [0.05, 0.07]), "ones", [[100, 50]]).plan()
    distances = (Distances(0.07, within_bar=True),)
    claim = Claim(kind=0, index=0, missed=(), distances=distances)
    without = replace(claim, distances=())
    assert plan.contains(plan.proposals[1:], plan.bar_rows[1:], claim)
    assert not plan.contains(plan.proposals[1:], plan.bar_rows[1:], without)
    assert not plan.contains(plan.proposals, plan.bar_rows, without)
    assert claim.terms != without.terms


def test_a_reversal_may_be_cut_to_its_closing_part(tmp_path):
    answer = "Targets(ones * (-1) ** market.step, sizes=0.05, rebalance=False)"
    pair = Pair(tmp_path, answer, answer, [100, 100])
    pair.leader.state.trading = TradingState.REDUCING
    plan = pair.plan()
    assert plan.proposals["quantity"].tolist() == [500]
    assert pair.accepts(plan)


def test_a_poll_waits_for_the_leaders_request_instead_of_calling_the_strategy(tmp_path):
    pair = Pair(tmp_path, "ones", "ones", [100])
    plan = pair.plan()

    async def poll():
        stance = asyncio.create_task(pair.plans.stance_on(Poll(leaders=plan, own=replace(plan, missed=(9, 9)))))
        await asyncio.sleep(0)
        assert not pair.follower.trader.marks.any()
        await pair.plans.compare(plan)
        return await stance

    assert asyncio.run(poll()) == Stance(shares_leaders=True, shares_pollers=False, has_pollers_prices=True)


@pytest.mark.parametrize(
    ("leaders", "is_accepted"),
    [
        pytest.param("[0.7, close / 3 * (1 + 9e-6), 1, 0.0 * close]", True, id="last digits"),
        pytest.param("[0.7 + 1e-16, close / 3, 1, 0.0 * close]", True, id="the last digit of a kept float"),
        pytest.param("[0.7 + 1e-7, close / 3, 1, 0.0 * close]", False, id="a kept float"),
        pytest.param("[0.7, close / 3 * (1 + 2e-5), 1, 0.0 * close]", False, id="a new float"),
        pytest.param("[0.7, close / 3, 1, 1e-15 * close]", False, id="a sign"),
        pytest.param("[0.7, close / 3, 2, 0.0 * close]", False, id="an integer"),
        pytest.param("[0.7, close / 3, 1.0, 0.0 * close]", False, id="a type"),
        pytest.param("self.kept", False, id="no change"),
    ],
)
def test_remembered_floats_may_differ_in_their_last_digits(leaders, is_accepted, tmp_path):
    answer = "(close := market.closes[:, -1]) is None or setattr(self, 'kept', {}) or ones"
    followers = answer.format("[0.7, close / 3, 1, 0.0 * close]")
    pair = Pair(tmp_path, answer.format(leaders), followers, [100, 101], members="kept = remembered(None)")
    plan = pair.plan()
    assert pair.accepts(plan) is is_accepted
    assert not any(pair.accepts(replace(plan, remembered=other)) for other in (None, b"\x80", b"\xc1"))


def test_a_batch_with_an_order_must_carry_its_plans_values_and_signs_them(tmp_path):
    plan = Pair(
        tmp_path, "Targets([1, 0, 0], sizes=0.1)", "ones", [[100, 50, 20]], members="kept = remembered(1)"
    ).plan()
    without = Claim(kind=0, index=0, missed=())
    claim = replace(without, remembered_digest=digest_of(plan.remembered))
    rows = [(plan.proposals[at : at + 1], plan.bar_rows[at : at + 1]) for at in range(3)]
    assert [plan.contains(*each, claim) for each in rows] == [True, False, True]
    assert [plan.contains(*each, without) for each in rows] == [False, True, False]
    assert claim.terms != without.terms


def test_a_claim_is_decoded_with_its_plan(tmp_path):
    claim = Claim(kind=0, index=0, missed=(), plan=Pair(tmp_path, "ones", "ones", [100]).plan())
    assert msgspec.msgpack.decode(claim.encode(), type=Claim) == claim
