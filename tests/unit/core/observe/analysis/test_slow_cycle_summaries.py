"""The summary of the slowest cycles, the waiting in stages, and why a cycle has no trace."""

from __future__ import annotations

from dataclasses import replace

import pytest

from core.model.traced_cycles import PROGRAM, CycleCause, Segment, StageCall, TracedCycle, Verdict
from core.observe.analysis.slow_cycles import stage_times, tail, untraced_sentence
from tests.support.program import FakeProgram, steady
from tui.widgets.waiting import WaitingTracker

GC, DISK, WORK = CycleCause.GARBAGE_COLLECTION, CycleCause.DISK, CycleCause.COMPUTING
MS = 1_000_000


def traced(cycle: int, ms: int, cause: CycleCause = WORK, skipped: int = 0) -> TracedCycle:
    """Return a cycle of one stage and one cause, which is slow if it takes over 10 ms."""
    verdict = Verdict(cause, PROGRAM, {cause: ms - 10}) if ms > 10 else None
    path, stages = (Segment(0, ms * MS, cause, PROGRAM),), (StageCall("stage", 1, 0, ms * MS),)
    return TracedCycle(cycle, cycle, ms, 10, PROGRAM, {cause: ms}, path, (), stages, verdict, skipped=skipped)


def snapshot_of(count: int, times_ms: dict[int, int], *traces: TracedCycle):
    snapshot = FakeProgram(steady(10), period_s=0.1).advance(count).snapshot()
    cycles = tuple(replace(each, wall_ms=times_ms.get(each.cycle, 10)) for each in snapshot.cycles)
    return replace(snapshot, cycles=cycles, traced=traces)


def test_the_tail_sums_up_exactly_the_cycles_that_it_names():
    times_ms = {5: 80, 50: 40, 90: 35}
    traces = [traced(5, 80, GC), traced(50, 40, DISK), traced(90, 35, DISK), traced(200, 10)]
    assert tail(snapshot_of(200, times_ms, *traces)) == ("Slowest 1 %", [(GC, 0.7), (DISK, 0.3)])
    assert tail(snapshot_of(200, times_ms, *traces[1:])) == ("Slowest 1 % (1 of 2 traced)", [(DISK, 1.0)])
    assert tail(snapshot_of(95, times_ms, *traces[1:3])) == ("Last 2 slow cycles", [(DISK, 1.0)])
    assert tail(snapshot_of(200, {}, traces[-1])) is None


@pytest.mark.parametrize(
    ("cycle", "skipped", "reason"),
    [(20, 0, "was not slow"), (30, 0, "not kept"), (30, 1, "were skipped"), (199, 0, "not arrived"), (1, 0, "compare")],
)
def test_a_cycle_without_a_trace_has_a_reason(cycle, skipped, reason):
    snapshot = snapshot_of(200, {30: 90, 199: 90}, traced(40, 90, skipped=skipped))
    assert reason in untraced_sentence(snapshot.cycles[cycle - 1], snapshot)


def test_a_callers_own_time_excludes_the_waiting_of_its_callee():
    path = (Segment(0, 2 * MS, WORK, "node-0"), Segment(2 * MS, 10 * MS, WORK, "node-1"))
    stages = (StageCall("outer", 1, 0, 9 * MS), StageCall("inner", 2, 2 * MS, 9 * MS))
    cycle = TracedCycle(1, 0, 10, 10, "node-0", {WORK: 10}, path, (), stages)
    assert stage_times(cycle) == {"outer": (9 * MS, 7 * MS), "inner": (7 * MS, 7 * MS), "untimed": (MS, MS)}
    assert stage_times(cycle, is_own_time=True)["outer"] == (2 * MS, 0)


def test_a_sampled_usual_cycle_stands_for_those_that_were_not_traced():
    snapshot = snapshot_of(101, {}, traced(1, 10), traced(50, 1_000, DISK), traced(101, 10))
    assert WaitingTracker().shares(snapshot) == {"stage": 0.5}


def test_a_stage_that_only_computes_does_not_wait_on_a_busy_machine():
    path = (
        Segment(0, 3 * MS, WORK, "node-0"),
        Segment(3 * MS, 5 * MS, CycleCause.CPU_QUEUE, "node-0"),
        Segment(5 * MS, 10 * MS, CycleCause.CPU_QUEUE, "node-1"),
    )
    stages = (StageCall("strategy", 1, 4 * MS, 5 * MS), StageCall("vote", 1, 5 * MS, 10 * MS))
    times = stage_times(TracedCycle(1, 0, 10, 10, "node-0", {}, path, (), stages))
    assert times["strategy"] == (MS, 0)
    assert times["vote"] == (5 * MS, 5 * MS)
