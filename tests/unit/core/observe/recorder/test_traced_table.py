"""A recording stores each traced cycle once, within its size limit, and replays what a monitor would have kept."""

from __future__ import annotations

import random
import zlib
from contextlib import closing
from dataclasses import replace
from types import SimpleNamespace

import duckdb
import pytest

from core.model.traced_cycles import CycleCause, compressed, worth_keeping
from core.observe.client.slow_cycles import SwarmTracer
from core.observe.recorder import traced_table
from core.observe.recorder.process import Recorder, complete_recording
from core.observe.recorder.recording import RecordingError, SessionRecording
from tests.support.sessions.recording import written
from tests.support.sessions.traced import add_traced, alter, slow, untraced_program, usual
from tests.support.tui.fixtures import FakeSession

pytestmark = pytest.mark.slow


def stored(path):
    with duckdb.connect(str(path), read_only=True) as database:
        return [cycle for (cycle,) in database.execute("SELECT cycle FROM traced_cycles ORDER BY 1").fetchall()]


def last_snapshot(path):
    with closing(SessionRecording(path, read_only=True)) as recording:
        return recording.snapshot(recording.span_ns()[1], 10, 10, 10)


@pytest.fixture
def path(tmp_path):
    """The recording of 30 cycles of a program, without a table of traced cycles, as earlier releases wrote it."""
    return untraced_program().record(tmp_path, 30).recording_file


def test_each_cycle_is_stored_once_even_if_it_is_late_or_the_recorder_restarts(tmp_path):
    path, snapshot = tmp_path / "recording.duckdb", FakeSession(cycles=20).snapshot()
    for numbers in ((5,), (5, 9), (3, 5, 9)):
        with closing(SessionRecording(path)) as recording:
            recorder = Recorder(recording, 10**9)
            recorder.take(replace(snapshot, traced=tuple(map(slow, numbers))))
            written(recorder, replace(snapshot, traced=tuple(map(slow, numbers))))
    assert stored(path) == [3, 5, 9]
    assert last_snapshot(path).traced == (slow(3), slow(5), slow(9))


def test_a_recorder_frees_a_trace_only_after_writing_it(tmp_path):
    path = tmp_path / "recording.duckdb"
    snapshot = FakeSession(cycles=20).snapshot()
    news = SimpleNamespace(traced=(slow(5),))
    tracer = SwarmTracer(news, evidence=None)
    with closing(SessionRecording(path)) as recording:
        recorder = Recorder(recording, 10**9)
        recorder.take(replace(snapshot, traced=news.traced))
        tracer.forget(recorder.written_traces)
        assert news.traced == (slow(5),)
        news.traced += (slow(9),)
        recorder.write()
        tracer.forget(recorder.written_traces)
        assert news.traced == (slow(9),)
        written(recorder, replace(snapshot, traced=news.traced))
    assert last_snapshot(path).traced == (slow(5), slow(9))


def test_a_table_from_before_a_cause_existed_is_read_and_continued(path):
    def causes():
        with closing(SessionRecording(path, read_only=True)) as recording:
            return {cause for cause, ms in recording.traced.excess_ms().items() if ms}

    add_traced(path, [slow(5, cause=CycleCause.DISK)])
    for column in ("child_process_ms", "child_process_excess_ms"):
        alter(path, f"ALTER TABLE traced_cycles DROP COLUMN {column}")
    assert causes() == {CycleCause.DISK}
    add_traced(path, [slow(6, cause=CycleCause.CHILD_PROCESS)])
    assert causes() == {CycleCause.DISK, CycleCause.CHILD_PROCESS}


def test_a_replay_keeps_what_a_monitor_would_and_decodes_no_trace_twice(tmp_path, monkeypatch):
    path, choose = untraced_program().record(tmp_path, 1_000, 500).recording_file, random.Random(1)
    traced = [
        usual(n) if n % 7 == 0 else slow(n, choose.randrange(20, 200), usual_cycle=n // 7 * 7) for n in range(2, 1_001)
    ]
    add_traced(path, traced)
    with closing(SessionRecording(path, read_only=True)) as recording:
        for cycle in (1, 8, 1_000, 400, 701):
            shown = recording.snapshot(recording.end_of_cycle_ns(cycle), 10, 0, 0).traced
            assert shown == worth_keeping(each for each in traced if each.cycle <= cycle)
        decoded = []
        monkeypatch.setattr(traced_table, "_unpacked", decoded.append)
        recording.snapshot(recording.end_of_cycle_ns(702), 10, 0, 0)
    assert len(decoded) == 1


def test_traces_are_deleted_with_their_cycles_and_do_not_return(tmp_path):
    path, program = tmp_path / "recording.duckdb", untraced_program().advance(40)
    snapshot = replace(program.snapshot(), traced=tuple(map(slow, range(1, 41))))
    with closing(SessionRecording(path)) as recording:
        dropped = written(Recorder(recording, 1), snapshot)
    with closing(SessionRecording(path)) as recording:
        written(Recorder(recording, 10**9), snapshot)
    assert dropped
    assert stored(path) == list(range(dropped + 1, 41))


def test_an_earlier_recording_has_no_traces_until_it_is_continued(path):
    before = path.read_bytes()
    assert last_snapshot(path).traced is None
    assert path.read_bytes() == before
    with closing(SessionRecording(path)) as recording:
        recording.drop_older_half()
        written(Recorder(recording, 10**9), replace(untraced_program().advance(31).snapshot(), traced=()))
    assert last_snapshot(path).traced == ()


@pytest.mark.parametrize("more_cycles", [0, 5])
def test_a_stopped_session_gains_the_traces_that_its_recorder_missed(tmp_path, more_cycles):
    program = untraced_program()
    session = program.record(tmp_path, 30)
    add_traced(session.recording_file, [slow(3)])
    complete_recording(session, replace(program.advance(more_cycles).snapshot(), traced=(slow(3), slow(29))), 500)
    assert stored(session.recording_file) == [3, 29]


def test_parquet_has_plain_columns_and_no_secret(path, tmp_path):
    task = "'); DROP TABLE cycles; -- https://user:hunter22@example.com"
    add_traced(path, [usual(2), slow(3, 40.0, CycleCause.EVENT_LOOP, thread=task)])
    with closing(SessionRecording(path, read_only=True)) as recording:
        table = duckdb.read_parquet(str(recording.export_parquet(tmp_path / "out")[-1]))
    assert table.select('cycle, ms, cause, process, "where", thread, event_loop_excess_ms').fetchall() == [
        (2, 10.0, None, "program", None, None, 0.0),
        (3, 50.0, "event_loop", "program", "bot:save:12", task.replace("user:hunter22", "***"), 40.0),
    ]
    assert not any(b"hunter22" in zlib.decompress(trace) for (trace,) in table.select("trace").fetchall())


@pytest.mark.parametrize("trace", ["NULL", "'junk'", "trace[:-2]", f"unhex('{zlib.compress(b'1').hex()}')"])
def test_a_damaged_trace_is_left_out_with_a_message(path, trace):
    add_traced(path, [slow(3), slow(4)])
    alter(path, f"UPDATE traced_cycles SET trace = {trace} WHERE cycle = 3")
    snapshot = last_snapshot(path)
    assert snapshot.traced == (slow(4),)
    assert snapshot.events[-1].text == "the recorded trace of cycle 3 is damaged and was left out"


def test_an_oversized_trace_counts_as_damaged(path, monkeypatch):
    add_traced(path, [slow(3)])
    monkeypatch.setattr(traced_table, "TRACE_BYTES_MAX", 50)
    assert last_snapshot(path).traced == ()


@pytest.mark.parametrize(("kind", "message"), [("VIEW", "stored query"), ("TABLE", "slow cycles .* are damaged")])
def test_something_else_in_place_of_the_table_is_refused(path, kind, message):
    alter(path, f"CREATE {kind} Traced_Cycles AS SELECT 1 AS cycle")
    with pytest.raises(RecordingError, match=message):
        last_snapshot(path)


@pytest.mark.parametrize("thread", ["writer", "https://ann:secret@example.org/feed"])
def test_a_compressed_trace_is_stored_like_the_original(thread):
    original = slow(5, thread=thread)
    assert traced_table._row(compressed(original))["trace"] == traced_table._row(original)["trace"]
