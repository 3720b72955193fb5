"""What the flame view makes of sampled stacks."""

from __future__ import annotations

from math import inf

import pytest

from core.model.loop import SWARM_SPANS, Span, SpanTree
from core.model.toggles import BASELINE, OPTIMISED
from core.observe.client.profile_snapshot import PairDiff
from core.timing.stacks import flame
from tui.flame_graph import FlameGraph, flame_graph
from tui.view import ProfileShown
from tui.widgets.profile.flame import one_line_label, two_line_label


def graph_of(folded: str, tree: SpanTree = SWARM_SPANS) -> FlameGraph:
    return flame_graph(ProfileShown("", flame(folded.encode())), tree=tree)


def test_a_stray_sample_neither_stops_the_folding_nor_is_lost():
    root = graph_of("main;run;cycle;judge 600\nmain;run;cycle;send 390\nother 5\nmain;log 5\n").folded
    assert root.names == ["all", "main", "run", "cycle"]
    assert [(box.names, box.start_us) for box in root.below] == [
        (["judge"], 0),
        (["send"], 600),
        (["other"], 990),
        (["log"], 995),
    ]


def test_wrappers_are_folded_also_beside_a_kernel():
    graph = graph_of("main;run;cycle;judge 500\nmain;run;cycle;send 400\nkernel 100\n")
    assert [box.names for box in graph.folded.below] == [["main", "run", "cycle"], ["kernel"]]
    assert [box.names for box in graph.unfolded.below] == [["main"], ["kernel"]]


def test_the_time_that_the_loop_waited_is_left_out():
    loop = "main;run runners.py:160;run runners.py:86"
    root = graph_of(f"{loop} 800\n{loop};judge 100\n{loop};send 50\nkernel 200\n").folded
    assert [(box.names[0], box.total_us) for box in (root, *root.below)] == [
        ("all", 350),
        ("kernel", 200),
        ("main", 150),
    ]


def test_functions_are_ranked_by_self_time_and_recursion_counts_once():
    functions = graph_of("a;b;a 30\na;b 50\nc 10\n").functions
    assert [each[:3] for each in functions] == [("b", 50, 80), ("a", 30, 80), ("c", 10, 10)]


def test_a_change_is_per_decision_and_needs_enough_samples():
    first = flame(b"less 100000\nsame 50000\nrare 1000\ngone 90000\n")
    second = flame(b"less 50000\nsame 100000\nrare 4000\nnew 40000\n")
    graph = flame_graph(ProfileShown("", second, PairDiff(BASELINE, OPTIMISED, 100, 200, ())), first=first)
    changes = {box.names[0]: graph.change(box) for box in graph.folded.below}
    assert changes == {"less": pytest.approx(-0.75), "same": None, "rare": None, "new": inf}
    assert [each.name for each in graph.functions[:2]] == ["less", "gone"]


PROGRAM_SPANS = SpanTree((Span("bot:tick"), Span("bot:fetch_spot", "bot:tick", file="/home/bot.py")))


@pytest.mark.parametrize("tree", [PROGRAM_SPANS, SWARM_SPANS], ids=["program", "strategy"])
def test_a_narrow_box_keeps_the_name_of_the_function_that_calls_a_shared_helper(tree):
    folded = "".join(f"tick bot.py:1;fetch_{name} bot.py:5;request api.py:9 500\n" for name in ("perp", "spot"))
    perp, spot = graph_of(folded, tree).folded.below
    assert [one_line_label(spot, "50%", width) for width in (40, 20, 14, 10, 8)] == [
        "bot.fetch_spot › api.request 50%",
        "bot.fetch_spot 50%",
        "fetch_spot 50%",
        "fetch_spot",
        "fet…spot",
    ]
    assert two_line_label(perp, "50%", 11) == ["fetch_perp", "50%"]


def test_a_stage_is_not_folded_into_its_caller_and_so_keeps_its_figure():
    root = graph_of("tick bot.py:1;fetch_spot bot.py:5;get api.py:9 970\ntick bot.py:1 30\n", PROGRAM_SPANS).folded
    assert [(box.name, box.total_us) for box in root.walk()] == [("tick bot.py:1", 1000), ("fetch_spot bot.py:5", 970)]
