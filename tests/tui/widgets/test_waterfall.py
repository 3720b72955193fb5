"""The axis and the order of the stages in a cycle's timeline."""

from __future__ import annotations

from core.model.traced_cycles import StageCall
from tui.widgets.waterfall import axis, stage_lanes


def test_a_stage_stands_under_its_caller_though_another_ran_between():
    calls = [StageCall("a", 1, 0, 2), StageCall("b", 1, 2, 3), StageCall("a", 1, 4, 6), StageCall("c", 2, 4, 5)]
    assert [lane.label for lane in stage_lanes(calls, is_swarm=False)] == ["a", " c", "b"]


def test_stages_are_in_the_order_of_their_main_work():
    calls = [
        StageCall("strategy_execution", 1, 0, 2),
        StageCall("pattern_matching_dtw", 1, 2, 20),
        StageCall("strategy_execution", 1, 20, 28),
    ]
    assert [lane.label for lane in stage_lanes(calls, is_swarm=True)] == ["patterns (DTW)", "strategy"]


def test_ticks_are_at_round_times():
    assert axis((0, 40_000_000), 40) == "╷0 ms     ╷10       ╷20       ╷30       "
    assert axis((1_015_000, 1_055_000), 40).split() == ["╷1.02", "ms", "╷1.03", "╷1.04", "╷1.05"]
