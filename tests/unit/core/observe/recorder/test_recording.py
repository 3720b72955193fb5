"""A recording gives back what was written, as of any moment, and the figures of it byte for byte."""

from __future__ import annotations

import subprocess
import sys
from dataclasses import replace
from itertools import pairwise
from pathlib import Path

import duckdb
import msgpack
import numpy as np
import pytest

import core.observe.recorder.cycle_table
import core.observe.recorder.recording
from core.model.messages import cycle_to_dict
from core.model.records import OrderRow, OrderState
from core.model.spans import NAMES
from core.observe.client.profile_snapshot import write_spans
from core.observe.client.trading_verdict import Activity, trading_verdict
from core.observe.recorder.cycle_table import ARRAYS
from core.observe.recorder.process import Recorder, complete_recording
from core.observe.recorder.recording import (
    TABLES,
    Moment,
    RecordingError,
    SessionRecording,
    pack_snapshot,
    snapshot_from_dict,
)
from core.observe.recorder.replay import Replay, write_csv
from core.session.store import Session
from tests.support.sessions.recording import record, storage_version, written
from tests.support.tui.fixtures import FakeSession


def opened(path: Path, now_s: list[float] | None = None) -> Replay:
    times = now_s or [0.0]
    return Replay(SessionRecording(path, read_only=True), 1.0, clock=lambda: times[0])


@pytest.mark.slow
def test_each_moment_is_what_a_monitor_saw_then(tmp_path):
    path = tmp_path / "recording.duckdb"
    live = record(path)
    replay = opened(path)
    for snapshot in live:
        replay.seek(snapshot.taken_ns)
        shown = replay.snapshot()
        assert [cycle_to_dict(a) for a in shown.cycles] == [cycle_to_dict(b) for b in snapshot.cycles]
        assert shown.nodes == snapshot.nodes
        assert shown.positions == snapshot.positions
        assert shown.events == snapshot.events
        assert shown.orders == snapshot.orders
        assert shown.traced == snapshot.traced
        assert shown.toggles == snapshot.toggles
        assert (shown.equity, shown.captions, shown.leader) == (snapshot.equity, snapshot.captions, snapshot.leader)


@pytest.mark.slow
def test_a_seek_shows_what_was_shown_from_the_start_and_reads_no_cycle_twice(tmp_path, monkeypatch):
    """Forth and back by any distance, with more cycles than are shown."""
    path, keep = tmp_path / "recording.duckdb", 40
    live = record(path)
    recording = SessionRecording(path, read_only=True)
    read: list[int] = []
    cycles_of = core.observe.recorder.cycle_table.cycles_of

    def counted(columns, tree):
        read.append(len(columns["cycle"]))
        return cycles_of(columns, tree)

    monkeypatch.setattr(core.observe.recorder.recording, "cycles_of", counted)
    for tick, new in ((3, 36), (3, 0), (5, 18), (11, 40), (10, 9), (9, 9), (2, 27), (0, 0), (11, 40)):
        at_ns = live[tick].taken_ns
        read.clear()
        shown = recording.snapshot(at_ns, keep, 100, 100).cycles
        assert read == [new] or (not new and not sum(read)), tick
        wanted = live[tick].cycles[-keep:]
        assert [cycle_to_dict(each) for each in shown] == [cycle_to_dict(each) for each in wanted]
        assert all(getattr(shown[0], name).flags.c_contiguous for name in ARRAYS)


@pytest.mark.slow
def test_a_recording_from_before_a_span_was_added_is_read_and_goes_on(tmp_path):
    path = tmp_path / "recording.duckdb"
    live = record(path)[-1]
    with duckdb.connect(str(path)) as database:
        for array in ARRAYS:
            database.execute(f"ALTER TABLE cycles DROP COLUMN news_fetching_{array}")
    added = NAMES.index("news_fetching")
    without = [replace(each, **{array: getattr(each, array).copy() for array in ARRAYS}) for each in live.cycles]
    for each in without:
        for array in ARRAYS:
            getattr(each, array)[added] = 0
    recording = SessionRecording(path)
    shown = recording.snapshot(live.taken_ns, len(without), 0, 0).cycles
    assert [cycle_to_dict(each) for each in shown] == [cycle_to_dict(each) for each in without]
    again = replace(live.cycles[-1], cycle=live.cycles[-1].cycle + 1)
    recording.append([Moment(live, (again,))])
    recording.close()
    newest = SessionRecording(path, read_only=True).snapshot(live.taken_ns + 10**12, 2, 0, 0).cycles
    assert [cycle_to_dict(each) for each in newest] == [cycle_to_dict(each) for each in (without[-1], again)]


@pytest.mark.slow
def test_the_csv_is_the_same_byte_for_byte(tmp_path):
    path = tmp_path / "recording.duckdb"
    live = record(path)
    for snapshot in (live[3], live[-1]):
        write_spans(tmp_path / "live.csv", snapshot)
        write_csv(opened(path), snapshot.cycles[-1].cycle, tmp_path / "replayed.csv")
        assert (tmp_path / "replayed.csv").read_bytes() == (tmp_path / "live.csv").read_bytes()
    assert (tmp_path / "live.csv").read_text(encoding="utf-8").startswith("span,cycles,count")


@pytest.mark.slow
def test_a_cycle_from_before_the_first_state_is_shown_as_of_its_end(tmp_path):
    """A recorder that was killed before its first write takes in what the nodes still keep."""
    path = tmp_path / "recording.duckdb"
    live = record(path, ticks=1)[0]
    for cycle in (3, 7):
        replay = opened(path)
        replay.seek_to_cycle(cycle)
        assert [record.cycle for record in replay.snapshot().cycles] == list(range(1, cycle + 1))
        assert replay.snapshot().taken_ns == replay.now_ns < live.taken_ns


@pytest.mark.slow
def test_replay_goes_at_its_speed_and_stops_at_the_end(tmp_path):
    path = tmp_path / "recording.duckdb"
    live = record(path)
    now_s = [100.0]
    replay = opened(path, now_s)
    began_ns = replay.now_ns
    assert began_ns < live[0].taken_ns
    assert [record.cycle for record in replay.snapshot().cycles] == [1]
    now_s[0] += (live[4].taken_ns - began_ns) / 1e9
    assert replay.snapshot().cycles[-1].cycle in (44, 45)
    now_s[0] += 1e6
    assert replay.snapshot().cycles[-1].cycle == 108
    replay.seek(0)
    assert replay.now_ns == began_ns


@pytest.mark.slow
def test_a_recording_goes_on_after_the_recorder_was_started_again(tmp_path):
    path = tmp_path / "recording.duckdb"
    session = FakeSession(seed=5, cycles=30)
    for _ in range(2):
        recording = SessionRecording(path)
        written(Recorder(recording, 10**9), session.snapshot())
        assert recording.newest_cycles(1) == {session.cycle}
        recording.close()
        session.advance(10)
    replay = opened(path)
    replay.seek(replay.last_ns)
    assert [record.cycle for record in replay.snapshot().cycles] == list(range(1, 41))


def test_cycles_that_came_late_are_recorded_and_those_that_had_to_go_are_not(tmp_path):
    session = FakeSession(seed=5, cycles=30)
    snapshot = session.snapshot()
    recording = SessionRecording(tmp_path / "recording.duckdb")
    recorder = Recorder(recording, 10**9)
    written(recorder, replace(snapshot, cycles=snapshot.cycles[20:28]))
    written(recorder, snapshot)
    assert recording.newest_cycles(100) == set(range(1, 31))
    gone = recording.drop_older_half()
    assert gone > 10
    left = recording.newest_cycles(100)
    written(Recorder(recording, 10**9), snapshot)
    assert recording.newest_cycles(100) == left
    recording.close()


@pytest.mark.slow
def test_a_stopped_session_is_given_the_cycles_that_its_recorder_missed(tmp_path):
    """Its recorder was killed before it wrote, heard the later ones alone, or never came to run."""
    snapshot = FakeSession(seed=5, cycles=30).snapshot()
    for name, heard in (("killed", ()), ("late", snapshot.cycles[10:20]), ("all", snapshot.cycles), ("never", None)):
        session = Session(tmp_path / name)
        session.directory.mkdir()
        if heard is not None:
            recording = SessionRecording(session.recording_file)
            written(Recorder(recording, 10**9), replace(snapshot, cycles=heard))
            recording.close()
        for _ in range(2):
            complete_recording(session, snapshot, 500)
        recording = SessionRecording(session.recording_file, read_only=True)
        assert recording.newest_cycles(100) == set(range(1, 31)), name
        assert recording.cycle_count() == 30, name
        recording.close()


def test_a_recorder_that_hears_of_old_cycles_bit_by_bit_records_none_twice(tmp_path):
    """Who is started again is told of what nodes keep, some hundreds a push."""
    session = FakeSession(seed=5, cycles=30)
    snapshot = session.snapshot()
    recording = SessionRecording(tmp_path / "recording.duckdb")
    written(Recorder(recording, 10**9), snapshot)
    again = Recorder(recording, 10**9)
    for heard in (0, 10, 20, 30):
        written(again, replace(snapshot, cycles=snapshot.cycles[:heard]))
    assert recording.cycle_count() == 30
    recording.close()


@pytest.mark.slow
def test_no_event_is_recorded_twice_by_a_recorder_that_was_started_again(tmp_path):
    """Whoever attaches is told of the session's events from the first one on."""
    path = tmp_path / "recording.duckdb"
    session = FakeSession(seed=5, cycles=30)
    for sentence in ("node 1 is back", "node 3 is back"):
        recording = SessionRecording(path)
        written(Recorder(recording, 10**9), session.snapshot())
        recording.close()
        session.now_ns += 1
        session.event("supervisor", sentence)
    recording = SessionRecording(path)
    recorder = Recorder(recording, 10**9)
    written(recorder, session.snapshot())
    session.advance(1)
    written(recorder, session.snapshot())
    recording.close()
    replay = opened(path)
    replay.seek(replay.last_ns)
    assert replay.snapshot().events == tuple(session.events)


def test_a_snapshot_finds_orders_behind_many_changes_of_another(tmp_path):
    session = FakeSession(seed=5)
    session.advance(9)
    state = session.snapshot()
    first, second, busy = (replace(state.orders[0], client_order_id=name) for name in ("first", "second", "busy"))
    changes = tuple(replace(busy, filled_quantity=float(units)) for units in range(100))
    recording = SessionRecording(tmp_path / "recording.duckdb")
    recording.append([Moment(state, orders=(first, second, *changes))])
    # Another recorder's older row arrives last, and does not count as the order's latest.
    recording.append([Moment(replace(state, taken_ns=state.taken_ns - 1), orders=(replace(first, fee=9.0),))])

    assert recording.snapshot(state.taken_ns, 0, 0, 2).orders == (changes[-1], second)
    assert recording.snapshot(state.taken_ns, 0, 0, 9).orders == (changes[-1], second, first)
    recording.close()


def test_orders_that_a_snapshot_has_no_room_for_are_recorded(tmp_path):
    path = tmp_path / "recording.duckdb"
    session = FakeSession(seed=5, cycles=30)
    snapshot = session.snapshot()
    changed = [replace(snapshot.orders[0], client_order_id=f"o-{number}") for number in range(900)]
    recording = SessionRecording(path)
    recorder = Recorder(recording, 10**9)
    written(recorder, snapshot, changed)
    written(recorder, snapshot, changed[-200:])  # whoever connects anew is told of the last ones again
    recording.close()
    with duckdb.connect(str(path), read_only=True) as db:
        assert db.execute("SELECT count(*), count(DISTINCT client_order_id) FROM orders").fetchone() == (900, 900)


@pytest.mark.slow
def test_moments_written_together_are_as_those_written_one_by_one(tmp_path):
    session = FakeSession(seed=5, cycles=30)
    recordings = [SessionRecording(tmp_path / name) for name in ("one by one", "together")]
    recorders = [Recorder(recording, 10**9) for recording in recordings]
    for _ in range(6):
        session.advance(9)
        session.event("supervisor", f"cycle {session.cycle}")
        written(recorders[0], session.snapshot())
        recorders[1].take(session.snapshot())
    assert recordings[1].cycle_count() == 0
    assert recorders[1].waiting == 6
    recorders[1].write()
    assert recorders[1].waiting == 0
    tables = []
    for recording in recordings:
        recording.close()
        with duckdb.connect(str(recording.path), read_only=True) as db:
            tables.append({name: db.execute(f"SELECT * FROM {name}").fetchall() for name in TABLES})
    assert tables[0] == tables[1]
    assert all(tables[0].values())


def test_what_a_later_release_recorded_is_left_aside():
    snapshot = FakeSession(seed=5, cycles=30).snapshot()
    values = msgpack.unpackb(pack_snapshot(snapshot))
    assert snapshot_from_dict(values) == replace(snapshot, cycles=(), traced=None)
    for later in (values, values["nodes"][0], values["nodes"][0]["replica"], values["positions"][0]):
        later["of_a_later_release"] = 1
    assert snapshot_from_dict(values) == replace(snapshot, cycles=(), traced=None)
    with pytest.raises(ValueError, match="invalid swarm state"):
        snapshot_from_dict(values | {"nodes": 7})


@pytest.mark.slow
def test_toggles_of_a_later_release_are_refused_with_a_way_out(tmp_path):
    """Cycles under a setting that is not known here would be mixed with others."""
    path = tmp_path / "recording.duckdb"
    live = record(path, ticks=2)[-1]
    with duckdb.connect(str(path)) as database:
        database.execute("""UPDATE cycles SET toggles = replace(toggles, '{', '{"turbo": true, ')""")
    recording = SessionRecording(path, read_only=True)
    with pytest.raises(RecordingError, match=r"recording\.duckdb.*turbo.*; open it with the release that wrote it"):
        recording.snapshot(live.taken_ns, 10, 0, 0)


@pytest.mark.slow
def test_every_duckdb_that_is_allowed_opens_a_recording(tmp_path):
    path = tmp_path / "recording.duckdb"
    record(path, ticks=2)
    assert storage_version(path) <= 67
    recording = SessionRecording(path)
    recording.drop_older_half()
    recording.close()
    assert storage_version(path) <= 67


@pytest.mark.parametrize(
    ("said", "told"),
    [
        (
            "Trying to read a database file with version number 999, but we can only read versions",
            "written by a newer DuckDB",
        ),
        ("Could not set lock on file: Conflicting lock is held", "running session is still writing it"),
    ],
)
def test_why_a_recording_cannot_be_opened_is_told(tmp_path, monkeypatch, said, told):
    def refuse(*_: object, **__: object) -> None:
        raise duckdb.IOException(f"IO Error: {said}")

    (tmp_path / "recording.duckdb").touch()
    monkeypatch.setattr(duckdb, "connect", refuse)
    with pytest.raises(RecordingError, match=told):
        SessionRecording(tmp_path / "recording.duckdb", read_only=True)


@pytest.mark.slow
@pytest.mark.full
def test_the_recording_is_bounded_by_forgetting_the_oldest(tmp_path):
    path = tmp_path / "recording.duckdb"
    live = record(path, ticks=10, bytes_max=1)
    replay = opened(path)
    replay.seek(replay.last_ns)
    cycles = [record.cycle for record in replay.snapshot().cycles]
    assert cycles[-1] == live[-1].cycles[-1].cycle
    assert cycles == list(range(cycles[0], cycles[-1] + 1))
    assert len(cycles) < 30


@pytest.mark.slow
def test_at_the_limit_half_goes_and_then_nothing_until_it_is_full_again(tmp_path):
    path = tmp_path / "recording.duckdb"
    session, recording, bytes_max = FakeSession(seed=5), SessionRecording(path), 2_300_000
    recorder = Recorder(recording, bytes_max)
    dropped, held = [], []
    for _ in range(34):
        session.advance(100)
        before = recording.cycle_count() + 100
        dropped.append(written(recorder, session.snapshot()))
        held.append(recording.cycle_count())
        assert dropped[-1] == 0 or abs(dropped[-1] - before / 2) < 10
        assert sum(file.stat().st_size for file in tmp_path.iterdir()) <= bytes_max
    full = [tick for tick, count in enumerate(dropped) if count]
    assert len(full) >= 2
    assert all(later - earlier > 3 for earlier, later in pairwise(full)), "it fills before it halves again"
    recording.close()
    again = SessionRecording(path)
    assert again.cycle_count() == held[-1]
    assert again.newest_cycles(1) == {session.cycle}


@pytest.mark.slow
def test_a_halted_swarm_does_not_fill_the_disk(tmp_path):
    """It makes no cycles, but its state is written every second all the same."""
    session, recording, bytes_max = (
        FakeSession(seed=5, cycles=20),
        SessionRecording(tmp_path / "recording.duckdb"),
        1_500_000,
    )
    recorder = Recorder(recording, bytes_max)
    for second in range(500):
        written(recorder, replace(session.snapshot(), taken_ns=session.now_ns + second * 10**9))
        assert recording.bytes_on_disk() <= bytes_max


@pytest.mark.slow
def test_after_the_clock_was_set_back_the_newest_stays(tmp_path):
    session = FakeSession(seed=5, cycles=30)
    recording = SessionRecording(tmp_path / "recording.duckdb")
    recorder = Recorder(recording, 10**9)
    for _ in range(10):
        written(recorder, session.snapshot())
        session.advance(10)
    session.now_ns -= 3_600 * 10**9
    for _ in range(4):
        session.advance(10)
        written(recorder, session.snapshot())
    assert recording.drop_older_half() > 50
    assert recording.newest_cycles(40) == set(range(session.cycle - 39, session.cycle + 1))
    session.advance(10)
    written(Recorder(recording, 10**9), session.snapshot())
    assert session.cycle in recording.newest_cycles(1), "and what comes next is recorded"
    recording.close()


@pytest.mark.slow
def test_a_recorder_that_was_killed_while_it_halved_loses_nothing_and_leaves_nothing(tmp_path):
    path = tmp_path / "recording.duckdb"
    record(path)
    for left in ("recording.duckdb.half", "recording.duckdb.half.wal"):
        (tmp_path / left).write_text("cut off", encoding="utf-8")
    recording = SessionRecording(path)
    assert recording.cycle_count() == 108
    assert 50 <= recording.drop_older_half() <= 58
    recording.close()
    assert [file.name for file in tmp_path.iterdir()] == ["recording.duckdb"]


@pytest.mark.slow
def test_parquet_is_plain_to_read(tmp_path):
    path = tmp_path / "recording.duckdb"
    live = record(path)
    recording = SessionRecording(path, read_only=True)
    files = recording.export_parquet(tmp_path / "it's out")
    assert [file.name for file in files] == [f"{table}.parquet" for table in (*TABLES, "traced_cycles")]
    name = str(files[0]).replace("'", "''")
    walls = duckdb.sql(f"SELECT wall_ms, quic_consensus_exclusive_ms FROM '{name}' ORDER BY cycle").fetchnumpy()
    assert np.array_equal(walls["wall_ms"], [record.wall_ms for record in live[-1].cycles])
    name = str(files[3]).replace("'", "''")
    days = duckdb.sql(f"SELECT DISTINCT market_time::DATE - DATE '1970-01-01' - step FROM '{name}'").fetchall()
    assert days == [(0,)], "the fake session's step N is day N"


def test_what_is_no_recording_is_refused(tmp_path):
    with pytest.raises(RecordingError, match="does not exist"):
        SessionRecording(tmp_path / "none", read_only=True)
    (tmp_path / "text").write_text("hello " * 100, encoding="utf-8")
    with pytest.raises(RecordingError, match="recording"):
        SessionRecording(tmp_path / "text", read_only=True)
    empty = SessionRecording(tmp_path / "empty")
    with pytest.raises(RecordingError, match="holds no completed trading cycle"):
        empty.span_ns()
    recording = SessionRecording(tmp_path / "some")
    written(Recorder(recording, 10**9), FakeSession(seed=1, cycles=3).snapshot())
    with pytest.raises(RecordingError, match="cycle 99"):
        recording.end_of_cycle_ns(99)


def test_a_quiet_swarm_writes_no_cycle_twice(tmp_path):
    session = FakeSession(seed=2, cycles=20)
    recording = SessionRecording(tmp_path / "recording.duckdb")
    recorder = Recorder(recording, 10**9)
    for second in range(3):
        written(recorder, replace(session.snapshot(), taken_ns=session.now_ns + second * 10**9))
    snapshot = recording.snapshot(session.now_ns + 3 * 10**9, 100, 100, 100)
    assert len(snapshot.cycles) == 20
    assert len(snapshot.events) == len(session.events)


def test_an_event_that_is_told_behind_later_ones_is_recorded(tmp_path):
    recording = SessionRecording(tmp_path / "recording.duckdb")
    recorder, snapshot = Recorder(recording, 10**9), FakeSession(cycles=1).snapshot()
    written(recorder, replace(snapshot, events=snapshot.events[1:]))
    written(recorder, snapshot)
    assert recording.events_between(0, snapshot.taken_ns) == set(snapshot.events)
    recording.close()


@pytest.mark.slow
def test_a_recording_is_read_while_another_process_writes_it(tmp_path):
    path = tmp_path / "recording.duckdb"
    record(path, ticks=2)
    code = (
        "import duckdb, sys; db = duckdb.connect(sys.argv[1]); db.execute('INSERT INTO dropped VALUES (7)');"
        "print(flush=True); sys.stdin.read()"
    )
    with subprocess.Popen([sys.executable, "-c", code, path], stdin=subprocess.PIPE, stdout=subprocess.PIPE) as writer:
        writer.stdout.readline()
        recording = SessionRecording(path, read_only=True)
        assert recording.cycle_count() == 18
        assert recording.newest_dropped_cycle() == 7, "which is only in the writer's log so far"
        recording.close()


def test_a_stop_order_keeps_its_trigger_and_is_charted_when_it_filled(tmp_path: Path) -> None:
    session = FakeSession(seed=5)
    session.advance(9)
    snapshot = session.snapshot()
    symbol = snapshot.positions[0].instrument
    stop = OrderRow("ts-1", 0, symbol, "sell", 9.0, 0.0, OrderState.EXPIRED, 3.0, 94.0, 0.1, "", trigger_price=95.0)
    recording = SessionRecording(tmp_path / "recording.duckdb")
    written(Recorder(recording, 10**9), snapshot, [stop])
    assert recording.snapshot(snapshot.taken_ns, 0, 0, 9).orders == (stop,)
    chart = recording.chart(symbol, snapshot.taken_ns, 9)
    assert [fill.step for fill in chart.fills] == [chart.steps[-1]] != [stop.step]
    assert recording.order_ends(0) == []
    recording.close()


@pytest.mark.slow
def test_the_replay_of_a_killed_session_ends_with_a_stopped_swarm(tmp_path):
    record(tmp_path / "recording.duckdb", ticks=2)
    replay = Replay(SessionRecording(tmp_path / "recording.duckdb", read_only=True), 0.0, was_killed=True)
    assert trading_verdict(replay.snapshot()).activity is not Activity.STOPPED
    replay.seek(replay.last_ns)
    assert trading_verdict(replay.snapshot()) == (Activity.STOPPED, "the swarm was killed, or its machine went down")


@pytest.mark.slow
def test_the_last_state_before_an_outage_grows_stale_in_a_replay(tmp_path):
    path = tmp_path / "recording.duckdb"
    last = record(path, ticks=2)[-1]
    recording = SessionRecording(path)
    recording.append([Moment(replace(last, taken_ns=last.taken_ns + 3_600 * 10**9))])
    recording.close()
    replay = opened(path)
    for later_s, age_s in ((5, 0), (1_800, 1_800), (3_600, 0)):
        replay.seek(last.taken_ns + later_s * 10**9)
        assert replay.now_ns - replay.snapshot().taken_ns == age_s * 10**9
