"""Conditions that an operator injects into a running swarm. In virtual time, only delays make a cycle take time."""

from __future__ import annotations

import asyncio
from contextlib import closing
from itertools import pairwise
from pathlib import Path

import pytest

from core.model.conditions import Condition
from core.model.records import CycleRecord
from core.model.spans import INDEX
from core.observe.client.client import attached
from core.observe.recorder.recording import SessionRecording
from core.observe.report.evidence import read_evidence
from core.session.store import SessionError
from tests.support.processes.swarm import RunningSwarm, running_session
from tests.support.status import read_status
from tests.support.tiers import sized
from tests.support.virtual.swarm import virtual_swarm
from tests.support.waiting import until

pytestmark = pytest.mark.virtual

VENUE_MS = Condition.SLOW_EXCHANGE.effect.venue_latency_ms
FAR_MS = Condition.CONTINENTS.effect.delay_ms
NOISE_MS = 5.0
"""The scatter that the virtual network's own delays give an order's round trip."""


def order_ms(record: CycleRecord) -> float:
    """Return the time per order of a cycle that sent its orders one by one."""
    return record.inclusive_ms[INDEX["order_execution"]] / record.orders_sent


async def next_trading_cycle(swarm: RunningSwarm) -> CycleRecord:
    first = swarm.snapshot().cycles_total + 3
    await until(lambda: swarm.last_cycle >= first and swarm.client.cycles[-1].orders_sent > 0, 60, "a cycle's orders")
    return swarm.client.cycles[-1]


@pytest.mark.parametrize(("condition", "ms"), [(Condition.SLOW_EXCHANGE, VENUE_MS), (Condition.CONTINENTS, 2 * FAR_MS)])
@pytest.mark.ci_cases("a slow exchange-20")
def test_a_condition_survives_every_restart(tmp_path: Path, condition: Condition, ms: float) -> None:
    async def trade() -> None:
        async with virtual_swarm(tmp_path, toggles="b,s,m", pace="4/s", checkpoint_interval_entries=16) as swarm:
            expected = pytest.approx(order_ms(await next_trading_cycle(swarm)) + ms, abs=NOISE_MS)
            assert await swarm.client.set_condition(condition) == f"the condition is now {condition.description}"
            for name in ("venue", "gateway", f"node-{swarm.snapshot().leader}"):
                swarm.kill(name)
                assert order_ms(await next_trading_cycle(swarm)) == expected, name
            assert not any(node.disagreements for node in swarm.snapshot().nodes)
        async with running_session(swarm.session) as resumed:
            assert order_ms(await next_trading_cycle(resumed)) == expected
            assert resumed.snapshot().condition is condition
            assert resumed.snapshot().captions[:1] == condition.captions

    asyncio.run(trade())


def test_a_condition_adds_to_the_settings_and_none_returns_to_them(tmp_path: Path) -> None:
    async def trade() -> None:
        async with virtual_swarm(tmp_path, toggles="b,s,m", link="delay=5ms", venue_latency_ms=12) as swarm:
            configured_ms = order_ms(await next_trading_cycle(swarm))
            added_ms = {Condition.SLOW_EXCHANGE: VENUE_MS, Condition.CONTINENTS: 2 * FAR_MS, Condition.NONE: 0}
            for condition, ms in added_ms.items():
                await swarm.client.set_condition(condition)
                assert order_ms(await next_trading_cycle(swarm)) == pytest.approx(configured_ms + ms, abs=NOISE_MS)

    asyncio.run(trade())


@pytest.mark.parametrize(
    "condition", [Condition.CONTINENTS, Condition.LOSSY_LINK, Condition.SLOW_EXCHANGE, Condition.NARROW_LINK]
)
@pytest.mark.ci_cases("a lossy link")
@pytest.mark.quic
def test_the_baseline_keeps_its_leader_and_its_orders(tmp_path: Path, condition: Condition) -> None:
    async def trade() -> None:
        async with virtual_swarm(tmp_path, pace="2/s") as swarm:
            await swarm.client.set_condition(condition)
            await swarm.cycles(sized(2, full=4))
            assert len({(each.leader, each.term) for each in swarm.client.cycles}) == 1
            assert max(each.wall_ms for each in swarm.client.cycles) < 6_000
            assert not any(each.order_times.expired_ms or each.order_times.waiting_ms for each in swarm.client.cycles)
            assert not [event for event in swarm.events() if "lost" in event]

    asyncio.run(trade())


def test_only_the_operator_in_control_chooses(tmp_path: Path) -> None:
    async def trade() -> None:
        async with virtual_swarm(tmp_path, toggles="optimised", pace="4/s") as swarm:
            await swarm.client.take_control()
            for read_only, words in ((True, "read-only"), (False, "is in control")):
                async with attached(swarm.session, 10, read_only=read_only) as other:
                    with pytest.raises(SessionError, match=words):
                        await other.set_condition(Condition.REGION)
            assert swarm.snapshot().condition is Condition.NONE

    asyncio.run(trade())


def test_orders_in_flight_end_under_their_own_condition_and_the_recording_keeps_it(tmp_path: Path) -> None:
    slow = Condition.SLOW_EXCHANGE

    async def trade() -> RunningSwarm:
        async with virtual_swarm(tmp_path, toggles="b,s,m,c") as swarm:
            await swarm.cycles(5)
            await swarm.client.set_condition(slow)
            await swarm.cycles(30)
            assert (await read_status(swarm.session))["condition"] == slow
            await swarm.client.set_condition(Condition.NONE)
            await swarm.cycles(5)
        return swarm

    swarm = asyncio.run(trade())
    cycles = swarm.client.cycles
    assert [each.cycle for each in cycles] == list(range(1, len(cycles) + 1))
    changes = [(last, first) for last, first in pairwise(cycles) if last.condition is not first.condition]
    assert [first.condition for _, first in changes] == [slow, Condition.NONE]
    with closing(SessionRecording(swarm.session.recording_file, read_only=True)) as recording:
        for last, first in changes:
            assert not last.order_times.waiting_ms
            assert last.started_ns + 1e6 * max(last.order_times.all_ms, default=0) < first.started_ns
            replayed = recording.snapshot(recording.end_of_cycle_ns(first.cycle), 10, 0, 0)
            assert replayed.condition is first.condition
            assert (slow.captions[0] in replayed.captions) == (first.condition is slow)
    evidence = read_evidence(swarm.session)
    assert {each.condition for each in evidence.cycles} == {slow}
    assert evidence.caption_history.told(evidence.cycles)[:1] == slow.captions
    assert {each.condition for each in evidence.end.cycles} == {slow, Condition.NONE}
