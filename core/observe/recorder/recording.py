"""The recording of a session: cycles, states, events and orders in one DuckDB file of bounded size.

Cycles are plain columns, one for each span and kind of time, so any SQL or Parquet reader can use them
(`core.observe.recorder.cycle_table`). The state of the swarm or program is stored up to once per second as MessagePack,
for replay. Slow cycles are also stored with their traces (`core.observe.recorder.traced_table`).
"""

from __future__ import annotations

import contextlib
import json
import math
import os
import shutil
import tempfile
from collections.abc import Iterator, Sequence
from dataclasses import asdict, dataclass, replace
from enum import Enum
from operator import attrgetter, itemgetter
from pathlib import Path
from typing import Any, Final

import duckdb
import msgpack
import msgspec
import numpy as np

from core.market import sql
from core.model.loop import Span, SpanTree
from core.model.messages import plain_number
from core.model.orders import STOP_PREFIX
from core.model.price_chart import ChartFill, PriceChart
from core.model.records import INJECTED_FAULT, CycleRecord, EventRow, OrderRow, Severity, SwarmSnapshot
from core.model.text.masking import mask_text
from core.model.toggles import Toggles, from_dict
from core.model.traced_cycles import TracedCycle
from core.observe.recorder.cycle_table import (
    NULLABLE,
    SPANS_TABLE,
    column_names,
    column_type,
    columns_of,
    cycles_of,
    read_tree,
    write_tree,
)
from core.observe.recorder.masking import mask_event, mask_state, masked_query
from core.observe.recorder.rounds import ROUNDS_TABLE, RoundsTable
from core.observe.recorder.signals_table import SIGNALS_TABLE, SignalsTable
from core.observe.recorder.traced_table import TRACED_TABLE, TracedReader, damage_sentence, store_traced

_ENDED_NS = "started_ns + CAST(floor(wall_ms * 1e6) AS BIGINT)"

STORED_FOR_ALL: Final[dict[str, str | bool | int | float | list[str]]] = {"storage_compatibility_version": "v1.4.0"}
"""DuckDB connection options that keep files readable by every version that pyproject.toml allows."""
TABLES = {"cycles": "started_ns", "states": "taken_ns", "events": "time_ns", "orders": "seen_ns"}
"""The timestamp column (Unix ns) of each table."""

WRITER_MEMORY_MB = 128
STATES_IN_MEMORY_MAX = 120
STATES_PER_READ: Final = 256

WAL, HALF = ".wal", ".half"
"""Suffixes of DuckDB's write-ahead log, and of the temporary copy of the recording's newer half."""
_HALF_FILES: Final = (HALF, HALF + WAL, f"{HALF}{WAL}.checkpoint", f"{HALF}{WAL}.recovery")
"""Every file that DuckDB may create while it writes the newer half."""
COPIES_MAX = 3


class RecordingError(RuntimeError):
    """The file is not a recording, or cannot be opened."""


class OpenFailure(Enum):
    """Why DuckDB cannot open a file. The value is the explanation for the user."""

    NEWER_FORMAT = "it was written by a newer DuckDB; run pip install --upgrade duckdb"
    LOCKED = "a running session is still writing it; run `tradetui stop` first"
    DAMAGED = "it is damaged or incomplete; if it is a copy, copy it again"

    @classmethod
    def of(cls, error: Exception) -> OpenFailure | None:
        """Classify an error by its text, because DuckDB has no error codes and one class for all I/O errors."""
        marks = {"Corrupt": cls.DAMAGED}
        if isinstance(error, duckdb.IOException | OSError):
            marks = {"version number": cls.NEWER_FORMAT, "set lock": cls.LOCKED, "Could not read": cls.DAMAGED} | marks
        return next((failure for mark, failure in marks.items() if mark in " ".join(str(error).split())), None)


def connect_to_read(path: Path, log: Path, writes: Sequence[Path] = ()) -> duckdb.DuckDBPyConnection:
    """Open the file read-only or, if its writer has locked it, a copy of it and of its write-ahead `log`.

    The connection can write only the files in `writes`. Raises duckdb.Error or OSError.
    """
    try:
        return sql.connect(path, read_only=True, writes=writes)
    except duckdb.IOException as error:
        if OpenFailure.of(error) is not OpenFailure.LOCKED:
            raise
        for _ in range(COPIES_MAX):
            # An open file outlives its folder, so nothing is left to clean up.
            with tempfile.TemporaryDirectory(prefix="tradetui-recording-") as folder:
                written_ns = path.stat().st_mtime_ns
                copy = shutil.copy(path, folder)
                with contextlib.suppress(FileNotFoundError):
                    shutil.copy(log, folder)
                # DuckDB recovers from a truncated log, but a file that changed during the copy may be torn.
                if path.stat().st_mtime_ns == written_ns:
                    return sql.connect(Path(copy), read_only=True, writes=writes)
        raise


@dataclass(frozen=True, slots=True)
class _Shown:
    """A cache of the cycles in the last snapshot that was read, with the arguments of that query."""

    at_ns: int
    keep: int
    cycles: tuple[CycleRecord, ...]


@dataclass(frozen=True, slots=True)
class Moment:
    """One snapshot to record, with the cycles, events and orders that are new since the previous one.

    These three fields are stored in place of the lists of the same names in `state`.
    """

    state: SwarmSnapshot
    cycles: tuple[CycleRecord, ...] = ()
    events: tuple[EventRow, ...] = ()
    orders: tuple[OrderRow, ...] = ()


class StateNotes(msgspec.Struct, frozen=True):
    """The fields of a stored state that qualify a measurement. Decoding only these is several times faster."""

    captions: tuple[str, ...] = ()
    trading: str = "active"


def read_state_notes(database: duckdb.DuckDBPyConnection, first_ns: int = 0) -> Iterator[tuple[int, StateNotes]]:
    """Yield the Unix time and the notes of each state from `first_ns` on, in the order of their recording."""
    decoder = msgspec.msgpack.Decoder(StateNotes)
    database.execute("SELECT taken_ns, state FROM states WHERE taken_ns >= ?", (first_ns,))
    while rows := database.fetchmany(STATES_PER_READ):
        for taken_ns, packed in rows:
            yield taken_ns, decoder.decode(packed)


class SessionRecording:
    """An open recording file. Not thread-safe."""

    def __init__(self, path: Path, *, read_only: bool = False) -> None:
        """Open the file, creating it unless `read_only`. Raises RecordingError."""
        if read_only and not path.is_file():
            raise RecordingError(f"{path} does not exist")
        self.path = path
        self._read_only = read_only
        self._states_in_memory = 0
        self._shown: _Shown | None = None
        self.traced = TracedReader(self._query_traced)
        self.signals = SignalsTable(lambda: self._db)
        self.rounds = RoundsTable(lambda: self._db)
        try:
            self._db = self._connect()
            try:
                self._refuse_views()
                self.tree = read_tree(self._db)
                if not read_only:
                    self._remove_half()
                    self._make_tables()
                self._db.execute("SELECT cycle, toggles FROM cycles LIMIT 1")
            except BaseException:
                self._db.close()  # Otherwise DuckDB would reuse this instance when the recorder tries again.
                raise
        except (duckdb.Error, OSError, ValueError) as error:
            if (failure := OpenFailure.of(error)) is not None:
                raise RecordingError(f"{path} cannot be opened: {failure.value}") from None
            if isinstance(error, duckdb.IOException | OSError):
                raise RecordingError(f"{path} cannot be opened: {' '.join(str(error).split())}") from None
            raise RecordingError(f"{path} is not a recording: {error}") from None

    def _connect(self, writes: Sequence[Path] = ()) -> duckdb.DuckDBPyConnection:
        """Open the file with a connection that can access no other files except `writes`."""
        if self._read_only:
            return connect_to_read(self.path, self._beside(WAL), writes)
        # Without a limit, DuckDB keeps everything that it wrote in memory. Each further thread keeps some too.
        # A vacuum task would merge the new rows with the earlier ones, and so load and rewrite both at each checkpoint.
        config = {"memory_limit": f"{WRITER_MEMORY_MB} MB", "threads": "1", "max_vacuum_tasks": "0"} | STORED_FOR_ALL
        # By default, its allocator returns freed memory to the system only in amounts above 128 MB.
        config |= {"allocator_flush_threshold": "0 MB", "allocator_bulk_deallocation_flush_threshold": "0 MB"}
        return sql.connect(self.path, writes=[*map(self._beside, _HALF_FILES), *writes], config=config)

    def _refuse_views(self) -> None:
        """Raise RecordingError if a table is really a view, whose stored query could run forever."""
        views = self._db.execute("SELECT lower(view_name) FROM system.main.duckdb_views()").fetchall()
        tables = (*TABLES, "dropped", SPANS_TABLE, ROUNDS_TABLE, SIGNALS_TABLE, TRACED_TABLE)
        if any(name in tables for (name,) in views):
            self._db.close()
            raise RecordingError(
                f"{self.path} is not a recording: the database holds a stored query in place of a table"
            )

    def _make_cycles_table(self, tree: SpanTree) -> None:
        wanted = column_names(tree)
        columns = ", ".join(f"{sql.identifier(column)} {column_type(column)}" for column in wanted)
        self._db.execute(f"CREATE TABLE IF NOT EXISTS cycles ({columns})")
        # A session begun under an older release lacks the newest columns, and a program gains spans as it runs.
        have = self._columns("cycles")
        for column in wanted:
            if column not in have:
                kind = column_type(column) + ("" if column in NULLABLE else " DEFAULT 0")
                self._db.execute(f"ALTER TABLE cycles ADD COLUMN {sql.identifier(column)} {kind}")

    def _keep_tree(self, tree: SpanTree) -> None:
        """Store a program's spans, and add their columns. The first call replaces the swarm's empty table."""
        if tree == self.tree:
            return
        if self.tree.is_swarm and self.cycle_count():
            raise RecordingError(f"{self.path} holds the cycles of a swarm, so a program cannot be recorded in it")
        self._db.begin()
        if self.tree.is_swarm:
            self._db.execute("DROP TABLE cycles")
        self._make_cycles_table(tree)
        write_tree(self._db, tree)
        self._db.commit()
        self.tree = tree

    def _make_tables(self) -> None:
        self._make_cycles_table(self.tree)
        self._db.execute("CREATE TABLE IF NOT EXISTS dropped (cycle BIGINT)")
        self._db.execute("CREATE TABLE IF NOT EXISTS states (taken_ns BIGINT, state BLOB)")
        self._db.execute(
            "CREATE TABLE IF NOT EXISTS events (time_ns BIGINT, severity VARCHAR, source VARCHAR, text VARCHAR)"
        )
        self._db.execute(
            "CREATE TABLE IF NOT EXISTS orders (seen_ns BIGINT, client_order_id VARCHAR, step BIGINT,"
            " instrument VARCHAR, side VARCHAR, quantity DOUBLE, limit_price DOUBLE, state VARCHAR,"
            " filled_quantity DOUBLE, average_price DOUBLE, fee DOUBLE, reason VARCHAR)"
        )
        if "market_ns" not in self._columns("orders"):
            self._db.execute("ALTER TABLE orders ADD COLUMN market_ns BIGINT DEFAULT 0")
        if "trigger_price" not in self._columns("orders"):
            self._db.execute("ALTER TABLE orders ADD COLUMN trigger_price DOUBLE DEFAULT 0")

    def _columns(self, table: str) -> set[str]:
        return {name for (name, *_) in self._db.execute(f"DESCRIBE {table}").fetchall()}

    def close(self) -> None:
        self._db.close()

    def cursor(self) -> duckdb.DuckDBPyConnection:
        """Return a second connection to the open file, which another thread may use."""
        return self._db.cursor()

    def newest_cycles(self, count: int) -> set[int]:
        """Return the numbers of the newest `count` recorded cycles."""
        found = self._db.execute("SELECT cycle FROM cycles ORDER BY cycle DESC LIMIT ?", (count,)).fetchall()
        return {int(cycle) for (cycle,) in found}

    def newest_dropped_cycle(self) -> int:
        """Return the newest cycle that was deleted to limit the file's size; 0 if none was."""
        return int(self._one("SELECT coalesce(max(cycle), 0) FROM dropped"))

    def cycle_count(self) -> int:
        return int(self._one("SELECT count(*) FROM cycles"))

    def last_step(self) -> int:
        """Return the market step of the newest recorded cycle; -1 if there is none."""
        return int(self._one("SELECT coalesce(max(step), -1) FROM cycles"))

    def events_between(self, first_ns: int, last_ns: int) -> frozenset[EventRow]:
        """Return the recorded events between two Unix times, inclusive."""
        found = self._rows("SELECT * FROM events WHERE time_ns BETWEEN ? AND ?", first_ns, last_ns)
        return frozenset(event_from_dict(row) for row in found)

    def _one(self, query: str, *values: object) -> Any:
        row = self._db.execute(query, values).fetchone()
        assert row is not None
        return row[0]

    def _query_traced(self, query: str, *values: object) -> list[Any]:
        try:
            return self._db.execute(query, values).fetchall()
        except duckdb.Error as error:
            reason = str(error).partition("\n")[0]
            raise RecordingError(f"the slow cycles in {self.path} are damaged and cannot be read: {reason}") from None

    def add_traced(self, traced: Sequence[TracedCycle]) -> None:
        """Store those of `traced` that are neither stored already nor among the cycles that were deleted."""
        dropped = self.newest_dropped_cycle()
        store_traced(self._db, (each for each in traced if each.cycle > dropped))

    def append(self, moments: Sequence[Moment]) -> None:
        """Write `moments` in one transaction."""
        self._shown = None
        cycles = [record for moment in moments for record in moment.cycles]
        orders = [order for moment in moments for order in moment.orders]
        wal_bytes = self._wal_bytes()
        if moments and (program := moments[-1].state.program) is not None:
            self._keep_tree(program.loop.spans)
        self._db.begin()
        if cycles:
            self._insert("cycles", columns_of(cycles, self.tree))
        if moments:
            self._insert_states(moments)
        for moment in moments:
            for event in moment.events:
                self._db.execute("INSERT INTO events VALUES (?, ?, ?, ?)", tuple(asdict(event).values()))
        if orders:
            seen_ns = np.repeat([moment.state.taken_ns for moment in moments], [len(m.orders) for m in moments])
            self._insert("orders", {"seen_ns": seen_ns} | _order_columns(orders))
        if traced := [moment.state.traced for moment in moments if moment.state.traced is not None]:
            self.add_traced([each for kept in traced for each in kept])
        self._db.commit()
        self._states_in_memory += len(moments)
        if self._states_in_memory >= STATES_IN_MEMORY_MAX or self._wal_bytes() < wal_bytes:
            # DuckDB keeps new rows in memory until it merges its log into the file, and then caches those blocks,
            # although a recorder hardly reads them. Closing the file merges the log and releases them.
            self._states_in_memory = 0
            self._db.close()
            self._db = self._connect()

    def _insert_states(self, moments: Sequence[Moment]) -> None:
        values: list[int | bytes] = []
        for moment in moments:
            state = _with_tree(replace(moment.state, cycles=(), events=(), orders=()), _STORED_APART)
            values += (state.taken_ns, pack_snapshot(state))
        marks = ", ".join(["(?, ?)"] * len(moments))
        self._db.execute(f"INSERT INTO states VALUES {marks}", values)

    def _wal_bytes(self) -> int:
        return self._beside(WAL).stat().st_size if self._beside(WAL).exists() else 0

    def _insert(self, table: str, columns: dict[str, Any]) -> None:
        """Insert whole columns at once, which DuckDB does ten times as fast as row by row."""
        self._db.register("fresh", columns)
        self._db.execute(f"INSERT INTO {table} BY NAME SELECT * FROM fresh")
        self._db.unregister("fresh")

    def bytes_on_disk(self) -> int:
        """Return the size of the file plus its write-ahead log."""
        return sum(path.stat().st_size for path in (self.path, self._beside(WAL)) if path.exists())

    def _beside(self, ending: str) -> Path:
        return self.path.with_name(self.path.name + ending)

    def drop_older_half(self) -> int:
        """Delete the older half of the recording, and return the number of cycles deleted.

        States count as well as cycles; otherwise the states recorded during a long halt would never be deleted.

        A DuckDB file does not shrink when rows are deleted, so the newer half is copied to a new file that replaces the
        old one. This temporarily needs 50 % more disk space.
        """
        self._shown = None
        before = self.cycle_count()
        times = "SELECT started_ns AS at_ns FROM cycles UNION ALL SELECT taken_ns FROM states"
        middle_ns = int(self._one(f"SELECT coalesce(CAST(median(at_ns) AS BIGINT), 0) FROM ({times})"))
        is_newer = {table: f"{time} >= {middle_ns}" for table, time in TABLES.items()}
        if self._one("SELECT arg_max(taken_ns, rowid) < max(taken_ns) FROM states"):
            # The clock was set back, so splitting by time would delete the newest rows.
            is_newer = {table: f"rowid >= (SELECT count(*) // 2 FROM {table})" for table in TABLES}
        self._remove_half()
        self._db.execute("CHECKPOINT")
        self._db.execute(f"ATTACH {sql.output_file(self._beside(HALF))} AS half")
        for table, condition in is_newer.items():
            self._db.execute(f"CREATE TABLE half.{table} AS SELECT * FROM {table} WHERE {condition}")
        if not self.tree.is_swarm:
            self._db.execute(f"CREATE TABLE half.{SPANS_TABLE} AS SELECT * FROM {SPANS_TABLE}")
        gone = f"SELECT cycle FROM cycles WHERE NOT {is_newer['cycles']} UNION ALL SELECT cycle FROM dropped"
        self._db.execute(f"CREATE TABLE half.dropped AS SELECT max(cycle) AS cycle FROM ({gone})")
        if self.traced.exists():
            newer = "cycle > (SELECT coalesce(max(cycle), 0) FROM half.dropped)"
            self._db.execute(f"CREATE TABLE half.{TRACED_TABLE} AS SELECT * FROM {TRACED_TABLE} WHERE {newer}")
        self.rounds.copy_newer_half()
        self.signals.copy_newer_half()
        self._db.execute("CHECKPOINT half")
        self._db.execute("DETACH half")
        self._db.close()
        os.replace(self._beside(HALF), self.path)
        self._db = self._connect()
        return before - self.cycle_count()

    def _remove_half(self) -> None:
        """Delete the files left by a recorder that was killed during `drop_older_half`."""
        for ending in _HALF_FILES:
            self._beside(ending).unlink(missing_ok=True)

    def export_parquet(self, directory: Path) -> list[Path]:
        """Write each table to `directory` as a Parquet file. Cycles and orders get a column `market_time` (UTC)."""
        directory.mkdir(parents=True, exist_ok=True)
        tables = [*TABLES] if self.tree.is_swarm else ["cycles", SPANS_TABLE, "states", "events"]
        tables += [TRACED_TABLE] if self.traced.exists() else []
        paths = {table: directory / f"{table}.parquet" for table in tables}
        self._db.close()  # The files that a connection may write are fixed when it is opened.
        self._db = self._connect(list(paths.values()))
        try:
            for table, path in paths.items():
                query = masked_query(self._db, table)
                if "market_ns" in self._columns(table):
                    query = f"SELECT *, make_timestamp(nullif(market_ns, 0) // 1000) AS market_time FROM ({query})"
                self._db.execute(f"COPY ({query}) TO {sql.output_file(path)} (FORMAT parquet)")
        except duckdb.Error as error:
            raise RecordingError(f"{self.path} cannot be exported: {' '.join(str(error).split())}") from None
        return list(paths.values())

    # Reading back.

    def span_ns(self) -> tuple[int, int]:
        """Return the recording's time range in Unix ns: from the first state or cycle end, to the last state.

        Cycles can precede the first state if an earlier recorder was killed before its first write. Raises
        RecordingError for an empty recording.
        """
        first, last, cycle = self._db.execute(
            f"SELECT min(taken_ns), max(taken_ns), (SELECT min({_ENDED_NS}) FROM cycles) FROM states"
        ).fetchall()[0]
        if first is not None and cycle is None and self._has_hung_program():
            return int(first), int(last)
        if first is None or cycle is None:
            raise RecordingError(f"the recording {self.path} holds no completed trading cycle")
        return min(int(first), int(cycle)), int(last)

    def _has_hung_program(self) -> bool:
        (packed,) = self._db.execute("SELECT state FROM states ORDER BY taken_ns DESC LIMIT 1").fetchall()[0]
        with contextlib.suppress(ValueError):
            program = snapshot_from_dict(msgpack.unpackb(packed)).program
            return program is not None and bool(program.hangs)
        return False

    def captions(self, since_ns: int) -> list[tuple[int, tuple[str, ...]]]:
        """Return (Unix ns, captions) for each recorded state, starting with the state in effect at `since_ns`."""
        first_ns = self._one("SELECT coalesce(max(taken_ns), 0) FROM states WHERE taken_ns <= ?", since_ns)
        found = [(taken_ns, state.captions) for taken_ns, state in read_state_notes(self._db, first_ns)]
        masked = {captions: tuple(map(mask_text, captions)) for captions in {captions for _, captions in found}}
        return [(taken_ns, masked[captions]) for taken_ns, captions in sorted(found, key=itemgetter(0))]

    def toggle_changes(self) -> list[tuple[int, Toggles, Toggles]]:
        """Return (Unix ns, old, new) for each toggle change. The time is the end of the first cycle after it."""
        found = self._db.execute(
            f"SELECT {_ENDED_NS}, lag(toggles) OVER (ORDER BY cycle) AS old, toggles FROM cycles"
            " QUALIFY old != toggles ORDER BY cycle"
        ).fetchall()
        return [(int(at_ns), from_dict(json.loads(old)), from_dict(json.loads(new))) for at_ns, old, new in found]

    def fault_times_ns(self) -> list[int]:
        """Return the Unix times of errors and of injected faults."""
        found = self._db.execute(
            "SELECT time_ns FROM events WHERE severity = 'error' OR starts_with(text, ?) ORDER BY 1", (INJECTED_FAULT,)
        ).fetchall()
        return [int(time_ns) for (time_ns,) in found]

    def order_ends(self, since_ns: int) -> list[tuple[int, str, str]]:
        """Return the market step, the last state and its reason for each order seen since `since_ns`.

        Stop orders are left out: they belong to no cycle, and most are meant to end without a fill.
        """
        return self._db.execute(
            "SELECT any_value(step), arg_max(state, (seen_ns, rowid)), arg_max(reason, (seen_ns, rowid)) FROM orders"
            " WHERE seen_ns >= ? AND NOT starts_with(client_order_id, ?) GROUP BY client_order_id",
            (since_ns, STOP_PREFIX),
        ).fetchall()

    def end_of_cycle_ns(self, cycle: int) -> int:
        """Return the Unix time at which `cycle` ended. Raises RecordingError if it was not recorded."""
        found = self._one(f"SELECT max({_ENDED_NS}) FROM cycles WHERE cycle = ?", cycle)
        if found is None:
            raise RecordingError(f"the recording {self.path} does not hold cycle {cycle}")
        return int(found)

    def snapshot(self, at_ns: int, keep_cycles: int, keep_events: int, keep_orders: int) -> SwarmSnapshot:
        """Return the swarm's snapshot as of Unix time `at_ns`, or the first state if `at_ns` precedes it.

        A damaged trace is left out, and reported in an event. Raises RecordingError if the recording uses toggles that
        this release does not know.
        """
        try:
            return self._snapshot(at_ns, keep_cycles, keep_events, keep_orders)
        except ValueError as error:
            text = f"{self.path} cannot be read here: {error}; open it with the release that wrote it"
            raise RecordingError(text) from None

    def _snapshot(self, at_ns: int, keep_cycles: int, keep_events: int, keep_orders: int) -> SwarmSnapshot:
        first_ns = self._one("SELECT min(taken_ns) FROM states")
        (packed,) = self._states(max(at_ns, first_ns), 1)
        state = snapshot_from_dict(msgpack.unpackb(mask_state(packed)))
        cycles = self._cycles(at_ns, keep_cycles)
        cycles_total = last_cycle = cycles[-1].cycle if cycles else 0
        if (program := state.program) is not None:
            cycles_total = max(cycles_total, state.cycles_total) if cycles else 0  # not every cycle is timed
            if cycles and program.open_spans and cycles[-1].started_ns >= program.open_spans[0].started_ns:
                state = replace(state, program=replace(program, open_spans=()))  # it ended after the state was taken
            state = _with_tree(state, self.tree)
        events = self._rows(
            "SELECT * FROM events WHERE time_ns <= ? ORDER BY time_ns DESC, rowid DESC LIMIT ?", at_ns, keep_events
        )
        orders = self._orders(at_ns, keep_orders)
        traced, damaged = self.traced.kept(last_cycle) if self.traced.exists() else (None, [])
        notes = [EventRow(state.taken_ns, Severity.WARNING, "replay", damage_sentence(damaged))] if damaged else []
        if cycles:
            state = _with_condition_of(state, cycles[-1])
        return replace(
            state,
            taken_ns=at_ns,
            recorded_ns=state.taken_ns,
            cycles=cycles,
            cycles_total=cycles_total,
            toggles=cycles[-1].toggles if cycles else state.toggles,
            events=(*map(event_from_dict, reversed(events)), *notes),
            traced=traced,
            orders=tuple(msgspec.convert(row, OrderRow) for row in orders),
        )

    def chart(self, instrument: str, at_ns: int, keep: int) -> PriceChart:
        """Return a chart of up to `keep` points, one per second, until `at_ns`. Raises RecordingError if empty."""
        points = []
        for packed in reversed(self._states(at_ns, keep)):
            state = msgpack.unpackb(packed)
            step = max((node["step"] for node in state["nodes"]), default=0)
            marks = [row["mark_price"] for row in state["positions"] if row["instrument"] == instrument]
            points += [(step, state["taken_ns"], mark, state["equity"]) for mark in marks if mark]
        if not points:
            raise RecordingError(f"no price of {instrument} was recorded before the time being replayed")
        steps, times_ns, closes, equity = (np.array(column) for column in zip(*points, strict=True))
        rows = self._db.execute(
            "SELECT starts_with(client_order_id, ?) AS is_stop, min(seen_ns) AS filled_ns, any_value(step) AS decided,"
            " any_value(side) = 'buy', arg_max(filled_quantity, (seen_ns, rowid)),"
            " arg_max(average_price, (seen_ns, rowid)) FROM orders WHERE instrument = ? AND seen_ns <= ?"
            " AND filled_quantity > 0 AND (is_stop OR step >= ?) GROUP BY client_order_id",
            (STOP_PREFIX, instrument, at_ns, int(steps[0])),
        ).fetchall()
        fills = []
        for is_stop, filled_ns, decided, *fill in rows:
            if not is_stop:
                fills.append(ChartFill(decided, *fill))
            elif filled_ns >= times_ns[0]:  # A stop order may have been placed long before it filled.
                fills.append(ChartFill(int(steps[np.searchsorted(times_ns, filled_ns, "right") - 1]), *fill))
        return PriceChart(instrument, steps, times_ns, closes, equity, tuple(fills))

    def _states(self, at_ns: int, keep: int) -> list[bytes]:
        """Return the last `keep` states up to `at_ns`, newest first."""
        # Without a lower bound on the time, DuckDB would read every earlier state.
        since_ns = self._one(
            "SELECT min(taken_ns) FROM (SELECT taken_ns FROM states WHERE taken_ns <= ? ORDER BY 1 DESC LIMIT ?)",
            at_ns,
            keep,
        )
        found = self._db.execute(
            "SELECT state FROM states WHERE taken_ns BETWEEN ? AND ? ORDER BY taken_ns DESC LIMIT ?",
            (since_ns, at_ns, keep),
        )
        return [packed for (packed,) in found.fetchall()]

    def _orders(self, at_ns: int, keep: int) -> list[dict[str, Any]]:
        """Return the latest row of the last `keep` orders that changed by `at_ns`, newest first.

        Ranking all rows takes seconds in a long recording, so the search starts at the end, and widens as needed.
        """
        start = self._one("SELECT coalesce(max(rowid), 0) + 1 FROM orders WHERE seen_ns <= ?", at_ns)
        step = 4 * keep
        found: list[dict[str, Any]] = []
        while len(found) < keep and start > 0:
            start -= step
            step *= 8
            found = self._rows(
                "SELECT * EXCLUDE (seen_ns) FROM orders WHERE seen_ns <= $1 AND client_order_id IN"
                " (SELECT client_order_id FROM orders WHERE seen_ns <= $1 AND rowid >= $2) QUALIFY rowid >= $2 AND"
                " row_number() OVER (PARTITION BY client_order_id ORDER BY seen_ns DESC, rowid DESC) = 1"
                " ORDER BY rowid DESC LIMIT $3",
                at_ns,
                start,
                keep,
            )
        return found

    def _cycles(self, at_ns: int, keep: int) -> tuple[CycleRecord, ...]:
        """Return the last `keep` cycles that had ended by `at_ns`.

        The previous result is reused, because a replay calls this ten times per second, usually for a few more cycles.
        """
        shown = self._shown
        if shown is None or shown.keep != keep:
            found = self._read_cycles("ended_ns <= ?", at_ns, keep=keep)
        elif at_ns >= shown.at_ns:
            newer = self._read_cycles("ended_ns > ? AND ended_ns <= ?", shown.at_ns, at_ns, keep=keep)
            found = sorted((*shown.cycles, *newer), key=attrgetter("cycle"))[-keep:]
        else:
            found = [record for record in shown.cycles if _ended_ns(record) <= at_ns]
            if len(shown.cycles) == keep:
                first, room = shown.cycles[0].cycle, keep - len(found)
                found = self._read_cycles("ended_ns <= ? AND cycle < ?", at_ns, first, keep=room) + found
        self._shown = _Shown(at_ns, keep, tuple(found))
        return self._shown.cycles

    def _read_cycles(self, condition: str, *values: int, keep: int) -> list[CycleRecord]:
        """Return the last `keep` cycles that satisfy the SQL `condition`, oldest first."""
        columns = self._db.execute(
            f"SELECT * EXCLUDE ended_ns FROM (SELECT *, {_ENDED_NS} AS ended_ns FROM cycles) WHERE {condition}"
            " ORDER BY cycle DESC LIMIT ?",
            (*values, keep),
        ).fetchnumpy()
        return cycles_of(columns, self.tree)[::-1]

    def _rows(self, query: str, *values: object) -> list[dict[str, Any]]:
        found = self._db.execute(query, values)
        names = [column[0] for column in found.description or ()]
        return [dict(zip(names, row, strict=True)) for row in found.fetchall()]


_STORED_APART: Final = SpanTree((Span("cycle"),))
"""Placeholder for a program's spans in each stored state. The real spans are stored once, in their own table."""


def _with_condition_of(state: SwarmSnapshot, record: CycleRecord) -> SwarmSnapshot:
    """Return `state` with the condition of a cycle that ended after the state was recorded."""
    if record.condition is state.condition or _ended_ns(record) <= state.taken_ns:
        return state
    others = tuple(each for each in state.captions if each not in state.condition.captions)
    return replace(state, condition=record.condition, captions=record.condition.captions + others)


def _with_tree(state: SwarmSnapshot, tree: SpanTree) -> SwarmSnapshot:
    if state.program is None:
        return state
    return replace(state, program=replace(state.program, loop=replace(state.program.loop, spans=tree)))


def _order_columns(orders: Sequence[OrderRow]) -> dict[str, Any]:
    columns: dict[str, Any] = {}
    for name in OrderRow.__slots__:
        found = [getattr(order, name) for order in orders]
        values = [str(value) if isinstance(value, str) else value for value in found]
        columns[name] = np.array(values, object if isinstance(values[0], str) else None)
    return columns


def _ended_ns(record: CycleRecord) -> int:
    """Return the cycle's end time, rounded the same way as in the SQL queries."""
    return record.started_ns + math.floor(record.wall_ms * 1e6)


_SNAPSHOTS = msgspec.msgpack.Encoder(enc_hook=plain_number)


def pack_snapshot(snapshot: SwarmSnapshot) -> bytes:
    """Encode a snapshot, without its cycles and quotes, as a MessagePack map."""
    return _SNAPSHOTS.encode(replace(snapshot, cycles=(), traced=None, quotes={}))


def snapshot_from_dict(values: dict[str, Any]) -> SwarmSnapshot:
    """Build a snapshot from the unpacked map of `pack_snapshot`. Raises ValueError if it is invalid."""
    try:
        return msgspec.convert({**values, "cycles": ()}, SwarmSnapshot)
    except msgspec.ValidationError as error:
        raise ValueError(f"the recording holds an invalid swarm state: {error}") from None


def event_from_dict(row: dict[str, Any]) -> EventRow:
    """Build an event from a dictionary of its fields, and mask its secrets."""
    event = msgspec.convert(row, EventRow)
    return replace(event, text=mask_event(event.text))
