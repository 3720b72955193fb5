"""Rates, heavy cycles and experiments on programs, from one cycle a minute to 100,000 a second."""

from __future__ import annotations

import asyncio

import pytest

from core.model.loop import Span
from core.model.toggles import BASELINE, pressed
from core.observe.analysis import experiment_run
from core.observe.analysis.designs import toggle_design
from core.observe.analysis.interleaved import InterleavedExperiment, Plan
from core.observe.analysis.rhythm import counted_cycles, cycles_per_s, heavy_cycles, plan_for, shortest_s
from core.observe.analysis.statistics import span_table
from core.observe.analysis.tries import is_sequential, limit_without
from tests.support.program import ANALYZE, FETCH, REFRESH, WMA, FakeProgram, steady

CANDLE_GAIN = (12 * 10 + 480) / (12 * 10 + 160)


def experiment_on(program: FakeProgram, plan: Plan, late_cycles: int = 0) -> InterleavedExperiment:
    """Run to the end; each switch reaches the program `late_cycles` after it was wanted."""
    experiment = InterleavedExperiment(toggle_design(BASELINE, ("t",)), plan)
    while not experiment.finished:
        for _ in range(late_cycles if program.toggles != experiment.wanted else 0):
            experiment.observe(program.advance(1).cycles[-1])
        program.toggles = experiment.wanted
        experiment.observe(program.advance(1).cycles[-1])
    return experiment


def test_a_candle_bot_is_measured_by_total_time_where_medians_see_nothing():
    program = FakeProgram().advance(40)
    heavy = heavy_cycles(program.cycles)
    assert (heavy.period, round(heavy.share, 1)) == (12, 0.8)
    result = experiment_on(program, plan_for(program.cycles)).result
    assert result.main.ratio.ratio == pytest.approx(CANDLE_GAIN, rel=0.03)
    assert next(span for span in result.spans if span.name == WMA).ratio.ratio == pytest.approx(5.0, rel=0.05)
    assert experiment_on(program, Plan()).result.main.ratio.ratio == pytest.approx(1.0, abs=0.03)


def test_an_experiment_on_a_loop_of_one_cycle_a_minute_takes_about_half_an_hour():
    program = FakeProgram(steady(40_000.0), period_s=60.0).advance(3)
    plan = plan_for(program.cycles)
    assert shortest_s(plan, 2, program.cycles) == pytest.approx(32 * 60, rel=0.05)
    result = experiment_on(program, plan).result
    assert result.cycles == 32
    assert result.main.ratio.ratio == pytest.approx(2.0, rel=0.05)


@pytest.mark.slow
def test_an_experiment_on_a_sampled_fast_loop_survives_hundreds_of_cycles_before_each_switch():
    program = FakeProgram(steady(0.01), period_s=1e-5, stride=200).advance(50)
    assert cycles_per_s(program.cycles, program.now_ns) == pytest.approx(100_000, rel=0.01)
    experiment = experiment_on(program, plan_for(program.cycles), late_cycles=450)
    assert not experiment.failure
    assert experiment.result.main.ratio.ratio == pytest.approx(2.0, rel=0.02)


def test_a_stage_that_is_found_during_an_experiment_does_not_change_its_columns():
    program = FakeProgram(steady(10.0), period_s=0.1).advance(5)
    work = program.work

    def growing(cycle, toggles):
        if cycle in (20, 100):
            program.grow(Span(f"found in {cycle}", ANALYZE))
        return work(cycle, toggles)

    program.work = growing
    names = [span.name for span in experiment_on(program, plan_for(program.cycles)).result.spans]
    assert names[-2:] == ["found in 20", "untimed"]


def test_a_slow_program_is_waited_for_until_it_ends(monkeypatch):
    monkeypatch.setattr(experiment_run, "SILENCE_MAX_S", 0.0)
    program = FakeProgram().advance(3)
    experiment = InterleavedExperiment(toggle_design(BASELINE, ("t",)), plan_for(program.cycles))
    told = []

    async def run():
        work = asyncio.create_task(experiment_run.run_experiment(program, experiment, told.append, poll_s=0.0))
        for _ in range(10):
            await asyncio.sleep(0)
        assert not experiment.finished
        await program.stop_swarm()
        await work

    asyncio.run(run())
    assert (experiment.failure, told, program.toggles) == ("the program has ended", [], BASELINE)


def test_neither_a_slow_first_cycle_nor_a_switch_makes_a_loop_uneven():
    program = FakeProgram(lambda cycle, toggles: {ANALYZE: 900.0 if cycle == 1 else 9.0 if toggles.switch_t else 1.0})
    program.advance(30).toggles = pressed(BASELINE, "t")
    assert heavy_cycles(program.advance(5).cycles) is None
    assert heavy_cycles([]) is None


def test_the_rate_of_a_slow_loop_holds_between_its_cycles_and_falls_when_it_stops():
    program = FakeProgram(steady(100.0), period_s=60.0).advance(5)
    assert cycles_per_s(program.cycles, program.now_ns + 59 * 10**9) == pytest.approx(1 / 60, rel=0.01)
    assert cycles_per_s(program.cycles, program.now_ns + 3_600 * 10**9) < 1 / 600


def test_cycles_from_before_the_last_stage_was_found_count_only_while_there_are_no_others():
    program = FakeProgram().advance(10)
    assert [record.cycle for record in counted_cycles(program.cycles, BASELINE, 9)] == [9, 10]
    assert len(counted_cycles(program.cycles, BASELINE, 11)) == 10


def test_amdahls_law_is_applied_only_to_stages_that_overlap_nothing():
    program = FakeProgram()
    program.grow(Span("inside", FETCH))
    table = span_table(program.advance(120).cycles)
    assert [is_sequential(table.tree, name) for name in (REFRESH, FETCH, "inside")] == [True, False, False]
    assert limit_without(table, [WMA]).ratio == pytest.approx(606 / 206, rel=0.03)
    assert limit_without(table, [FETCH]).assumption == ""
