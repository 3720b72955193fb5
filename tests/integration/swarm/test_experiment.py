"""An experiment on a whole swarm whose strategy seldom trades, with a distant venue."""

import asyncio
from dataclasses import replace

import pytest

from core.observe.analysis.designs import toggle_design
from core.observe.analysis.experiment_run import run_experiment
from core.observe.analysis.interleaved import InterleavedExperiment
from core.observe.analysis.rhythm import swarm_plan
from tests.support.virtual.swarm import virtual_swarm

WEEKLY = """
import numpy as np
from tradetui import Market, Strategy, Targets

class Weekly(Strategy):
    def signals(self, market: Market):
        side = 1.0 if market.step // 5 % 2 else -1.0
        return Targets(np.full(len(market.symbols), side), sizes=0.01, rebalance=False)
"""


@pytest.mark.slow
@pytest.mark.virtual
@pytest.mark.full  # In CI, `released/test_outputs.py` runs an experiment on a swarm.
def test_parallel_orders_shorten_the_mean_cycle_and_the_time_to_the_fill(tmp_path):
    strategy = tmp_path / "weekly.py"
    strategy.write_text(WEEKLY, encoding="utf-8")

    async def trade():
        settings = {"toggles": "optimised,-c,-p", "strategy": str(strategy), "venue_latency_ms": 20}
        async with virtual_swarm(tmp_path, **settings) as swarm:
            await swarm.cycles(16)
            plan = replace(swarm_plan(swarm.client.cycles, 2), warm_up_cycles=0, replicates_min=6, replicates_max=6)
            assert plan.block_cycles == 5
            experiment = InterleavedExperiment(toggle_design(swarm.snapshot().toggles, "p"), plan)
            await run_experiment(swarm.client, experiment, pytest.fail)
            assert not experiment.failure
            return experiment.result.main

    main = asyncio.run(trade())
    assert main.ratio.low > 2.0
    assert main.fills.ratio.low > 2.0
    assert main.fills.first.lost == main.fills.second.lost == 0
