"""Writes and reads a recording's table of kept steps, which recordings of earlier releases lack.

A `StoredStep` takes one or more consecutive rows, each with a piece of its two parts. Rows are only appended: a step
is written again when more is known of it.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from typing import Any, Final

import duckdb
import msgspec

from core.model.records import OrderRow
from core.model.signals import Missing, Seek
from core.model.signals.stored import Find, Found, StoredStep, best_copy

SIGNALS_TABLE: Final = "signals"
WAITING_BYTES_MAX: Final = 16_000_000
PIECE_BYTES_MAX: Final = 12_000
"""DuckDB loads 2,048 values at once to write a checkpoint, and fails if they exceed the recorder's memory limit."""

_COLUMNS: Final = (
    "step BIGINT, decided_ns BIGINT, progress BIGINT, decisions BLOB, reasoning BLOB, is_breach BOOLEAN, piece INTEGER"
)
_ROWS_PER_INSERT: Final = 100
_STEPS_KNOWN: Final = 8_192
"""Number of written steps that are remembered, so that the other nodes' copies are not written too."""


class WaitingSteps:
    """A bounded buffer with the best copy of each step that is not written yet."""

    def __init__(self) -> None:
        self._steps: dict[int, StoredStep] = {}
        self._bytes = 0

    def add(self, steps: Iterable[StoredStep]) -> None:
        """Merge `steps` into the buffer. It fills only while nothing can be written, and then drops its oldest."""
        for step in steps:
            known = self._steps.get(step.step)
            best = step if known is None else best_copy([known, step])
            self._bytes += best.size_bytes - (0 if known is None else known.size_bytes)
            self._steps[step.step] = best
        while self._bytes > WAITING_BYTES_MAX:
            self._bytes -= self._steps.pop(next(iter(self._steps))).size_bytes

    def take(self) -> list[StoredStep]:
        steps = list(self._steps.values())
        self._steps.clear()
        self._bytes = 0
        return steps

    def write_to(self, table: SignalsTable) -> None:
        """Write the steps and empty the buffer. If the write fails, they stay for the next attempt."""
        table.add(list(self._steps.values()))
        self.take()


class SignalsTable:
    """The table of one open recording. The methods raise duckdb.Error."""

    def __init__(self, database: Callable[[], duckdb.DuckDBPyConnection]) -> None:
        """`database()` returns the recording's connection, which is reopened from time to time."""
        self._database = database
        self._written: dict[int, tuple[int, bool]] = {}
        """The progress of each written step, and whether its reasoning is written."""

    def query(self, query: str, *values: object) -> list[Any]:
        return self._database().execute(query, values).fetchall()

    def exists(self) -> bool:
        return bool(self.query("SELECT 1 FROM system.main.duckdb_tables() WHERE table_name = ?", SIGNALS_TABLE))

    def add(self, steps: Sequence[StoredStep]) -> None:
        """Append those of `steps` that add something to the rows written so far."""
        if steps and not self._written:
            self.query(f"CREATE TABLE IF NOT EXISTS {SIGNALS_TABLE} ({_COLUMNS})")
        rows: list[tuple[object, ...]] = []
        for step in steps:
            progress, has_reasoning = self._written.get(step.step, (-1, False))
            if step.progress > progress or (step.reasoning and not has_reasoning):
                rows += _rows_of(step)
                self._written[step.step] = (max(progress, step.progress), has_reasoning or bool(step.reasoning))
            if len(rows) >= _ROWS_PER_INSERT:  # One statement has all pieces of a step, so a crash cannot part them.
                self._insert(rows)
                rows = []
        self._insert(rows)
        while len(self._written) > _STEPS_KNOWN:
            del self._written[next(iter(self._written))]

    def _insert(self, rows: Sequence[tuple[object, ...]]) -> None:
        if rows:
            marks = ", ".join(["(?, ?, ?, ?, ?, ?, ?)"] * len(rows))
            self.query(f"INSERT INTO {SIGNALS_TABLE} VALUES {marks}", *(value for row in rows for value in row))

    def copies_of(self, step: int) -> list[StoredStep]:
        """Return every written copy of a step. Raises msgspec.ValidationError for a damaged row."""
        copies: list[StoredStep] = []
        query = f"SELECT kept, piece FROM {SIGNALS_TABLE} AS kept WHERE step = ? ORDER BY rowid"
        for row, piece in self.query(query, step):
            stored = msgspec.convert(row, StoredStep)
            if piece and copies:
                start = copies.pop()
                stored = msgspec.structs.replace(
                    start, decisions=start.decisions + stored.decisions, reasoning=start.reasoning + stored.reasoning
                )
            copies.append(stored)
        return copies

    def copy_newer_half(self) -> None:
        """Copy to the attached database `half` the steps that are not older than its cycles."""
        if self.exists():
            is_newer = "step >= (SELECT min(step) FROM half.cycles)"
            self.query(f"CREATE TABLE half.{SIGNALS_TABLE} AS SELECT * FROM {SIGNALS_TABLE} WHERE {is_newer}")


class RecordedArchive:
    """The `StepArchive` of a replay: the steps decided up to the time being replayed, with their final outcomes."""

    def __init__(self, table: SignalsTable, now_ns: Callable[[], int]) -> None:
        self._table = table
        self._now_ns = now_ns

    async def find(self, request: Find) -> Found | Missing:
        try:
            return self._find(request)
        except (duckdb.Error, msgspec.ValidationError, TypeError) as error:
            raise _unreadable(error) from None

    def _find(self, request: Find) -> Found | Missing:
        if not self._table.exists():
            return Missing.NOT_RECORDED
        query = self._table.query
        first, last = query(
            f"SELECT min(step), max(step) FILTER (decided_ns <= ?) FROM {SIGNALS_TABLE}", self._now_ns()
        )[0]
        if last is None:
            return Missing.NOT_YET
        nearest = f"SELECT min(step) FROM {SIGNALS_TABLE} WHERE step >= ?"
        if request.seek is Seek.AT_OR_BEFORE:
            nearest = f"SELECT max(step) FROM {SIGNALS_TABLE} WHERE step <= ?"
        (step,) = query(nearest, min(max(request.step, first), last))[0]
        breaches, tested = query(
            f"SELECT count(DISTINCT step) FILTER (is_breach), count(DISTINCT step) FROM {SIGNALS_TABLE}"
            " WHERE step <= ? AND is_breach IS NOT NULL",
            step,
        )[0]
        stored = best_copy(self._table.copies_of(step))
        return Found(stored=stored, first_step=first, last_step=last, breaches=breaches, tested_steps=tested)

    def locate(self, step: int, *, after: int) -> tuple[int, int | None] | None:
        """Return the Unix time of the decision, and the cycle if recorded, of the first kept step from `step` on.

        Beyond the last kept step, that one is used. Return None if no step later than `after` is kept.
        """
        query = self._table.query
        try:
            if not self._table.exists():
                return None
            nearest = "coalesce(min(step) FILTER (step >= ?), max(step))"
            (kept,) = query(f"SELECT {nearest} FROM {SIGNALS_TABLE} WHERE step > ?", step, after)[0]
            (decided_ns,) = query(f"SELECT min(decided_ns) FROM {SIGNALS_TABLE} WHERE step = ?", kept)[0]
            (cycle,) = query("SELECT min(cycle) FROM cycles WHERE step = ?", kept)[0]
        except duckdb.Error as error:
            raise _unreadable(error) from None
        return None if decided_ns is None else (decided_ns, cycle)

    def orders(self, names: Sequence[str]) -> Mapping[str, OrderRow]:
        if not names:
            return {}
        query = "SELECT orders FROM orders WHERE client_order_id IN (SELECT unnest(?)) ORDER BY seen_ns, rowid"
        try:
            rows = [msgspec.convert(row, OrderRow) for (row,) in self._table.query(query, list(names))]
        except (duckdb.Error, msgspec.ValidationError) as error:
            raise _unreadable(error) from None
        return {row.client_order_id: row for row in rows}


def _rows_of(step: StoredStep) -> list[tuple[object, ...]]:
    rows: list[tuple[object, ...]] = []
    longest_bytes = max(len(step.decisions), len(step.reasoning))
    for piece, start in enumerate(range(0, longest_bytes, PIECE_BYTES_MAX)):
        decisions = step.decisions[start : start + PIECE_BYTES_MAX]
        reasoning = step.reasoning[start : start + PIECE_BYTES_MAX]
        rows.append((step.step, step.decided_ns, step.progress, decisions, reasoning, step.is_breach, piece))
    return rows


def _unreadable(error: Exception) -> ValueError:
    reason = str(error).partition("\n")[0]
    return ValueError(f"the recorded signals cannot be read: {reason}")
