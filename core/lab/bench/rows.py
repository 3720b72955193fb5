"""The result rows of every `tradetui bench`: our value against a baseline that was measured in the same rounds.

A row shows the median of the rounds' ratios with a distribution-free 95 % confidence interval.
"""

from __future__ import annotations

import math
import statistics
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from typing import Any

import numpy as np
from numpy.typing import NDArray
from rich.table import Table

ROUNDS_MIN = 6
"""Fewest rounds for which order statistics give a 95 % confidence interval."""


@dataclass(frozen=True, slots=True)
class Row:
    """One result of a benchmark. `ours` and `theirs` are medians, or averages of medians, in `unit`.

    `ratio` is how many times better ours is; `ratio_lo` to `ratio_hi` is its 95 % interval. Without a baseline,
    `against`, `theirs` and the three ratio fields are None.
    """

    name: str
    unit: str
    ours: float
    against: str | None = None
    theirs: float | None = None
    ratio: float | None = None
    ratio_lo: float | None = None
    ratio_hi: float | None = None


def row_of_pairs(
    name: str,
    unit: str,
    ours: Sequence[float],
    against: str = "",
    theirs: Sequence[float] = (),
    *,
    higher_is_better: bool = False,
) -> Row:
    """Return the row for paired measurements: ours[i] and theirs[i] were taken in the same round.

    If `theirs` is empty, the row has only our median. Otherwise raises ValueError on unequal counts, fewer than
    `ROUNDS_MIN` rounds, or a figure that is not positive.
    """
    if not theirs:
        return Row(name, unit, statistics.median(ours))
    if len(ours) != len(theirs) or len(ours) < ROUNDS_MIN:
        raise ValueError(
            f"benchmark {name}: the two compared sides have {len(ours)} and {len(theirs)} rounds; both sides need the "
            f"same number, at least {ROUNDS_MIN}"
        )
    if min(*ours, *theirs) <= 0.0:
        raise ValueError(f"benchmark {name}: cannot compute a ratio from a value of 0 or less")
    ratios = _ratios(ours, theirs, higher_is_better)
    low, high = median_interval(ratios)
    middle = statistics.median
    return Row(name, unit, middle(ours), against, middle(theirs), middle(ratios), low, high)


def row_of_any_pairs(
    name: str,
    unit: str,
    ours: Sequence[float],
    against: str,
    theirs: Sequence[float],
    *,
    higher_is_better: bool = False,
) -> Row:
    """Return the row of `row_of_pairs`, but without an interval if there are too few pairs for one."""
    if len(ours) >= ROUNDS_MIN or not theirs:
        return row_of_pairs(name, unit, ours, against, theirs, higher_is_better=higher_is_better)
    ratio = statistics.median(_ratios(ours, theirs, higher_is_better))
    return Row(name, unit, statistics.median(ours), against, statistics.median(theirs), ratio)


def _ratios(ours: Sequence[float], theirs: Sequence[float], higher_is_better: bool) -> list[float]:
    return [a / b if higher_is_better else b / a for a, b in zip(ours, theirs, strict=True)]


Samples = Sequence[Mapping[str, Any]]
"""The measurements of one compared variant: for each round, its figures by key."""


@dataclass(frozen=True, slots=True)
class Figure:
    """A quantity that is measured in each round, such as a rate or a latency."""

    key: str
    unit: str
    higher_is_better: bool = False

    def row(self, name: str, ours: Samples, against: str = "", theirs: Samples = ()) -> Row:
        """Return the row that compares this figure in `ours` and `theirs`, round by round."""
        mine, other = ([float(sample[self.key]) for sample in side] for side in (ours, theirs))
        return row_of_pairs(name, self.unit, mine, against, other, higher_is_better=self.higher_is_better)


def median_interval(values: Sequence[float]) -> tuple[float, float]:
    """Return a distribution-free confidence interval of at least 95 % for the median, from order statistics.

    Source: Conover, Practical Nonparametric Statistics (1999), section 3.2. Raises ValueError for fewer than
    `ROUNDS_MIN` values.
    """
    n = len(values)
    if n < ROUNDS_MIN:
        raise ValueError(f"a 95 % interval of the median needs at least {ROUNDS_MIN} values, got {n}")
    ordered = sorted(values)
    outside, below = 0.0, 0
    # Each tail may hold up to 2.5 % of the probability.
    while outside + math.comb(n, below) * 0.5**n <= 0.025:
        outside += math.comb(n, below) * 0.5**n
        below += 1
    return ordered[below - 1], ordered[n - below]


class DisagreementError(RuntimeError):
    """Two implementations that should compute the same results do not."""


def agree(what: str, found: NDArray[Any], expected: NDArray[Any], tolerance: float) -> None:
    """Raise DisagreementError if any difference exceeds `tolerance` times the largest expected magnitude."""
    worst = float(np.abs(found - expected).max() / max(float(np.abs(expected).max()), 1e-300))
    # Negated so that NaN also fails.
    if not worst <= tolerance:
        raise DisagreementError(
            f"{what}: the results of the two implementations differ by {worst:.2g}, relative to the largest value"
        )


def table_of(title: str, rows: Sequence[Row]) -> Table:
    table = Table(title=title, show_edge=False)
    # Names differ at the end, so wrap them in a narrow terminal instead of truncating them.
    table.add_column("", overflow="fold", min_width=18)
    for heading in ("unit", "ours", "against", "theirs", "ratio", "95 %"):
        table.add_column(heading, overflow="fold")
    for row in rows:
        theirs = "" if row.theirs is None else f"{row.theirs:,.4g}"
        ratio = "" if row.ratio is None else f"{row.ratio:,.2f}"
        interval = "" if row.ratio_lo is None else f"{row.ratio_lo:,.2f} – {row.ratio_hi:,.2f}"
        table.add_row(row.name, row.unit, f"{row.ours:,.4g}", row.against or "", theirs, ratio, interval)
    return table
