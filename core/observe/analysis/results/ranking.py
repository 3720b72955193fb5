"""The verdict on a table of results: which rows helped most. Screen 2, the export and the report all state this one."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from math import hypot, log

from core.observe.analysis.bootstrap import PairedRatio
from core.observe.analysis.results.table import ResultRow, ResultTable


@dataclass(frozen=True, slots=True, kw_only=True)
class Ranking:
    """The rows that a verdict names. A clear loss from turning keys off counts as the gain of turning them on."""

    measured: tuple[ResultRow, ...]
    """Every row with an interval, the largest gain first."""
    best: ResultRow | None
    """The largest clear gain; None if no key has clearly helped."""
    best_key: ResultRow | None
    """The largest clear gain of a single key. It differs from `best` if several keys together gained more."""
    rival: ResultRow | None
    """Another change that the intervals cannot separate from `best_key`, or else from `best`."""
    worst: ResultRow | None
    """The largest clear loss."""


def rank_rows(table: ResultTable) -> Ranking:
    rows = [row.as_turned_on() for row in table.rows if row.interval is not None]
    rows.sort(key=lambda row: -_interval(row).ratio)
    gains = [row for row in rows if row.clear_ratio > 1.0]
    best = next(iter(gains), None)
    best_key = next((row for row in gains if len(row.keys) == 1), None)
    if best_key is None or best_key is best:
        rival = _rival(best, rows)
    else:
        rival = _rival(best_key, [row for row in rows if len(row.keys) == 1])
    worst = next((row for row in reversed(rows) if row.clear_ratio < 1.0), None)
    return Ranking(measured=tuple(rows), best=best, best_key=best_key, rival=rival, worst=worst)


def _rival(winner: ResultRow | None, rows: Sequence[ResultRow]) -> ResultRow | None:
    if winner is None:
        return None
    others = (row for row in rows if row.keys != winner.keys)
    return next((row for row in others if _may_equal(_interval(row), _interval(winner))), None)


def _may_equal(other: PairedRatio, winner: PairedRatio) -> bool:
    if other.high < winner.ratio and other.low <= 1.0:
        return False
    return log(winner.ratio / other.ratio) <= hypot(other.half_width, winner.half_width)


def _interval(row: ResultRow) -> PairedRatio:
    assert row.interval is not None
    return row.interval
