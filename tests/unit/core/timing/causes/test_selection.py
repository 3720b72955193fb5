from __future__ import annotations

import random

import pytest

from core.timing.causes.selection import CycleSelection


def slow_among(times_ms, settings=None):
    selection, now_s, slow = CycleSelection(), 0.0, []
    for number, ms in enumerate(times_ms):
        now_s += ms / 1e3
        choice = selection.choose(settings[number] if settings else 0, ms, now_s)
        slow += [number] if choice is not None and choice.is_slow else []
    return slow


@pytest.mark.parametrize(
    ("usual_ms", "ms", "is_slow"),
    [(5, 10, True), (5, 9, False), (200, 221, True), (200, 215, False), (0.1, 1.5, False), (0.1, 2.2, True)],
)
def test_a_cycle_is_slow_at_twice_the_median_or_20_ms_above_it(usual_ms, ms, is_slow):
    assert slow_among([usual_ms] * 20 + [ms]) == [20] * is_slow


def test_ordinary_scatter_is_not_slow():
    chance = random.Random(1)
    assert slow_among([200, 260, 140, 230, 170] + [chance.uniform(140, 260) for _ in range(500)]) == []


def test_cycles_are_compared_only_with_those_of_the_same_toggles():
    assert slow_among([5] * 20 + [100] * 20 + [5, 100], [0] * 20 + [1] * 20 + [0, 0]) == [41]


def test_every_slow_cycle_is_traced_or_counted_as_skipped_and_no_large_one_is_skipped():
    selection, now_s, counted, traced_ms = CycleSelection(), 0.0, 0, []
    for ms in [3] * 10 + ([3, 3, 3, 8] * 20 + [3, 60]) * 30:
        now_s += ms / 1e3
        if (choice := selection.choose(0, ms, now_s)) is not None:
            counted += choice.is_slow + choice.skipped
            traced_ms += [ms] * choice.is_slow
    assert counted == 21 * 30
    assert traced_ms.count(60) == 30
    assert len(traced_ms) < 100
