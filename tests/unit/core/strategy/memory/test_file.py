"""No commit runs during a checkpoint, and no row is lost by waiting for one."""

from __future__ import annotations

import queue
import sqlite3
from contextlib import closing
from pathlib import Path
from typing import Any

import pytest

from core.strategy.memory.file import LessonFile, Row


def row(slot: int) -> Row:
    return slot, slot, b"", 0, 0, 0, 1, 1, 1, 1, 0, 0, 0.0, b"", b""


def test_rows_that_arrive_during_a_checkpoint_are_written_after_it(tmp_path: Path) -> None:
    path, query = tmp_path / "memory.sqlite", "SELECT slot FROM lesson ORDER BY slot"
    with closing(LessonFile(path, 9, 1, 1)) as file, closing(sqlite3.connect(path)) as reader:
        file.write([row(0)])
        with file._turn:
            file.write([row(1)], moved=True)
            file.write([row(2)])
            assert reader.execute(query).fetchall() == [(0,)]
        file.write([row(3)])
        assert reader.execute(query).fetchall() == [(1,), (2,), (3,)]
        with file._turn:
            file.write([row(4)])
    with closing(LessonFile(path, 9, 1, 1)) as file:
        assert len(file.load()) == 4


def test_a_checkpoint_keeps_commits_out(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    is_locked, connect = queue.Queue[bool](), sqlite3.connect

    def traced(*arguments: Any, **named: Any) -> sqlite3.Connection:
        connection = connect(*arguments, **named)
        connection.set_trace_callback(lambda text: "PASSIVE" in text and is_locked.put(file._turn.locked()))
        return connection

    monkeypatch.setattr(sqlite3, "connect", traced)
    with closing(LessonFile(tmp_path / "memory.sqlite", 9, 1, 1)) as file:
        file._due.set()
        assert is_locked.get(timeout=60)
