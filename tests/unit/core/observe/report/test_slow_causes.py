"""`tradetui report` ranks the causes of slow cycles, and says what is missing from that ranking."""

from __future__ import annotations

import json

import pytest

from core.model.traced_cycles import CycleCause
from core.observe.report.slow_causes import read_slow_causes
from tests.support.command_line import said
from tests.support.sessions.recorded import recorded_session
from tests.support.sessions.traced import add_traced, alter, slow, untraced_program, usual

pytestmark = pytest.mark.slow


@pytest.fixture
def program(tmp_path):
    return untraced_program().record(tmp_path / "bot", 30)


@pytest.fixture
def report(tmp_path, capsys, monkeypatch):
    """Return a function that reports on a session, and returns the Markdown and the JSON field `slow_causes`."""

    def run(session, *flags):
        md, values = tmp_path / "r.md", tmp_path / "r.json"
        arguments = "report", str(session.directory), f"--md={md}", f"--json={values}", *flags
        code, _, error = said(capsys, monkeypatch, *arguments)
        assert code == 0, error
        return md.read_text(encoding="utf-8"), json.loads(values.read_text(encoding="utf-8"))["slow_causes"]

    return run


def test_a_swarms_causes_are_ranked_by_their_excess(tmp_path, report):
    session = recorded_session(tmp_path / "swarm")
    traced = [
        usual(1, "node-0"),
        slow(2, 20, process="node-2", where="log:sync:7"),
        slow(3, 20, process="node-2", where=""),
        slow(4, 60, process="gateway", where="journal:add:9", skipped=4),
        slow(5, 300, CycleCause.CPU_QUEUE, process="node-0", where=""),
    ]
    add_traced(session.recording_file, traced)
    text, found = report(session)
    assert [[each[key] for key in ("cause", "share", "cycles", "process", "where")] for each in found["causes"]] == [
        ["cpu_queue", 0.75, 1, "node-0", None],
        ["disk", 0.25, 3, "node-2", "log:sync:7"],
    ]
    assert "Main cause of slow cycles: waiting for a CPU, with 75% of their extra time." in text
    assert "holds 4 slow cycles. To limit the cost of tracing, 4 more went untraced" in text
    assert "| disk | 25.0% | 100 ms | 3 | node 2 | sync (log, line 7) |" in text
    assert "Cycle 5 took 310 ms, 300 more than usual" in text
    assert "What to do: The swarm's processes also compete" in text
    assert found["causes"][1]["remedy"].startswith("Put the session on a local SSD")


def test_a_report_covers_one_condition_and_lists_the_others(tmp_path, report):
    session = recorded_session(tmp_path / "swarm")
    alter(session.recording_file, "UPDATE cycles SET condition = 'one region' WHERE cycle > 100")
    add_traced(session.recording_file, [slow(90), slow(200, cause=CycleCause.CPU_QUEUE)])
    text, found = report(session)
    assert [each["cause"] for each in found["causes"]] == ["cpu_queue"]
    assert "those under the condition “one region”" in text
    assert "100 cycles had another" in text


def test_the_ranking_covers_more_cycles_than_a_monitor_keeps(program):
    add_traced(program.recording_file, [slow(n, cause=cause) for n, cause in enumerate([*CycleCause] * 100, 1)])
    causes = read_slow_causes(program).causes
    assert {(each.cause, each.cycles) for each in causes} == {(cause, 100) for cause in CycleCause}
    assert len({each.remedy for each in causes}) == len(CycleCause)


def test_a_programs_slowest_cycle_is_explained_and_its_names_stay_text(program, report, tmp_path):
    add_traced(program.recording_file, [slow(12, cause=CycleCause.GIL, thread="<script>", where="<script>:[a](b):1")])
    text, _ = report(program, f"--html={tmp_path / 'r.html'}")
    assert r"which the thread \<script> held" in text.partition("## Slowest cycles")[2]
    assert "[a](b)" not in text
    assert "<script>" not in (tmp_path / "r.html").read_text(encoding="utf-8")


def test_a_recording_of_an_earlier_release_says_so(program, report):
    text, found = report(program)
    assert found is None
    assert "from a release that did not trace slow cycles" in text


@pytest.mark.parametrize(("traced", "expected"), [([], "No cycle was traced."), ([usual(9)], "holds no slow cycles.")])
def test_a_recording_without_slow_cycles_says_so(program, report, traced, expected):
    add_traced(program.recording_file, traced)
    text, found = report(program)
    assert found["causes"] == []
    assert expected in text


def test_a_damaged_trace_still_counts(program, report):
    add_traced(program.recording_file, [slow(3)])
    alter(program.recording_file, "UPDATE traced_cycles SET trace = 'junk'")
    text, found = report(program)
    assert found["causes"][0]["cycles"] == 1
    assert "The recorded trace of cycle 3 is damaged" in text
