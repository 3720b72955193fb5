"""Screen 2 after b, s, m and c: its rows against the exported recording, and the keys that act on a row."""

from __future__ import annotations

import asyncio
import contextlib
import csv
import io
import json
import re
from dataclasses import replace
from itertools import groupby
from statistics import fmean, median_low
from types import SimpleNamespace

import duckdb
import pytest
from rich.console import Console

from core.model.conditions import Condition
from core.model.order_times import OrderTimes
from core.model.toggles import parse_toggles, pressed
from core.observe.analysis.conclusion import conclude
from core.observe.recorder.recording import Moment, SessionRecording
from core.observe.recorder.replay import Replay
from core.observe.report.document import document_of
from core.observe.report.evidence import read_evidence
from core.observe.report.layout import to_markdown
from core.observe.report.report import make_report
from core.observe.report.results.conclusion import conclusion_text
from core.observe.report.results.document import results_values
from core.session.store import Session
from tests.support.program import FakeProgram
from tests.support.tui.fixtures import FakeSession
from tests.support.tui.pilot import SIZES, drive, is_as_stored, settle
from tui.app import MonitorApp
from tui.cli.running import print_conclusion
from tui.results import Past, ResultTracker
from tui.view import ViewBuilder
from tui.widgets.compare.results import ResultsPanel

pytestmark = pytest.mark.slow
RUNS = {"0": 40, "b": 1_000, "s": 60, "m": 30, "c": 50}
"""The cycles after each key. The run after b is so long that a reader of the recording skips its middle."""
KEPT = 60
FAULT = "fault: node 1 is paused"


@pytest.fixture(scope="module")
def sitting(tmp_path_factory):
    """Record a session that ends with a passing fault, while a tracker watches it."""
    session = Session(tmp_path_factory.mktemp("session"))
    fake = FakeSession(seed=5)
    watching = ResultTracker()
    moments = []

    def run(count):
        fake.advance(count)
        fresh = list(fake.cycles)[-count:]
        timed = tuple(replace(each, order_times=OrderTimes((each.wall_ms / 2,) * each.orders_sent)) for each in fresh)
        snapshot = replace(fake.snapshot(), cycles=timed, traced=None)
        watching.update(snapshot, (), at_once=True)
        moments.append(Moment(snapshot, timed))

    for key, count in RUNS.items():
        fake.press(key)
        run(count)
    for captions in ((FAULT,), (), ()):
        fake.captions = captions
        run(10)
    with contextlib.closing(SessionRecording(session.recording_file)) as recording:
        recording.append(moments)
        recording.export_parquet(session.directory)
    return SimpleNamespace(session=session, watched=watching.results, last=moments[-1].state)


def assert_agrees(rows, sitting):
    """Check rows against a calculation that uses nothing but the exported cycles."""
    columns = "toggles, wall_ms, order_times, rounds, bytes_on_wire"
    exported = duckdb.read_parquet(str(sitting.session.directory / "cycles.parquet")).order("cycle").select(columns)
    before_fault = exported.fetchall()[: sum(RUNS.values())]
    runs = [list(run)[3:] for _, run in groupby(before_fault, lambda cycle: cycle[0])]
    assert [row["key"] for row in rows] == ["all off", "b batching", "s Cap'n Proto", "m Raft", "c async confirm"]
    for at, row in enumerate(rows):
        _, wall_ms, orders, rounds, sizes = zip(*runs[at][:240], strict=True)
        fill_ms = fmean(ms for each in orders for ms in json.loads(each)["filled_ms"])
        shown = [float(row[name]) for name in ("cycle_ms", "fill_ms", "rounds", "bytes")]
        assert shown == pytest.approx([fmean(wall_ms), fill_ms, median_low(rounds), median_low(sizes)])
        if at:
            before_ms = fmean(cycle[1] for cycle in runs[at - 1][-480:])
            assert float(row["ratio"]) == pytest.approx(before_ms / fmean(wall_ms))


def test_the_rows_of_a_watching_monitor_agree_with_the_recording(sitting):
    assert_agrees(results_values(sitting.watched, sitting.last.loop)[0], sitting)


def attached_table(sitting, session):
    tracker = ResultTracker()
    assert len(tracker.update(sitting.last, (), at_once=True).rows) == 1
    return asyncio.run(tracker.complete(SimpleNamespace(session=session)))


def test_a_monitor_that_attaches_later_has_the_same_table(sitting):
    assert attached_table(sitting, sitting.session) == sitting.watched


@pytest.mark.parametrize(("lost", "past"), [(1, Past.KNOWN), (100, Past.INCOMPLETE)])
def test_a_resumed_session_has_its_rows_before_the_recorder_writes_again(sitting, lost, past):
    last = sitting.last.cycles[-1]
    tracker = ResultTracker()
    tracker.update(replace(sitting.last, cycles=(replace(last, cycle=last.cycle + lost + 1),)), (), at_once=True)
    table = asyncio.run(tracker.complete(SimpleNamespace(session=sitting.session)))
    assert (table.rows, tracker.past) == (sitting.watched.rows, past)


def test_a_table_without_its_recording_says_what_it_lacks(sitting, tmp_path):
    session = Session(tmp_path)
    assert attached_table(sitting, session).omissions == (Past.ELSEWHERE.value, "Cycles before 1,201 are not included.")
    session.recording_file.write_text("damaged")
    assert Past.UNREADABLE.value in attached_table(sitting, session).omissions


def test_a_replay_shows_and_exports_the_rows_up_to_its_position(sitting, tmp_path, monkeypatch):
    monkeypatch.setattr("core.observe.recorder.replay.CYCLES_KEPT", KEPT)
    replay = Replay(SessionRecording(sitting.session.recording_file, read_only=True), speed=0.0)

    async def session():
        replay.seek(replay.last_ns)
        app = MonitorApp(replay, tmp_path, clock_ns=lambda: replay.now_ns, tick_s=0.0)
        async with app.run_test(size=SIZES[0]) as pilot:
            await pilot.press("e")
            await app.workers.wait_for_complete()
            await pilot.press("2", "space")
            app.action_seek_to(replay.recording.end_of_cycle_ns(1_090))
            await app.workers.wait_for_complete()
            assert [row.keys for row in app.shown().key_results.rows] == [(), ("b",), ("s",)]
            assert "Largest gain: batching (key b, " in await settle(app, pilot)
        await replay.close()

    asyncio.run(session())
    (folder,) = tmp_path.iterdir()
    assert_agrees(list(csv.DictReader((folder / "results.csv").read_text("utf-8").splitlines())), sitting)
    assert 'href="results.md"' in (folder / "report.html").read_text("utf-8")


def test_the_report_has_the_same_table(sitting):
    sitting.session.settings_file.touch()
    evidence = read_evidence(sitting.session, parse_toggles("b,s"))
    assert evidence.results == sitting.watched
    assert "| m Raft | batching + Cap'n Proto |" in to_markdown(document_of(make_report(evidence, {})))


@pytest.mark.parametrize("choice", [False, None])
def test_a_user_who_quits_gets_the_conclusion_of_the_whole_recording(sitting, choice):
    tracker = ResultTracker()
    tracker.update(sitting.last, (), at_once=True)
    app = SimpleNamespace(
        is_web=False,
        return_value=choice,
        live=SimpleNamespace(snapshot=sitting.last),
        complete_results=lambda: tracker.complete(SimpleNamespace(session=sitting.session)),
    )
    console = Console(file=io.StringIO(), width=200)
    asyncio.run(print_conclusion(app, console))
    sentences = conclusion_text(conclude(sitting.watched, sitting.last), sitting.last.loop).sentences
    assert sentences[0].startswith("Total: 4.")
    assert tuple(console.file.getvalue().splitlines()) == (() if choice is None else sentences)


def test_stored_results_are_drawn_before_the_first_cycle_has_arrived(sitting):
    clear = tuple(row for row in sitting.watched.rows if not (row.is_unclear or row.is_uncompared))
    tables = (replace(sitting.watched.present, rows=clear, first=None, last=None),)
    view = ViewBuilder().update(replace(sitting.last, cycles=()), sitting.last.taken_ns)
    view = replace(view, key_results=replace(sitting.watched, tables=tables))
    panel = ResultsPanel()
    panel.is_read_only = True
    assert "batching" in "".join(part.text for row in panel.rows(view, 116, 20) for part in row)


def test_the_switch_of_a_program_gets_a_row():
    program = FakeProgram()
    program.advance(200)
    program.toggles = pressed(program.toggles, "t")
    program.advance(200)
    snapshot = program.snapshot()
    ((first, second),) = results_values(ResultTracker().update(snapshot, (), at_once=True), snapshot.loop)
    assert (first["key"], second["basis"], second["rounds"]) == ("the original code", "before/after", None)
    switched = [each.wall_ms for each in snapshot.cycles if each.toggles.switch_t]
    assert second["cycle_ms"] == pytest.approx(fmean(switched[3:]))


def test_enter_returns_to_a_row_and_its_two_sides_can_be_profiled_and_settled(tmp_path, monkeypatch):
    monkeypatch.chdir(tmp_path)
    sides = (parse_toggles("b"), parse_toggles("b,s"))

    async def body(app, client, pilot):
        for key in "bsmc":
            client.session.press(key)
            client.session.advance(40)
        await pilot.press("2")
        is_as_stored("results", SIZES[0], await settle(app, pilot))
        await pilot.press("up", "up", "enter")
        assert client.session.toggles == parse_toggles("b,s,m=raft")
        await pilot.press("up", "e")
        await app.workers.wait_for_complete()
        await settle(app, pilot)
        assert (app.shown().profile.pair.first, app.shown().profile.pair.second) == sides
        await pilot.press("2", "A")
        assert app._experiments.running.experiment.design.cells == sides
        await app.settle()
        assert client.session.toggles == parse_toggles("b,s,m=raft")

    drive(SIZES[0], body)


def test_a_row_under_another_condition_stays_in_view_and_is_not_settled_here():
    async def body(app, client, pilot):
        session = client.session
        for key in "bsmoxz":
            session.press(key)
            session.advance(10)
        session.advance(10)
        session.press("p")
        session.advance(10)
        for at in range(-20, 0):
            session.cycles[at] = replace(session.cycles[at], condition=Condition.SLOW_EXCHANGE)
        session.advance(80)  # so many that the quick presses no longer look like an experiment
        await pilot.press("2")
        assert re.search(r"With a slow exchange +│(\n.*){2,3} p parallel orders .* → ", await settle(app, pilot))
        await pilot.press("up", "down", "down", "A")  # the selection begins at the running row
        assert "that row was measured with a slow exchange" in await settle(app, pilot)
        assert app._experiments.running is None
        low = ResultsPanel().rows(app.shown(), 76, 10)
        assert sum("→" in "".join(part.text for part in line) for line in low) >= 2, "sentences give way to rows"

    drive(SIZES[1], body)


def test_the_palette_sets_a_value_directly():
    async def body(app, client, pilot):
        commands = {each.title: each.callback for each in app.get_system_commands(app.screen)}
        assert {"Consensus: Byzantine", "Export a profile snapshot (pyinstrument)"} <= commands.keys()
        client.session.press("9")
        commands["Consensus: Raft"]()
        await app.workers.wait_for_complete()
        assert client.session.toggles == parse_toggles("optimised,m=raft")

    drive(SIZES[0], body)
