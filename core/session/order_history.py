"""A node's permanent copy of the orders in its log: accepted decisions and booked execution reports.

The log is truncated at each checkpoint, and a gateway's disk may be lost. So every node also keeps these rows in
compressed files, and syncs them before it signs a checkpoint. A checkpoint needs a quorum of signatures, so a quorum of
nodes holds the rows of each entry before any log drops it. A node that catches up from a snapshot has a gap, which it
fills from the other nodes (`core.node.members.backfill`).

The file `AFTER-LAST.zst` covers the log entries after index AFTER up to LAST.
"""

from __future__ import annotations

import contextlib
import threading
from collections import deque
from operator import attrgetter
from pathlib import Path
from typing import Final, NamedTuple

import msgspec

from core.model.proposals import unpack_proposals
from core.model.state.entries import Applied, DecisionBatch
from core.model.state.machine import SwarmState
from net.storage.compressed import SUFFIX, DamagedFileError, read_compressed, write_compressed

HISTORY_FOLDER: Final = "history"
FILE_BYTES: Final = 1_000_000
"""Uncompressed size of the buffered rows at which they are written to a file, in the background."""

ReportRow = tuple[int, int, int, int, int, bytes, int]
"""A row of `core.model.state.entries.REPORT_DTYPE`."""

_order_fields: Final = attrgetter(
    "client_order_id", "instrument", "side", "quantity", "limit_price", "step", "generation"
)


class DecisionRow(NamedTuple):
    """An accepted decision to send an order."""

    client_order_id: str
    instrument: int
    side: int
    lots: int
    price_ticks: int
    """The limit, or the trigger of a stop order."""
    step: int
    generation: int
    reason: int | None = None
    """A `Reason`. Releases before 1.0 stored it only for stop orders."""


class EntryOrders(NamedTuple):
    """The decisions and reports of one log entry. `generation` and `last_report` are the values after the entry."""

    entry: int
    generation: int
    last_report: int
    decisions: list[DecisionRow]
    reports: list[ReportRow]
    stop_reasons: tuple[tuple[str, int], ...] = ()
    """Where releases before 1.0 stored the reasons of stop orders. `HistoryFile.read` moves them to `decisions`."""

    def without_reasons(self) -> EntryOrders:
        """Return what all copies of an entry have in common, whichever releases wrote them."""
        return self._replace(decisions=[row._replace(reason=None) for row in self.decisions])


def _in_current_form(stored: EntryOrders) -> EntryOrders:
    if not stored.stop_reasons:
        return stored
    reasons = dict(stored.stop_reasons)
    decisions = [row._replace(reason=reasons.get(row.client_order_id)) for row in stored.decisions]
    return stored._replace(decisions=decisions, stop_reasons=())


class HistoryFile(NamedTuple):
    """One file of a node's order history. It covers the log indices in (after, last]."""

    after: int
    last: int
    path: Path

    def read(self) -> list[EntryOrders]:
        """Return the file's rows. Raises DamagedFileError or OSError."""
        try:
            stored = msgspec.msgpack.decode(read_compressed(self.path), type=list[EntryOrders])
        except msgspec.DecodeError as error:
            raise DamagedFileError(f"{self.path} is damaged ({error})") from None
        return list(map(_in_current_form, stored))


def entry_orders(state: SwarmState, applied: Applied, generation_before: int) -> EntryOrders | None:
    """Return the rows of the entry that `state` has just applied; None if it did not affect orders or the gateway."""
    generation = state.generations.current.number
    if not applied.accepted and not applied.reports and generation == generation_before:
        return None
    decisions: list[DecisionRow] = []
    for _, part in applied.parts:
        if part.accepted:
            assert isinstance(part.payload, DecisionBatch)
            reasons = unpack_proposals(part.payload.proposals).reasons
            decisions += [DecisionRow._make((*_order_fields(each), reasons[each.position])) for each in part.accepted]
    return EntryOrders(state.applied_index, generation, state.last_report, decisions, list(applied.reports))


def history_files(folder: Path) -> list[HistoryFile]:
    """Return the files of one node's history, oldest first."""
    names = ((*path.stem.partition("-")[::2], path) for path in folder.glob(f"*{SUFFIX}"))
    return sorted(HistoryFile(int(a), int(b), path) for a, b, path in names if a.isdecimal() and b.isdecimal())


def history_path(folder: Path, after: int, last: int) -> Path:
    return folder / f"{after:012}-{last:012}{SUFFIX}"


class OrderHistoryWriter:
    """Collects the rows of applied entries and writes them to one node's history."""

    def __init__(self, folder: Path, file_bytes: int = FILE_BYTES) -> None:
        self.folder = folder
        self._file_bytes = file_bytes
        self.gaps: list[tuple[int, int]] = []
        """The ranges (after, last] of log entries that this node has skipped and not fetched yet, oldest first."""
        # A node that restarts applies its log again; entries up to `_last` are in the files already.
        self._after = self._last = 0
        for file in history_files(folder):
            self._skip_to(file.after)
            self._after = self._last = max(self._last, file.last)
        self._generation = 0
        self._rows: list[msgspec.Raw] = []
        self._bytes = 0
        self._unwritten: deque[tuple[Path, bytes]] = deque()
        self._writing: threading.Thread | None = None

    def applied(self, state: SwarmState, applied: Applied) -> None:
        found = entry_orders(state, applied, self._generation)
        if found is not None:
            self._generation = found.generation
        self.add(state.applied_index, found)

    def add(self, index: int, found: EntryOrders | None) -> None:
        """Buffer the rows of entry `index`, unless that entry is already stored."""
        if index <= self._last:
            return
        self._last = index
        if found is not None:
            row = msgspec.msgpack.encode(found)
            self._rows.append(msgspec.Raw(row))
            self._bytes += len(row)
        if self._bytes >= self._file_bytes and not (self._writing is not None and self._writing.is_alive()):
            self._end_file()
            self._writing = threading.Thread(target=self._try_to_write, name="history", daemon=True)
            self._writing.start()

    def restored(self, state: SwarmState) -> None:
        """Continue after a snapshot was restored, and record the entries that it skipped as a gap."""
        self._end_file()
        self._skip_to(state.applied_index)
        self._generation = state.generations.current.number

    def _skip_to(self, index: int) -> None:
        if index > self._last:
            self.gaps.append((self._last, index))
            self._after = self._last = index

    def filled(self, after: int, last: int) -> None:
        """Remove the range (after, last] from the gaps, because a file now covers it."""
        rests = (rest for a, b in self.gaps for rest in ((a, min(b, after)), (max(a, last), b)))
        self.gaps[:] = [(a, b) for a, b in rests if a < b]

    def sync(self) -> None:
        """Return once every row is on disk. Raises OSError."""
        if self._writing is not None:
            self._writing.join()
        self._end_file()
        self._write()

    def _end_file(self) -> None:
        if self._last > self._after:
            path = history_path(self.folder, self._after, self._last)
            self._unwritten.append((path, msgspec.msgpack.encode(self._rows)))
            self._after, self._rows, self._bytes = self._last, [], 0

    def _try_to_write(self) -> None:
        # The rows are still in the log. `sync` tries again, and its error stops the checkpoint.
        with contextlib.suppress(OSError):
            self._write()

    def _write(self) -> None:
        while self._unwritten:
            write_compressed(*self._unwritten[0])
            self._unwritten.popleft()
