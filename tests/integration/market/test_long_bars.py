"""A swarm trades live bars of a minute, an hour and a day."""

from __future__ import annotations

import asyncio
from itertools import pairwise
from pathlib import Path

import pytest

from core.orders.accounting.verify import verify
from tests.support.market.in_turn import flat_market
from tests.support.venue.exchange_session import running_exchange
from tests.support.virtual.swarm import VirtualSwarm, virtual_swarm
from tests.support.waiting import until

pytestmark = pytest.mark.virtual

BARS = 5
STRATEGY = """\
import numpy as np
from tradetui import Strategy, Targets


class Flip(Strategy):
    def signals(self, market):
        return Targets(np.ones(len(market)), sizes=0.01 + 0.01 * (market.step % 2))
"""


async def all_filled(swarm: VirtualSwarm) -> None:
    await until(lambda: swarm.snapshot().orders_filled_total == 2 * swarm.last_cycle, what="a fill of each symbol")


@pytest.mark.parametrize(("bar", "bar_s", "mode"), [("1m", 60, "raft"), ("1h", 3_600, "auto"), ("1d", 86_400, "bft")])
@pytest.mark.full
def test_each_bar_is_traded_once_although_a_leader_dies(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, bar: str, bar_s: int, mode: str
) -> None:
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path / "home"))
    data = flat_market(tmp_path)
    strategy = tmp_path / "flip.py"
    strategy.write_text(STRATEGY, encoding="utf-8")

    async def trade() -> VirtualSwarm:
        async with running_exchange(tmp_path / "exchange", "--bar", bar, "--data", str(data)) as (_, address):
            market = {"market": "binance:S00,S01", "market_address": f"http://{address}", "step": bar}
            async with virtual_swarm(tmp_path, strategy=str(strategy), toggles=f"b,p,m={mode}", **market) as swarm:
                await all_filled(swarm)
                leader = f"node-{swarm.snapshot().leader}"
                swarm.kill(leader)
                await swarm.told(f"{leader}: started again")
                for _ in range(BARS - 1):
                    swarm.skip_to_close()
                    await swarm.cycles(1)
                    await all_filled(swarm)
                await swarm.rest()
                return swarm

    swarm = asyncio.run(trade())
    closes_s = [cycle.market_ns // 10**9 for cycle in swarm.client.cycles]
    assert [later - earlier for earlier, later in pairwise(closes_s)] == [bar_s] * (BARS - 1)
    assert verify(swarm.session).findings == []
