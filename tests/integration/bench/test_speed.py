"""The benchmarks of calls and order latency, on real processes."""

from __future__ import annotations

import asyncio
import sys
from functools import partial

import pytest

from core.bench.latency.measure import measure_block, script_client, swarm_client
from core.bench.speed.calls import count_calls
from core.bench.speed.installation import Installation
from core.commands.bench.swarms import open_latency_exchange

pytestmark = [pytest.mark.swarm, pytest.mark.timeout(240)]


def test_every_process_of_a_swarm_reports_its_calls() -> None:
    costs, orders = asyncio.run(count_calls(Installation(), 20, 6))
    assert [cost.name.partition("-")[0] for cost in costs] == ["leader", "gateway", *["node"] * 3, "recorder", "venue"]
    assert all(cost.python_calls > 0 for cost in costs if cost.name != "recorder")
    assert orders > 0
    assert costs[0].calls["core/node/cycle.py", "CycleRunner._finish"] == 6


@pytest.mark.parametrize("name", ["tradetui", "ccxt"])
def test_the_exchange_times_the_orders_of_a_client(name: str) -> None:
    if name == "ccxt":
        pytest.importorskip("ccxt")
    client = (
        swarm_client(Installation()) if name == "tradetui" else script_client(name, sys.executable, "ccxt_client.py")
    )
    asyncio.run(measure_block(client, 4, open_latency_exchange))
    (latencies_ms,) = client.blocks_ms
    assert 1 <= len(latencies_ms) <= 4


def test_a_swarm_is_timed_on_a_resampled_market_with_a_monitor_and_a_recorder() -> None:
    client = swarm_client(Installation(), monitor=True)
    asyncio.run(measure_block(client, 4, partial(open_latency_exchange, symbols=24)))
    (latencies_ms,) = client.blocks_ms
    assert 1 <= len(latencies_ms) <= 4
