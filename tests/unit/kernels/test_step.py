"""The kernels of a step against their formulas in numpy, and against themselves before they are compiled."""

from __future__ import annotations

from dataclasses import astuple, replace

import numpy as np
import pytest

from core.strategy.agents import all_votes, price_votes, situation_vectors
from core.strategy.decide import DecisionConfig, combine
from core.strategy.inputs import agent_inputs
from core.strategy.memory.bank import Trajectories, record_of_side, verdict
from core.strategy.patterns.library import forecast_from_neighbours
from kernels import readiness
from kernels.indicator_table import Column, indicator_table
from kernels.step.market import channel_place
from kernels.timeline import span_times


def history(steps: int) -> np.ndarray:
    """Five random walks and one price that never moves."""
    walks = 100.0 * np.exp(np.random.default_rng(steps).normal(0.0, 0.02, (5, steps)).cumsum(axis=1))
    return np.vstack([walks, np.full(steps, 7.0)])


def trades() -> Trajectories:
    rng = np.random.default_rng(1)
    votes, outcomes = rng.uniform(-1, 1, (6, 8, 6)).astype(np.float32), rng.uniform(-1, 1, (6, 8)).astype(np.float32)
    return Trajectories(rng.random((6, 8), np.float32), votes, rng.choice(np.array([-1, 1], np.int8), (6, 8)), outcomes)


def whole_step(closes: np.ndarray) -> list[bytes]:
    rng = np.random.default_rng(2)
    distances = rng.random((6, 32), np.float32)
    distances[0, :5] = distances[1] = np.inf
    forecast = forecast_from_neighbours(rng.integers(0, 50, (6, 32)), distances, rng.normal(0.0, 0.01, 50))
    inputs = agent_inputs(closes, indicator_table(closes))
    votes = all_votes(inputs, forecast, rng.uniform(-1, 1, 6))
    combined, record = combine(votes, verdict(trades())), record_of_side(trades(), np.ones(6, np.int8))
    arrays = (
        inputs.returns,
        *inputs.for_kernels(),
        *astuple(forecast),
        situation_vectors(inputs),
        votes,
        *astuple(combined),
        *record,
    )
    return [each.tobytes() for each in arrays]


@pytest.mark.parametrize("steps", [2, 21, 252])
def test_python_and_compiled_code_give_the_same_bits(steps: int, monkeypatch: pytest.MonkeyPatch) -> None:
    compiled = whole_step(history(steps))
    monkeypatch.setattr(readiness, "_postponed", {"market", "weighing"})
    assert whole_step(history(steps)) == compiled


def test_price_votes_follow_their_formulas() -> None:
    closes = history(252)
    inputs = agent_inputs(closes)
    np.testing.assert_array_equal(inputs.returns, (closes[:, 1:] / closes[:, :-1] - 1.0).T)
    table, z = inputs.indicators.T, inputs.indicators[:, Column.Z_SCORE]
    place = np.array(list(map(channel_place, inputs.close, table[Column.DONCHIAN_LOWER], table[Column.DONCHIAN_UPPER])))
    trend = table[Column.MOMENTUM] / (inputs.volatility * np.sqrt(20))
    expected = [
        0.5 * np.tanh(trend) + 0.5 * np.tanh(table[Column.MACD] / np.maximum(table[Column.ATR], 1e-12)),
        -0.6 * np.tanh(np.sign(z) * np.maximum(abs(z) - 1, 0)) - 0.4 * np.tanh((table[Column.RSI] - 50) / 25),
        np.clip(np.sign(place) * np.maximum(abs(place) - 0.5, 0) * 2, -1, 1),
        np.tanh(-1.5 * np.log(inputs.volatility / np.sqrt(np.square(inputs.returns).mean(axis=0)).clip(1e-12))),
    ]
    np.testing.assert_allclose(price_votes(inputs)[:5, 1:5], np.transpose(expected)[:5], atol=1e-14)
    assert not price_votes(inputs)[5].any()


def test_the_reason_is_the_largest_contribution_in_the_direction_taken() -> None:
    rng, config = np.random.default_rng(3), DecisionConfig()
    votes, multipliers = rng.uniform(-1, 1, (200, 6)), rng.uniform(0.4, 1.6, (200, 6))
    weights = multipliers * config.base_weights
    combined = combine(votes, multipliers)
    np.testing.assert_allclose(combined.signal, (weights * votes).sum(axis=1) / weights.sum(axis=1), atol=1e-15)
    largest = (weights * votes * np.sign(combined.signal)[:, None]).argmax(axis=1)
    np.testing.assert_array_equal(combined.reason, np.take(config.reasons, largest))


def test_arrays_that_do_not_fit_are_refused_before_a_kernel_reads_past_them() -> None:
    inputs = agent_inputs(history(30))
    for call in (
        lambda: agent_inputs(history(30), inputs.indicators[:3]),
        lambda: price_votes(replace(inputs, volatility=inputs.volatility[:3])),
        lambda: situation_vectors(replace(inputs, returns=inputs.returns[:, :3])),
        lambda: combine(np.zeros((6, 6)), np.ones((3, 6))),
        lambda: verdict(replace(trades(), side=trades().side[:3])),
        lambda: record_of_side(trades(), np.ones(3, np.int8)),
        lambda: forecast_from_neighbours(np.zeros((3, 4), np.int64), np.zeros((6, 4), np.float32), np.zeros(1)),
    ):
        with pytest.raises(ValueError, match=r"shape|expected|must be|given"):
            call()


def test_span_times_equal_a_count_of_every_instant() -> None:
    rng = np.random.default_rng(4)
    for _ in range(50):
        starts, spans, depths = rng.integers(0, 30, 12), rng.integers(0, 4, 12), rng.integers(0, 3, 4)
        ends = starts + rng.integers(0, 12, 12)
        expected = np.zeros((2, 4), np.int64)
        for now in range(42):
            if active := [at for at in starts.argsort(kind="stable") if starts[at] <= now < ends[at]]:
                expected[0, spans[max(active, key=lambda at: (depths[spans[at]], ends[at]))]] += 1
                expected[1, np.unique(spans[active])] += 1
        np.testing.assert_array_equal(span_times(starts, ends, spans, depths), expected)
