"""Periods of one setting under different load."""

from __future__ import annotations

from dataclasses import replace

from core.observe.report.periods import has_mixed_periods
from tests.support.tui.fixtures import FakeSession

TEMPLATE = FakeSession(cycles=1).snapshot().cycles[0]


def period(first, wall_ms):
    return [replace(TEMPLATE, cycle=number, wall_ms=wall_ms) for number in range(first, first + 10)]


def test_periods_under_different_load_are_found():
    assert has_mixed_periods([*period(1, 208.0), *period(101, 234.0), *period(201, 3_270.0)])


def test_similar_periods_and_the_blocks_of_an_experiment_get_no_remark():
    assert not has_mixed_periods([*period(1, 208.0), *period(101, 234.0)])
    assert not has_mixed_periods([*period(1, 208.0), *period(31, 400.0)])
