"""When an undecided step costs the leader its office."""

from __future__ import annotations

from dataclasses import replace
from types import SimpleNamespace
from unittest.mock import Mock

import pytest

from core.model.toggles import DtwKernel
from core.node.watch.debts import LATE_CHECKS
from core.node.watch.obstacles import ObstacleFinder, Obstacles
from core.node.watch.step_watch import StepWatch
from core.node.watch.steps import OVERLOAD_FACTOR, StepDebt, Workload
from core.session.settings import Settings
from tests.support.node_context import node_context
from tests.support.state.generations import Log

GRACE = 5
BOUND = GRACE + LATE_CHECKS
CLEAR = Obstacles(is_interrupted=False, is_overloaded=False, stalled_s=0.0)
NO_FITS = Mock(excuses_leader=lambda: False)


def checks_until_overdue(debt: StepDebt, decides_every: int = 1_000, *, is_overloaded: bool = False) -> int | None:
    """Close one bar per check."""
    for step in range(1, 300):
        if debt.check(step, GRACE, is_overloaded=is_overloaded):
            return step
        if step % decides_every == 0:
            debt.decided(step)
    return None


@pytest.mark.parametrize(("decides_every", "checks"), [(1, None), (2, BOUND), (4, BOUND), (1_000, BOUND)])
def test_a_later_bar_does_not_pay_for_a_skipped_one(decides_every, checks):
    assert checks_until_overdue(StepDebt(), decides_every) == checks


def test_an_overloaded_machine_may_skip_bars_but_not_stop():
    assert checks_until_overdue(StepDebt(), 60, is_overloaded=True) is None
    assert checks_until_overdue(StepDebt(), is_overloaded=True) == OVERLOAD_FACTOR * BOUND


def test_slow_cycles_do_not_add_up():
    debt = StepDebt()
    for step in range(5):
        assert not any(debt.check(step, GRACE) for _ in range(BOUND - 1))
        debt.decided(step)


def test_the_grace_doubles_once_an_honest_leader_was_overdue():
    debt = StepDebt()
    for leader in range(2):
        assert checks_until_overdue(debt) == BOUND
        debt.replaced(leader, faults=1)
    assert checks_until_overdue(debt) == BOUND + GRACE


@pytest.mark.parametrize("excuse", ["none", "interruption", "venue", "condition"])
def test_deciding_some_instruments_pays_nothing(excuse):
    log = Log()
    log.appoint()
    parts = Mock(condition=Mock(is_confirmed=excuse != "condition"))
    no_allowance = Mock(allowance_s=Mock(return_value=0.0))
    watch = StepWatch(node_context(state=log.state), parts, workload=no_allowance, failed_calls=no_allowance)
    obstacles = CLEAR._replace(is_interrupted=excuse == "interruption")
    for _ in range(BOUND):
        log.apply(log.decisions(0))
        watch.follow_log()
        is_overdue = watch.check(GRACE, obstacles, awaits_venue=excuse == "venue")
    assert is_overdue == (excuse == "none")


def test_slow_work_lengthens_the_grace():
    state = Log().state
    state.toggles = replace(state.toggles, dtw_kernel=DtwKernel.PYTHON)

    def allowance_s(step=0, patterns=0, *, is_first=False, **settings):
        analysis = SimpleNamespace(matched_patterns=patterns, strategies=["own"])
        return Workload(Settings(**settings), analysis).allowance_s(state, step, is_first=is_first)

    assert allowance_s() == 30 + Settings().gateway_drain_s
    state.live_bars = Mock()
    assert allowance_s() == 0
    assert allowance_s(pace="0.01/s") == 100
    assert allowance_s(is_first=True) == 120
    assert allowance_s(step=1_000) == 10
    assert allowance_s(patterns=100_000) > 60


@pytest.mark.parametrize(("connected", "is_interrupted"), [({2}, False), ({1}, True)])
def test_the_link_to_the_leader_is_no_obstacle(connected, is_interrupted):
    finder = ObstacleFinder(
        node_context(state=Log().state),
        loop=Mock(may_trade=True),
        fits=NO_FITS,
        endpoint=Mock(connected=connected.__contains__),
    )
    assert finder.check(leader=1, interval_s=1.0).is_interrupted == is_interrupted


def test_a_failover_and_waits_for_a_processor_are_obstacles(monkeypatch):
    monkeypatch.setattr("core.node.watch.obstacles.time", Mock(monotonic=lambda: 0.0))
    monkeypatch.setattr("core.node.watch.obstacles.ProcessorClock.lap", lambda self: (1.0, 200.0))
    log = Log()
    finder = ObstacleFinder(
        node_context(state=log.state),
        loop=Mock(may_trade=True),
        fits=NO_FITS,
        endpoint=Mock(connected=lambda peer: True),
    )
    log.appoint()
    assert finder.check(1, 1.0) == Obstacles(is_interrupted=True, is_overloaded=True, stalled_s=0.2)
    assert not finder.check(1, 1.0).is_interrupted
