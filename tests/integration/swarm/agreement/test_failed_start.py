"""Nodes whose strategy did not start let no leader trade alone, and hold up neither a stop nor `flatten`."""

from __future__ import annotations

import asyncio
import sys
from collections.abc import Iterable
from pathlib import Path

import numpy as np
import pytest

from core.node.plans.polling import Polling
from tests.support.agreement import rig as rigs
from tests.support.agreement.rig import BYZANTINE, DEFAULT, STOP_AT_CLOSE, Rig, change_proposals, steady, trading
from tests.support.waiting import until

pytestmark = pytest.mark.virtual

FAILING_START = """
    def start(self, market):
        import sys
        assert sys.failing_nodes.isdisjoint(sys.argv)
"""
PROMPT_S = 8.0


@pytest.fixture(autouse=True)
def failing_start(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(sys, "failing_nodes", set(), raising=False)
    monkeypatch.setattr(rigs, "STRATEGY", rigs.STRATEGY + FAILING_START)


async def reboot(rig: Rig, failing: Iterable[int]) -> None:
    await rig.account.stop(rig.swarm)
    sys.failing_nodes.update(f"node-{node}" for node in failing)
    rig.follow(await rig.account.resume(rig.swarm.session))


def buy_ten(rows: np.ndarray) -> None:
    rows["side"] = 1
    rows["quantity"] = 10
    rows["limit_price"] = 10_020


@pytest.mark.parametrize("trick", ["no-plan", "false-plan"])
def test_a_faulty_leader_cannot_trade_with_their_signatures(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, trick: str
) -> None:
    async def main() -> None:
        async with trading(tmp_path, monkeypatch, {"AAA": steady}, STOP_AT_CLOSE) as rig:
            leader = rig.begin_fault()
            failed = [node for node in rig.nodes.values() if node is not leader][:2]
            for node in failed:
                node._trader._ensemble.only._is_started = False
            change_proposals(leader, buy_ten)
            if trick == "no-plan":
                leader._opinions.offer(None)
                leader._opinions.offer = lambda plan: None
            else:
                respond = Polling.respond

                async def respond_if_asked(polling: Polling, *arguments) -> None:
                    if polling._node != failed[0]._node:  # as if the leader had sent this node no request
                        await respond(polling, *arguments)

                monkeypatch.setattr(Polling, "respond", respond_if_asked)
            await rig.trade_bars()
            assert not rig.orders(), rig.summary()

    asyncio.run(main())


@pytest.mark.parametrize("toggles", [BYZANTINE, DEFAULT], ids=["optimised", "default"])
@pytest.mark.parametrize("needs", [(), ("news",)], ids=["compared", "news"])
@pytest.mark.parametrize("failing", ["3", "01", "13", "23", "023", "123", "0123"])
@pytest.mark.ci_cases("23-news-optimised")
def test_a_stop_and_flatten_still_sell(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, failing: str, needs: tuple[str, ...], toggles: str
) -> None:
    monkeypatch.setattr(rigs, "STRATEGY", f"{rigs.STRATEGY}\n    needs = {needs}\n")

    async def main() -> None:
        closes = {"AAA": rigs.falling, "BBB": steady}
        async with trading(tmp_path, monkeypatch, closes, STOP_AT_CLOSE, toggles) as rig:
            await reboot(rig, map(int, failing))
            assert sum(not node._trader.is_loaded for node in rig.nodes.values()) == len(failing)
            await rig.trade_bars(timeout_s=PROMPT_S)
            assert await rig.held("AAA") == 0, rig.summary()
            assert await rig.held("BBB") > 0
            await rig.swarm.client.close_positions((1,), "a test")
            await until(lambda: not any(rig.accounts()[-1].positions_e8), PROMPT_S, rig.summary)

    asyncio.run(main())
