"""Whatever a Byzantine leader does, the exchange receives the strategy's orders, once each, in time, and no others.

The leader changes, drops, repeats, reorders or delays its signals, plans, requests, entries, votes and messages to the
gateway (`tests/support/agreement/liar.py`). The fields come from the records' types, so a new field needs no new test.
Each of its hourly bars has an entry, a hold and an exit. It keeps up a trick that held up an order, and gets its office
back once no order is outstanding. A seed fails if:

- the exchange receives an order that the strategy did not ask for, or two for one instrument and bar;
- an exit takes more than a minute, or an entry is more than one bar late;
- an honest node checks only the limits, or a process crashes.

The full tier removes the check of duplicates, the debt of a step and the comparison of plans in turn, and requires a
seed to fail.
"""

from __future__ import annotations

import pytest

from core.node.optimistic.vote_gate import VoteGate
from core.node.plans.check import PlanCheck, Verdict
from core.node.watch.step_watch import StepWatch
from core.orders.gateway.sending.sent_steps import SentSteps
from tests.support.agreement.lying_run import FALSE_VALUES, Scenario, find_violations
from tests.support.agreement.script import LATE_EXIT, TWICE, UNASKED
from tests.support.virtual.stand_ins import virtual_machine

SOAK_SEEDS = 200
SEARCHED_SEEDS = 40


@pytest.mark.virtual
@pytest.mark.parametrize("scenario", [Scenario(0), Scenario(1), Scenario(2)], ids=str)
@pytest.mark.ci_cases("0-one-round-targets-signal")
@pytest.mark.events_max(100_000, "some tricks end only at a deadline")
def test_the_exchange_receives_the_orders_of_the_strategy(scenario, tmp_path, monkeypatch):
    assert find_violations(scenario, tmp_path, monkeypatch) == []


@pytest.mark.prove
@pytest.mark.parametrize("scenario", [Scenario(seed) for seed in range(SOAK_SEEDS)], ids=str)
def test_many_seeds(scenario, tmp_path, monkeypatch):
    with virtual_machine(scenario.seed + 1, has_quic=False):
        assert find_violations(scenario, tmp_path, monkeypatch) == []


def allow_duplicates(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(VoteGate, "may_follow", lambda *args: True)
    patch.setattr(SentSteps, "denials", lambda *args: {})


def forgive_undecided_steps(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(StepWatch, "check", lambda *args, **keywords: False)


def sign_any_plan(patch: pytest.MonkeyPatch) -> None:
    async def sign(*args):
        return Verdict.SIGN

    patch.setattr(PlanCheck, "check", sign)


def sign_any_values(patch: pytest.MonkeyPatch) -> None:
    patch.setattr("core.node.plans.own_plans.remembers_alike", lambda *args: True)


HARMS = {
    allow_duplicates: TWICE,
    forgive_undecided_steps: LATE_EXIT,
    sign_any_plan: UNASKED,
    sign_any_values: FALSE_VALUES,
}


@pytest.mark.full
@pytest.mark.timeout(1_200)
@pytest.mark.parametrize("remove_safeguard", HARMS)
def test_a_seed_fails_without_each_safeguard(remove_safeguard, tmp_path_factory):
    def does_harm(seed: int) -> bool:
        with pytest.MonkeyPatch.context() as patch, virtual_machine(seed + 1, has_quic=False):
            remove_safeguard(patch)
            violations = find_violations(Scenario(seed), tmp_path_factory.mktemp("seed"), patch)
        print(f"seed {seed}: {violations}")
        return any(HARMS[remove_safeguard] in each for each in violations)

    assert any(map(does_harm, range(SEARCHED_SEEDS)))
