"""What halving a stage is predicted to gain, for cycles in which lanes wait for each other in every known way."""

from __future__ import annotations

import random
from itertools import pairwise

import numpy as np
import pytest

from core.model.loop import Span
from core.model.messages import cycle_from_dict, cycle_to_dict
from core.observe.analysis.prediction.gains import span_gains, undecided_savings_ms
from core.observe.program import messages
from core.observe.program.cycles import CycleBuilder
from core.observe.program.replay import savings
from core.observe.recorder.cycle_table import columns_of, cycles_of
from core.timing.probe.agent.lanes import Link
from core.timing.probe.agent.spans import FAILED, LANE_UNIT, MAY_YIELD

NAMES = ("tick", "a", "b", "c")
SPANS = {k: messages.Span(k, name, "named", "timed") for k, name in enumerate(NAMES)}
OWN = 1
SHARED = 77
"""The id of a queue, pool or thread."""


class Recorded:
    """Builds what the probe would record. Times are in ms, and each event comes a nanosecond after the last."""

    def __init__(self, *, is_task=True):
        self._is_task = is_task
        self._calls = []
        self._links = []
        self._count = 0

    def _ns(self, time_ms):
        self._count += 1
        return round(time_ms * 1e6) + self._count

    def link(self, kind, lane, time_ms, subject=SHARED, size=0):
        self._links.append((kind, lane * LANE_UNIT, self._ns(time_ms), subject, size))

    def call(self, name, lane, start_ms, end_ms, flags=MAY_YIELD):
        self._calls.append((NAMES.index(name), -1, 1, self._ns(start_ms), self._ns(end_ms), lane * LANE_UNIT + flags))

    def task(self, name, lane, start_ms, end_ms, flags=MAY_YIELD):
        self.link(Link.TASK, lane, start_ms, OWN * LANE_UNIT)
        self.call(name, lane, start_ms, end_ms, flags)

    def thread(self, name, lane, start_ms, end_ms, cpu_ms=0):
        self.link(Link.THREAD, lane, start_ms, OWN * LANE_UNIT)
        self.call(name, lane, start_ms, end_ms)
        self.link(Link.ENDED, lane, end_ms, 0, cpu_ms * 1_000_000)

    def wait(self, kind, lane, start_ms, end_ms, size=0):
        self.link(Link.WAITS, lane, start_ms)
        self.link(kind, lane, end_ms, size=size)

    def records(self, wall_ms, count=1):
        wall_ns = self._ns(wall_ms)
        calls = np.array(self._calls, np.int64)
        calls[:, 4] = np.minimum(calls[:, 4], wall_ns)
        links = np.array(self._links, np.int64).reshape(-1, 5)
        cpu_ns = None if self._is_task else 0
        folded = np.zeros((0, 5), np.int64)
        cycle = messages.Cycle(
            1, 0, 0, wall_ns, 0, cpu_ns, None, False, calls[:, :5], folded, OWN * LANE_UNIT, calls[:, 5], links
        )
        builder = CycleBuilder(Span("tick"))
        for span in SPANS.values():
            builder.index_of(span)
        return [builder.build(cycle, SPANS, number)[0] for number in range(count)]

    def halved(self, wall_ms):
        """Return the cycle's time if each stage were halved, as text that begins with ≥ if that is only a bound."""
        gains = span_gains(self.records(wall_ms), {})
        halved = [gains[name].halved for name in NAMES[1:]]
        return " ".join(f"{'≥' if each.is_bound else ''}{wall_ms / each.cycle:.0f}" for each in halved)


def gathered():
    cycle = Recorded()
    cycle.task("a", 2, 0, 400)
    cycle.task("b", 3, 0, 360)
    cycle.call("c", OWN, 400, 500)
    return cycle


def test_concurrent_branches_take_the_longest_and_a_sequence_adds_up():
    assert gathered().halved(500) == "460 500 450"


def test_the_same_times_in_other_lanes_give_another_answer():
    cycle = Recorded()
    cycle.task("a", 2, 0, 400)
    cycle.task("b", 3, 0, 360)
    cycle.call("c", 2, 400, 500)
    assert cycle.halved(500) == "360 500 450"


def test_a_quorum_ends_with_the_branch_that_completes_it_and_a_cut_off_branch_is_a_bound():
    cycle = Recorded()
    cycle.task("a", 2, 0, 40)
    cycle.task("b", 3, 0, 100)
    cycle.task("c", 4, 0, 100.1, MAY_YIELD + FAILED)
    assert cycle.halved(100.1) == "100 50 ≥50"


def test_a_task_that_may_never_be_awaited_makes_the_gain_a_bound():
    cycle = Recorded()
    cycle.task("b", 2, 0, 90)
    cycle.call("a", OWN, 0, 100)
    assert cycle.halved(100) == "≥50 100 100"


def test_a_joined_thread_limits_the_gain_although_nobody_had_to_wait():
    cycle = Recorded(is_task=False)
    cycle.link(Link.HANDLE, 2, 0)
    cycle.thread("b", 2, 0, 90)
    cycle.call("a", OWN, 0, 100, flags=0)
    cycle.wait(Link.JOINED, OWN, 100, 100)
    assert cycle.halved(100) == "90 100 100"


def test_a_pools_next_job_goes_to_whichever_worker_is_free_first():
    cycle = Recorded()
    for name, lane, start_ms, end_ms in (("a", 2, 0, 100), ("b", 3, 0, 80), ("c", 4, 80, 180)):
        cycle.link(Link.TASK, lane, 0, OWN * LANE_UNIT)
        cycle.wait(Link.TOOK, lane, 0, start_ms)
        cycle.call(name, lane, start_ms, end_ms)
        cycle.link(Link.FREED, lane, end_ms)
    assert cycle.halved(180) == "150 140 130"


def test_a_queue_takes_its_slower_side():
    cycle = Recorded()
    for lane in (2, 3):
        cycle.link(Link.TASK, lane, 0, OWN * LANE_UNIT)
    for item in range(3):
        cycle.call("a", 2, 30 * item, 30 * item + 30)
        cycle.wait(Link.PUT, 2, 30 * item + 30, 30 * item + 30)
    for item in range(3):
        cycle.wait(Link.GOT, 3, 30 + 40 * item if item else 0, 30 + 40 * item)
        cycle.call("b", 3, 30 + 40 * item, 70 + 40 * item)
    assert cycle.halved(150) == "135 110 150"


def test_a_worker_outside_the_cycle_sets_the_pace_through_a_full_queue():
    cycle = Recorded(is_task=False)
    cycle.call("a", OWN, 0, 40, flags=0)
    cycle.link(Link.CALLED, 9, 100, NAMES.index("b"), 100_000_000)
    cycle.wait(Link.GOT, 9, 100, 100)
    cycle.wait(Link.PUT, OWN, 40, 100, size=1)
    assert cycle.halved(100) == "100 50 100"


def test_a_wait_for_something_unseen_makes_the_gain_a_bound():
    cycle = Recorded(is_task=False)
    cycle.call("a", OWN, 0, 40, flags=0)
    cycle.wait(Link.WOKEN, OWN, 40, 100)
    assert cycle.halved(100) == "≥80 100 100"


def test_a_wait_for_the_network_is_not_taken_for_a_wait_for_a_branch_that_ended_long_before():
    cycle = Recorded()
    cycle.task("b", 3, 0, 100)
    cycle.call("a", OWN, 0, 160)
    cycle.wait(Link.WOKEN, OWN, 0, 159.9)
    cycle.wait(Link.JOINED, OWN, 160, 160)
    assert cycle.halved(160) == "≥100 160 160"


def test_threads_that_take_turns_at_the_interpreter_add_up():
    cycle = Recorded(is_task=False)
    cycle.thread("a", 2, 0, 80, cpu_ms=40)
    cycle.thread("b", 3, 0, 100, cpu_ms=60)
    assert cycle.halved(100) == "80 70 100"


def test_a_stage_whose_gain_a_rate_limiter_would_absorb_has_a_bound():
    chance = random.Random(0)

    def gain(is_limited):
        records = []
        for _ in range(60):
            cycle = Recorded(is_task=False)
            work_ms = chance.gauss(40, 1)
            wall_ms = chance.gauss(100, 1) if is_limited else work_ms + chance.gauss(60, 1)
            cycle.thread("a", 2, 0, work_ms)
            cycle.thread("b", 3, 0, 10)
            records += cycle.records(wall_ms)
        return span_gains(records, {})["a"].halved

    assert (str(gain(is_limited=True)), str(gain(is_limited=False))) == ("≤1.25×", "1.25×")


def test_a_rate_limiter_at_the_start_absorbs_the_gain_of_the_cycle_before():
    chance = random.Random(0)
    works_ms = [chance.gauss(40, 1) for _ in range(60)]
    records = []
    for earlier_ms, work_ms in pairwise(works_ms):
        cycle = Recorded(is_task=False)
        wall_ms = 100 - earlier_ms + work_ms
        cycle.call("a", OWN, wall_ms - work_ms, wall_ms, flags=0)
        records += cycle.records(wall_ms)
    assert span_gains(records, {})["a"].halved.is_bound


def test_cycles_beyond_the_budget_repeat_the_last_replay_and_one_that_is_too_large_gets_a_bound(monkeypatch):
    monkeypatch.setattr(savings, "STEPS_MAX", 500)
    assert str(span_gains(gathered().records(500, count=20), {})["a"].halved) == "1.09×"
    monkeypatch.setattr(savings, "STEPS_MAX", 5)
    assert gathered().halved(500) == "≥300 ≥320 450"


def test_reading_ends_early_if_a_lane_takes_the_results_of_many_tasks_one_by_one(monkeypatch):
    def taken_in_turn(count):
        cycle = Recorded()
        for task in range(count):
            cycle.task("a", 2 + task, 0, 50 + 2 * task)
            cycle.call("b", OWN, 50.1 + 2 * task, 50.6 + 2 * task, flags=0)
        return cycle.records(50 + 2 * count)[0]

    flows = []
    read_flow = savings.read_flow
    monkeypatch.setattr(savings, "read_flow", lambda *arguments: flows.append(read_flow(*arguments)) or flows[-1])
    record = taken_in_turn(400)
    assert not flows
    assert np.allclose(record.savings_ms, undecided_savings_ms(record))
    taken_in_turn(20)
    assert len(flows) == 2


def test_the_savings_reach_a_monitor_and_a_recording_and_an_old_recording_gets_bounds():
    (record,) = gathered().records(500)
    columns = columns_of([record], record.tree)
    for copy in (cycle_from_dict(cycle_to_dict(record)), *cycles_of(columns, record.tree)):
        assert copy.savings_ms == pytest.approx(record.savings_ms, abs=1e-3)
    del columns["savings"]
    assert str(span_gains(cycles_of(columns, record.tree), {})["a"].halved) == "≤1.67×"
