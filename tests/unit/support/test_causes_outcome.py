from __future__ import annotations

import pytest

from core.model.traced_cycles import CycleCause, TracedCycle, Verdict
from tests.support.causes.evidence import MS
from tests.support.causes.outcome import Outcome, misjudged

STEADY_MS = [10.0] * 20 + [310.0]
SCATTERED_MS = [10.0, 200.0] * 10 + [310.0]
PLANTED = {
    "cause": "stopped",
    "function": None,
    "process": "venue",
    "start_ns": 0,
    "end_ns": 300 * MS,
    "stolen_ms": 0.0,
    "queued_ms": 0.0,
    "rival_queued_ms": 0.0,
}


def explained_as(cause: CycleCause) -> TracedCycle:
    return TracedCycle(21, 0, 310.0, 10.0, "node-0", {}, (), verdict=Verdict(cause, "venue", {cause: 300.0}))


RIGHT = Outcome(PLANTED, explained_as(CycleCause.STOPPED), STEADY_MS)
WRONG = Outcome(PLANTED, explained_as(CycleCause.NETWORK), STEADY_MS)
MISSED = Outcome(PLANTED, None, STEADY_MS)
LOST_IN_SCATTER = Outcome(PLANTED, None, SCATTERED_MS)
ALL_STOLEN = WRONG._replace(planted=PLANTED | {"stolen_ms": 300.0})


def test_a_run_without_stalls_fails():
    assert misjudged([]) == ["no stall was planted"]


@pytest.mark.parametrize("outcome", [WRONG, MISSED])
def test_one_bad_explanation_is_final(outcome):
    assert outcome.is_judged
    assert len(misjudged([RIGHT, RIGHT, outcome])) == 1


@pytest.mark.parametrize("outcome", [LOST_IN_SCATTER, ALL_STOLEN])
def test_the_load_excuses_a_stall_only_if_another_of_its_kind_was_judged(outcome):
    with pytest.warns(UserWarning, match="too busy"):
        assert misjudged([RIGHT, outcome]) == []
    of_another_kind = outcome._replace(planted=outcome.planted | {"cause": "disk"})
    (problem,) = misjudged([RIGHT, of_another_kind])
    assert "too busy" in problem
