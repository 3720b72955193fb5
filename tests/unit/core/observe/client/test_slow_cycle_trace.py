"""Traced cycles in Chrome's trace event format, and the exports that write them."""

from __future__ import annotations

import json
import random
from itertools import combinations

import pytest
from msgspec.structs import replace

from core.model.traced_cycles import CycleCause, Segment, StageCall
from core.observe.client.slow_cycle_trace import slow_cycle_trace
from tests.support.command_line import said
from tests.support.sessions.traced import add_traced, alter, slow, untraced_program, usual


def slices(text):
    """Return the slices of a trace, each with the names of its process and thread as `track`."""
    events = json.loads(text)["traceEvents"]
    names = {(each["pid"], each.get("tid")): each["args"]["name"] for each in events if each["ph"] == "M"}
    return [
        each | {"track": (names[each["pid"], None], names[each["pid"], each["tid"]])}
        for each in events
        if each["ph"] == "X"
    ]


def test_a_cycle_has_its_sentence_path_stages_and_threads():
    other = Segment(-2_000_000, 5_000_000, CycleCause.COMPUTING, "node-1", "https://me:hunter22@example.com")
    traced = replace(slow(7, 50, CycleCause.GIL, process="node-0", thread="news"), others=(other,))
    found = slices(slow_cycle_trace([traced]))
    assert {(*each["track"], each["name"], each["ts"], each["dur"]) for each in found} == {
        ("cycles", "critical path", "cycle 7: another thread", 2_000, 60_000),
        ("cycles", "critical path", "node-0: computing", 2_000, 10_000),
        ("cycles", "critical path", "node-0: another thread in save (bot, line 12)", 12_000, 50_000),
        ("node-0", "stages", "work", 2_000, 60_000),
        ("node-0", "stages", "save", 12_000, 50_000),
        ("node-0", "main", "computing", 2_000, 10_000),
        ("node-0", "main", "another thread in save (bot, line 12)", 12_000, 50_000),
        ("node-1", "https://***@example.com", "computing", 0, 7_000),
    }
    assert found[1]["args"]["sentence"].startswith("Cycle 7 took 60 ms, 50 more than usual")
    assert [each["args"]["culprit"] for each in found if "in save" in each["name"]] == ["news"] * 2


def test_slices_of_one_track_nest_and_none_is_lost():
    choose = random.Random(1)
    times = [sorted(choose.randrange(-(10**6), 10**8) for _ in range(2)) for _ in range(40)]
    stages = tuple(StageCall("stage", choose.randint(1, 4), *each) for each in times)
    others = tuple(Segment(*each, CycleCause.DISK, "program") for each in times)
    found = slices(slow_cycle_trace(replace(usual(n), stages=stages, others=others) for n in (1, 2)))
    assert len(found) == 2 * (3 + 40 + 40)
    assert min(each["ts"] for each in found) == 0
    for first, second in combinations(found, 2):
        if first["tid"] == second["tid"] and second["ts"] < (end := first["ts"] + first["dur"]):
            assert first["ts"] <= second["ts"] <= second["ts"] + second["dur"] <= end


def test_a_segment_shorter_than_a_microsecond_needs_no_extra_track():
    path = tuple(Segment(*each, CycleCause.DISK, "program") for each in ((0, 5_000), (5_000, 5_100), (5_100, 9_000)))
    assert len({each["tid"] for each in slices(slow_cycle_trace([replace(usual(1), path=path)]))}) == 2


@pytest.mark.slow
def test_export_writes_the_trace_and_names_what_it_left_out(tmp_path, capsys, monkeypatch):
    path, out = untraced_program().record(tmp_path / "bot", 30).recording_file, tmp_path / "out"
    code, _, error = said(capsys, monkeypatch, "export", str(path), str(out))
    assert code == 0
    assert "did not trace slow cycles" in " ".join(error.split())

    add_traced(path, [slow(n, n) for n in range(1, 251)])
    alter(path, "UPDATE traced_cycles SET trace = 'junk' WHERE cycle = 250")
    code, _, error = said(capsys, monkeypatch, "export", str(path), str(out))
    assert code == 0
    assert "trace of cycle 250 is damaged" in " ".join(error.split())
    assert "the 199 slowest or latest of 250 slow cycles" in " ".join(error.split())
    found = slices((out / "slow_cycles.json").read_text(encoding="utf-8"))
    assert {each["args"]["cycle"] for each in found} == set(range(51, 250))
