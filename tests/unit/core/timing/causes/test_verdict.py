from __future__ import annotations

import pytest

from core.model.traced_cycles import PROGRAM, CycleCause, Segment, StageCall, TracedCycle, slow_cycles_json
from core.observe.analysis.slow_cycles import sentence
from core.timing.causes.selection import Choice
from core.timing.causes.verdict import SEGMENTS_MAX, Explainer

COMPUTING, DISK = CycleCause.COMPUTING, CycleCause.DISK


def explained(explainer, number, parts, usual_ms, is_slow=True):
    path, at_ms = [], 0
    for ms, cause, process, where in parts:
        path.append(Segment(round(at_ms * 1e6), round((at_ms := at_ms + ms) * 1e6), cause, process, "", where))
    bare = TracedCycle(number, 0, at_ms, usual_ms, "node-0", {}, ())
    return explainer.explain(bare, Choice(is_slow, usual_ms, 1, 0), path, ())


def after_a_usual_cycle(*extra):
    explainer, usual = Explainer(), (100, COMPUTING, "node-0", "bot:signals:3")
    explained(explainer, 7, [usual], 100, is_slow=False)
    return explained(explainer, 2_224, [usual, *extra], 100)


def test_the_cause_is_the_largest_part_of_the_excess_and_not_of_the_cycle():
    slow = after_a_usual_cycle((30, DISK, "node-2", ""), (5, COMPUTING, "node-0", ""))
    assert slow.usual_cycle == 7
    assert slow_cycles_json([slow]) == [
        {"cycle": 2_224, "ms": 135, "usual_ms": 100, "cause": "disk", "process": "node-2", "where": None}
        | {"parts_ms": dict.fromkeys(CycleCause, 0.0) | {"computing": 105, "disk": 30}, "also": None, "stage": None}
    ]
    assert sentence(slow) == (
        "Cycle 2,224 took 135 ms, 35 more than usual: node 2 waited 30 ms for its disk, and the quorum needed its vote."
    )


def test_the_place_is_the_function_with_the_most_excess_and_then_its_line():
    lines = [(ms, COMPUTING, "node-0", where) for ms, where in ((14, "bot:a:1"), (10, "bot:b:5"), (12, "bot:b:6"))]
    assert after_a_usual_cycle(*lines).verdict.where == "bot:b:6"


def test_a_place_that_explains_little_is_not_named():
    assert not after_a_usual_cycle((40, DISK, "node-2", ""), (2, DISK, "node-2", "log:sync:1")).verdict.where


def test_a_long_path_is_merged_but_keeps_its_parts_and_its_long_segments():
    slow = after_a_usual_cycle(*[(0.01, DISK, "node-1", ""), (0.01, COMPUTING, "node-2", "")] * 2_000)
    assert len(slow.path) <= SEGMENTS_MAX
    assert (slow.path[0].start_ns, slow.path[-1].end_ns) == (0, 140_000_000)
    assert slow.parts_ms == pytest.approx({COMPUTING: 120, DISK: 20})


@pytest.mark.parametrize(
    ("refit_ms", "ending"), [(120, "; in addition, node 0 computed 120 ms longer in refit (bot, line 9)."), (60, ".")]
)
def test_the_wait_for_a_cpu_does_not_hide_work_that_alone_would_have_been_slow(refit_ms, ending):
    slow = after_a_usual_cycle(
        (200, CycleCause.CPU_QUEUE, "node-0", ""), (refit_ms, COMPUTING, "node-0", "bot:refit:9")
    )
    assert sentence(slow).endswith(f"node 0 waited 200 ms for a free CPU{ending}")


def test_the_json_result_keeps_the_slow_function_beside_the_wait_for_a_cpu():
    slow = after_a_usual_cycle((400, CycleCause.CPU_QUEUE, "node-0", ""), (200, COMPUTING, "node-0", "bot:refit:9"))
    (entry,) = slow_cycles_json([slow])
    assert entry["cause"] == "cpu_queue"
    assert entry["also"] == {"cause": "computing", "process": "node-0", "where": "bot:refit:9"}


def test_a_very_short_usual_time_is_given_instead_of_the_difference():
    slow = explained(Explainer(), 1, [(299, DISK, "node-0", "")], 0.26)
    assert sentence(slow).startswith("Cycle 1 took 299 ms, instead of 0.26: ")


def sentence_of_stages(process, usual, slow):
    """Explain a slow cycle after a usual one. Each is a list of calls: name, depth, start and end in ms."""
    explainer = Explainer()
    usual_ms = max(end for *_, end in usual)
    for calls in (usual, slow):
        stages = tuple(StageCall(name, depth, start * 10**6, end * 10**6) for name, depth, start, end in calls)
        end_ns = max(each.end_ns for each in stages)
        bare = TracedCycle(1, 0, end_ns / 1e6, usual_ms, process, {}, (), stages=stages)
        path = [Segment(0, end_ns, COMPUTING, process)]
        traced = explainer.explain(bare, Choice(calls is slow, usual_ms, 1, 0), path, ())
    return sentence(traced)


@pytest.mark.parametrize(
    ("usual", "slow", "said"),
    [
        pytest.param(
            [("bot:long", 1, 0, 200), ("bot:short", 1, 200, 210)],
            [("bot:long", 1, 0, 205), ("bot:short", 1, 205, 300)],
            "usual, mostly in short:",
            id="not the longest",
        ),
        pytest.param(
            [("bot:all", 1, 0, 100), ("bot:spot", 2, 0, 100), ("bot:perp", 2, 0, 20)],
            [("bot:all", 1, 0, 200), ("bot:spot", 2, 0, 100), ("bot:perp", 2, 0, 200)],
            "usual, mostly in perp:",
            id="hidden beside another",
        ),
        pytest.param(
            [("bot:a", 1, 0, 10), ("api:get", 2, 0, 10), ("bot:b", 1, 10, 20), ("api:get", 2, 10, 20)],
            [("bot:a", 1, 0, 10), ("api:get", 2, 0, 10), ("bot:b", 1, 10, 90), ("api:get", 2, 10, 90)],
            "usual, mostly in b:",
            id="not the shared helper",
        ),
        pytest.param(
            [*[("bot:get", 1, 0, 10)] * 20, ("bot:plan", 1, 10, 30)],
            [*[("bot:get", 1, 0, 20)] * 20, ("bot:plan", 1, 20, 90)],
            "usual, mostly in plan:",
            id="concurrent calls count once",
        ),
        pytest.param(
            [("bot:a", 1, 0, 10), ("bot:b", 1, 10, 20), ("bot:c", 1, 20, 30)],
            [("bot:a", 1, 0, 30), ("bot:b", 1, 30, 60), ("bot:c", 1, 60, 90)],
            "usual: the program",
            id="all alike",
        ),
    ],
)
def test_the_sentence_names_the_stage_that_grew(usual, slow, said):
    assert said in sentence_of_stages(PROGRAM, usual, slow)


def test_a_stage_of_the_swarm_has_its_plain_name():
    usual = [("quic_coordination", 1, 0, 30), ("quic_consensus", 2, 10, 30)]
    slow = [("quic_coordination", 1, 0, 90), ("quic_consensus", 2, 10, 90)]
    assert "60 more than usual, mostly in voting: node 0" in sentence_of_stages("node-0", usual, slow)
