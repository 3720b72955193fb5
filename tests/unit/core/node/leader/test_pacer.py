"""A pace is kept without a burst, and lateness is not forgotten while the leader stays behind."""

import pytest

from core.node.leader.pacer import Pacer


def run(pacer, now_s, cycles_s):
    """Return the start and the lateness of cycles that take these times."""
    starts_s, late_s = [], []
    for cycle_s in cycles_s:
        starts_s.append(max(now_s, pacer.due_s))
        late_s.append(pacer.start_cycle(now_s, starts_s[-1]))
        now_s = starts_s[-1] + cycle_s
    return starts_s, late_s


def test_a_slow_cycle_is_made_up_for():
    starts_s, late_s = run(Pacer(0.25), 100.0, [0.0, 0.625, 0.0, 0.0, 0.0])
    assert starts_s == [100.0, 100.25, 100.875, 100.875, 101.0]
    assert late_s == [0.0, 0.0, 0.375, 0.125, 0.0]


def test_lateness_adds_up_until_the_leader_has_time_to_spare():
    _, late_s = run(Pacer(0.25), 100.0, [1.0] * 40 + [0.0] * 7)
    assert late_s[40] == pytest.approx(30.0)
    assert late_s[-1] == 0.0


def test_a_pause_in_trading_makes_no_cycle_late():
    pacer = Pacer(0.25)
    run(pacer, 100.0, [1.0] * 4)
    pacer.pause()
    assert run(pacer, 200.0, [0.0, 0.0]) == ([200.0, 200.25], [0.0, 0.0])
