"""On a live market, a strategy that is slow to start holds up neither the log's stops nor `flatten`."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import AsyncIterator
from pathlib import Path

import pytest

from core.model.fit_events import Waiting
from core.model.state.signed_changes import TradingState
from core.node.fits.coordinator import RESIGN_LAG_S
from core.node.strategy.start import STILL_STARTING
from core.observe.client.flatten import flatten
from tests.support.agreement.fits import disagreements, until_traded
from tests.support.agreement.rig import BYZANTINE, DEFAULT, RAFT, Rig, steady, trading
from tests.support.waiting import until

pytestmark = pytest.mark.virtual

STRATEGY = """\
import sys
import time

from tradetui import Strategy, Targets


class Slow(Strategy):
    def start(self, market):
        while sys.slow_nodes.intersection(sys.argv):
            time.sleep(0.5)

    def signals(self, market):
        signals = 1.0 * (market.closes[:, -1] > 90)
        return Targets(signals, sizes=0.1, rebalance=False, stop_loss=0.05, within_bar=[False, True, False, False])
"""
SLOW_IMPORT = """\
    fit_history = 20


if sys.slow_nodes:
    time.sleep(25)
"""
FALLS, DIPS, STAYS, RISES = range(4)
"""The instruments. The first three are bought at once, and the strategy wants the last one after the restart."""


def is_led(rig: Rig) -> bool:
    """Return whether all nodes have prices again, and follow a node that leads. The stored view may yet be replaced."""
    if sum("receiving prices" in event for event in rig.swarm.events()) < 2 * len(rig.nodes):
        return False
    return rig.leader is not None and rig.nodes[rig.leader]._agreement.leads()


@contextlib.asynccontextmanager
async def restarting(
    folder: Path, patch: pytest.MonkeyPatch, toggles: str, *, step: str = "1h", code: str = STRATEGY
) -> AsyncIterator[tuple[Rig, set[str]]]:
    """Buy, and restart all nodes. Each strategy starts once its node's name is removed from the yielded set."""
    slow: set[str] = set()
    patch.setattr("sys.slow_nodes", slow, raising=False)
    change = 2 if step == "1h" else 14
    closes = {
        "AAA": lambda bar: 89 if bar < 0 else steady(bar) - (6 if bar >= change else 0),
        "BBB": lambda bar: 89 if bar < 0 else steady(bar),
        "CCC": lambda bar: 89 if bar < 0 else steady(bar),
        "DDD": lambda bar: steady(bar) - (9 if bar >= change else 11),
    }
    strategy = folder / "slow.py"
    strategy.write_text(code, encoding="utf-8")
    watched = ("--inject", "max-stops BBBUSDT 0")  # A stop at the exchange would sell without the swarm.
    async with trading(folder, patch, closes, None, toggles, watched, strategy=str(strategy), step=step) as rig:
        rig.begin_fault()
        cycles = rig.nodes[rig.leader]._state.cycles_done
        slow.update(f"node-{node}" for node in range(4))
        for name in sorted(slow):
            rig.swarm.kill(name)
        await rig.swarm.told(STILL_STARTING)
        await until(lambda: is_led(rig), what="a leader that all nodes follow")
        await until(lambda: rig.nodes[rig.leader]._state.cycles_done >= cycles, what="the recovery of the last cycle")
        yield rig, slow


@pytest.mark.parametrize("toggles", [BYZANTINE, RAFT, DEFAULT])
@pytest.mark.parametrize(("step", "started"), [("1h", ()), ("1h", (0, 1)), ("1h", (1, 2)), ("1s", (0,))], ids=str)
@pytest.mark.ci_cases(f"1h-(0, 1)-{BYZANTINE}")
def test_only_the_strategys_orders_wait_for_a_quorum_of_starts(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, toggles: str, step: str, started: tuple[int, ...]
) -> None:
    async def main() -> None:
        async with restarting(tmp_path, monkeypatch, toggles, step=step) as (rig, slow):
            leader = rig.leader
            cycles = rig.nodes[leader]._state.cycles_done
            slow -= {f"node-{(leader + rank) % 4}" for rank in started}
            await asyncio.sleep(1.0)
            await rig.close_bar()
            await until_traded(rig, FALLS, 10)
            await rig.close_bar()
            rig.account.venue.control.inject("price BBBUSDT 94")
            await until_traded(rig, DIPS)
            await asyncio.gather(flatten(rig.swarm.client, (STAYS,), "a test"), until_traded(rig, STAYS))
            await rig.swarm.client.change_trading(TradingState.ACTIVE, "a test")
            assert [each.instrument for each in rig.orders()] == [FALLS, DIPS, STAYS]
            assert rig.nodes[leader]._state.cycles_done == cycles + 1
            assert rig.nodes[leader]._fits.waiting_activity() is Waiting.FOR_START
            slow.clear()
            await until_traded(rig, RISES)
            await until(lambda: not any(node._fits._is_on for node in rig.nodes.values()), 10, "the last report")
            assert rig.leader == leader
            assert not disagreements(rig.swarm)

    asyncio.run(main())


@pytest.mark.parametrize("toggles", [BYZANTINE, RAFT])
@pytest.mark.full
def test_a_leader_whose_start_hangs_hands_over(tmp_path: Path, monkeypatch: pytest.MonkeyPatch, toggles: str) -> None:
    async def main() -> None:
        async with restarting(tmp_path, monkeypatch, toggles, step="1s") as (rig, slow):
            slow &= {f"node-{rig.leader}"}
            await until_traded(rig, FALLS, 10)
            await until_traded(rig, RISES, RESIGN_LAG_S + 5)
            await rig.swarm.told("resigning as leader: its strategy is still starting")

    asyncio.run(main())


@pytest.mark.full
def test_starting_nodes_sign_no_order_without_a_plan(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async def main() -> None:
        async with restarting(tmp_path, monkeypatch, BYZANTINE) as (rig, slow):
            leader = rig.nodes[rig.leader]
            slow.remove(f"node-{rig.leader}")
            await until(lambda: leader._trader.is_loaded, what="the leader's start")
            leader._trader._ensemble.only.runner.strategy.needs = ("news",)  # It now sends no plans.
            assert not leader._plans.is_on
            await rig.close_bar()
            await asyncio.sleep(5)
            assert not rig.orders()

    asyncio.run(main())


@pytest.mark.full
def test_a_stop_does_not_wait_for_the_import_of_a_fitted_strategy(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def main() -> None:
        async with restarting(tmp_path, monkeypatch, BYZANTINE, code=STRATEGY + SLOW_IMPORT) as (rig, slow):
            slow.clear()
            await rig.close_bar()
            await until_traded(rig, FALLS)
            await rig.close_bar()
            await until_traded(rig, RISES, 25)
            await rig.swarm.told("priced from that close, so they may not fill")
            assert not disagreements(rig.swarm)

    asyncio.run(main())
