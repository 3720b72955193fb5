"""A failed call of `signals` is repeated within its bar, and no stop or exit waits for that."""

from __future__ import annotations

import asyncio
import math
import time
from itertools import pairwise

import pytest

from core.model.verification import Verification
from core.node.failed_calls import PAUSES_S
from core.strategy.api import Targets
from tests.support.agreement.rig import (
    AUTO,
    BYZANTINE,
    DEFAULT,
    HEALTHY_BARS,
    LONG_ABOVE_98,
    RAFT,
    STOP_AT_CLOSE,
    Rig,
    change_strategy,
    falling,
    trading,
)
from tests.support.waiting import until

pytestmark = [pytest.mark.virtual, pytest.mark.slow]

AT_ONCE_S = 0.9
"""Less than the first pause."""


class Outage:
    """Makes every node's strategy fail until `duration_s` after the next close. It then sells."""

    def __init__(self, rig: Rig, duration_s: float = math.inf) -> None:
        rig.begin_fault()
        self._close_s = rig.close_s(HEALTHY_BARS)
        self._duration_s = duration_s
        self.calls_s: dict[int, list[float]] = {number: [] for number in rig.nodes}
        """When each node has called its strategy, counted from the close."""
        for number, node in rig.nodes.items():
            change_strategy(node, lambda market, number=number: self._signals(number))

    def _signals(self, node: int) -> Targets:
        since_close_s = time.time() - self._close_s
        self.calls_s[node].append(since_close_s)
        if since_close_s < self._duration_s:
            raise OSError("the file of levels cannot be read")
        return Targets([0.0], sizes=0.1, rebalance=False)


@pytest.mark.parametrize("toggles", [DEFAULT, BYZANTINE, RAFT, AUTO], ids=["default", "bft", "raft", "auto"])
@pytest.mark.ci_cases("bft")
def test_the_exit_follows_an_outage_that_outlasts_the_normal_grace(toggles, tmp_path, monkeypatch):
    async def trade():
        async with trading(tmp_path, monkeypatch, {"AAA": falling}, LONG_ABOVE_98, toggles) as rig:
            outage = Outage(rig, duration_s=12)
            await rig.trade_bars()
            assert await rig.held() == 0, rig.summary()
            assert len(rig.orders()) == 1
            assert rig.leader == rig.first_leader, rig.summary()
            leaders_calls_s = outage.calls_s.pop(rig.leader)
            assert [round(later - earlier) for earlier, later in pairwise(leaders_calls_s)] == [1, 2, 4, 8]
            assert [len(calls_s) for calls_s in outage.calls_s.values()] == [2, 2, 2]
            for node in rig.nodes.values():
                assert node._plans.standing.verification is Verification.PLANS
                assert node._trader.strategies[0].silent == 0

    asyncio.run(trade())


@pytest.mark.parametrize("toggles", [BYZANTINE, RAFT], ids=["bft", "raft"])
@pytest.mark.parametrize("step", ["1m", "1d"])
@pytest.mark.ci_cases("1m-raft")
def test_a_lasting_failure_holds_the_position_and_counts_as_one_step(step, toggles, tmp_path, monkeypatch):
    async def trade():
        async with trading(tmp_path, monkeypatch, {"AAA": falling}, LONG_ABOVE_98, toggles, step=step) as rig:
            outage = Outage(rig)
            await rig.trade_bars(timeout_s=sum(PAUSES_S) + 2)
            assert rig.orders() == []
            assert rig.leader == rig.first_leader, rig.summary()
            assert len(outage.calls_s[rig.leader]) == 1 + len(PAUSES_S)
            assert [node._trader.strategies[0].silent for node in rig.nodes.values()] == [1, 1, 1, 1]

    asyncio.run(trade())


def test_a_stop_at_the_close_does_not_wait(tmp_path, monkeypatch):
    async def trade():
        async with trading(tmp_path, monkeypatch, {"AAA": falling}, STOP_AT_CLOSE) as rig:
            Outage(rig)
            await rig.trade_bars()
            assert await rig.held() == 0, rig.summary()
            (sale,) = rig.orders()
            assert sale.time_s - rig.close_s(HEALTHY_BARS) < AT_ONCE_S

    asyncio.run(trade())


@pytest.mark.parametrize("toggles", [BYZANTINE, RAFT], ids=["bft", "raft"])
@pytest.mark.ci_cases("bft")
def test_a_watched_exit_fires_during_a_pause(toggles, tmp_path, monkeypatch):
    """A take-profit has no order at the exchange, so only the leader can sell."""

    async def trade():
        returns = "Targets(ones, sizes=0.1, rebalance=False, take_profit=0.05)"
        async with trading(tmp_path, monkeypatch, {"AAA": lambda bar: 100}, returns, toggles) as rig:
            outage = Outage(rig)
            step = await rig.close_bar()
            await until(lambda: len(outage.calls_s[rig.leader]) == 3, what="the pause of 4 s", every_s=0.1)
            rig.account.venue.control.inject("price AAAUSDT 110")
            await until(rig.orders, what=lambda: rig.summary("the sale"), every_s=0.1)
            assert len(outage.calls_s[rig.leader]) == 3
            assert not rig.nodes[rig.leader]._state.is_decided(step)

    asyncio.run(trade())


@pytest.mark.parametrize("toggles", [BYZANTINE, RAFT], ids=["bft", "raft"])
@pytest.mark.full
def test_a_successor_repeats_the_call(toggles, tmp_path, monkeypatch):
    async def trade():
        async with trading(tmp_path, monkeypatch, {"AAA": falling}, LONG_ABOVE_98, toggles) as rig:
            outage = Outage(rig, duration_s=3)
            await rig.close_bar()
            await until(lambda: len(outage.calls_s[rig.first_leader]) == 2, what="a repetition", every_s=0.1)
            rig.swarm.kill(f"node-{rig.first_leader}")
            await until(rig.orders, 20, lambda: rig.summary("the sale"), every_s=0.1)
            await asyncio.sleep(2)
            assert await rig.held() == 0
            assert len(rig.orders()) == 1

    asyncio.run(trade())


@pytest.mark.full
def test_a_hung_leader_is_replaced_after_the_time_for_repetitions(tmp_path, monkeypatch):
    async def trade():
        async with trading(tmp_path, monkeypatch, {"AAA": falling}, LONG_ABOVE_98) as rig:
            Outage(rig, duration_s=3)
            rig.nodes[rig.leader]._trader.match_patterns = lambda *arguments: asyncio.Event().wait()
            await rig.trade_bars(timeout_s=sum(PAUSES_S) + 20)
            assert await rig.held() == 0, rig.summary()
            assert rig.leader != rig.first_leader

    asyncio.run(trade())


@pytest.mark.parametrize("toggles", [BYZANTINE, RAFT], ids=["bft", "raft"])
@pytest.mark.full
def test_a_call_that_exceeds_its_time_limit_is_repeated(toggles, tmp_path, monkeypatch):
    async def trade():
        async with trading(tmp_path, monkeypatch, {"AAA": falling}, LONG_ABOVE_98, toggles, step="1m") as rig:
            rig.begin_fault()
            recovery_s = rig.close_s(HEALTHY_BARS) + 9

            def signals(market):
                while time.time() < recovery_s:
                    time.sleep(0.5)
                return Targets([0.0], sizes=0.1, rebalance=False)

            for node in rig.nodes.values():
                change_strategy(node, signals)
            await rig.trade_bars()
            assert await rig.held() == 0, rig.summary()
            assert rig.leader == rig.first_leader, rig.summary()
            await rig.swarm.told("took more than 6 s")

    asyncio.run(trade())
