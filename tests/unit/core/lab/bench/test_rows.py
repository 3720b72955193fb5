"""The rows that benchmarks write: medians, ratios, intervals."""

from __future__ import annotations

import pytest

from core.lab.bench.rows import Row, median_interval, row_of_pairs
from tests.bench.speed.cycles import row_of_blocks


def test_interval_of_the_median_has_the_published_ranks() -> None:
    # Conover's tables: the ranks of the shortest symmetric interval that covers 95 %
    for n, ranks in ((6, (1, 6)), (9, (2, 8)), (10, (2, 9)), (15, (4, 12)), (20, (6, 15)), (50, (18, 33))):
        assert median_interval([float(i) for i in range(n, 0, -1)]) == ranks
    with pytest.raises(ValueError, match="at least 6 values, got 5"):
        median_interval([1.0] * 5)


def test_ratio_says_how_many_times_better_ours_is() -> None:
    ours, theirs = [1.0, 2.0, 1.0, 2.0, 1.0, 2.0], [3.0, 8.0, 4.0, 6.0, 5.0, 10.0]
    row = row_of_pairs("x", "us", ours, "them", theirs)
    assert row == Row("x", "us", 1.5, "them", 5.5, 4.0, 3.0, 5.0)
    row = row_of_pairs("x", "1/s", theirs, "them", ours, higher_is_better=True)
    assert (row.ours, row.ratio) == (5.5, 4.0)
    for bad in ([1.0] * 5, [0.0] * 6):
        with pytest.raises(ValueError, match="x: "):
            row_of_pairs("x", "us", bad, "them", theirs)


def test_a_stage_that_did_not_run_in_a_block_keeps_its_figures_without_a_ratio() -> None:
    assert row_of_blocks("a_ms", "other", [1.0] * 6, [2.0] * 6).ratio == 2.0
    assert row_of_blocks("a_ms", "other", [1.0] * 6, [0.0] + [2.0] * 5) == Row("a_ms", "ms a cycle", 1.0, "other", 2.0)
    assert row_of_blocks("orders", "other", [1.0] * 6, [2.0] * 6) == Row("orders", "a cycle", 1.0, "other", 2.0)
    assert row_of_blocks("orders", "other", [1.0]) == Row("orders", "a cycle", 1.0)
