"""One task of `tradetui bench all` on a real swarm, cut short."""

from __future__ import annotations

import asyncio
from dataclasses import replace

import pytest

from core.lab.bench.harness import collect
from core.lab.bench.published.comparisons import run_task
from core.lab.bench.published.plan import Comparison, Task
from core.model.toggles import OPTIMISED
from core.observe.analysis.interleaved import Plan

pytestmark = [pytest.mark.swarm, pytest.mark.timeout(240)]


def test_a_task_compares_on_a_swarm_of_its_own():
    """More instruments than the data has, so that the resampled market is traded too."""
    plan = Plan(block_cycles=1, warm_up_cycles=1, replicates_min=6, replicates_max=6)
    comparison = Comparison("all.3ms", replace(OPTIMISED, batching=False), OPTIMISED, "batching off", spans=True)
    task = Task("small", (comparison,), {"venue_latency_ms": 3.0, "toggles": "optimised"}, instruments=24, plan=plan)
    rows = {row.name: row for row in asyncio.run(collect(run_task(task), []))}
    rate = rows["all.cycles_per_s.3ms"]
    assert rate.ratio is not None
    assert rate.ratio > 1.0, "one round of 20 takes less time than 20 rounds"
    assert rows["all.quic_ms_per_cycle.3ms"].ours > 0.0
