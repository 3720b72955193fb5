from __future__ import annotations

import numpy as np
import pytest

from core.model.loop import SPANS_MAX, Span
from core.observe.program import messages
from core.observe.program.cycles import OTHERS, CycleBuilder

MS = 1_000_000
SPANS = {k: messages.Span(k, name, "named", "timed") for k, name in enumerate(("step", "a", "b", "c"))}
STEP, A, B, C = SPANS


def build(builder, calls, folded=(), *, number=1, entry=STEP, spans=SPANS):
    """Build a cycle of 100 ms from calls as (span, parent, depth, start in ms, end in ms)."""
    intervals = np.array(calls, np.int64).reshape(-1, 5) * [1, 1, 1, MS, MS]
    rest = np.array(folded, np.int64).reshape(-1, 5) * [1, 1, 1, 1, MS]
    cycle = messages.Cycle(number, entry, 0, 100 * MS, 0, None, None, False, intervals, rest)
    return builder.build(cycle, spans, number)[0]


def own_ms(record):
    assert record.exclusive_ms.sum() + record.untimed_ms == pytest.approx(record.wall_ms)
    return dict(zip(record.tree.names[1:], record.exclusive_ms[1:].tolist(), strict=True))


@pytest.fixture
def builder():
    return CycleBuilder(Span("step"))


def test_a_stage_loses_the_time_of_its_parts(builder):
    record = build(builder, [(B, A, 2, 10, 30), (A, -1, 1, 0, 50), (C, -1, 1, 50, 90)])
    assert own_ms(record) == {"a": 30, "b": 20, "c": 40}
    assert record.tree["b"].parent == "a"
    assert not any(span.overlaps for span in record.tree.spans)


def test_a_function_with_two_callers_is_listed_above_both_and_takes_time_from_each(builder):
    record = build(builder, [(A, -1, 1, 0, 50), (C, A, 2, 10, 20), (B, A, 2, 20, 50), (C, B, 3, 30, 50)])
    assert own_ms(record) == {"a": 10, "b": 10, "c": 30}
    assert record.tree["c"].parent == "a"


def test_a_stage_moves_below_a_caller_that_is_found_later(builder):
    build(builder, [(B, -1, 1, 0, 50)])
    builder.forget_callers()
    assert build(builder, [(A, -1, 1, 0, 60), (B, A, 2, 0, 50)], number=2).tree["b"].parent == "a"


def test_functions_that_call_each_other_still_form_a_tree(builder):
    record = build(builder, [(A, -1, 1, 0, 40), (B, A, 2, 0, 30), (B, -1, 1, 50, 90), (A, B, 2, 50, 70)])
    assert own_ms(record) == {"a": 30, "b": 50}


def test_concurrent_stages_share_the_wall_time_and_are_marked(builder):
    record = build(builder, [(A, -1, 1, 0, 60), (B, -1, 1, 0, 80), (C, -1, 1, 80, 90)])
    assert own_ms(record) == {"a": 0, "b": 80, "c": 10}
    assert [span.name for span in record.tree.spans if span.overlaps] == ["a", "b"]


def test_folded_calls_are_taken_from_their_parent(builder):
    record = build(builder, [(B, A, 2, 0, 10)], [(B, A, 2, 7, 30), (A, -1, 1, 1, 80)])
    assert own_ms(record) == {"a": 40, "b": 40}
    assert record.inclusive_ms[record.tree.index["a"]] == 80
    assert record.count[record.tree.index["b"]] == 8


def test_another_cycle_function_becomes_a_stage(builder):
    record = build(builder, [(B, -1, 1, 0, 30)], entry=A)
    assert own_ms(record) == {"a": 70, "b": 30}
    assert record.tree["b"].parent == "a"


def test_cycles_that_end_out_of_order_get_increasing_numbers(builder):
    assert [build(builder, [], number=number).cycle for number in (2, 1, 4, 3, 90)] == [2, 3, 4, 5, 90]


def test_stages_beyond_the_limit_are_added_up(builder):
    spans = SPANS | {k: messages.Span(k, f"stage {k}", "marked", "timed") for k in range(4, 304)}
    record = build(builder, [(k, -1, 1, 0, 0) for k in range(4, 304)], spans=spans)
    assert len(record.tree) == SPANS_MAX
    assert record.count[record.tree.index[OTHERS]] == 300 - (SPANS_MAX - 2)
