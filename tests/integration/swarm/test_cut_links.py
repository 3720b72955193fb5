"""A swarm with default timeouts loses links between its members, and gets them back."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from core.model.records import VenueState
from core.observe.client.alerts import alerts
from core.session.store import Session
from tests.support.processes.books import check_books
from tests.support.virtual.swarm import VirtualSwarm, virtual_swarm
from tests.support.waiting import until

pytestmark = pytest.mark.virtual


def test_a_byzantine_node_votes_again_after_an_outage_so_that_another_node_may_fail(tmp_path: Path) -> None:
    async def trade() -> Session:
        async with virtual_swarm(tmp_path, toggles="b,m=bft,p", pace="4/s") as swarm:
            await until(lambda: swarm.snapshot().leader is not None, what="a leader")
            leader = swarm.snapshot().leader
            first, second, _ = (node for node in range(4) if node != leader)
            with swarm.cut(f"node-{first}"):
                await until(lambda: swarm.snapshot().nodes[first].abstains, what="the node gives up its view")
                snapshot = swarm.snapshot()
                assert any("not voting" in alert.text for alert in alerts(snapshot, snapshot.taken_ns))
            await until(lambda: not swarm.snapshot().nodes[first].abstains, 5, "the node votes again")
            await swarm.cycles(2)

            term = swarm.client.cycles[-1].term
            with swarm.cut(f"node-{second}"):
                await swarm.cycles(5)
                assert swarm.client.cycles[-1].term == term, "the other three nodes are a quorum in the same view"
            await swarm.rest()
            assert {cycle.leader for cycle in swarm.client.cycles} == {leader}
            return swarm.session

    check_books(asyncio.run(trade()))


def test_the_monitor_does_not_count_a_node_that_is_cut_off_as_trading(tmp_path: Path) -> None:
    async def trade() -> list[str]:
        async with virtual_swarm(tmp_path, toggles="b,m=bft,p", pace="4/s", restart_delay_ms=60_000) as swarm:
            dead, isolated, _ = (node for node in range(4) if node != swarm.client.cycles[-1].leader)
            await until(lambda: swarm.snapshot().nodes[dead].reachable, what="the node's first status")
            swarm.kill(f"node-{dead}")
            with swarm.cut(f"node-{isolated}"):
                await until(lambda: not swarm.snapshot().nodes[dead].reachable, what="the dead node is missed")
                await until(lambda: swarm.snapshot().nodes[isolated].abstains, what="the other gives up its view")
                snapshot = swarm.snapshot()
                return [alert.text for alert in alerts(snapshot, snapshot.taken_ns)]

    (text,) = (each for each in asyncio.run(trade()) if "is unreachable" in each)
    assert text.endswith("too few of the others vote (3 needed); trading is paused")


async def more_fills(swarm: VirtualSwarm) -> None:
    filled = swarm.snapshot().orders_filled_total
    await until(lambda: swarm.snapshot().orders_filled_total > filled, what="another fill")


@pytest.mark.parametrize("mode", ["raft", "auto", "bft"])
@pytest.mark.ci_cases("bft", "raft")
def test_a_leader_that_is_cut_off_is_replaced_and_no_order_is_lost_or_doubled(tmp_path: Path, mode: str) -> None:
    async def trade() -> Session:
        async with virtual_swarm(tmp_path, toggles=f"optimised,m={mode}", pace="4/s") as swarm:
            leader = swarm.client.cycles[-1].leader
            # It still reaches the gateway, so only the missing certificates keep it from trading.
            with swarm.cut(f"node-{leader}", [f"node-{node}" for node in range(4)]):
                await until(lambda: swarm.client.cycles[-1].leader != leader, what="a cycle of another leader")
                await more_fills(swarm)
            await swarm.cycles(3)
            await swarm.rest()
            return swarm.session

    check_books(asyncio.run(trade()))


def test_trading_resumes_after_the_link_to_the_venue_was_silent(tmp_path: Path) -> None:
    async def trade() -> Session:
        async with virtual_swarm(tmp_path, toggles="optimised", pace="4/s") as swarm:
            await more_fills(swarm)
            with swarm.cut("gateway", ["venue"]):
                await until(lambda: swarm.snapshot().venue is not VenueState.CONNECTED, what="the gateway notices")
            await until(lambda: swarm.snapshot().venue is VenueState.CONNECTED, what="the gateway connects again")
            await swarm.cycles(2)
            await more_fills(swarm)
            await swarm.rest()
            return swarm.session

    check_books(asyncio.run(trade()))
