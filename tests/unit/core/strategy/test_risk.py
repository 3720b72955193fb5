"""The quick forms of sizing and value at risk give the results of the general ones."""

from __future__ import annotations

import numpy as np
import pytest

from core.strategy.inputs import agent_inputs
from core.strategy.risk import Windows, position_sizing, value_at_risk, value_at_risk_or_floor


def closes_of(steps: int) -> np.ndarray:
    """One instrument that never moves, a calm one and two volatile ones."""
    moves = np.random.default_rng(steps).normal(0.0, 1.0, (4, steps)) * np.array([[0.0], [0.001], [0.03], [0.08]])
    return 100.0 * np.exp(moves.cumsum(axis=1))


@pytest.mark.parametrize("steps", [2, 20, 21, 252])
def test_default_sizes_are_those_of_the_risk_stage(steps: int) -> None:
    closes = closes_of(steps)
    assert Windows(closes, steps).sizes[0] == pytest.approx(position_sizing(agent_inputs(closes)).weight, rel=1e-12)


@pytest.mark.parametrize("steps", [3, 41, 252])
def test_the_bound_never_hides_a_value_at_risk_above_the_floor(steps: int) -> None:
    inputs, weights = agent_inputs(closes_of(steps)), np.array([1.0, -0.5, 0.3, -0.2])
    exact = value_at_risk(inputs.returns, weights)
    for floor in np.geomspace(1e-4, 1.0, 60).tolist():
        assert value_at_risk_or_floor(inputs.returns, weights, floor) == pytest.approx(max(exact, floor), rel=1e-12)


def test_a_block_of_windows_gives_exactly_what_each_gives_alone() -> None:
    block = Windows(closes_of(120), 100)
    assert len(block.closes) == 21
    for closes, returns, sizes in zip(block.closes, block.returns, block.sizes, strict=True):
        alone = Windows(closes.copy(), 100)
        assert (alone.returns[0].tolist(), alone.sizes[0].tolist()) == (returns.tolist(), sizes.tolist())
