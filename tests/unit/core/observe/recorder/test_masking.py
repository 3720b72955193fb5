"""A key or an argument that an earlier release recorded appears in no report, export or replay."""

import contextlib
import json
import tarfile
from dataclasses import replace

import duckdb
import msgpack
import pytest

from core.model.records import EventRow, Severity
from core.observe.program.session import ProgramFile
from core.observe.recorder.recording import Moment, SessionRecording
from core.observe.report.evidence import read_evidence
from core.observe.report.report import make_report, to_dict, under_what
from core.session.settings import load_settings
from core.session.store import Session, create_session
from tests.support.paths import REPOSITORY
from tests.support.recorded.sitting import load

FEED = "http://me:letmein@127.0.0.1/feed?key=letmein"
MASKED = "http://***@127.0.0.1/***?***"


@pytest.fixture(scope="module")
def session(tmp_path_factory) -> Session:
    sitting = load()[0]
    session = create_session(load_settings(headlines=FEED), tmp_path_factory.mktemp("old") / "session")
    end_ns = sitting.cycles[-1].started_ns + 10**9
    state = replace(sitting, taken_ns=end_ns, captions=(f"headlines from {FEED}",), settings={"headlines": FEED})
    text = f"news: {FEED} cannot be read: nonnumeric port: 'letmein@127.0.0.1'"
    event = EventRow(end_ns, Severity.WARNING, "node 0", text)
    with contextlib.closing(SessionRecording(session.recording_file)) as recording:
        recording.append([Moment(state, tuple(sitting.cycles), (event,))])
    return session


@pytest.mark.slow
def test_a_report_is_masked(session):
    evidence = read_evidence(session)
    assert evidence.captions == (f"headlines from {MASKED}",)
    assert "letmein" not in json.dumps([to_dict(make_report(evidence, {})), under_what(evidence)])


@pytest.mark.slow
def test_a_replay_is_masked(session):
    with contextlib.closing(SessionRecording(session.recording_file, read_only=True)) as recording:
        snapshot = recording.snapshot(recording.span_ns()[1], 1, 10, 0)
    assert snapshot.settings == {"headlines": MASKED}
    assert snapshot.events[-1].text == f"news: {MASKED} cannot be read: nonnumeric port: '***@127.0.0.1'"


def test_an_export_is_masked(session, tmp_path):
    with contextlib.closing(SessionRecording(session.recording_file, read_only=True)) as recording:
        recording.export_parquet(tmp_path)
        recording.export_parquet(tmp_path)
    ((text,),) = duckdb.read_parquet(str(tmp_path / "events.parquet")).select("text").fetchall()
    ((state,),) = duckdb.read_parquet(str(tmp_path / "states.parquet")).select("state").fetchall()
    assert "letmein" not in text
    assert b"letmein" not in state
    assert msgpack.unpackb(state)["captions"] == [f"headlines from {MASKED}"]


@pytest.fixture
def program(tmp_path) -> Session:
    """Return a profiled program's session of release 0.7, which stored the arguments."""
    with tarfile.open(REPOSITORY / "tests/released/0.7-program.tar.xz") as archive:
        archive.extractall(tmp_path / "session", filter="data")
    session = Session(tmp_path / "session")
    command = "python bot.py -p letmein"
    ProgramFile(command).write(session)
    with duckdb.connect(session.recording_file) as database:
        database.execute("UPDATE events SET text = replace(text, 'python bot.py', ?)", [command])
        for row, packed in database.execute("SELECT rowid, state FROM states").fetchall():
            state = msgpack.unpackb(packed)
            state["program"]["command"] = command
            database.execute("UPDATE states SET state = ? WHERE rowid = ?", [msgpack.packb(state), row])
    return session


def test_a_programs_stored_arguments_are_masked_wherever_they_are_read(program, tmp_path):
    with contextlib.closing(SessionRecording(program.recording_file, read_only=True)) as recording:
        snapshot = recording.snapshot(recording.span_ns()[1], 1, 10, 0)
        tables = [duckdb.read_parquet(str(file)).fetchall() for file in recording.export_parquet(tmp_path / "export")]
    assert snapshot.program.command == ProgramFile.read(program).command == "python bot.py ***"
    assert snapshot.events[0].text.endswith(": python bot.py ***")
    assert "letmein" not in repr((snapshot, tables))
