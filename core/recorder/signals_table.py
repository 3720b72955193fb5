"""Writes and reads a recording's table of kept steps, which recordings of earlier releases lack.

A row is a `StoredStep`. Rows are only appended: a step gets another row when more is known of it.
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

_COLUMNS: Final = "step BIGINT, decided_ns BIGINT, progress BIGINT, decisions BLOB, reasoning BLOB, is_breach BOOLEAN"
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
        rows = []
        for step in steps:
            progress, has_reasoning = self._written.get(step.step, (-1, False))
            if step.progress > progress or (step.reasoning and not has_reasoning):
                rows.append(msgspec.structs.astuple(step))
                self._written[step.step] = (max(progress, step.progress), has_reasoning or bool(step.reasoning))
        while len(self._written) > _STEPS_KNOWN:
            del self._written[next(iter(self._written))]
        for first in range(0, len(rows), _ROWS_PER_INSERT):
            chunk = rows[first : first + _ROWS_PER_INSERT]
            marks = ", ".join(["(?, ?, ?, ?, ?, ?)"] * len(chunk))
            self.query(f"INSERT INTO {SIGNALS_TABLE} VALUES {marks}", *(value for row in chunk for value in row))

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
        rows = query(f"SELECT kept FROM {SIGNALS_TABLE} AS kept WHERE step = ?", step)
        breaches, tested = query(
            f"SELECT count(DISTINCT step) FILTER (is_breach), count(DISTINCT step) FROM {SIGNALS_TABLE}"
            " WHERE step <= ? AND is_breach IS NOT NULL",
            step,
        )[0]
        stored = best_copy([msgspec.convert(row, StoredStep) for (row,) in rows])
        return Found(stored=stored, first_step=first, last_step=last, breaches=breaches, tested_steps=tested)

    def orders(self, names: Sequence[str]) -> Mapping[str, OrderRow]:
        if not names:
            return {}
        query = "SELECT orders FROM orders WHERE client_order_id IN (SELECT unnest(?)) ORDER BY seen_ns, rowid"
        try:
            rows = [msgspec.convert(row, OrderRow) for (row,) in self._table.query(query, list(names))]
        except (duckdb.Error, msgspec.ValidationError) as error:
            raise _unreadable(error) from None
        return {row.client_order_id: row for row in rows}


def _unreadable(error: Exception) -> ValueError:
    reason = str(error).partition("\n")[0]
    return ValueError(f"the recorded signals cannot be read: {reason}")
