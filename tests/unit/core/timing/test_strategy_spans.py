"""The time of the user's own strategy, from the cycle to every table, file and trace."""

from __future__ import annotations

import json
import time
from dataclasses import replace
from pathlib import Path

import numpy as np
import pytest

from core.model.loop import SWARM_SPANS
from core.model.messages import cycle_from_dict, cycle_to_dict, pack, unpack
from core.model.records import CycleRecord, OwnSpan
from core.model.spans import INDEX, NAMES
from core.model.toggles import BASELINE, parse_toggles
from core.observe.analysis.designs import pair_design
from core.observe.analysis.interleaved import InterleavedExperiment, Plan
from core.observe.analysis.percentiles import SpanHistograms
from core.observe.analysis.statistics import exclusive_times, own_span_names, span_summary, span_table
from core.observe.analysis.what_if import what_if
from core.observe.recorder.recording import Moment, SessionRecording
from core.observe.report.comparison import ROWS, ProfileSeries, compare_series, load_series, save_series, swarm_times
from core.timing.cycle_trace import CycleTrace, SwarmTrace, chrome_trace
from core.timing.tracer import CycleTracer
from tests.support.tui.fixtures import FakeSession
from tui.widgets.spans import shown_spans

GENERATION = INDEX["strategy_signal_generation"]


def with_own(record: CycleRecord, ms: float = 4.0) -> CycleRecord:
    """The same cycle, in which a strategy took so many ms more, a quarter of them in a part."""
    exclusive = record.exclusive_ms.copy()
    exclusive[GENERATION] += ms
    own = OwnSpan("mine", 1, ms, 0.75 * ms), OwnSpan("mine/part", 2, 0.25 * ms, 0.25 * ms)
    return replace(record, wall_ms=record.wall_ms + ms, exclusive_ms=exclusive, own_spans=own)


def without_own(record: CycleRecord) -> CycleRecord:
    """Undoes `with_own`; all led by one node."""
    exclusive = record.exclusive_ms.copy()
    exclusive[GENERATION] -= 4.0
    return replace(record, wall_ms=record.wall_ms - 4.0, exclusive_ms=exclusive, own_spans=(), leader=0)


@pytest.fixture(scope="module")
def cycles() -> tuple[CycleRecord, ...]:
    return tuple(map(with_own, FakeSession(seed=3, cycles=40).snapshot().cycles))


def test_a_part_within_a_part_is_counted_once() -> None:
    tracer = CycleTracer()
    tracer.begin()
    start = time.perf_counter_ns()
    ms = 1_000_000
    spans = ("mine", 0, 10), ("mine/outer", 1, 7), ("mine/inner", 2, 4), ("mine/inner", 5, 6)
    tracer.add_own(tuple((name, start + a * ms, start + b * ms) for name, a, b in spans))
    found = {span.name: (span.count, span.inclusive_ms, span.exclusive_ms) for span in tracer.finish()[1].own_spans}
    assert found == {"mine": (1, 10.0, 4.0), "mine/outer": (1, 6.0, 3.0), "mine/inner": (2, 3.0, 3.0)}


def test_tables_have_it_and_still_sum_to_wall_time(cycles: tuple[CycleRecord, ...]) -> None:
    table = span_table(cycles)
    rows = {row.name: row for row in table.rows}
    assert [row.name for row in table.rows[-3:]] == ["mine", "mine/part", "untimed"]
    assert (rows["mine"].depth, rows["mine/part"].depth) == (3, 4)
    assert rows["mine"].p50_ms == pytest.approx(4.0)
    assert sum(row.exclusive_ms for row in table.rows) == pytest.approx(table.wall_ms)
    assert span_summary(cycles)["mine/part"]["count"] == 2 * len(cycles)
    assert exclusive_times(cycles, own_span_names(cycles)).sum() == pytest.approx(table.wall_ms)
    histograms = SpanHistograms()
    histograms.add_all(cycles)
    assert histograms.merged(cycles[-1].toggles)[1]["mine"].p50_ms == pytest.approx(4.0, rel=0.01)
    projection = what_if(cycles, {}, ["t"])
    assert projection.assumption == "mine gone, mine/part gone, no wait for opinions"
    saved = 4.0 * len(cycles) + rows["quic_coordination"].exclusive_ms
    assert projection.ratio == pytest.approx(table.wall_ms / (table.wall_ms - saved))


def test_built_in_spans_that_do_not_run_are_hidden_only_beside_a_strategy(cycles: tuple[CycleRecord, ...]) -> None:
    unused = {*SWARM_SPANS.family("pattern_matching_dtw"), *SWARM_SPANS.family("news_sentiment_analysis")}
    runs = np.array([name not in {*unused, *SWARM_SPANS.family("order_execution")} for name in NAMES])
    arrays = ("count", "inclusive_ms", "exclusive_ms", "background_ms")
    quiet = [replace(each, **{name: getattr(each, name) * runs for name in arrays}) for each in cycles]
    table = span_table(quiet)
    assert table.idle == {*unused, "order_backpressure"}
    for rows in (12, 40):
        shown = shown_spans(table, rows)
        names = {each.span.name for each in shown}
        assert names.isdisjoint(unused)
        assert {"mine", "order_execution"} <= names
        assert sum(each.exclusive_ms for each in shown) == pytest.approx(sum(row.exclusive_ms for row in table.rows))
    assert span_table([replace(each, own_spans=()) for each in quiet]).idle == {"order_backpressure"}


def test_wire_and_recording_keep_it(cycles: tuple[CycleRecord, ...], tmp_path: Path) -> None:
    assert cycle_from_dict(unpack(pack(cycle_to_dict(cycles[0])))).own_spans == cycles[0].own_spans
    plain = replace(cycles[0], own_spans=())
    assert "own_spans" not in cycle_to_dict(plain)
    state = FakeSession(seed=3, cycles=40).snapshot()
    recording = SessionRecording(tmp_path / "recording.duckdb")
    recording.append([Moment(state, (plain, *cycles[1:]))])
    found = recording.snapshot(2**62, 100, 0, 0).cycles
    recording.close()
    assert [record.own_spans for record in found] == [(), *(record.own_spans for record in cycles[1:])]


def test_kept_profiles_are_compared_with_it(cycles: tuple[CycleRecord, ...], tmp_path: Path) -> None:
    times_ms, names = swarm_times(cycles * 30)
    save_series(ProfileSeries("one", BASELINE, {}, {}, (), times_ms, names), tmp_path / "one.json")
    (kept,) = load_series(tmp_path / "one.json").values()
    other = ProfileSeries("other", BASELINE, {}, {}, (), times_ms[:, : len(ROWS)])
    changes = compare_series(kept, other, 1, 0.05).changes[len(ROWS) :]
    running_ms = {span.name: span.inclusive_ms for span in cycles[0].own_spans}
    assert {each.name: each.before_ms for each in changes} == pytest.approx(running_ms)
    assert [(each.name, each.after_ms) for each in changes] == [("mine", 0.0), ("mine/part", 0.0)]


def test_an_experiment_on_its_switch_finds_where_the_time_went(cycles: tuple[CycleRecord, ...]) -> None:
    on = parse_toggles("t")
    experiment = InterleavedExperiment(pair_design(BASELINE, on), Plan(replicates_min=6, replicates_max=6))
    number, random = 0, np.random.default_rng(1)
    while not experiment.finished:
        record = without_own(cycles[number % len(cycles)])
        ms = (4.0 if experiment.wanted == BASELINE else 1.0) * random.uniform(0.95, 1.05)
        experiment.observe(with_own(replace(record, cycle=number, toggles=experiment.wanted), ms))
        number += 1
    assert experiment.result is not None
    assert experiment.result.main.contrast.name == "t"
    spans = {span.name: span for span in experiment.result.spans}
    assert spans["mine"].ratio is not None
    assert spans["mine"].ratio.ratio == pytest.approx(4.0, rel=0.05)
    assert spans["mine"].whole_ratio == spans["mine"].ratio
    assert spans["untimed"].first_ms == pytest.approx(spans["untimed"].second_ms, rel=0.5)


def test_traces_have_it() -> None:
    trace = SwarmTrace((CycleTrace(1, 0, 0, 9, ((GENERATION, 0, 8),), 0, (("mine", 1, 5),)),))
    assert "mine" in {event["name"] for event in json.loads(chrome_trace(trace))["traceEvents"]}
