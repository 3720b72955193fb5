"""Turn the reports of `core/timing/probe/trial.py`, one per sampled call, into a `TryResult`.

The speed-up is the ratio of the summed times, because that ratio determines the total time: a function that wins on
cheap calls and loses on rare, heavy ones is not faster. Its interval is a grouped jackknife of the ratio's logarithm,
which takes constant memory and widens when a few heavy calls dominate.
"""

from __future__ import annotations

import math
from collections import Counter
from collections.abc import Mapping, Sequence
from functools import cache
from typing import Any

from core.model.loop import SpanTree
from core.model.tries import TryResult
from core.observe.analysis.designs import student_t_quantile
from core.observe.analysis.statistics import SpanTable
from core.observe.analysis.what_if import Projection

GROUPS = 32
TIMED_CALLS_MIN = 3
"""The fewest timed calls that give an interval."""
LAYOUT_ERROR = 0.03
"""Minimum half-width of the interval. Two copies of a function differ in speed because of their memory layout, and more
calls do not average that out."""
REASONS_MAX = 8
TEXT_MAX = 600
TIME_MAX_NS = 1e15


class TryTally:
    """Totals for one `--try`, which compares an old function with its replacement call by call.

    Reports come from the user's program, so malformed fields are ignored.
    """

    def __init__(self, old: str, new: str, key: str = "", tolerance: float = 0.0) -> None:
        self.old, self.new, self.key, self.tolerance = old, new, key, tolerance
        self._calls = self._differing = self._timed = 0
        self._first_difference: str | None = None
        self._error: str | None = None
        self._old_ns = [0.0] * GROUPS
        self._new_ns = [0.0] * GROUPS
        self._not_compared: Counter[str] = Counter()
        self._notes: Counter[str] = Counter()

    def add(self, report: Mapping[str, Any]) -> None:
        """Count one report; `core/timing/probe/trial.py` describes its fields."""
        if error := _text(report.get("error")):
            self._error = error
        elif difference := _text(report.get("difference")):
            self._calls += 1
            self._differing += 1
            self._first_difference = self._first_difference or difference
            self._error = None
        elif reason := _text(report.get("not_compared")):
            _count(self._not_compared, reason)
        elif report.get("equal") is True:
            self._calls += 1
            self._error = None
        notes = report.get("notes")
        for note in notes[:REASONS_MAX] if isinstance(notes, list) else ():
            if text := _text(note):
                _count(self._notes, text)
        old_ns, new_ns = _time_ns(report.get("old_ns")), _time_ns(report.get("new_ns"))
        if old_ns and new_ns:
            self._old_ns[self._timed % GROUPS] += old_ns
            self._new_ns[self._timed % GROUPS] += new_ns
            self._timed += 1

    def result(self, share: float | None = None) -> TryResult:
        """Return the result so far. `share` is the fraction of the cycle time that is spent in the old function."""
        old_ns, new_ns, timed = sum(self._old_ns), sum(self._new_ns), self._timed
        ratio = old_ns / new_ns if timed else None
        width = self._half_width() if timed >= TIMED_CALLS_MIN else None
        return TryResult(
            self.old,
            self.new,
            self.key,
            calls=self._calls,
            ratio=ratio,
            ratio_lo=ratio * math.exp(-width) if ratio and width else None,
            ratio_hi=ratio * math.exp(width) if ratio and width else None,
            equal=not self._differing if self._calls else None,
            first_difference=self._first_difference,
            differing_calls=self._differing,
            tolerance=self.tolerance,
            timed_calls=timed,
            old_ms=old_ns / timed / 1e6 if timed else None,
            new_ms=new_ns / timed / 1e6 if timed else None,
            share=None if share is None else min(max(share, 0.0), 1.0),
            not_compared=tuple(self._not_compared.most_common()),
            notes=tuple(self._notes.most_common()),
            error=self._error,
        )

    def _half_width(self) -> float:
        """Return the half-width of the 95 % interval of the ratio's logarithm."""
        groups = min(self._timed, GROUPS)
        old, new = self._old_ns, self._new_ns
        without = [math.log(sum(old[:i] + old[i + 1 :]) / sum(new[:i] + new[i + 1 :])) for i in range(groups)]
        mean = sum(without) / groups
        error = math.sqrt((groups - 1) / groups * sum((each - mean) ** 2 for each in without))
        # Kish's effective sample size: groups that hold little of the time add few degrees of freedom.
        weights = [each / sum(old) + other / sum(new) for each, other in zip(old, new, strict=True)]
        freedom = max(TIMED_CALLS_MIN, round(sum(weights) ** 2 / sum(each**2 for each in weights))) - 1
        return math.hypot(_t_quantile(freedom) * error, LAYOUT_ERROR)


@cache
def _t_quantile(freedom: int) -> float:
    return student_t_quantile(0.975, freedom)


def _text(value: object) -> str:
    """Return `value` as one printable line, or an empty string if it is not text."""
    if not isinstance(value, str):
        return ""
    line = "".join(each if each.isprintable() else " " for each in value[:TEXT_MAX])
    return line + "…" if len(value) > TEXT_MAX else line


def _time_ns(value: object) -> float:
    return float(value) if isinstance(value, int | float) and 1 <= value < TIME_MAX_NS else 0.0


def _count(counts: Counter[str], text: str) -> None:
    counts[text if text in counts or len(counts) < REASONS_MAX else "other reasons"] += 1


def is_sequential(tree: SpanTree, name: str) -> bool:
    """Return whether neither a span nor an enclosing span has run concurrently with another."""
    return name not in tree or not any(tree[each].overlaps for each in (name, *tree.ancestors(name)))


def try_lines(result: TryResult, tree: SpanTree) -> list[str]:
    """Return the report lines of a `--try`. If the function overlaps other spans, its overall gain is only a bound."""
    lines = result.lines()
    if not is_sequential(tree, result.old) and result.share is not None and result.total_words():
        bound = "; the change may be smaller, because it overlaps other stages: run an experiment to measure it"
        lines[lines.index(result.total_words())] += bound
    return lines


def limit_without(table: SpanTable, names: Sequence[str]) -> Projection:
    """Return a program's speed-up if the spans `names` took no time.

    The ratio is NaN if any of them was not timed or runs concurrently with another span.
    """
    tree = table.tree
    if not all(name in tree and name != tree.root and is_sequential(tree, name) for name in names):
        return Projection(math.nan, "")
    gone = {each for name in names for each in tree.family(name)}
    share = sum(row.exclusive_share for row in table.rows if row.name in gone)
    if not share:
        return Projection(math.nan, "")
    return Projection(1.0 / (1.0 - share) if share < 1.0 else math.inf, "if the old code took no time")
