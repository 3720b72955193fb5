"""A session's profit curve stays small, begins at the first step, and loses no drawdown."""

from __future__ import annotations

from collections.abc import Iterable

import numpy as np
import pytest

from core.model.equity import drawdowns
from core.model.profit_history import POINTS_MAX, ProfitHistory, ProfitSampler

EQUITY = 100.0 * np.exp(np.random.default_rng(3).normal(0.0, 0.01, 5_000).cumsum())


def sampled(steps: Iterable[int]) -> tuple[ProfitSampler, np.ndarray]:
    sampler = ProfitSampler()
    for step in steps:
        sampler.see(EQUITY[step])
        if sampler.is_due(step):
            sampler.add(step, EQUITY[step] / 100.0 - 1.0, None)
    return sampler, ProfitHistory(sampler.stride, sampler.packed, None, 0, 0, 0).points()


@pytest.mark.parametrize("count", [1, 128, 129, 257, 5_000])
def test_points_are_evenly_spaced_and_keep_the_deepest_drawdown_between_them(count):
    sampler, points = sampled(range(count))
    steps, falls = np.arange(0, count, sampler.stride), drawdowns(EQUITY)
    assert min(count, POINTS_MAX // 2) <= len(points) <= POINTS_MAX
    assert points[:, 0] == pytest.approx(EQUITY[steps] / 100.0 - 1.0, rel=1e-3)
    deepest = [falls[max(0, step + 1 - sampler.stride) : step + 1].max() for step in steps]
    assert points[:, 2] == pytest.approx(deepest, rel=1e-3)


def test_missed_steps_are_unknown():
    sampler, points = sampled([*range(10), *range(1_000, 1_020)])
    assert (sampler.stride, np.flatnonzero(~np.isnan(points[:, 0])).tolist()) == (8, [0, 1, 125, 126, 127])
    assert np.isnan(points[:, 1]).all()


def test_a_truncated_message_has_only_its_whole_points():
    assert ProfitHistory(1, bytes(7), None, 0, 0, 0).points().shape == (1, 3)
