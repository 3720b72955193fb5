"""Nodes compare their plans without stopping honest trading, and fall back only if honest nodes disagree."""

from __future__ import annotations

import asyncio
import time
from collections import defaultdict
from random import Random

import pytest

from core.model.verification import Verification
from core.node.failed_calls import PAUSES_S
from core.orders.accounting.verify import verify
from core.strategy.api import Targets
from tests.support.agreement.rig import (
    AUTO,
    BYZANTINE,
    DEFAULT,
    LONG_ABOVE_98,
    PATIENCE_S,
    RAFT,
    STOP_AT_CLOSE,
    STRATEGY,
    change_strategy,
    falling,
    steady,
    trading,
)
from tests.support.faulty_leader.evidence import Evidence
from tests.support.tiers import sized
from tests.support.virtual.swarm import virtual_swarm
from tests.support.waiting import until

pytestmark = pytest.mark.virtual
TWO = {"AAA": steady, "BBB": steady}
PATTERNS = """\
import numpy as np
from tradetui import Strategy


class Mine(Strategy):
    needs = ("patterns",)

    def signals(self, market):
        return np.tanh(200 * market.patterns[0])
"""


def standings(nodes) -> list[Verification]:
    return sorted(node._plans.standing.verification for node in nodes.values())


def in_and_out(size: float):
    return lambda market: Targets([float(market.step % 2)] * len(market), sizes=size, rebalance=False)


@pytest.mark.parametrize("toggles", [BYZANTINE, DEFAULT, AUTO], ids=["bft", "baseline", "auto"])
@pytest.mark.ci_cases("bft")
def test_last_digits_are_no_difference_but_other_sizes_on_every_node_raise_an_alert(toggles, tmp_path, monkeypatch):
    async def trade():
        async with trading(tmp_path, monkeypatch, TWO, "0 * ones", toggles) as rig:
            place = rig.begin_fault()._agreement.place()
            for number, node in rig.nodes.items():
                change_strategy(node, in_and_out(0.1 * (1 + 2e-6 * (number - 1))))
            await rig.trade_bars(2)
            assert rig.orders()
            assert standings(rig.nodes) == [Verification.PLANS] * 4

            leader = rig.begin_fault()
            for number, node in rig.nodes.items():
                change_strategy(node, in_and_out(0.1 + 0.01 * number))
            await rig.trade_bars(2)
            assert len(rig.orders()) == 4
            assert standings(rig.nodes).count(Verification.DIVERGENT) == 3
            assert leader._agreement.place() == place
            await until(lambda: any("limits" in each for each in rig.alerts), 30, rig.summary)

    asyncio.run(trade())


@pytest.mark.full
@pytest.mark.parametrize("second", ["differs", "is down"])
def test_the_leader_and_one_follower_outvote_a_follower_that_they_need(second, tmp_path, monkeypatch):
    async def trade():
        async with trading(tmp_path, monkeypatch, {"AAA": falling}, LONG_ABOVE_98) as rig:
            rig.begin_fault()
            sick, other, _ = (number for number in rig.nodes if number != rig.first_leader)
            for number in (sick, other):
                change_strategy(rig.nodes[number], lambda market: Targets([1.0], sizes=0.1, rebalance=False))
            with rig.swarm.cut(f"node-{other}", None if second == "is down" else ()):
                await rig.trade_bars()
            assert await rig.held() == 0
            assert rig.leader == rig.first_leader
            assert rig.nodes[sick]._plans.standing.verification is Verification.OUTVOTED

    asyncio.run(trade())


@pytest.mark.full
def test_a_false_stop_that_raft_has_committed_is_never_sent(tmp_path, monkeypatch):
    async def trade():
        closes = {"AAA": lambda bar: 100 if bar < 2 else 98}
        async with trading(tmp_path, monkeypatch, closes, STOP_AT_CLOSE, RAFT) as rig:
            tight = Targets([1.0], sizes=0.1, rebalance=False, stop_loss=0.01, within_bar=False)
            change_strategy(rig.begin_fault(), lambda market: tight)
            await rig.bars(2, wait_s=3)
            assert not rig.orders(), rig.summary()
            successor = rig.nodes[rig.leader]._state
            assert successor.decisions_denied == 1
            assert successor.cycles_done == 4

    asyncio.run(trade())


@pytest.mark.parametrize("toggles", [AUTO, DEFAULT, f"{RAFT},b=off"], ids=["auto", "baseline", "unbatched"])
@pytest.mark.ci_cases("auto")
def test_on_a_recording_the_nodes_compute_at_once_and_replace_a_leader_that_differs(toggles, tmp_path, monkeypatch):
    evidence = Evidence(monkeypatch)
    strategy = tmp_path / "mine.py"
    strategy.write_text(STRATEGY.format("{'KO': 0.2 * (market.step % 2)}"), encoding="utf-8")
    starts_s = defaultdict(list)

    def slow(symbol):
        def signals(market):
            starts_s[market.step].append(time.monotonic())
            time.sleep(0.4)
            return {symbol: 0.2 * (market.step % 2)}

        return signals

    async def trade():
        async with virtual_swarm(tmp_path, strategy=str(strategy), toggles=toggles, pace="4/s") as swarm:
            nodes = evidence.nodes.values()
            leader = next(node for node in nodes if node._agreement.leads())
            state = leader._state
            for node in nodes:
                change_strategy(node, slow("KO"))
                node._trader._ensemble.only._is_quick = False
            step = state.cycles_done + 1
            await until(lambda: state.is_decided(step + 1), what="slow steps")
            assert len(starts_s[step]) == 4
            assert max(starts_s[step]) - min(starts_s[step]) < 0.05

            change_strategy(leader, slow(state.spec.symbols[0]))
            await until(lambda: state.is_decided(step + 5), what="the successor's steps")
            assert not leader._agreement.leads()
            assert state.portfolio.positions[0] == state.portfolio.realised[0] == 0
            assert len(starts_s[step + 3]) == len(starts_s[step + 4]) == 4
        return swarm.session

    assert not verify(asyncio.run(trade())).findings


@pytest.mark.parametrize("kernel", ["numba", "batch", "topk", "python"])
@pytest.mark.ci_cases("batch")
def test_followers_reproduce_a_strategy_that_reads_patterns(kernel, tmp_path, monkeypatch):
    evidence = Evidence(monkeypatch)
    strategy = tmp_path / "mine.py"
    strategy.write_text(PATTERNS, encoding="utf-8")
    cycles = sized(3, full=10)

    async def trade():
        toggles = f"{BYZANTINE},d={kernel}"
        flags = {"strategy": str(strategy), "toggles": toggles, "cycles": cycles, "pattern_count": 60}
        async with virtual_swarm(tmp_path, **flags) as swarm:
            await until(lambda: swarm.last_cycle >= cycles, what="the last cycle")
            assert evidence.nodes[0]._state.portfolio.positions.any(), swarm.events()
            assert standings(evidence.nodes) == [Verification.PLANS] * 4

    asyncio.run(trade())


@pytest.mark.full
@pytest.mark.parametrize(("toggles", "sells"), [(AUTO, True), (BYZANTINE, False)], ids=["auto", "bft"])
def test_a_strategy_that_works_only_on_the_leader_trades_only_if_it_is_trusted(toggles, sells, tmp_path, monkeypatch):
    async def trade():
        async with trading(tmp_path, monkeypatch, {"AAA": falling}, LONG_ABOVE_98, toggles) as rig:
            leader = rig.begin_fault()
            for node in rig.nodes.values():
                if node is not leader:
                    change_strategy(node, lambda market: 1 / 0)
            await rig.trade_bars(timeout_s=PATIENCE_S + sum(PAUSES_S))  # The next leader repeats its failed call.
            assert bool(rig.orders()) is sells
            await rig.swarm.told("this node's strategy failed")

    asyncio.run(trade())


@pytest.mark.full
def test_a_bar_that_differs_on_every_node_costs_one_view_and_stops_no_other_instrument(tmp_path, monkeypatch):
    def with_other_volume(number, above_ticks):
        return lambda take, bar: take((*bar[:4], bar[4] + number) if bar[3] > above_ticks else bar)

    async def trade():
        async with trading(tmp_path, monkeypatch, {"AAA": falling, "BBB": steady}, STOP_AT_CLOSE) as rig:
            steady_ticks = rig.begin_fault()._state.marks[1]
            for number, node in rig.nodes.items():
                node._prices._feed.pass_on = with_other_volume(number, above_ticks=0.99 * steady_ticks)
            await rig.trade_bars()
            assert await rig.held() == 0, rig.summary()
            successor = rig.leader
            await rig.trade_bars(timeout_s=3)
            assert rig.leader == successor != rig.first_leader

    asyncio.run(trade())


@pytest.mark.full
@pytest.mark.parametrize("coins", [1, 2])
def test_a_strategy_that_tosses_coins_soon_keeps_its_leader(coins, tmp_path, monkeypatch):
    def tossing(chance):
        return lambda market: Targets([chance.randrange(2) * (at < coins) for at in range(2)], sizes=0.02)

    async def trade():
        async with trading(tmp_path, monkeypatch, TWO, "0 * ones") as rig:
            for number, node in rig.nodes.items():
                change_strategy(node, tossing(Random(number)))
            await rig.trade_bars(25)
            place = rig.begin_fault()._agreement.place()
            await rig.trade_bars(25)
            assert rig.nodes[rig.leader]._agreement.place() == place
            assert rig.orders()
            assert standings(rig.nodes).count(Verification.DIVERGENT) >= 2

    asyncio.run(trade())
