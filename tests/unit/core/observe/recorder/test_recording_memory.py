"""The recorder does not keep in memory what it has written to disk."""

from __future__ import annotations

import random
from contextlib import closing
from dataclasses import replace
from pathlib import Path

import pytest

from core.observe.recorder.recording import Moment, SessionRecording
from tests.support.tui.fixtures import FakeSession


@pytest.mark.slow
def test_blocks_that_are_in_the_file_are_not_cached(tmp_path: Path) -> None:
    snapshot, source = FakeSession(cycles=3).snapshot(), random.Random(0)
    with closing(SessionRecording(tmp_path / "recording.duckdb")) as recording:
        while recording.path.stat().st_size < 8_000_000:
            orders = tuple(replace(snapshot.orders[0], reason=source.randbytes(1_000).hex()) for _ in range(2_000))
            recording.append([Moment(snapshot, orders=orders)])
        assert recording._one("SELECT sum(memory_usage_bytes) FROM duckdb_memory()") < 4_000_000


def test_a_checkpoint_does_not_rewrite_the_rows_of_earlier_ones(tmp_path: Path) -> None:
    snapshot = FakeSession(cycles=3).snapshot()
    sizes = []
    for _ in range(4):
        with closing(SessionRecording(tmp_path / "recording.duckdb")) as recording:
            recording.append([Moment(snapshot)] * 10)
            recording._db.execute("CHECKPOINT")
            sizes.append(recording._one("SELECT max(count) FROM pragma_storage_info('states')"))
    assert sizes == [10] * 4
