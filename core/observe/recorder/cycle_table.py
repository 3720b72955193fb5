"""Converts cycle records to the columns of a recording's `cycles` table, and back.

The columns of the swarm's spans are named after them. A program's span names are untrusted text, so its columns are
numbered (`span_3_inclusive_ms`), and the table `spans` maps the numbers to names.
"""

from __future__ import annotations

import json
from collections.abc import Sequence
from dataclasses import astuple, fields
from typing import Any, Final

import duckdb
import msgspec
import numpy as np

from core.model.conditions import Condition
from core.model.loop import SPANS_MAX, SWARM_SPANS, Span, SpanTree
from core.model.order_times import OrderTimes
from core.model.records import LIVE_TIMES, CycleRecord, OwnSpan
from core.model.toggles import from_dict
from core.observe.analysis.statistics import span_columns

SCALARS = (
    "cycle", "step", "lap", "leader", "epoch", "term", "started_ns", "wall_ms", "untimed_ms", "rounds", "messages",
    "datagrams", "bytes_on_wire", "decisions_committed", "decisions_denied", "orders_sent", "orders_filled",
    "orders_rejected", "numpy_kernels", "market_ns",
)  # fmt: skip
_PROGRAM_SCALARS: Final = ("cycle", "started_ns", "wall_ms", "untimed_ms")

_PROGRAM_NULLABLE: Final = ("cpu_ms", "run_queue_ms")
NULLABLE: Final = (*_PROGRAM_NULLABLE, *LIVE_TIMES, "late_ms", "opinions_ms")
"""Columns that are NULL for a cycle in which the value was not measured."""

_ADDED_TEXTS: Final = ("order_times", "condition")
_NO_TEXT: Final = (None, "", "0")
"""The values of a text column in cycles that lack it, such as those that an earlier release wrote to the same file."""

ARRAYS = ("count", "inclusive_ms", "exclusive_ms", "background_ms")

SPANS_TABLE: Final = "spans"
"""Name of the table of spans, which only a program's recording has."""


def _prefixes(tree: SpanTree) -> Sequence[str]:
    return tree.names if tree.is_swarm else [f"span_{at}" for at in range(len(tree))]


def column_names(tree: SpanTree) -> list[str]:
    """Return the columns of the table `cycles` for a loop with these spans."""
    first = (*SCALARS, "toggles", "own_spans") if tree.is_swarm else (*_PROGRAM_SCALARS, "toggles")
    last = (*NULLABLE, *_ADDED_TEXTS) if tree.is_swarm else (*_PROGRAM_NULLABLE, "savings")
    return [*first, *(f"{prefix}_{array}" for array in ARRAYS for prefix in _prefixes(tree)), *last]


def column_type(column: str) -> str:
    if column in ("toggles", "own_spans", "savings", *_ADDED_TEXTS):
        return "VARCHAR"
    return "DOUBLE" if column.endswith("_ms") else "BIGINT"


def columns_of(cycles: Sequence[CycleRecord], tree: SpanTree) -> dict[str, Any]:
    """Return a 1-D array for each of `column_names`."""
    table: dict[str, Any] = {}
    for name in (*SCALARS, *NULLABLE) if tree.is_swarm else (*_PROGRAM_SCALARS, *_PROGRAM_NULLABLE):
        kind = np.float64 if column_type(name) == "DOUBLE" else np.int64
        table[name] = np.array([getattr(record, name) for record in cycles], kind)  # None: NaN, stored as NULL
    texts = {toggles: json.dumps(toggles.as_dict()) for toggles in {record.toggles for record in cycles}}
    table["toggles"] = np.array([texts[record.toggles] for record in cycles], object)
    if tree.is_swarm:
        own = [json.dumps([astuple(span) for span in each.own_spans]) if each.own_spans else "" for each in cycles]
        table["own_spans"] = np.array(own, object)
        times = ["" if each.order_times is None else msgspec.json.encode(each.order_times).decode() for each in cycles]
        table["order_times"] = np.array(times, object)
        table["condition"] = np.array([each.condition.value for each in cycles], object)
    else:
        table["savings"] = np.array([_savings_text(each) for each in cycles], object)
    for array in ARRAYS:
        values = span_columns(cycles, array, tree).astype(np.int64 if array == "count" else np.float64)
        for at, prefix in enumerate(_prefixes(tree)):
            table[f"{prefix}_{array}"] = np.ascontiguousarray(values[:, at])
    return table


def cycles_of(columns: dict[str, Any], tree: SpanTree) -> list[CycleRecord]:
    """Build cycle records from the table's columns. This avoids a dictionary per row, which takes 75 µs per cycle."""
    count = len(columns["cycle"])
    lacking = np.zeros(count)  # recordings of older releases lack the newest columns
    scalars = [columns.get(name, lacking.astype(np.int64)).tolist() for name in SCALARS]
    scalars += [columns[name].tolist() if name in columns else [None] * count for name in NULLABLE]
    texts = columns["toggles"].tolist()
    own = _texts(columns, "own_spans")
    times = [msgspec.json.decode(text, type=OrderTimes) if text else None for text in _texts(columns, "order_times")]
    conditions = [Condition(text or Condition.NONE) for text in _texts(columns, "condition")]
    savings = [np.array(json.loads(text), np.float64) if text else None for text in _texts(columns, "savings")]
    toggles = {text: from_dict(json.loads(text)) for text in set(texts)}
    arrays = {}
    for array in ARRAYS:
        # A span's columns are NULL in cycles that an earlier release wrote to the same file.
        spans = [np.ma.filled(columns.get(f"{prefix}_{array}", lacking), 0) for prefix in _prefixes(tree)]
        arrays[array] = np.column_stack(spans).astype(np.int64 if array == "count" else np.float64)
    return [
        CycleRecord(
            **dict(zip((*SCALARS, *NULLABLE), values, strict=True)),
            toggles=toggles[texts[k]],
            own_spans=_own_spans(own[k]),
            order_times=times[k],
            condition=conditions[k],
            savings_ms=savings[k],
            tree=tree,
            **{array: table[k] for array, table in arrays.items()},
        )
        for k, values in enumerate(zip(*scalars, strict=True))
    ]


def _savings_text(record: CycleRecord) -> str:
    return "" if record.savings_ms is None else msgspec.json.encode(record.savings_ms.round(4).tolist()).decode()


def _texts(columns: dict[str, Any], name: str) -> list[str]:
    """Return a text column, with an empty string for each cycle that lacks it."""
    if name not in columns:
        return [""] * len(columns["cycle"])
    return ["" if text in _NO_TEXT else text for text in columns[name].tolist()]


def _own_spans(text: str) -> tuple[OwnSpan, ...]:
    return tuple(OwnSpan(*each) for each in json.loads(text)) if text else ()


def write_tree(database: duckdb.DuckDBPyConnection, tree: SpanTree) -> None:
    """Replace the stored spans of a program."""
    database.execute(
        f"CREATE OR REPLACE TABLE {SPANS_TABLE} (span BIGINT, name VARCHAR, parent VARCHAR, meaning VARCHAR,"
        ' file VARCHAR, line BIGINT, "overlaps" BOOLEAN)'
    )
    rows = [(at, *astuple(span)) for at, span in enumerate(tree.spans)]
    values = ", ".join(["(?, ?, ?, ?, ?, ?, ?)"] * len(rows))
    database.execute(f"INSERT INTO {SPANS_TABLE} VALUES {values}", [value for row in rows for value in row])


def read_tree(database: duckdb.DuckDBPyConnection) -> SpanTree:
    """Return the recording's span tree, or `SWARM_SPANS` if it stores none. Raises ValueError for an invalid tree."""
    if not database.execute("FROM system.main.duckdb_tables() WHERE table_name = ?", (SPANS_TABLE,)).fetchall():
        return SWARM_SPANS
    rows = database.execute(f"SELECT * EXCLUDE (span) FROM {SPANS_TABLE} ORDER BY span LIMIT {SPANS_MAX + 1}")
    names = [each.name for each in fields(Span)]
    return SpanTree(tuple(msgspec.convert(dict(zip(names, row, strict=True)), Span) for row in rows.fetchall()))
