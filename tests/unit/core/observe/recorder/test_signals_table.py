"""A recording keeps each step once, drops it with its cycle, and says when it has none."""

from __future__ import annotations

import asyncio
import random
from contextlib import closing

import pytest

from core.model.signals import Missing
from core.model.signals.stored import Decisions, InstrumentDecisions, StoredStep, pack_part
from core.observe.client.signals.reader import SignalReader
from core.observe.recorder.recording import SessionRecording
from core.observe.recorder.replay import Replay
from core.observe.recorder.signals_table import PIECE_BYTES_MAX, RecordedArchive

DECISIONS = pack_part(Decisions(0, 0.0, [InstrumentDecisions("KO", 1.0, 0, 0)]))
HOUR_NS = 3_600 * 10**9


@pytest.mark.slow
def test_steps_are_found_by_time_until_they_are_deleted_or_damaged(tmp_path):
    with closing(SessionRecording(tmp_path / "recording.duckdb")) as recording:
        table = recording.signals

        def latest(now_ns):
            return asyncio.run(SignalReader(RecordedArchive(table, lambda: now_ns)).step())

        assert latest(99) is Missing.NOT_RECORDED
        steps = [StoredStep(step, 10 * step, 1, DECISIONS) for step in range(1, 6)]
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


@pytest.mark.slow
def test_a_large_step_is_written_in_small_pieces_and_read_whole(tmp_path):
    noise = random.Random(0).randbytes
    copies = [StoredStep(1, 10, 1, noise(20_000), noise(250_000), True), StoredStep(1, 10, 2, noise(25_000))]
    with closing(SessionRecording(tmp_path / "recording.duckdb")) as recording:
        table = recording.signals
        table.add(copies)
        table.query("INSERT INTO cycles (cycle, step, started_ns) VALUES (1, 1, 10)")
        recording.drop_older_half()
        assert table.copies_of(1) == copies
        largest = table.query("SELECT max(octet_length(decisions)), max(octet_length(reasoning)) FROM signals")
        assert largest == [(PIECE_BYTES_MAX, PIECE_BYTES_MAX)]


@pytest.mark.slow
def test_a_replay_of_hourly_bars_reaches_each_later_step(tmp_path):
    """Steps 3 to 8 were skipped, the cycle of step 9 is lost, and each step was noted after its cycle's end."""
    with closing(SessionRecording(tmp_path / "recording.duckdb")) as recording:
        table = recording.signals
        table.add([StoredStep(step, step * HOUR_NS + 10**8, 1, DECISIONS) for step in (1, 2, 9, 10)])
        for cycle, step in ((1, 1), (2, 2), (4, 10)):
            values = (cycle, step, step * HOUR_NS)
            table.query("INSERT INTO cycles (cycle, step, started_ns, wall_ms) VALUES (?, ?, ?, 5)", *values)
        table.query("INSERT INTO states VALUES (?, '')", 11 * HOUR_NS)
        replay = Replay(recording, speed=0.0)
        for shown, steps, reached in ((1, 1, 2), (2, 1, 9), (1, 100, 10)):
            replay.seek(replay.end_of_step_ns(shown + steps, after=shown))
            assert asyncio.run(replay.signals.step()).step == reached
        assert replay.end_of_step_ns(11, after=10) is None
