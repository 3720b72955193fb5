"""`tradetui compare` on stages that run side by side."""

from __future__ import annotations

import json
from dataclasses import replace

import numpy as np
import pytest

from core.model.loop import Span
from core.model.spans import INDEX
from core.model.toggles import OPTIMISED
from core.model.traced_cycles import PROGRAM, StageCall, TracedCycle
from core.observe.program import messages
from core.observe.program.cycles import CycleBuilder
from core.observe.report.comparison import OWN_TIMES_FORMAT
from tests.support.command_line import said
from tests.support.program import START_NS, FakeProgram
from tests.support.recorded.sitting import load
from tests.support.sessions.recorded import recorded_session

pytestmark = pytest.mark.slow

CYCLES = 40
IDS = {name: at for at, name in enumerate(("tick", "spot", "perp", "both", "get", "join"))}
SPANS = {at: messages.Span(at, name, "named", "timed") for name, at in IDS.items()}


class Timeline(FakeProgram):
    """A program whose every cycle has these calls: the path of the stage, and its start and end in ms."""

    def __init__(self, wall_ms, *calls):
        super().__init__()
        rows = []
        for path, start_ms, end_ms in calls:
            ids = [-1, *(IDS[name] for name in path.split("/"))]
            rows.append([ids[-1], ids[-2], len(ids) - 1, start_ms * 10**6, end_ms * 10**6])
        stages = tuple(StageCall(SPANS[span].name, depth, start, end) for span, _, depth, start, end in rows)
        self.usual = TracedCycle(CYCLES, START_NS, wall_ms, wall_ms, PROGRAM, {}, (), stages=stages)
        builder = CycleBuilder(Span("tick"))
        for number in range(1, CYCLES + 1):
            started_ns, folded = START_NS + number * 10**9, np.zeros((0, 5), np.int64)
            cycle = messages.Cycle(number, 0, started_ns, wall_ms * 10**6, 0, None, None, False, np.array(rows), folded)
            self.cycles.append(builder.build(cycle, SPANS, number)[0])
        self.total, self.now_ns = CYCLES, started_ns + 10**9
        self.change(loop=replace(self.status.loop, spans=builder.tree))

    def advance(self, cycles):
        return self

    def snapshot(self):
        return replace(super().snapshot(), traced=(self.usual,))


@pytest.fixture
def compare(tmp_path, capsys, monkeypatch):
    """Compare two programs, sessions or files. Return the exit code, the text, and each row's JSON by name."""

    def run(*sides):
        paths = [
            side.record(tmp_path / name, 1).directory if isinstance(side, Timeline) else side
            for name, side in zip("ab", sides, strict=True)
        ]
        result = tmp_path / "result.json"
        code, text, _ = said(capsys, monkeypatch, "compare", *map(str, paths), f"--json={result}")
        rows = {row["name"]: row for row in json.loads(result.read_text(encoding="utf-8"))["spans"]}
        return code, " ".join(text.split()), rows

    return run


def gathered(spot_ms, perp_ms):
    end_ms = max(spot_ms, perp_ms)
    return Timeline(end_ms + 1, ("both", 0, end_ms), ("both/spot", 0, spot_ms), ("both/perp", 0, perp_ms))


def test_a_faster_stage_leaves_the_one_beside_it_unchanged(compare):
    code, text, rows = compare(gathered(400, 360), gathered(200, 360))
    assert [rows[name]["ratio"] for name in ("spot", "perp", "both")] == pytest.approx([0.5, 1.0, 0.9])
    assert (code, "SLOWER" in text) == (0, False)


def test_a_slower_stage_is_found_although_another_hides_it(compare):
    code, text, rows = compare(gathered(400, 100), gathered(200, 300))
    assert [name for name, row in rows.items() if row["slowdown"]] == ["perp"]
    assert (code, "perp 0.33× as fast" in text) == (1, True)


def test_untimed_work_that_a_faster_stage_uncovers_is_not_slower(compare):
    code, text, _ = compare(Timeline(401, ("spot", 0, 400)), Timeline(300, ("spot", 0, 200)))
    assert (code, "not counted as slower: untimed" in text) == (0, True)


def test_a_shared_helper_is_not_slower_because_its_calls_moved_apart(compare):
    def requests(spot_ms):
        spot = [("spot", 0, spot_ms), ("spot/get", spot_ms - 100, spot_ms)]
        return Timeline(301, *spot, ("perp", 0, 300), ("perp/get", 200, 300))

    code, text, _ = compare(requests(300), requests(200))
    assert (code, "SLOWER" in text) == (0, False)


def test_a_stage_that_only_waits_longer_for_a_worker_is_not_slower(compare):
    def joining(spot_ms):
        return Timeline(401, ("perp", 0, 400), ("spot", 0, spot_ms), ("join", spot_ms, 400))

    code, text, rows = compare(joining(300), joining(150))
    assert rows["join"]["ratio"] == pytest.approx(2.5)
    assert (code, "not counted as slower: join" in text) == (0, True)


def test_a_sequential_stage_is_slower_even_if_another_pays_for_it(compare):
    def sequence(spot_ms):
        return Timeline(401, ("spot", 0, spot_ms), ("perp", spot_ms, 400))

    assert compare(sequence(300), sequence(150))[0] == 1


def test_a_profile_of_release_1_0_is_compared_only_by_the_stages_whose_times_it_has(tmp_path, compare):
    own_ms = {"tick": 401, "both": 0, "spot": 400, "perp": 0, "untimed": 1}
    kept = {
        "format": OWN_TIMES_FORMAT,
        "program_spans": [["tick", ""], ["both", "tick"], ["spot", "both"], ["perp", "both"]],
        "own_ns": {name: [ms * 10**6] * CYCLES for name, ms in own_ms.items()},
    } | {"toggles": {}, "settings": {}, "machine": {}, "captions": []}
    (tmp_path / "kept.json").write_text(json.dumps(kept), encoding="utf-8")
    code, text, rows = compare(tmp_path / "kept.json", gathered(200, 360))
    assert {name: row["ratio"] for name, row in rows.items()} == pytest.approx(
        {"tick": 361 / 401, "both": 0.9, "untimed": 1.0}
    )
    assert (code, "not compared, because they overlap other stages: spot, perp" in text) == (0, True)


@pytest.mark.parametrize(("saved_ms", "exit_code"), [(5.0, 0), (0.0, 1)])
def test_a_longer_wait_for_the_gateway_counts_unless_a_faster_vote_explains_it(tmp_path, compare, saved_ms, exit_code):
    def session(name, vote_ms, backlog_ms):
        cycles = []
        for record in (each for each in load()[0].cycles if each.toggles == OPTIMISED):
            running_ms = record.inclusive_ms.copy()
            running_ms[[INDEX["quic_coordination"], INDEX["quic_consensus"]]] += vote_ms
            running_ms[[INDEX["order_execution"], INDEX["order_backpressure"]]] += backlog_ms
            cycles.append(replace(record, inclusive_ms=running_ms, wall_ms=record.wall_ms + vote_ms + backlog_ms))
        return recorded_session(tmp_path / name, cycles).directory

    code, _, rows = compare(session("a", 5.0, 1.0), session("b", 5.0 - saved_ms, 6.0))
    assert (code, rows["order_backpressure"]["slowdown"]) == (exit_code, bool(exit_code))
