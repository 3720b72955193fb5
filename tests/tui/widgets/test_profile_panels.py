"""Which rows the flame view and the traced cycle have."""

from __future__ import annotations

from core.model.spans import INDEX
from core.tracing.cycle_trace import CycleTrace
from core.tracing.stacks import flame
from tui.widgets.flame import _at_work, _cut
from tui.widgets.waterfall import _spans


def test_a_stray_sample_does_not_keep_the_trunk_of_the_flame_view():
    assert _cut(flame(b"main;run;cycle;judge 600\nmain;run;cycle;send 390\nother 5\nmain;log 5\n")).name == "cycle"


def test_the_flame_view_leaves_out_the_time_that_the_loop_waited():
    loop = "main;run runners.py:160;run runners.py:86"
    root = _at_work(flame(f"{loop} 800\n{loop};judge 100\n{loop};send 50\nkernel 200\n".encode()))
    assert [(frame.name, frame.total_us) for frame in (root, *root.below)] == [
        ("all", 350),
        ("kernel", 200),
        ("main", 150),
    ]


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


def test_the_trunk_goes_also_where_a_kernel_stands_beside_it():
    root = _cut(flame(b"main;run;cycle;judge 500\nmain;run;cycle;send 400\nkernel 100\n"))
    assert [frame.name for frame in root.below] == ["cycle", "kernel"]
