"""The recording of a program: numbered columns, and a tree that grows."""

from __future__ import annotations

import csv
from dataclasses import replace

import duckdb
import pytest

from core.model.loop import Span
from core.observe.analysis.statistics import span_summary
from core.observe.recorder.recording import RecordingError, SessionRecording
from core.observe.recorder.replay import Replay, write_csv
from tests.support.program import PROCESS, FakeProgram, candle_bot

HOSTILE = '=1+1"; DROP TABLE cycles; --'


@pytest.mark.slow
def test_a_program_whose_tree_grows_is_replayed_and_exported_as_it_ran(tmp_path):
    program = FakeProgram(lambda *cycle: candle_bot(*cycle) | {HOSTILE: 3.0})
    program.record(tmp_path, 30)
    program.grow(Span(HOSTILE, PROCESS, file="bot.py", line=7))
    file = program.record(tmp_path, 30, cycles_a_state=10).recording_file

    recording = SessionRecording(file, read_only=True)
    replay = Replay(recording, 0.0)
    write_csv(replay, None, tmp_path / "spans.csv")
    replayed = replay.snapshot()
    written = recording.export_parquet(tmp_path / "out")
    recording.close()

    assert replayed.program == replace(program.status, command="freqtrade ***")
    assert span_summary(replayed.cycles) == span_summary(program.cycles)
    assert span_summary(replayed.cycles)[HOSTILE]["count"] == 30
    assert f"'{HOSTILE}" in [row[0] for row in csv.reader((tmp_path / "spans.csv").read_text().splitlines())]
    assert [path.stem for path in written] == ["cycles", "spans", "states", "events", "traced_cycles"]
    columns = duckdb.read_parquet(str(written[0])).columns
    others = {"cycle", "started_ns", "wall_ms", "untimed_ms", "toggles", "cpu_ms", "run_queue_ms", "savings"}
    assert {name for name in columns if not name.startswith("span_")} == others

    recording = SessionRecording(file)
    assert recording.drop_older_half() > 0
    recording.close()
    recording = SessionRecording(file, read_only=True)
    assert recording.tree == program.status.loop.spans
    recording.close()

    with duckdb.connect(str(file)) as database:
        database.execute("UPDATE spans SET parent = name WHERE span = 2")
    with pytest.raises(RecordingError, match="is not a recording: every span but the first must be nested"):
        SessionRecording(file, read_only=True)
