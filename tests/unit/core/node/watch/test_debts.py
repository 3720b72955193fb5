"""When a follower's record of the leader's debts calls for another leader."""

from __future__ import annotations

from collections.abc import Sequence
from typing import Any

import pytest

from core.model.state.order_messages import AuditResult
from core.node.watch.debts import CALM_CHECKS, LATE_CHECKS, Lapse, LeaderDebts

GRACE = 5
BOUND = GRACE + LATE_CHECKS


def check(
    debts: LeaderDebts, *, has_traded: bool = False, logged: int = 0, exits: Sequence[int] = (), **audit: Any
) -> Lapse | None:
    debts.begin_check(has_traded=has_traded, awaits_appointment=False, grace=GRACE)
    return debts.audited(AuditResult(**{"is_ready": True} | audit), last_report=logged, exits=exits, grace=GRACE)


def checks_until_lapse(debts: LeaderDebts, **facts: Any) -> int | None:
    return next((count for count in range(1, 200) if check(debts, **facts)), None)


@pytest.mark.parametrize(
    ("facts", "lapse"),
    [
        ({"missing": ["a"]}, Lapse.ORDERS),
        ({"last_report": 1}, Lapse.REPORTS),
        ({"exits": [0]}, Lapse.EXITS),
        ({"due_stops": [0]}, Lapse.STOPS),
    ],
)
def test_other_work_excuses_no_debt_and_the_verdict_is_repeated(facts: dict[str, Any], lapse: Lapse) -> None:
    debts = LeaderDebts()
    assert checks_until_lapse(debts, has_traded=True, working=[1], attempted=[1], **facts) == BOUND
    assert check(debts, **facts) is lapse
    assert check(debts) is None


@pytest.mark.parametrize(
    "facts",
    [
        {"exits": [0], "is_ready": False},
        {"exits": [0], "attempted": [0]},
        {"exits": [0], "working": [0], "has_traded": True},
        {"missing": ["a"], "last_report": 1, "working": [1]},
    ],
)
def test_an_obstructed_leader_stays(facts: dict[str, Any]) -> None:
    assert checks_until_lapse(LeaderDebts(), **facts) is None


def test_an_order_in_the_instrument_of_an_exit_stops_its_clock_without_resetting_it() -> None:
    debts = LeaderDebts()
    for _ in range(BOUND - 1):
        assert check(debts, exits=[0]) is None
        assert check(debts, exits=[0], working=[0], has_traded=True) is None
    assert check(debts, exits=[0]) is Lapse.EXITS


def test_reports_may_lag_but_not_trickle() -> None:
    debts = LeaderDebts()
    assert not any(check(debts, last_report=100 * (at + 3), logged=100 * at) for at in range(100))
    debts = LeaderDebts()
    assert any(check(debts, last_report=100, logged=at) for at in range(BOUND))


@pytest.mark.parametrize(("good_checks", "is_replaced"), [(1, True), (30, False)])
def test_lateness_adds_up_unless_it_is_rare(good_checks: int, is_replaced: bool) -> None:
    debts = LeaderDebts()
    found = []
    for name in "abcd":
        found += [check(debts, missing=[name]) for _ in range(GRACE + 2)]
        found += [check(debts, has_traded=True) for _ in range(good_checks)]
    assert any(found) is is_replaced


def test_the_grace_doubles_only_after_an_honest_leader_failed_and_only_for_that_duty() -> None:
    debts = LeaderDebts()
    for leader in (0, 0, 0, 1):
        assert checks_until_lapse(debts, missing=["a"]) == BOUND
        debts.replaced(leader, faults=1)
    assert checks_until_lapse(debts, missing=["a"]) == BOUND + GRACE
    assert checks_until_lapse(debts, exits=[0]) == BOUND
    for _ in range(CALM_CHECKS):
        check(debts, has_traded=True)
    assert checks_until_lapse(debts, missing=["a"]) == BOUND
