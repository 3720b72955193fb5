"""What the kernel benchmarks share. They run on one core, and fail if two implementations' results differ."""

from __future__ import annotations

from collections.abc import Callable, Mapping
from statistics import median
from typing import Final

from core.lab.bench.harness import Side, alternate, timed
from core.lab.bench.rows import Row, row_of_pairs

OURS: Final = "ours"
QUERIES: Final = 8
"""Number of windows that are matched against a library."""
REPEATS: Final = 5
"""Repetitions of our kernel per round, because a single call is too short to time."""


def band_steps(steps: int, share: float = 0.1) -> int:
    """Return the half-width of the warping band, computed as the product's settings do."""
    return max(1, int(steps * share)) if share < 1.0 else steps - 1


def per_query(match: Callable[[int], object], repeats: int = 1) -> Side[float]:
    """Return a function that calls `match(i)` for every query window i, and returns the mean µs per window."""

    def every_query() -> None:
        for i in range(QUERIES):
            match(i)

    return timed(every_query, repeats, QUERIES)


async def against_fastest(name: str, rounds: int, sides: Mapping[str, Side[float]], unit: str = "us") -> Row:
    """Measure the variants in `sides`, and return a row that compares ours with the fastest other variant, if any."""
    found = await alternate(sides, rounds)
    ours = found.pop(OURS)
    best = min(found, key=lambda side: median(found[side]), default="")
    return row_of_pairs(name, unit, ours, best, found.get(best, []))
