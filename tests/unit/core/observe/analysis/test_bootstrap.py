"""The ratio of two medians, and of two means."""

from __future__ import annotations

import numpy as np
import pytest

from core.model.toggles import BASELINE, OPTIMISED, changed_keys
from core.observe.analysis.bootstrap import PairedRatio, median_ratio
from core.observe.analysis.verdict.means import SideTimes, compare


def cycle_times(random: np.random.Generator, n: int, median_ms: float) -> np.ndarray:
    """Skewed and correlated in time, as cycle times are."""
    noise = random.normal(size=n)
    for i in range(1, n):
        noise[i] = 0.4 * noise[i - 1] + 0.9 * noise[i]
    return median_ms * np.exp(0.15 * noise)


def test_a_real_effect_is_found_with_its_size():
    random = np.random.default_rng(5)
    found = median_ratio(cycle_times(random, 200, 20.0), cycle_times(random, 200, 16.0), seed=1)
    assert found.low > 1.0
    assert found.low < 1.25 < found.high
    assert found.low < found.ratio < found.high
    assert median_ratio(cycle_times(random, 200, 16.0), cycle_times(random, 200, 20.0), seed=1).high < 1.0


def test_the_same_seed_gives_the_same_interval():
    random = np.random.default_rng(6)
    before, after = cycle_times(random, 60, 20.0), cycle_times(random, 45, 20.0)
    assert median_ratio(before, after, seed=9) == median_ratio(before, after, seed=9)
    assert median_ratio(before, after, seed=9) != median_ratio(before, after, seed=10)


def test_no_effect_is_seldom_called_one():
    random = np.random.default_rng(7)
    wrong = sum(
        median_ratio(cycle_times(random, 120, 20.0), cycle_times(random, 120, 20.0), seed=s).excludes_one
        for s in range(100)
    )
    assert wrong <= 15  # nominally 5; time correlation widens what a bootstrap of this size can see


def test_equal_constants_have_a_ratio_of_one():
    assert median_ratio(np.full(30, 2.0), np.full(30, 2.0), seed=0) == PairedRatio(1.0, 1.0, 1.0)


def test_changed_keys():
    assert changed_keys(BASELINE, BASELINE) == ()
    assert changed_keys(BASELINE, OPTIMISED) == tuple("bsmoxzpc")


def test_a_ratio_is_that_of_the_means_that_are_shown():
    found = compare(SideTimes.of([10.0] * 9 + [90.0] * 3), SideTimes.of([12.0] * 12))
    assert (found.before_ms, found.after_ms) == (30.0, 12.0)
    assert found.interval.ratio == pytest.approx(30 / 12)
    assert not found.is_sure


def test_a_stage_that_did_not_run_has_no_ratio():
    assert compare(SideTimes.of([5.0] * 40), SideTimes.of([0.0] * 40)).interval is None
