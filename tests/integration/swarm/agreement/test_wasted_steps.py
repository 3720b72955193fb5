"""A leader loses its office if it decides no step or wastes its orders, but not for a slow venue."""

from __future__ import annotations

import asyncio
from dataclasses import replace

import pytest

from core.model.records import OrderState
from core.node.node import Node
from core.node.watch.debts import Lapse
from tests.support.agreement.rig import BYZANTINE, DEFAULT, PATIENCE_S, RAFT, falling, trading
from tests.support.virtual.swarm import virtual_swarm
from tests.support.waiting import until

pytestmark = pytest.mark.virtual

LONG_BELOW_98 = "Targets(ones * (close < 98), sizes=0.02, rebalance=False)"


def names_another_gateway(node: Node) -> None:
    coordinator = node._leader._cycle._coordinator
    build = coordinator._build_batch
    coordinator._build_batch = lambda draft, opinions: replace(build(draft, opinions), generation=9)


def outwaits_a_short_deadline(node: Node) -> None:
    execute = node._orders.execute

    async def execute_late(*arguments, **options) -> None:
        await asyncio.sleep(0.6)
        await execute(*arguments, **options)

    node._leader._cycle._coordinator._new_deadline = lambda: node._prices.now_ms() + 500
    node._orders.execute = execute_late


@pytest.mark.parametrize("fault", [names_another_gateway, outwaits_a_short_deadline])
@pytest.mark.ci_cases("outwaits_a_short_deadline")
def test_a_wasted_entry_is_repeated_within_its_bar(fault, tmp_path, monkeypatch):
    async def trade():
        async with trading(tmp_path, monkeypatch, {"AAA": falling}, LONG_BELOW_98) as rig:
            fault(rig.begin_fault())
            await rig.close_bar()
            await until(lambda: rig.leader != rig.first_leader, PATIENCE_S, rig.summary)
            await rig.swarm.told(Lapse.WASTE.value)
            await until(rig.orders, PATIENCE_S, rig.summary)
            await rig.trade_bars()
            assert len(rig.orders()) == 1

    asyncio.run(trade())


@pytest.mark.parametrize("toggles", [BYZANTINE, DEFAULT], ids=["queued", "in_turn"])
@pytest.mark.full
def test_orders_that_expire_behind_a_slow_venue_depose_nobody(toggles, tmp_path, monkeypatch):
    async def trade():
        closes = {f"A{letter}A": falling for letter in "ABCDEF"}
        flags = {"exchange": ("--latency", "900ms"), "orders_in_flight": 1, "order_lifetime_s": 3}
        async with trading(tmp_path, monkeypatch, closes, LONG_BELOW_98, toggles, **flags) as rig:
            rig.begin_fault()
            await rig.trade_bars()
            await asyncio.sleep(2)
            assert OrderState.EXPIRED in [each.state for each in rig.swarm.snapshot().orders]
            assert sorted(each.instrument for each in rig.orders()) == list(range(len(closes)))
            assert rig.leader == rig.first_leader, rig.summary()

    asyncio.run(trade())


@pytest.mark.full
@pytest.mark.parametrize("toggles", [BYZANTINE, RAFT], ids=["bft", "raft"])
def test_a_recording_continues_after_a_hung_cycle(toggles, tmp_path, monkeypatch):
    async def trade():
        async with virtual_swarm(tmp_path, toggles=toggles, pace="2/s", pattern_count=10) as swarm:
            leader = swarm.client.cycles[-1].leader
            with monkeypatch.context() as patch:
                patch.setattr("core.strategy.trader.Trader.match_patterns", lambda *_: asyncio.Event().wait())
                await asyncio.sleep(1)
            await until(lambda: swarm.client.cycles[-1].leader != leader, 60, "another leader's cycle")

    asyncio.run(trade())
