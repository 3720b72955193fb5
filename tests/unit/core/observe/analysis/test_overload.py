"""Experiments that record processor time and run-queue wait, and warn on an overloaded machine."""

import json
from dataclasses import replace
from math import inf

import pytest

from core.commands.research.experiment.running import lines_of
from core.model.loop import SWARM_SPANS, Span, SpanTree
from core.model.toggles import BASELINE
from core.observe.analysis.designs import pair_design, toggle_design
from core.observe.analysis.direction import from_off_to_on
from core.observe.analysis.experiment_log import from_dict, state_of, to_dict
from core.observe.analysis.interleaved import InterleavedExperiment, Plan
from core.observe.analysis.overload import OtherLoad, processor_totals
from core.observe.analysis.what_if import Projection
from tests.support.sessions.interleaved import BATCHED, DESIGN, noise, record

GAIN = 1.56
PROGRAM_SPANS = SpanTree((Span("loop", ""), *(Span(f"stage {n}", "loop") for n in range(1, len(SWARM_SPANS)))))


def finished(waited, design=DESIGN, reports_cpu=True, is_program=False, load=None):
    """Run an experiment in which batching saves processor time; `waited` maps that time to the run-queue wait."""
    experiment = InterleavedExperiment(design, Plan(replicates_max=12, by_means=True))
    if load is not None:
        experiment.observe_load(load)
    for cycle, work_ms in enumerate(noise(3, 0.02)):
        toggles = experiment.wanted
        cpu_ms = float(work_ms) / (GAIN if toggles.batching else 1.0)
        wait_ms = waited(cpu_ms)
        plain = record(cycle, cpu_ms + (wait_ms or 0.0), toggles)
        if is_program:
            plain = replace(plain, tree=PROGRAM_SPANS)
        experiment.observe(replace(plain, cpu_ms=cpu_ms if reports_cpu else None, run_queue_ms=wait_ms))
        if experiment.finished:
            return state_of(experiment, Projection(inf, ""), (), 1, 2)
    raise AssertionError("the experiment did not end")


def preempted(cpu_ms):
    """Only a cycle that is longer than a time slice of 8 ms has to wait."""
    return 15.6 if cpu_ms > 8.0 else 0.0


def test_an_exaggerated_ratio_is_shown_with_the_true_one_and_a_warning():
    state = finished(preempted)
    assert state.result.main.ratio.ratio == pytest.approx(3.99, rel=0.02)
    assert state.result.processor.cpu_ratio.ratio == pytest.approx(GAIN, rel=0.02)
    assert state.result.processor.waiting_share == pytest.approx((0.61, 0.0), abs=0.01)
    text = "\n".join(lines_of(state))
    assert "CPU time 1.5" in text
    assert "run queue 61 → 0 %" in text
    assert "warning: overloaded machine (cycles waited 61 %" in text


@pytest.mark.parametrize(
    ("waited", "is_overloaded"),
    [
        (lambda cpu_ms: 0.0, False),
        (lambda cpu_ms: 0.2 * cpu_ms, False),  # slows both settings alike, and only a little
        (lambda cpu_ms: 1.0 * cpu_ms, True),
        (lambda cpu_ms: 3.0 if cpu_ms > 8.0 else 0.0, True),  # a small share that inflates the ratio by 30 %
        (lambda cpu_ms: None, None),
    ],
)
def test_which_loads_count_as_overload(waited, is_overloaded):
    state = finished(waited, is_program=True)
    assert state.result.processor.is_overloaded is is_overloaded
    assert bool(state.overload_warning) is bool(is_overloaded)


def test_the_wait_that_a_swarm_causes_itself_on_two_cores_is_no_overload():
    state = finished(lambda cpu_ms: (0.22 if cpu_ms > 8.0 else 0.47) * cpu_ms)
    assert state.result.processor.waiting_share == pytest.approx((0.18, 0.32), abs=0.01)
    assert not state.overload_warning
    assert finished(lambda cpu_ms: cpu_ms).overload_warning


def test_an_unknown_wait_is_not_shown_as_zero():
    assert "run queue unknown" in "\n".join(lines_of(finished(lambda cpu_ms: None)))
    assert finished(lambda cpu_ms: None, reports_cpu=False).result.processor is None
    cycles = [replace(record(1, 5.0, BASELINE), cpu_ms=2.0), replace(record(2, 5.0, BASELINE), cpu_ms=3.0)]
    assert processor_totals(cycles) == {"cpu_ms": 5.0, "run_queue_ms": None}


def test_the_wait_alone_is_enough_for_a_warning():
    state = finished(preempted, reports_cpu=False)
    assert state.overload_warning
    assert from_dict(json.loads(json.dumps(to_dict(state)))).result.processor == state.result.processor
    assert "CPU time" not in "\n".join(lines_of(state))


def test_the_figures_and_the_warning_are_stored():
    state = finished(preempted)
    restored = from_dict(json.loads(json.dumps(to_dict(state))))
    assert restored.result.processor == state.result.processor
    assert restored.overload_warning == state.overload_warning


def test_an_experiment_from_on_to_off_turns_its_processor_figures_too():
    use = from_off_to_on(finished(preempted, pair_design(BATCHED, BASELINE))).result.processor
    assert use.cpu_ratio.ratio == pytest.approx(GAIN, rel=0.02)
    assert use.cpu_ms[0] / use.cpu_ms[1] == pytest.approx(use.cpu_ratio.ratio)
    assert use.waiting_share[0] > use.waiting_share[1]


def test_a_factorial_design_is_judged_too():
    state = finished(preempted, toggle_design(BASELINE, ("b", "p")))
    assert state.overload_warning
    assert "run queue up to 61 %" in "\n".join(lines_of(state))


@pytest.mark.parametrize("is_program", [False, True])
def test_only_other_programs_make_a_result_untrusted(is_program):
    alone = finished(preempted, is_program=is_program, load=OtherLoad(0.05, 2))
    assert not alone.overload_warning
    assert "itself fills the cores (cycles waited 61 %" in "\n".join(lines_of(alone))
    assert from_dict(json.loads(json.dumps(to_dict(alone)))).result.processor == alone.result.processor
    disturbed = finished(preempted, is_program=is_program, load=OtherLoad(0.8, 2))
    assert "other programs used 0.8 cores; do not trust" in disturbed.overload_warning
    assert "if other programs caused that" in finished(preempted, is_program=is_program).overload_warning


def test_other_programs_that_delay_no_cycle_cause_no_warning():
    assert not finished(lambda cpu_ms: 0.0, load=OtherLoad(4.0, 16)).overload_warning
