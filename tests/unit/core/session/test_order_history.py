"""A node's copy of its orders holds each entry once, shows its gaps, and is on disk before a checkpoint."""

from __future__ import annotations

from pathlib import Path

import msgspec
import pytest

from core.model.proposals import Reason
from core.session.order_history import DecisionRow, EntryOrders, OrderHistoryWriter, history_files, history_path
from net.storage.compressed import write_compressed
from tests.support.state.machine import make_state


def entry(index: int) -> EntryOrders:
    decision = DecisionRow(f"tt-{index}", 0, 1, 5, 100, index, 1, Reason.OWN.value)
    return EntryOrders(index, 1, index, [decision], [(index, 7, 5, 100, 1, b"tt-0", 3)])


def stored(folder: Path) -> list[EntryOrders]:
    return [each for file in history_files(folder) for each in file.read()]


def test_a_restart_that_applies_the_log_again_stores_no_entry_twice(tmp_path: Path) -> None:
    for last in (20, 30):
        writer = OrderHistoryWriter(tmp_path, file_bytes=100)
        for index in range(1, last + 1):
            writer.add(index, entry(index) if index % 2 else None)
        writer.sync()
    assert stored(tmp_path) == [entry(index) for index in range(1, 31, 2)]
    files = history_files(tmp_path)
    assert [file.after for file in files] + [30] == [0] + [file.last for file in files]


def test_entries_that_a_snapshot_skips_are_not_claimed(tmp_path: Path) -> None:
    writer, state = OrderHistoryWriter(tmp_path), make_state()
    writer.add(1, entry(1))
    state.applied_index = 50
    writer.restored(state)
    writer.add(51, entry(51))
    writer.sync()
    assert [file[:2] for file in history_files(tmp_path)] == [(0, 1), (50, 51)]
    assert writer.gaps == OrderHistoryWriter(tmp_path).gaps == [(1, 50)]
    writer.filled(10, 20)
    assert writer.gaps == [(1, 10), (20, 50)]


def test_rows_that_cannot_be_written_stop_the_checkpoint_and_are_kept(tmp_path: Path) -> None:
    folder = tmp_path / "missing" / "history"
    writer = OrderHistoryWriter(folder, file_bytes=1)
    writer.add(1, entry(1))
    with pytest.raises(FileNotFoundError):
        writer.sync()
    folder.parent.mkdir()
    writer.sync()
    assert stored(folder) == [entry(1)]


def test_a_file_of_an_earlier_release_has_reasons_only_for_stop_orders(tmp_path: Path) -> None:
    decisions = [("tt-1", 0, 1, 5, 100, 1, 1), ("ts-1", 0, -1, 5, 90, 1, 1)]
    rows = [(1, 1, 0, decisions[:1], []), (2, 1, 0, decisions, [], [("ts-1", Reason.STOP_LOSS.value)])]
    write_compressed(history_path(tmp_path, 0, 2), msgspec.msgpack.encode(rows))
    assert [row.reason for each in stored(tmp_path) for row in each.decisions] == [None, None, Reason.STOP_LOSS]
