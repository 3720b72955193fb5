"""A step from a Raft leader's single round is still traded if its opinions are lost with the members."""

from __future__ import annotations

import asyncio
from typing import Any

import pytest

from core.orders.gateway.order_desk import OrderDesk
from tests.support.agreement.rig import RAFT, steady, trading
from tests.support.waiting import until

pytestmark = [pytest.mark.virtual, pytest.mark.slow]

ROTATES = "Targets([market.step < 2, market.step >= 2], sizes=0.1, rebalance=False)"


@pytest.mark.parametrize("victims", ["all nodes", "leader and gateway"])
@pytest.mark.ci_cases("all nodes")
def test_the_step_is_decided_again(tmp_path, monkeypatch, victims: str) -> None:
    async def play() -> None:
        async with trading(tmp_path, monkeypatch, {"AAA": steady, "BBB": steady}, ROTATES, toggles=RAFT) as rig:
            rig.begin_fault()
            names = [f"node-{node}" for node in rig.nodes]
            if victims == "leader and gateway":
                names = [f"node-{rig.leader}", "gateway"]
            execute = OrderDesk.execute

            def kill_instead(desk: OrderDesk, sender: int, values: dict[str, Any], step: int) -> None:
                assert values["opinions"], "the step took an ordinary round"
                monkeypatch.setattr(OrderDesk, "execute", execute)
                for name in names:
                    rig.swarm.kill(name)

            monkeypatch.setattr(OrderDesk, "execute", kill_instead)
            step = await rig.close_bar()
            await until(lambda: len(rig.orders()) >= 2 and rig.is_settled(step), what=rig.summary, every_s=0.2)
            assert sorted((each.instrument, each.side) for each in rig.orders()) == [(0, -1), (1, 1)]
            assert (await rig.held("AAA"), await rig.held("BBB")) == (0, 99)

    asyncio.run(play())
