"""Cycles a second: right for slow cycles, and for clocks that differ."""

from __future__ import annotations

import math
import statistics
from bisect import bisect_right
from dataclasses import replace

import pytest

from core.model.records import CycleRecord, EventRow, Severity
from tests.support.tui.fixtures import FakeSession
from tui.trackers import WINDOW_MAX_S, History, RecentCycles
from tui.view import ViewBuilder

START_NS = 1_000_000_000_000


def records(count: int, wall_s: float, first: int = 1) -> list[CycleRecord]:
    """One cycle right after the other."""
    session = FakeSession(cycles=1)
    model = session.snapshot().cycles[0]
    return [
        replace(model, cycle=first + n, started_ns=START_NS + int(n * wall_s * 1e9), wall_ms=wall_s * 1e3)
        for n in range(count)
    ]


def rates(wall_s: float, *, clock_ahead_s: float = 0.0, seconds: float = 90.0, first: int = 1000) -> list[float]:
    """What a monitor shows, ten times a second, whose clock is ahead of the leader's."""
    made = records(int(seconds / wall_s), wall_s, first)
    ended_ns = [record.started_ns + record.wall_ms * 1e6 for record in made]
    recent, shown = RecentCycles(), []
    for tenth in range(int(seconds * 10)):
        now_ns = START_NS + tenth * 100_000_000
        known = made[: bisect_right(ended_ns, now_ns)]
        found, span_s = recent.of(known, now_ns + int(clock_ahead_s * 1e9))
        shown.append(len(found) / span_s)
    return shown[int(len(shown) / 3) :]


@pytest.mark.slow
@pytest.mark.parametrize("wall_s", [0.01, 0.056, 0.9, 2.2, 8.0])
def test_the_mean_rate_is_the_true_one(wall_s: float) -> None:
    assert statistics.mean(rates(wall_s)) == pytest.approx(1 / wall_s, rel=0.2)
    assert min(rates(wall_s)) > 0.0


@pytest.mark.slow
@pytest.mark.parametrize("clock_ahead_s", [-20.0, -6.0, 1.0, 20.0])
def test_the_clocks_may_differ(clock_ahead_s: float) -> None:
    assert rates(0.056, clock_ahead_s=clock_ahead_s) == pytest.approx(rates(0.056))


@pytest.mark.parametrize("count", [1, 2])
def test_the_first_slow_cycles_have_a_rate_while_the_next_one_runs(count: int) -> None:
    made = records(count, 8.0)
    recent = RecentCycles()
    recent.of(made, START_NS)
    found, span_s = recent.of(made, START_NS + int(7e9))
    assert len(found) / span_s == pytest.approx(1 / 8)


def test_a_swarm_that_stopped_has_no_rate() -> None:
    made, recent = records(100, 0.05, first=7), RecentCycles()
    recent.of(made, START_NS)
    found, span_s = recent.of(made, START_NS + int(4e9))
    assert 0.0 < len(found) / span_s < 10.0
    found, _ = recent.of(made, START_NS + int((WINDOW_MAX_S + 1) * 1e9))
    assert found == []


def test_a_young_session_is_not_as_old_as_the_window() -> None:
    found, span_s = RecentCycles().of(records(10, 0.1), START_NS)
    assert len(found) == 10
    assert math.isclose(span_s, 1.0)
    assert RecentCycles().of([], START_NS)[0] == []


SET_BACK_NS = 300 * 1_000_000_000


def test_the_clock_was_set_back_and_only_later_cycles_count() -> None:
    before = records(100, 0.1, first=7)
    later = [replace(each, cycle=each.cycle + 100, started_ns=each.started_ns - SET_BACK_NS) for each in before[:20]]
    found, span_s = RecentCycles().of(before + later, START_NS - SET_BACK_NS)
    assert [record.cycle for record in found] == list(range(126, 106, -1))
    assert len(found) / span_s < 10.0


def test_the_history_goes_on_where_the_clock_was_set_back() -> None:
    history, made = History(), records(20, 1.0)
    for second, record in enumerate(made):
        back_ns = SET_BACK_NS if second >= 10 else 0
        now_ns = record.started_ns + 1_000_000_000 - back_ns
        shown = history.update([replace(record, started_ns=record.started_ns - back_ns)], now_ns)
    assert [second.cycles for second in shown].count(1) >= 18


def test_a_late_backlog_counts_for_the_seconds_in_which_it_ran():
    history = History()
    made = records(60, 0.1)
    history.update(made[:15], START_NS + 1_500_000_000)
    history.update([], START_NS + 6_000_000_000)
    history.update(made[15:], START_NS + 6_200_000_000)
    assert [second.cycles for second in history.update([], START_NS + 7_000_000_000)] == [10] * 6 + [0]


def test_the_history_has_the_cycles_of_a_leader_whose_clock_is_behind():
    history = History()
    for record in records(80, 0.25):
        shown = history.update([record], record.started_ns + 300_300_000_000)
    assert [second.cycles for second in shown[-10:]] == [4] * 10


@pytest.mark.parametrize("label", ["profile", "averaged"])
def test_cycles_without_records_count_for_the_throughput_and_are_marked(label):
    made = records(120, 0.1)
    text = "cycles 61 to 90 ran under the profiler and are excluded from statistics"
    events = (EventRow(START_NS, Severity.INFO, "node 0", text),) if label == "profile" else ()
    snapshot = replace(FakeSession(cycles=1).snapshot(), events=events)
    builder = ViewBuilder()
    for done in range(60, 121, 10):
        now_ns = START_NS + done * 100_000_000
        known = tuple(each for each in made[:done] if not 61 <= each.cycle <= 90)
        view = builder.update(replace(snapshot, cycles=known, cycles_total=done, taken_ns=now_ns), now_ns)
        assert [second.cycles for second in view.seconds] == [10] * (done // 10)
        assert view.cycles_per_s == pytest.approx(10, abs=0.3)
    assert [(mark.second, mark.label) for mark in view.marks] == [(1_006, label)]


def test_the_lost_records_of_a_dead_leader_do_not_hide_the_pause():
    made = records(60, 0.1)
    later = [replace(each, leader=each.leader + 1, cycle=each.cycle - 15) for each in made[40:]]
    now_ns = START_NS + 6_000_000_000
    snapshot = replace(FakeSession(cycles=1).snapshot(), cycles=(*made[:20], *later), taken_ns=now_ns)
    assert [second.cycles for second in ViewBuilder().update(snapshot, now_ns).seconds] == [10, 10, 0, 0, 10, 10]
