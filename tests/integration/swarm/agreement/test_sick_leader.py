"""A fault on the leader's host alone does not change the orders, while three healthy nodes stand by."""

from __future__ import annotations

import asyncio
import time

import pytest

from core.node.node import Node
from core.strategy.api import Targets
from tests.support.agreement.rig import (
    AUTO,
    BYZANTINE,
    HEALTHY_BARS,
    LONG_ABOVE_98,
    PATIENCE_S,
    RAFT,
    Rig,
    change_strategy,
    falling,
    steady,
    trading,
)
from tests.support.waiting import until

pytestmark = pytest.mark.virtual
IN_EACH_MODE = pytest.mark.parametrize("toggles", [BYZANTINE, RAFT, AUTO], ids=["bft", "raft", "auto"])


def strategy_raises(node: Node) -> None:
    def signals(market):
        raise OSError("the model's file cannot be read")

    change_strategy(node, signals)


def strategy_hangs(node: Node) -> None:
    change_strategy(node, lambda market: time.sleep(1e6))


def outdated_input_holds(node: Node) -> None:
    change_strategy(node, lambda market: Targets([1.0], sizes=0.1, rebalance=False))


def outdated_input_buys(node: Node) -> None:
    change_strategy(node, lambda market: Targets([1.0], sizes=0.2))


def cycle_hangs(node: Node) -> None:
    node._trader.match_patterns = lambda *arguments: asyncio.Event().wait()


async def check_sale(rig: Rig, timeout_s: float = PATIENCE_S) -> None:
    """Check that the only order since the fault sells the position, soon after the first close below 98."""
    await until(rig.orders, timeout_s, lambda: rig.summary("the sale"), every_s=0.1)
    await until(lambda: rig.is_settled(rig.first_step + HEALTHY_BARS), what="the end of all orders")
    (sale,) = rig.orders()
    assert await rig.held() == 0, rig.summary()
    assert sale.time_s - rig.close_s(HEALTHY_BARS) < timeout_s


@IN_EACH_MODE
@pytest.mark.parametrize(
    "fault", [strategy_raises, strategy_hangs, outdated_input_holds, outdated_input_buys, cycle_hangs]
)
@pytest.mark.ci_cases("outdated_input_buys-raft", "cycle_hangs-auto")
def test_the_successor_sells_in_the_same_bar(fault, toggles, tmp_path, monkeypatch):
    async def trade():
        async with trading(tmp_path, monkeypatch, {"AAA": falling}, LONG_ABOVE_98, toggles) as rig:
            fault(rig.begin_fault())
            await rig.close_bar()
            timeout_s = PATIENCE_S
            if fault is strategy_hangs and toggles != BYZANTINE:  # Nobody else watches a trusted leader.
                timeout_s += rig.swarm.session.settings().strategy_time_max_ms / 1e3
            await check_sale(rig, timeout_s)
            assert rig.leader != rig.first_leader

    asyncio.run(trade())


@pytest.mark.full
@IN_EACH_MODE
def test_a_hung_cycle_of_the_built_in_agents_loses_no_bar(toggles, tmp_path, monkeypatch):
    async def trade():
        async with trading(tmp_path, monkeypatch, {"AAA": falling}, None, toggles) as rig:
            cycle_hangs(rig.begin_fault())
            await rig.trade_bars()
            assert rig.leader != rig.first_leader

    asyncio.run(trade())


@IN_EACH_MODE
@pytest.mark.ci_cases("bft")
def test_a_leader_without_a_feed_loses_no_bar_that_its_peers_receive_late(toggles, tmp_path, monkeypatch):
    async def trade():
        async with trading(tmp_path, monkeypatch, {"AAA": falling}, LONG_ABOVE_98, toggles, step="1m") as rig:
            rig.begin_fault()
            for node in rig.nodes.values():
                node._prices._feed.pass_on = lambda take, bar: asyncio.get_running_loop().call_later(3, take, bar)
            rig.swarm.skip_to_close(before_s=3)
            await asyncio.sleep(2)  # A node without a feed would not notice the leap.
            with rig.swarm.cut(f"node-{rig.first_leader}", ["test"]):  # The exchange runs in the process `test`.
                await check_sale(rig)

    asyncio.run(trade())


def test_a_leader_whose_bars_are_always_late_is_reported(tmp_path, monkeypatch):
    async def trade():
        async with trading(tmp_path, monkeypatch, {"AAA": steady}, "Targets(ones, sizes=0.1)", step="1s") as rig:
            assert not rig.alerts
            feed = rig.begin_fault()._prices._feed
            feed.pass_on = lambda take, bar: asyncio.get_running_loop().call_later(0.7, take, bar)
            await until(lambda: rig.alerts, 30, "an alert")
            assert "leads, but gets every bar at least 0." in rig.alerts[0]

    asyncio.run(trade())
