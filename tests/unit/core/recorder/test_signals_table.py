"""A recording keeps each step once, drops it with its cycle, and says when it has none."""

from __future__ import annotations

import asyncio
from contextlib import closing

import pytest

from core.client.signals.reader import SignalReader
from core.model.signals import Missing
from core.model.signals.stored import Decisions, StoredStep, pack_part
from core.recorder.recording import SessionRecording
from core.recorder.signals_table import RecordedArchive


@pytest.mark.slow
def test_steps_are_found_by_time_until_they_are_deleted_or_damaged(tmp_path):
    with closing(SessionRecording(tmp_path / "recording.duckdb")) as recording:
        table = recording.signals

        def latest(now_ns):
            return asyncio.run(SignalReader(RecordedArchive(table, lambda: now_ns)).step())

        assert latest(99) is Missing.NOT_RECORDED
        steps = [StoredStep(step, 10 * step, 1, pack_part(Decisions(0, 0.0, []))) for step in range(1, 6)]
        table.add(steps)
        table.add(steps)
        assert table.query("SELECT count(*) FROM signals") == [(5,)]
        assert latest(5) is Missing.NOT_YET
        assert latest(25).step == 2
        table.query("INSERT INTO cycles (cycle, step, started_ns) SELECT step, step, decided_ns FROM signals")
        recording.drop_older_half()
        assert (latest(99).first_step, latest(99).last_step) == (3, 5)
        table.query("UPDATE signals SET decisions = 'x'")
        with pytest.raises(ValueError, match="damaged"):
            latest(99)
