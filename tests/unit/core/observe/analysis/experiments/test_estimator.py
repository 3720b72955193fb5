"""Experiments by means, on a real swarm's noise in time order."""

from dataclasses import replace

import numpy as np
import pytest

from core.model.spans import INDEX
from core.model.toggles import BASELINE
from core.observe.analysis.experiment_log import from_dict, to_dict
from core.observe.analysis.experiment_run import is_switched_in_turn
from core.observe.analysis.experiments.estimator import Estimator
from core.observe.analysis.interleaved import InterleavedExperiment, Plan
from core.observe.analysis.rhythm import settling_plan, swarm_plan, trading_period
from tests.support.recorded.noise import recorded_ms
from tests.support.sessions.interleaved import BATCHED, DESIGN, ended, record

NOISE_MS = recorded_ms()


def trading_every(period):
    def cycle_of(cycle, toggles):
        orders_ms = 0.0
        if cycle % period == 0:
            orders_ms = 150.0 if toggles.batching else 1_000.0
        made = record(cycle, NOISE_MS[cycle % len(NOISE_MS)] + orders_ms, toggles)
        made.inclusive_ms[INDEX["order_placement"]] = orders_ms
        return replace(made, orders_sent=20 if orders_ms else 0)

    return cycle_of


@pytest.mark.slow
@pytest.mark.parametrize("period", [5, 7, 10, 20])
@pytest.mark.parametrize("history", [0, 70], ids=["period unknown", "period known"])
def test_a_strategy_that_seldom_trades_gets_its_true_gain(period, history):
    cycle_of = trading_every(period)
    plan = swarm_plan([cycle_of(cycle, BASELINE) for cycle in range(history)])
    state = ended(InterleavedExperiment(DESIGN, plan), cycle_of)
    usual_ms = NOISE_MS[: state.result.cycles + state.discarded].mean()
    truth = (usual_ms + 1_000 / period) / (usual_ms + 150 / period)
    assert state.result.main.ratio.ratio == pytest.approx(truth, rel=0.05 if history else 0.2)
    orders = next(span for span in state.result.spans if span.name == "order_placement")
    assert orders.ratio.low > 3.0


def test_stored_medians_stay_medians_beside_the_means():
    state = ended(InterleavedExperiment(DESIGN, Plan(block_cycles=10, by_means=True)), trading_every(5))
    values = to_dict(state)
    first, second = values["cells"]
    assert first["cycle_ms_p50"] == pytest.approx(second["cycle_ms_p50"], rel=0.15)
    assert first["cycle_ms_mean"] / second["cycle_ms_mean"] == pytest.approx(values["contrasts"][0]["ratio"])
    assert from_dict(values).result.cell_ms == state.result.cell_ms


@pytest.mark.slow
@pytest.mark.parametrize(("block", "replicates"), [(2, 8), (8, 12)])
@pytest.mark.ci_cases("2-8")
def test_the_interval_holds_on_noise_in_time_order(block, replicates):
    random = np.random.default_rng(0)
    held = []
    for start in range(0, len(NOISE_MS) - 4 * block * replicates, 2):
        blocks = NOISE_MS[start : start + 4 * block * replicates].reshape(replicates, 4, block).mean(axis=2)
        sides = random.permuted(blocks[:, :2] + blocks[:, :1:-1], axis=1)
        held.append(not Estimator(seed=start, is_watched=False).of_means(sides, (1, -1)).excludes_one)
    assert np.mean(held) >= 0.93


@pytest.mark.parametrize(
    ("trading", "period"), [((), None), ((0, 9), None), ((0, 3, 4, 10, 17, 18, 31), 7), (range(35), 1)]
)
def test_the_period_is_the_usual_distance_between_bursts(trading, period):
    cycles = [replace(record(cycle, 1.0, BASELINE), orders_sent=int(cycle in trading)) for cycle in range(40)]
    assert trading_period(cycles) == period


@pytest.mark.parametrize("cycle_ms", [100.0, 300.0, 1_000.0])
def test_settling_ends_within_100_seconds_and_other_monitors_notice_it(cycle_ms):
    plan = settling_plan([record(cycle, cycle_ms, BASELINE) for cycle in range(9)], (BASELINE, BATCHED))
    cycles = []

    def cycle_of(cycle, toggles):
        cycles.append(record(cycle, NOISE_MS[cycle], toggles))
        return cycles[-1]

    ended(InterleavedExperiment(DESIGN, plan), cycle_of)
    assert len(cycles) * cycle_ms < 100_000
    assert is_switched_in_turn(cycles)
    assert not is_switched_in_turn(cycles + cycles[-1:] * 41)


def test_three_replicates_that_are_read_once_get_an_interval_of_95_percent():
    random = np.random.default_rng(0)
    estimator = Estimator(seed=0, is_watched=False)
    ratios = [estimator.of_means(random.lognormal((np.log(5.0), 0.0), 0.2, (3, 2)), (1.0, -1.0)) for _ in range(1_000)]
    assert 930 <= sum(each.low < 5.0 < each.high for each in ratios) <= 970
