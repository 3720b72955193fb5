from __future__ import annotations

import numpy as np
import pytest

from core.model.loop import Span, SpanTree
from core.model.records import program_cycle
from core.model.toggles import Toggles
from core.observe.analysis.prediction.gains import span_gains
from core.observe.analysis.statistics import span_summary
from core.observe.program import totals
from core.observe.program.totals import Totals

TREE = SpanTree((Span("step"), Span("score", "step")))


def record(cycle, score_ms, wall_ms=10.0):
    times = (np.array(each) for each in ([1, score_ms > 0], [wall_ms, score_ms], [0.0, score_ms], [0.0, 0.0]))
    return program_cycle(TREE, cycle, 0, wall_ms, wall_ms - score_ms, Toggles(), *times)


def summary_with_stage_found_in(first_cycle):
    sums = Totals()
    sums.split(first_cycle)
    for cycle in range(1, 101):
        sums.add(record(cycle, 4.0 if cycle >= first_cycle else 0.0))
    return sums.summary(TREE, {first_cycle})


def test_the_figures_equal_those_of_a_swarms_run():
    records, sums = [record(cycle, cycle % 7) for cycle in range(1, 50)], Totals()
    for each in records:
        sums.add(each)
    gains = span_gains(records, {})
    for name, span in span_summary(records).items():
        assert sums.summary(TREE, ()).spans[name] == pytest.approx(span | gains[name].as_json())


def test_cycles_before_a_stage_was_found_do_not_lower_its_share():
    summary = summary_with_stage_found_in(21)
    assert (summary.first_cycle, summary.late_cycle, summary.spans["step"]["count"]) == (21, 0, 80)
    assert summary.spans["score"]["total_ms"] / summary.spans["step"]["total_ms"] == 0.4


def test_a_stage_found_near_the_end_does_not_discard_the_run():
    summary = summary_with_stage_found_in(91)
    assert (summary.first_cycle, summary.late_cycle, summary.spans["step"]["count"]) == (1, 91, 100)


def test_a_note_says_which_cycles_are_left_out():
    (note,) = summary_with_stage_found_in(21).notes
    assert note.startswith("the figures leave out the cycles before cycle 21 (200.0 ms), because a large stage")
    assert summary_with_stage_found_in(1).notes == []


@pytest.mark.parametrize(("removed", "expected_ms"), [((), 300.0), (("score",), 0.0)])
def test_the_only_call_of_a_large_stage_is_kept_unless_the_stage_was_removed(removed, expected_ms):
    sums = Totals()
    sums.split(2)
    sums.add(record(1, 300.0, wall_ms=300.0))
    for cycle in range(2, 101):
        sums.add(record(cycle, 0.0))
    assert sums.summary(TREE, {2}, removed).spans["score"]["total_ms"] == expected_ms


def test_a_long_run_has_exact_totals_and_sampled_percentiles(monkeypatch):
    monkeypatch.setattr(totals, "SAMPLED_CYCLES_MAX", 400)
    sums = Totals()
    for cycle in range(1, 4_001):
        sums.add(record(cycle, 1.0, wall_ms=float(cycle)))
    step = sums.summary(TREE, ()).spans["step"]
    assert (step["count"], step["total_ms"]) == (4_000, 4_000 * 4_001 / 2)
    assert step["p50_ms"] == pytest.approx(2_000, rel=0.15)
    assert len(sums._sample) == 400
