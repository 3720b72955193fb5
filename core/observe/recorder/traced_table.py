"""Writes and reads a recording's table of traced cycles: every slow cycle, and a sample of usual ones.

The verdict and the time by cause are plain columns; `cause` is NULL for a usual cycle. The column `trace` holds the
whole `TracedCycle` as MessagePack, compressed with zlib. Recordings of earlier releases lack the table.
"""

from __future__ import annotations

import zlib
from collections.abc import Callable, Collection, Iterable
from typing import Any, Final

import duckdb
import msgspec
import numpy as np

from core.model.conditions import Condition
from core.model.text.masking import mask_values
from core.model.traced_cycles import LATEST_KEPT, SLOWEST_KEPT, USUAL_KEPT, CycleCause, TracedCycle, Verdict

TRACED_TABLE: Final = "traced_cycles"
TRACE_BYTES_MAX: Final = 16_000_000
"""A trace that unpacks to more than this counts as damaged."""

_LATER_CAUSES: Final = (CycleCause.CHILD_PROCESS,)
"""The causes that older recordings lack. Their columns come last, so that the others keep their positions."""
_FIRST_CAUSES: Final = tuple(cause for cause in CycleCause if cause not in _LATER_CAUSES)
_TEXTS: Final = ("cause", "process", "thread", "where")
_COLUMNS: Final = {
    **dict.fromkeys(("cycle", "started_ns"), "BIGINT"),
    **dict.fromkeys(("ms", "usual_ms"), "DOUBLE"),
    **dict.fromkeys(_TEXTS, "VARCHAR"),
    **dict.fromkeys(("usual_cycle", "skipped"), "BIGINT"),
    **{f"{cause}{kind}": "DOUBLE" for kind in ("_ms", "_excess_ms") for cause in _FIRST_CAUSES},
    "trace": "BLOB",
    **{f"{cause}{kind}": "DOUBLE" for cause in _LATER_CAUSES for kind in ("_ms", "_excess_ms")},
}
_ARRAY_TYPES: Final = {"BIGINT": np.int64, "DOUBLE": np.float64}
_NO_VERDICT: Final = Verdict(CycleCause.UNKNOWN, "", {})

_STORED_COLUMNS: Final = (
    f"SELECT column_name FROM system.main.duckdb_columns() WHERE lower(table_name) = '{TRACED_TABLE}'"
)
_WORTH_KEEPING: Final = f"""
    WITH ended AS (SELECT cycle, ms, usual_cycle, cause IS NULL AS is_usual FROM {TRACED_TABLE} WHERE cycle <= ?),
    slow AS (
        (FROM ended WHERE NOT is_usual ORDER BY ms DESC, cycle LIMIT {SLOWEST_KEPT})
        UNION ALL (FROM ended WHERE NOT is_usual ORDER BY cycle DESC LIMIT {LATEST_KEPT})
    )
    SELECT CAST(cycle AS BIGINT) FROM (
        SELECT cycle FROM slow
        UNION SELECT cycle FROM ended WHERE cycle IN (SELECT usual_cycle FROM slow)
        UNION (SELECT cycle FROM ended WHERE is_usual ORDER BY cycle DESC LIMIT {USUAL_KEPT})
    ) ORDER BY 1
"""


def store_traced(database: duckdb.DuckDBPyConnection, traced: Iterable[TracedCycle]) -> None:
    """Create the table if it is missing, and add those of `traced` that are not stored yet."""
    columns = ", ".join(f'"{name}" {kind}' for name, kind in _COLUMNS.items())
    database.execute(f"CREATE TABLE IF NOT EXISTS {TRACED_TABLE} ({columns})")
    if not (fresh := {each.cycle: each for each in traced}):
        return
    for (cycle,) in database.execute(f"SELECT cycle FROM {TRACED_TABLE} WHERE {_is_among(fresh)}").fetchall():
        fresh.pop(cycle, None)
    if not (rows := [_row(fresh[cycle]) for cycle in sorted(fresh)]):
        return
    stored = set(database.table(TRACED_TABLE).columns)
    for name in _COLUMNS:
        if name not in stored:  # An earlier release, which knew fewer causes, created the table.
            database.execute(f'ALTER TABLE {TRACED_TABLE} ADD COLUMN "{name}" {_COLUMNS[name]}')
    arrays = {
        name: np.array([row[name] for row in rows], _ARRAY_TYPES.get(kind, object)) for name, kind in _COLUMNS.items()
    }
    texts = ", ".join(f"""nullif("{name}"::VARCHAR, '') AS "{name}" """ for name in _TEXTS)
    database.register("fresh", arrays)  # DuckDB reads numbers and strings from numpy, but neither bytes nor None.
    database.execute(
        f"INSERT INTO {TRACED_TABLE} BY NAME SELECT * REPLACE ({texts}, unhex(trace::VARCHAR) AS trace) FROM fresh"
    )
    database.unregister("fresh")


def _row(traced: TracedCycle) -> dict[str, Any]:
    """Return a cycle's value for each column, with URLs masked: a task or thread may be named after one."""
    packed = msgspec.msgpack.encode(traced, enc_hook=tuple)
    if b"://" in packed:
        traced = msgspec.convert(mask_values(msgspec.to_builtins(traced, enc_hook=tuple)), TracedCycle)
        packed = msgspec.msgpack.encode(traced)
    verdict = traced.verdict or _NO_VERDICT
    return {
        **msgspec.structs.asdict(traced),
        "cause": verdict.cause.value if traced.verdict else "",
        "process": verdict.process or traced.process,
        "thread": verdict.thread,
        "where": verdict.where,
        **{f"{cause}_ms": traced.parts_ms.get(cause, 0.0) for cause in CycleCause},
        **{f"{cause}_excess_ms": verdict.excess_ms.get(cause, 0.0) for cause in CycleCause},
        "trace": zlib.compress(packed).hex(),
    }


def _is_among(cycles: Collection[int]) -> str:
    """Return an SQL condition that selects `cycles`. Its range lets DuckDB skip the rest of the table."""
    return f"cycle BETWEEN {min(cycles):d} AND {max(cycles):d} AND cycle IN ({', '.join(f'{n:d}' for n in cycles)})"


def _unpacked(packed: bytes) -> TracedCycle | None:
    """Decode the column `trace`; return None if it is damaged."""
    try:
        stream = zlib.decompressobj()
        data = stream.decompress(packed, TRACE_BYTES_MAX)
        return msgspec.msgpack.decode(data, type=TracedCycle) if stream.eof else None
    except (zlib.error, msgspec.DecodeError, TypeError, ValueError, RecursionError):
        return None


def damage_sentence(cycles: Collection[int]) -> str:
    """Return a message that the traces of `cycles` cannot be read."""
    more = f" and of {len(cycles) - 1:,} more" if len(cycles) > 1 else ""
    return f"the recorded trace of cycle {min(cycles):,}{more} is damaged and was left out"


class TracedReader:
    """Reads the table of traced cycles. Its methods other than `exists` require that the table exists."""

    def __init__(self, query: Callable[..., list[Any]]) -> None:
        """`query(sql, *parameters)` returns the rows of a query on the recording."""
        self._query = query
        self._counted = TRACED_TABLE
        self._decoded: dict[int, TracedCycle | None] = {}
        """The result of the last `read`, because a replay reads nearly the same cycles ten times per second."""

    def exists(self) -> bool:
        return bool(self._query(f"FROM system.main.duckdb_tables() WHERE lower(table_name) = '{TRACED_TABLE}'"))

    def kept(self, last_cycle: int = 2**63 - 1) -> tuple[tuple[TracedCycle, ...], list[int]]:
        """Return what `worth_keeping` selects of the cycles up to `last_cycle`, and the numbers of damaged traces."""
        found = self.read([cycle for (cycle,) in self._query(_WORTH_KEEPING, last_cycle)])
        return tuple(filter(None, found.values())), [cycle for cycle, each in found.items() if each is None]

    def read(self, cycles: Collection[int]) -> dict[int, TracedCycle | None]:
        """Return the trace of each of `cycles`, or None where it is damaged."""
        if missing := [cycle for cycle in cycles if cycle not in self._decoded]:
            rows = self._query(f"SELECT cycle, trace FROM {TRACED_TABLE} WHERE {_is_among(missing)}")
            self._decoded |= {cycle: _unpacked(packed) for cycle, packed in rows}
        self._decoded = {cycle: self._decoded.get(cycle) for cycle in cycles}
        return dict(self._decoded)

    def count_after(self, cycle: int) -> None:
        """Leave the cycles up to `cycle` out of the totals and causes."""
        self._counted = f"(FROM {TRACED_TABLE} WHERE cycle > {cycle:d})"

    def count_only(self, condition: Condition) -> None:
        """Also leave out the cycles that ran under another injected condition."""
        columns = "FROM system.main.duckdb_columns() WHERE table_name = 'cycles' AND column_name = 'condition'"
        if self._query(columns):  # recordings of earlier releases lack the column
            stored = f"coalesce(nullif(condition, '0'), '{Condition.NONE}')"  # their cycles get 0 when it is added
            others = f"SELECT cycle FROM cycles WHERE {stored} != '{condition}'"
            self._counted = f"(FROM {self._counted} WHERE cycle NOT IN ({others}))"

    def totals(self) -> tuple[int, int, int]:
        """Return the first traced cycle (0 if none), the number of stored slow cycles, and of skipped ones."""
        columns = ("min(cycle)", "count(cause)", "sum(skipped)")
        sums = ", ".join(f"coalesce({column}, 0)::BIGINT" for column in columns)
        ((first, slow, skipped),) = self._query(f"SELECT {sums} FROM {self._counted}")
        return first, slow, skipped

    def excess_ms(self) -> dict[CycleCause, float]:
        """Return, by cause, the total time by which the slow cycles exceeded usual ones."""
        stored = {name for (name,) in self._query(_STORED_COLUMNS)}
        causes = [*_FIRST_CAUSES, *(cause for cause in _LATER_CAUSES if f"{cause}_excess_ms" in stored)]
        sums = ", ".join(f"coalesce(sum({cause}_excess_ms), 0)::DOUBLE" for cause in causes)
        return dict(zip(causes, self._query(f"SELECT {sums} FROM {self._counted}")[0], strict=True))

    def main_causes(self) -> dict[str, tuple[int, int, str, str]]:
        """Return, by cause, four facts about the cycles that it slowed the most.

        They are the number of those cycles, the slowest one, the commonest process, and the commonest place in that
        process, which is empty if none is known.
        """
        rows = self._query(
            f"""SELECT cause, count(*), arg_max(cycle, ms)::BIGINT, any_value(commonest)::VARCHAR,
                coalesce(mode("where") FILTER (process = commonest), '')::VARCHAR
            FROM {self._counted} JOIN (SELECT cause, mode(process) AS commonest FROM {self._counted} GROUP BY cause)
            USING (cause) GROUP BY cause"""
        )
        return {cause: (count, slowest or 0, process or "", where) for cause, count, slowest, process, where in rows}
