"""What a handful of cycles says of a change, and intervals that may be watched: their arithmetic and their errors."""

from __future__ import annotations

from collections.abc import Iterator
from math import inf, isinf, sqrt

import numpy as np
import pytest
from hypothesis import assume, given
from hypothesis import strategies as st

from core.analysis.before_after import CYCLES_NEEDED, LOOKS, Change, early_ratio, effect, wander
from core.analysis.confidence_sequence import standard_errors
from core.model.toggles import BASELINE, OPTIMISED
from tests.support.recorded.noise import recorded_ms

TIMES = st.lists(st.floats(0.01, 10_000.0), min_size=1, max_size=40)


@pytest.mark.slow
@given(TIMES, TIMES, st.floats(0.01, 100.0))
def test_a_ratio_keeps_to_its_units_and_to_its_direction(before: list[float], after: list[float], scale: float) -> None:
    found = early_ratio(before, after)
    assume(found is not None)
    assert found is not None
    assert found.low <= found.ratio * (1 + 1e-9)
    assert found.ratio <= found.high * (1 + 1e-9)
    other_unit = early_ratio([scale * ms for ms in before], [scale * ms for ms in after])
    assert other_unit is not None
    assert other_unit.ratio == pytest.approx(found.ratio)
    back = early_ratio(after, before)
    assert back is not None
    assert back.ratio == pytest.approx(1.0 / found.ratio)
    assert back.half_width == pytest.approx(found.half_width, abs=1e-9)
    slower_before = early_ratio([scale * ms for ms in before], after)
    assert slower_before is not None
    assert slower_before.ratio == pytest.approx(scale * found.ratio)
    assert slower_before.half_width == pytest.approx(found.half_width, abs=1e-9)


@given(st.integers(2, 2_000), st.floats(0.5, 0.999))
def test_an_interval_narrows_with_each_value_and_is_wider_than_one_for_a_single_look(n: int, sure: float) -> None:
    reach, next_reach = (standard_errors(k, k - 1, sure) / sqrt(k) for k in (n, n + 1))
    assert next_reach < reach or isinf(reach)
    assert standard_errors(n, n - 1) > 1.96


def test_too_few_values_have_no_interval() -> None:
    assert standard_errors(1, 0) == inf
    assert standard_errors(2, 1) == inf
    assert early_ratio([], [1.0, 2.0, 3.0]) is None
    assert early_ratio([1.0], [2.0]) is None


def test_eleven_times_as_fast_shows_at_once_and_a_tenth_does_not() -> None:
    before, after = [41.0, 44.0, 40.0], [3.8, 3.7, 4.1]
    fast = early_ratio(before, after)
    assert fast is not None
    assert fast.low > 5.0
    hardly = early_ratio(before, [37.0, 39.0, 36.0])
    assert hardly is not None
    assert not hardly.excludes_one


def test_whoever_looks_after_each_value_is_misled_in_at_most_five_of_a_hundred_sequences() -> None:
    sequences, values = 2_000, 400
    noise = np.random.default_rng(3).normal(size=(sequences, values))
    n = np.arange(1, values + 1)
    mean = noise.cumsum(axis=1) / n
    variance = np.maximum((noise**2).cumsum(axis=1) / n - mean**2, 0.0) * n / np.maximum(n - 1, 1)
    errors = np.array([standard_errors(k, k - 1) for k in n[2:].tolist()])
    missed = np.abs(mean[:, 2:]) > errors * np.sqrt(variance / n)[:, 2:]
    assert missed.any(axis=1).mean() <= 0.05


def on_one_setting(before_cycles: int, changes: int) -> Iterator[tuple[list[float], list[float]]]:
    """Cycles of a busy machine before and after changes that did nothing: neighbours in the recording."""
    recorded = recorded_ms()
    starts = np.random.default_rng(before_cycles).integers(len(recorded) - before_cycles - max(LOOKS), size=changes)
    for start in starts.tolist():
        change = start + before_cycles
        yield recorded[start:change].tolist(), recorded[change : change + max(LOOKS)].tolist()


@pytest.mark.slow
@pytest.mark.parametrize("before_cycles", [3, 29, 450])
@pytest.mark.ci_cases("29")
def test_few_changes_without_effect_are_ever_given_a_ratio_in_their_first_cycles(before_cycles: int) -> None:
    """Room for nothing but chance gave one to 10, 65 and 29 % of them: the machine's speed wanders."""
    looks = range(1, CYCLES_NEEDED) if before_cycles >= CYCLES_NEEDED else range(1, max(LOOKS), 6)
    claimed = 0
    for before, after in on_one_setting(before_cycles, 200):
        found = [early_ratio(before, after[:look]) for look in looks]
        claimed += any(ratio is not None and ratio.excludes_one for ratio in found)
    assert claimed / 200 <= 0.05


@pytest.mark.slow
@pytest.mark.parametrize("before_cycles", [30, 450])
@pytest.mark.ci_cases("30")
def test_few_changes_without_effect_are_ever_called_sure(before_cycles: int) -> None:
    wrong = 0
    for seed, (before, after) in enumerate(on_one_setting(before_cycles, 200)):
        room = wander(before)
        found = [effect(before, after[:look], seed, 400, sure) for look, sure in LOOKS.items()]
        wrong += any(Change(BASELINE, OPTIMISED, (), 0, 0, each, wander=room).is_sure for each in found)
    assert wrong / 200 <= 0.06
