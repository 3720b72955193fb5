"""The benchmarks of calls, order latency, cycles and start-up, on real processes."""

from __future__ import annotations

import asyncio
import sys
from functools import partial

import pytest

from core.lab.bench.installation import Installation
from core.lab.bench.latency.measure import measure_block, script_client, swarm_client
from core.lab.bench.speed.alone import measure_alone
from core.lab.bench.speed.calls import count_calls
from core.lab.bench.speed.live_steps import measure_steps
from core.lab.bench_commands.swarms import open_latency_exchange
from tests.bench.speed.against import ALL_ON, BYZANTINE
from tests.bench.speed.simultaneous import measure_pair
from tests.bench.speed.start import measure_backtest, measure_monitor_start

pytestmark = [pytest.mark.swarm, pytest.mark.timeout(240)]


def test_every_process_of_a_swarm_reports_its_calls() -> None:
    costs, orders = asyncio.run(count_calls(Installation(), 20, 6))
    assert [cost.name.partition("-")[0] for cost in costs] == ["leader", "gateway", *["node"] * 3, "recorder", "venue"]
    assert all(cost.python_calls > 0 for cost in costs if cost.name != "recorder")
    assert orders > 0
    assert costs[0].calls["core/node/leader/cycle.py", "CycleRunner._finish"] == 6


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


def test_the_time_to_the_fill_includes_every_injected_delay() -> None:
    settings = BYZANTINE | {"link": "delay=20ms"}
    (speed,) = asyncio.run(measure_alone(Installation(), settings, [range(8, 14)]))
    assert speed.fills_per_cycle > 0
    assert speed.fill_ms >= 4 * 20, "a proposal, two votes, and the way to the gateway"


def test_live_steps_without_optimistic_execution_show_two_rounds_and_their_delays() -> None:
    settings = {"toggles": "optimised,-o", "link": "delay=20ms"}
    steps = asyncio.run(measure_steps(Installation(), settings, bars=4, open_venue=open_latency_exchange))
    assert [step.took_one_round for step in steps] == [False] * 4
    fastest_ms = min(fill_ms for step in steps for fill_ms in step.fills_ms)
    assert fastest_ms >= 5 * 20, "two round trips, and the way to the gateway"


def test_a_swarm_that_keeps_trading_reports_its_cycles_per_cpu_second() -> None:
    (found,) = asyncio.run(measure_pair([Installation()], ALL_ON, range(8, 28))).values()
    assert found.cycles_per_cpu_s > 0
    assert found.orders_per_cycle > 0


def test_the_monitor_is_timed_until_it_draws_a_cycle() -> None:
    assert asyncio.run(measure_monitor_start(Installation()))["drawn_cycle"] > 0


def test_the_backtest_command_runs_the_strategy_of_the_benchmark() -> None:
    times_s = measure_backtest(Installation())
    assert 0 < times_s["result"] < times_s["command"]
