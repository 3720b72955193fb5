"""Writes session recordings and reads their storage version."""

from __future__ import annotations

from pathlib import Path

from core.model.records import OrderRow, SwarmSnapshot
from core.observe.recorder.process import Recorder
from core.observe.recorder.recording import (
    SessionRecording,
)
from tests.support.tui.fixtures import FakeSession


def written(recorder: Recorder, snapshot: SwarmSnapshot, changed: list[OrderRow] | None = None) -> int:
    """Record this moment by itself."""
    recorder.take(snapshot, changed)
    return recorder.write()


def record(path: Path, ticks: int = 12, bytes_max: int = 10**9) -> list[SwarmSnapshot]:
    """Record an invented session, some cycles a tick; returns what a live monitor would have seen at each."""
    session = FakeSession(seed=5)
    recording = SessionRecording(path)
    recorder = Recorder(recording, bytes_max)
    seen = []
    for tick in range(ticks):
        if tick == ticks // 2:
            session.now_ns += 1  # after the monitor looked last
            session.press("b")
        session.advance(9)
        snapshot = session.snapshot()
        written(recorder, snapshot)
        seen.append(snapshot)
    recording.close()
    return seen


def storage_version(path: Path) -> int:
    """Return the format version of a DuckDB file; release 1.4 reads up to 67."""
    return int.from_bytes(path.read_bytes()[12:20], "little")
