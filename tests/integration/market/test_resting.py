"""Between long bars a swarm does little, but fails over and trades as fast as one that never rests."""

from __future__ import annotations

import asyncio
import os
import signal
import time
from collections.abc import AsyncIterator, Callable
from contextlib import asynccontextmanager, closing
from pathlib import Path

import pytest

from core.market.live.quiet_period import AWAKE_S, QuietPeriod
from core.model.records import EventRow, Severity
from core.observe.client.alerts import UNHEARD_S
from core.observe.recorder.recording import SessionRecording
from tests.support.market.in_turn import flat_market
from tests.support.venue.exchange_session import running_exchange
from tests.support.virtual.network import VirtualSocket
from tests.support.virtual.swarm import VirtualSwarm, virtual_swarm
from tests.support.waiting import until

pytestmark = pytest.mark.virtual

STRATEGY = """\
import numpy as np
from tradetui import Strategy, Targets


class Flip(Strategy):
    def signals(self, market):
        return Targets(np.ones(len(market)), sizes=0.01 + 0.01 * (market.step % 2))
"""
SETTLE_S = 2 * AWAKE_S
ELECTION_TIMEOUT_MAX_S = 1.2


@pytest.fixture(autouse=True)
def own_home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path / "home"))


@asynccontextmanager
async def resting_swarm(folder: Path, **flags: object) -> AsyncIterator[VirtualSwarm]:
    strategy = folder / "flip.py"
    strategy.write_text(STRATEGY, encoding="utf-8")
    async with running_exchange(folder / "exchange", "--bar", "1h", "--data", str(flat_market(folder))) as (_, address):
        market = {"market": "binance:S00,S01", "market_address": f"http://{address}", "step": "1h"}
        async with virtual_swarm(folder, strategy=str(strategy), **market, **flags) as swarm:
            await asyncio.sleep(SETTLE_S)
            yield swarm


def events_since(swarm: VirtualSwarm, since_ns: int) -> list[EventRow]:
    return [event for event in swarm.snapshot().events if event.time_ns >= since_ns]


async def calls_per_s(seconds: float) -> tuple[float, float]:
    """Return the rates at which all processes send packets, and set timers."""
    counts = {"sendto": 0, "call_at": 0}

    def counted(function: Callable) -> Callable:
        def call(*arguments: object, **options: object) -> object:
            counts[function.__name__] += 1
            return function(*arguments, **options)

        return call

    with pytest.MonkeyPatch.context() as patch:
        patch.setattr(VirtualSocket, "sendto", counted(VirtualSocket.sendto))
        patch.setattr(asyncio.BaseEventLoop, "call_at", counted(asyncio.BaseEventLoop.call_at))
        await asyncio.sleep(seconds)
    return counts["sendto"] / seconds, counts["call_at"] / seconds


async def next_cycle_end_ms(swarm: VirtualSwarm) -> float:
    """Return the time from the next close to the end of its cycle, by which its orders have left."""
    swarm.skip_to_close(AWAKE_S + 1)
    await swarm.cycles(1)
    cycle = swarm.client.cycles[-1]
    return (cycle.started_ns - cycle.market_ns) / 1e6 + cycle.wall_ms


async def replacement_s(swarm: VirtualSwarm, name: str, sign: str) -> float:
    """Freeze the process `name`, and return the time until an event reports `sign`."""
    pid = swarm.pid(name)
    frozen_ns = time.time_ns()
    os.kill(pid, signal.SIGSTOP)

    def times_ns() -> list[int]:
        return [event.time_ns for event in events_since(swarm, frozen_ns) if sign in event.text]

    await until(times_ns, what=f"a successor of {name}")
    os.kill(pid, signal.SIGCONT)
    return (times_ns()[0] - frozen_ns) / 1e9


@pytest.mark.parametrize("toggles", ["baseline", "optimised"])
@pytest.mark.ci_cases("baseline")
@pytest.mark.events_max(50_000, "it measures a period of rest")
def test_a_resting_swarm_does_little_and_trades_on_time(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, toggles: str
) -> None:
    async def trade() -> tuple[VirtualSwarm, range]:
        async with resting_swarm(tmp_path, toggles=toggles) as swarm:
            began_ns = time.time_ns()
            packets, timers = await calls_per_s(UNHEARD_S)
            resting_ns = range(began_ns, time.time_ns())
            nodes = swarm.snapshot().nodes
            assert all(node.reachable for node in nodes)
            assert max(news.age_s for node in nodes for news in node.news) < UNHEARD_S / 2
            rested_ms = await next_cycle_end_ms(swarm)
            assert [each.text for each in events_since(swarm, began_ns) if each.severity is not Severity.INFO] == []

            monkeypatch.setattr(QuietPeriod, "is_resting", False)
            awake_ms = await next_cycle_end_ms(swarm)
            await asyncio.sleep(1)
            awake_packets, awake_timers = await calls_per_s(1)
            assert packets < awake_packets / 2.3, "260 to 280 awake; at rest 82 with all off, and 106 with all on"
            assert timers < awake_timers / 1.8, "about 535 awake; at rest 227 with all off, and 269 with all on"
            assert rested_ms < 1.25 * awake_ms, "each packet takes a random 2 to 6 ms"
            return swarm, resting_ns

    swarm, resting_ns = asyncio.run(trade())
    with closing(SessionRecording(swarm.session.recording_file, read_only=True)) as recording:
        assert sum(taken_ns in resting_ns for taken_ns, _ in recording.captions(0)) == 0
        assert recording.cycle_count() == 3


@pytest.mark.parametrize("mode", ["auto", "bft"])
@pytest.mark.ci_cases("auto")
def test_a_resting_leader_is_replaced_within_the_election_timeout(tmp_path: Path, mode: str) -> None:
    async def fail_over() -> float:
        async with resting_swarm(tmp_path, toggles=f"b,p,m={mode}") as swarm:
            return await replacement_s(swarm, f"node-{swarm.snapshot().leader}", "this node is the leader")

    assert asyncio.run(fail_over()) < ELECTION_TIMEOUT_MAX_S + 0.05


@pytest.mark.full  # In CI, a standby takes over at rest in `test_between_bars.py`.
def test_a_standby_takes_over_as_fast_at_rest(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async def takeover_s(swarm: VirtualSwarm) -> float:
        active = next(each.name for each in swarm.snapshot().gateways if each.state == "active")
        return await replacement_s(swarm, active, "appointed")

    async def fail_over() -> None:
        async with resting_swarm(tmp_path, toggles="optimised", gateways=2) as swarm:
            rested_s = await takeover_s(swarm)
            monkeypatch.setattr(QuietPeriod, "is_resting", False)
            await asyncio.sleep(SETTLE_S)
            assert rested_s < await takeover_s(swarm) + 0.2, "heartbeats and appointments each have a period of 0.1 s"

    asyncio.run(fail_over())


def test_a_member_that_never_rests_keeps_its_links(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    """A member that is awake expects a packet every 0.5 s."""
    is_resting = QuietPeriod.is_resting.fget

    async def wait() -> None:
        async with resting_swarm(tmp_path, toggles="optimised") as swarm:
            awake = {swarm.pid("gateway"), swarm.pid(f"node-{(swarm.snapshot().leader + 1) % 4}")}
            mixed = property(lambda quiet: os.getpid() not in awake and is_resting(quiet))
            monkeypatch.setattr(QuietPeriod, "is_resting", mixed)
            began_ns = time.time_ns()
            await asyncio.sleep(4)
            assert events_since(swarm, began_ns) == []

    asyncio.run(wait())
