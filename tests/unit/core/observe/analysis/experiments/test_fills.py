"""An experiment's time to the fill and its condition: measured, stored and put into words."""

import json
from dataclasses import replace

import pytest

from core.commands.research.experiment.running import lines_of
from core.model.conditions import Condition
from core.model.order_times import OrderTimes
from core.model.toggles import BASELINE
from core.observe.analysis.designs import pair_design, toggle_design
from core.observe.analysis.direction import from_off_to_on
from core.observe.analysis.experiment_log import from_dict, to_dict
from core.observe.analysis.experiments.estimator import Estimator
from core.observe.analysis.experiments.fills import FillLog
from core.observe.analysis.interleaved import InterleavedExperiment, Plan
from core.observe.analysis.results.measures import adjacent_gain
from core.observe.report.evidence import read_evidence
from core.observe.report.experiment_words import condition_hint, harm_of_keeping
from core.observe.report.in_short import experiments
from tests.support.sessions.interleaved import BATCHED, DESIGN, ended, record, with_late_fills
from tests.support.sessions.recorded import recorded_session
from tests.support.tui.fixtures import FakeClient, FakeSession

HARM = "fills come 7.00× later and 192 of 384 orders expired"


def measured(cycle_of, design=DESIGN):
    return ended(InterleavedExperiment(design, Plan(by_means=True)), cycle_of)


@pytest.mark.parametrize("design", [DESIGN, pair_design(BATCHED, BASELINE)])
def test_the_first_sentence_names_late_and_lost_fills(design):
    stored = json.dumps(to_dict(measured(with_late_fills, design)), allow_nan=False)
    state = from_off_to_on(from_dict(json.loads(stored)))
    first, fills, *_ = lines_of(state)
    assert f"4.00× faster (4.00–4.00), but {HARM}" in first
    assert "expired 0 → 192 of 384 → 384 orders" in fills
    assert harm_of_keeping(state, BATCHED) == HARM
    assert not harm_of_keeping(state, BASELINE)


def test_a_factorial_design_blames_the_right_toggle():
    batching, parallel, *_ = lines_of(measured(with_late_fills, toggle_design(BASELINE, "bp")))
    assert "but fills come 7.00× later" in batching
    assert "but" not in parallel


@pytest.mark.parametrize(
    ("orders", "unfilled", "harm"), [(50, 12, "12 of 50 orders did not fill"), (2_000, 150, ""), (50, 9, "")]
)
def test_a_key_and_an_experiment_judge_unfilled_orders_by_one_rule(orders, unfilled, harm):
    def cycles(toggles, lost):
        ends = [OrderTimes(unfilled_ms=(5.0,))] * lost + [OrderTimes((5.0,))] * (orders - lost)
        return [replace(record(n, 5.0, toggles), order_times=each) for n, each in enumerate(ends)]

    before = cycles(BASELINE, 0)
    after = cycles(BATCHED, unfilled)
    log = FillLog(2)
    log.add([(0, before), (1, after)])
    assert log.effect(DESIGN.contrasts[0], Estimator(seed=0, is_watched=True)).harm == harm
    assert adjacent_gain(before, after, crowded=1.0, started_ns=0, is_rough=False).harm == harm


def test_quick_rejections_are_not_a_gain():
    def cycle_of(cycle, toggles):
        times = OrderTimes(unfilled_ms=(1.0,)) if toggles.batching else OrderTimes((50.0,))
        return replace(with_late_fills(cycle, toggles), order_times=times)

    assert "but 192 of 192 orders did not fill" in lines_of(measured(cycle_of))[0]


@pytest.mark.parametrize(("times", "words"), [(None, "not recorded"), (OrderTimes(), "no orders")])
def test_an_unknown_time_is_not_zero(times, words):
    state = measured(lambda cycle, toggles: replace(record(cycle, 5.0, toggles), order_times=times))
    assert f"  time to the fill: {words}" in lines_of(state)


@pytest.mark.slow
def test_the_report_names_the_fills_and_skips_damaged_ones(tmp_path):
    session = recorded_session(tmp_path / "session")
    line = json.dumps(to_dict(measured(with_late_fills, pair_design(BATCHED, BASELINE))))
    damaged = line.replace('"expired": 192', '"expired": "many"')
    session.experiments_file.write_text(f"{line}\n{damaged}\n", encoding="utf-8")
    (sentence,) = experiments(read_evidence(session))
    assert f"4.00× faster (4.00–4.00), but {HARM}." in sentence


def test_a_result_belongs_to_one_condition():
    def cycle_of(cycle, toggles):
        if 15 < cycle < 200:
            return replace(record(cycle, 5.0, toggles), condition=Condition.REGION)
        return record(cycle, 1.0, toggles)

    state = from_dict(to_dict(measured(cycle_of)))
    assert state.failure == "the condition changed from “one region” to “none”"
    assert state.condition is Condition.REGION
    assert state.captions == Condition.REGION.captions
    assert state.result.cell_ms == (5.0, 5.0)


@pytest.mark.parametrize("on_ms", [5.0, 1.0])
def test_only_a_toggle_without_a_gain_gets_a_condition_to_try(on_ms):
    def cycle_of(cycle, toggles):
        return record(cycle, on_ms if toggles.parallel_orders else 5.0, toggles)

    state = measured(cycle_of, toggle_design(BASELINE, "p"))
    hint = condition_hint(state, FakeClient(FakeSession(seed=1, cycles=5)).snapshot())
    assert (Condition.SLOW_EXCHANGE in hint) is (on_ms == 5.0)
