"""Slowdowns are named with their stage and figures, and their look-alikes are not."""

import math
from dataclasses import replace

import numpy as np
import pytest

from core.model.loop import Span, SpanTree
from core.model.records import program_cycle
from core.observe.program.cycles import toggles_of
from core.observe.program.slowdowns.growth import Growth, computes_more, may_be_machine
from core.observe.program.slowdowns.history import BLOCKS_MAX, Sum
from core.observe.program.slowdowns.stages import SlowdownWatch
from tests.support.profiling.simulated_run import SimulatedRun, ramp, step
from tests.support.tiers import sized

pytestmark = [pytest.mark.slow, pytest.mark.filterwarnings("error::RuntimeWarning")]


def every(period, heavy, idle_ms=0.0):
    return lambda at: heavy(at) if round(at * 400) % period == 0 else idle_ms


SLOWING = {
    "a computing ramp": ("score", SimulatedRun(score_ms=ramp(2, 60))),
    "a computing step": ("score", SimulatedRun(score_ms=step(3, 6))),
    "the only computing": ("score", SimulatedRun(score_ms=ramp(3, 9), signals_ms=ramp(0, 0))),
    "a gentle waiting ramp": ("fetch", SimulatedRun(fetch_ms=ramp(10, 20))),
    "an early step": ("fetch", SimulatedRun(fetch_ms=step(5, 100, 0.25), pause_ms=0)),
    "a late step": ("fetch", SimulatedRun(fetch_ms=step(5, 25, 0.88))),
    "a few very slow cycles": ("fetch", SimulatedRun(fetch_ms=step(5, 500, 0.97))),
    "a caller's own lines": ("signals", SimulatedRun(signals_ms=ramp(2, 12))),
    "much noise": ("fetch", SimulatedRun(fetch_ms=ramp(5, 30), noise=0.6)),
    "a slow start": ("score", SimulatedRun(score_ms=lambda at: 200 if at < 0.1 else 2 + 15 * at)),
    "a busy machine": ("score", SimulatedRun(score_ms=ramp(3, 20), rivals=ramp(3, 3))),
    "a machine that gets busy": ("score", SimulatedRun(score_ms=ramp(3, 20), rivals=step(0, 3))),
    "a worker on a busy machine": (
        "score",
        SimulatedRun(score_ms=ramp(3, 30), rivals=step(0, 3), computes_in_worker=True),
    ),
    "a rare stage": ("score", SimulatedRun(score_ms=every(30, ramp(20, 120)))),
    "a mostly idle stage": ("score", SimulatedRun(score_ms=every(30, ramp(20, 120), 0.002))),
    "growing spikes": ("score", SimulatedRun(score_ms=every(10, ramp(10, 120), 1.0))),
    "twenty hourly cycles": ("fetch", SimulatedRun(fetch_ms=ramp(50, 300), cycles=20, pause_ms=3.6e6)),
    "a ramp that is found late": ("score", SimulatedRun(score_ms=lambda at: 20 * at**4, score_timed=(0.4, 1))),
    "the caller of a late stage": ("signals", SimulatedRun(signals_ms=ramp(2, 20), score_timed=(0.3, 1))),
    "a stage that is removed": ("signals", SimulatedRun(score_ms=ramp(1, 20), score_timed=(0, 0.5))),
}
STEADY = {
    "plain": SimulatedRun(),
    "noisy": SimulatedRun(noise=1.0),
    "few noisy cycles": SimulatedRun(noise=0.4, cycles=25, pause_ms=1_000),
    "a window fills": SimulatedRun(score_ms=lambda at: 10 * min(at / 0.2, 1)),
    "signals begin": SimulatedRun(score_ms=step(0.01, 10, 0.1)),
    "a cache warms": SimulatedRun(score_ms=step(30, 3, 0.3)),
    "sawtooth": SimulatedRun(fetch_ms=lambda at: 2 + 20 * (2.99 * at % 1)),
    "waves": SimulatedRun(fetch_ms=lambda at: 12 + 10 * math.sin(14.5 * at)),
    "rare heavy cycles": SimulatedRun(score_ms=every(100, ramp(500, 500), 1.0)),
    "four candles": SimulatedRun(score_ms=every(100, ramp(200, 200), 0.002)),
    "an episode": SimulatedRun(fetch_ms=lambda at: 50 if 0.5 < at < 0.8 else 5),
    "a final stall": SimulatedRun(fetch_ms=step(5, 5_000, 0.997)),
    "rivals come": SimulatedRun(rivals=step(0, 6), processor=step(1, 1.7)),
    "rivals go": SimulatedRun(rivals=step(6, 0)),
    "rivals of a worker": SimulatedRun(rivals=ramp(0, 6), computes_in_worker=True),
    "a lower clock": SimulatedRun(processor=step(1, 1.9)),
    "a warm-up and a lower clock": SimulatedRun(score_ms=step(1, 10, 0.1), processor=step(1, 1.7)),
    "suspended": SimulatedRun(suspended=step(0, 0.7)),
    "a stage is found": SimulatedRun(score_ms=ramp(20, 20), score_timed=(0.5, 1)),
    "a stage is removed": SimulatedRun(score_ms=ramp(20, 20), score_timed=(0, 0.5)),
    "a switch": SimulatedRun(score_ms=step(3, 30), toggles=lambda at: toggles_of(at >= 0.5)),
    "negligible": SimulatedRun(score_ms=ramp(0.01, 0.2)),
}


@pytest.mark.parametrize("name", SLOWING)
def test_only_the_stage_that_grew_is_named(name):
    stage, run = SLOWING[name]
    for seed in range(sized(1, full=3)):
        assert [each.stage for each in replace(run, seed=seed).slowdowns()] == [stage]


@pytest.mark.parametrize("name", STEADY)
def test_a_steady_run_has_no_slowdown(name):
    for seed in range(sized(1, full=3)):
        assert replace(STEADY[name], seed=seed).slowdowns() == ()


@pytest.mark.parametrize(("last_mb", "memory_grew"), [(90, True), (50.3, False)])
def test_the_figures_are_those_of_the_named_cycles(last_mb, memory_grew):
    run = SimulatedRun(score_ms=ramp(2, 62), memory_mb=ramp(50, last_mb), noise=0.0)
    (found,) = run.slowdowns()
    assert found.before_cycle < 40 < 380 < found.after_cycle
    assert found.before_ms == pytest.approx(run.score_ms(found.before_cycle / 400), abs=0.1)
    assert found.after_ms == pytest.approx(run.score_ms(found.after_cycle / 400), abs=0.1)
    assert found.memory_after_bytes == pytest.approx(1e6 * run.memory_mb(found.after_cycle / 400), rel=0.01)
    assert found.memory_grew is memory_grew


def test_the_times_on_a_busy_machine_are_the_measured_ones():
    (found,) = SimulatedRun(score_ms=step(3, 30), rivals=ramp(3, 3), cycles=2_000).slowdowns()
    assert (found.before_ms, found.after_ms) == pytest.approx((4 * 3, 4 * 30), rel=0.15)
    assert (found.cpu_queue_before_ms, found.cpu_queue_after_ms) == pytest.approx((3 * 5, 3 * 32), rel=0.15)


@pytest.mark.parametrize(
    ("name", "stage"),
    [("rivals come", "score"), ("rivals of a worker", "score"), ("suspended", "fetch"), ("plain", None)],
)
def test_growth_that_the_machine_may_explain_is_kept_as_unclear(name, stage):
    watch = SlowdownWatch()
    STEADY[name].slowdowns(watch)
    assert (watch.unclear and watch.unclear.stage) == stage


def test_a_stage_is_not_named_if_only_its_estimated_time_grew():
    levels = np.zeros((2, len(Sum)))
    levels[:, [Sum.OWN_MS, Sum.OWN_WALL_MS, Sum.CPU_MS]] = [[5, 11, 1], [9, 13.5, 5]]
    growth = Growth(*levels, stopped_share=0.0)
    assert may_be_machine(growth)
    assert not computes_more(growth)


def test_two_stages_that_grow_are_both_named():
    found = SimulatedRun(fetch_ms=ramp(5, 20), score_ms=step(3, 30)).slowdowns()
    assert [each.stage for each in found] == ["score", "fetch"]


@pytest.mark.parametrize(("other_ms", "expected"), [(ramp(2, 2), "first"), (ramp(2, 20), "helper")])
def test_a_shared_helper_is_blamed_only_if_it_slows_all_its_callers(other_ms, expected):
    tree = SpanTree((Span("step"), *(Span(name, "step") for name in ("helper", "first", "second"))))
    watch = SlowdownWatch()
    for cycle in range(1, 101):
        calls_ms = [ramp(2, 20)(cycle / 100), other_ms(cycle / 100)]
        ms = sum(calls_ms)
        arrays = map(np.array, ([1, 2, 1, 1], [ms + 5, ms, calls_ms[0] + 5, calls_ms[1]], [0, ms, 5, 0], [0.0] * 4))
        watch.add(program_cycle(tree, cycle, cycle * 10**9, ms + 5, 0.0, toggles_of(0), *arrays))
    assert [each.stage for each in watch.slowdowns(tree, {"helper"})] == [expected]


def test_a_function_that_was_too_small_to_be_timed_gets_an_upper_bound():
    (found,) = SimulatedRun(score_ms=step(0.001, 20), score_timed=(0.53, 1), noise=0.0).slowdowns()
    assert (found.stage, found.is_before_a_bound) == ("score", True)
    assert (found.before_ms, found.after_ms) == pytest.approx((2.001, 20))


def test_a_step_on_the_first_day_is_still_known_after_two_weeks():
    watch = SlowdownWatch()
    (found,) = SimulatedRun(fetch_ms=step(5, 20, 0.05), cycles=4_000, pause_ms=300_000).slowdowns(watch)
    assert (found.before_ms, found.after_ms) == pytest.approx((5, 20), rel=0.05)
    assert len(watch._history.blocks) == BLOCKS_MAX
    assert watch._history.blocks[:, Sum.CYCLES, 0].sum() == 4_000
