"""The stages and tiers into which the tests are divided."""

from __future__ import annotations

import re
import subprocess
import sys
from types import SimpleNamespace

import pytest

from tests.support.paths import REPOSITORY
from tests.support.tiers import FULL_VARIABLE, sized
from tests.support.tiers.placement import Stage, is_in_short_tier, may_hold, stage_of, unknown_names
from tests.support.tiers.plugin import COLLECTED
from tests.support.virtual.plugin import EVENTS_MAX, check_events

FILE = "tests/integration/test_example.py"
VIRTUAL = pytest.mark.virtual
SWARM = pytest.mark.swarm


@pytest.fixture(autouse=True)
def _short_tier(monkeypatch):
    monkeypatch.delenv(FULL_VARIABLE, raising=False)


def case_with(*markers):
    """Return what the rules read of the case `test_example[raft]`."""
    return SimpleNamespace(
        nodeid=f"{FILE}::test_example[raft]",
        name="test_example[raft]",
        originalname="test_example",
        parent=SimpleNamespace(nodeid=FILE),
        config=SimpleNamespace(getoption={"--real-processes": False, "--seed": 0}.get),
        get_closest_marker={marker.name: marker for marker in markers}.get,
        user_properties=[],
    )


def test_every_test_that_ci_names_exists_and_is_collected_by_its_stage(pytestconfig, monkeypatch):
    if COLLECTED not in pytestconfig.stash or pytestconfig.args_source is pytest.Config.ArgsSource.ARGS:
        pytest.skip("only `make test` collects every test")
    every_test = pytestconfig.stash[COLLECTED]
    assert unknown_names(every_test) == []
    for test in filter(is_in_short_tier, every_test):
        assert may_hold(test.nodeid.partition("::")[0], stage_of(test)), test.nodeid
    monkeypatch.setenv(FULL_VARIABLE, "1")
    for test in every_test:
        assert may_hold(test.nodeid.partition("::")[0], stage_of(test)), test.nodeid


def test_ci_runs_only_the_named_cases_and_notices_an_unknown_name():
    assert is_in_short_tier(case_with(pytest.mark.ci_cases("raft")))
    other = case_with(pytest.mark.ci_cases("bft"))
    assert not is_in_short_tier(other)
    assert f"{FILE}::test_example[bft]" in unknown_names([other])


def test_a_swarm_that_is_not_listed_is_real_only_in_the_full_tier(monkeypatch):
    either = case_with(SWARM, VIRTUAL, pytest.mark.real)
    assert not is_in_short_tier(case_with(SWARM))
    assert is_in_short_tier(either)
    assert (stage_of(either), sized(5, full=50)) == (Stage.VIRTUAL, 5)
    monkeypatch.setenv(FULL_VARIABLE, "1")
    assert (stage_of(either), sized(5, full=50)) == (Stage.SWARMS, 50)


def test_too_many_events_fail_a_test_that_has_no_exception():
    check_events(case_with(VIRTUAL), EVENTS_MAX)
    check_events(case_with(VIRTUAL, pytest.mark.events_max(2 * EVENTS_MAX, "a reason")), 2 * EVENTS_MAX)
    with pytest.raises(pytest.fail.Exception, match="events, and CI allows it"):
        check_events(case_with(VIRTUAL), EVENTS_MAX + 1)


@pytest.mark.parametrize(("code", "outcome"), [(0, "passed"), (3, "FAILED")])
def test_a_stage_over_its_budget_keeps_its_commands_exit_code(code, outcome):
    command = [sys.executable, "-c", f"sum(range(3_000_000)); raise SystemExit({code})"]
    stage = [sys.executable, REPOSITORY / ".ci/stage", "--budget", "0", "example", *command]
    done = subprocess.run(stage, capture_output=True, encoding="utf-8")
    assert done.returncode == code
    assert re.match(f"Stage example {outcome} .* OVER its budget of 0 min", done.stdout)
