"""Which rows the traced cycle has."""

from __future__ import annotations

from core.model.spans import INDEX
from core.tracing.cycle_trace import CycleTrace
from tui.widgets.waterfall import _spans


def test_a_span_stands_under_its_parent_though_another_ran_between():
    ran = (
        ("strategy_execution", 0, 1),
        ("reasoningbank_query", 2, 3),
        ("strategy_execution", 4, 6),
        ("strategy_signal_generation", 4, 5),
    )
    lanes = _spans(CycleTrace(1, 0, 0, 6, tuple((INDEX[name], start, end) for name, start, end in ran)))
    assert [lane.label for lane in lanes] == [
        "strategy_execution",
        " strategy_signal_generation",
        "reasoningbank_query",
    ]
