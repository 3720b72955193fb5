"""Invented cycle records for interleaved experiments."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import replace

import numpy as np

from core.model.order_times import OrderTimes
from core.model.records import CycleRecord
from core.model.spans import INDEX, NAMES
from core.model.toggles import BASELINE, Toggles
from core.observe.analysis.designs import pair_design
from core.observe.analysis.experiment_log import ExperimentState, state_of
from core.observe.analysis.interleaved import (
    InterleavedExperiment,
)
from core.observe.analysis.what_if import Projection

BATCHED = replace(BASELINE, batching=True)
DESIGN = pair_design(BASELINE, BATCHED)


def record(cycle: int, wall_ms: float, toggles: Toggles, leader: int = 0) -> CycleRecord:
    """A cycle whose time is all consensus, but for a tenth that nothing covers."""
    spans = np.zeros(len(NAMES))
    spans[0] = wall_ms
    spans[INDEX["quic_consensus"]] = 0.9 * wall_ms
    own = np.zeros(len(NAMES))
    own[INDEX["quic_consensus"]] = 0.9 * wall_ms
    return CycleRecord(
        cycle, cycle, 1, leader, 1, 1, 0, wall_ms, 0.1 * wall_ms, toggles, np.ones(len(NAMES), np.int64), spans, own,
        np.zeros(len(NAMES)), 1, 1, 1, 1, 20, 0, 0, 0, 0,
    )  # fmt: skip


def noise(seed: int, spread: float = 0.1) -> np.ndarray:
    return 10.0 * np.exp(spread * np.random.default_rng(seed).normal(size=5_000))


def watch(experiment: InterleavedExperiment, cost_b: float, replicates: int, seed: int = 5) -> None:
    """Play until so many replicates are there, or the end."""
    times, cycle = noise(seed), experiment._last_cycle + 1
    while experiment.replicates < replicates and not experiment.finished:
        toggles = experiment.wanted
        wall_ms = float(times[cycle % len(times)]) * (cost_b if toggles.batching else 1.0)
        experiment.observe(record(cycle, wall_ms, toggles))
        cycle += 1


def ended(experiment: InterleavedExperiment, cycle_of: Callable[[int, Toggles], CycleRecord]) -> ExperimentState:
    """Run an experiment to its end on the cycles that `cycle_of` makes from their numbers and toggles."""
    cycle = 0
    while not experiment.finished:
        cycle += 1
        experiment.observe(cycle_of(cycle, experiment.wanted))
    return state_of(experiment, Projection(np.inf, ""), (), 1, 2)


def with_late_fills(cycle: int, toggles: Toggles) -> CycleRecord:
    """Return a cycle that batching makes four times as fast, while one of its two orders expires."""
    if toggles.batching:
        return replace(record(cycle, 10.0, toggles), order_times=OrderTimes((400.0,), expired_ms=(8_000.0,)))
    return replace(record(cycle, 40.0, toggles), order_times=OrderTimes((500.0, 700.0)))
