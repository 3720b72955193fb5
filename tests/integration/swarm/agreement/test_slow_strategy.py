"""A strategy may use its whole time limit, which lengthens neither a stop's way nor a faulty leader's office."""

from __future__ import annotations

import asyncio
from pathlib import Path

import pytest

from core.observe.client.flatten import flatten
from tests.support.agreement.rig import BYZANTINE, PATIENCE_S, RAFT, Rig, steady, trading
from tests.support.waiting import until

pytestmark = pytest.mark.virtual

SLOW_S = 25.0
"""Longer than the leader's normal grace and an order's lifetime, but within the default limit for hourly bars."""
SLOW_ABOVE_101 = (
    f"__import__('time').sleep({SLOW_S} * (close[0] > 101)) or "
    "Targets([1, close[0] > 101], sizes=0.1, rebalance=False, stop_loss=0.05)"
)
CLOSES = {"AAA": lambda bar: steady(bar) + (2 if bar >= 2 else 0), "BBB": steady}
NO_RESTING_STOP = ("--inject", "max-stops AAAUSDT 0")
PROMPT_S = 2.0


async def until_sold(rig: Rig) -> None:
    await until(lambda: not rig.nodes[rig.leader]._state.portfolio.positions[0], PROMPT_S, rig.summary)


@pytest.mark.parametrize("toggles", [BYZANTINE, RAFT])
@pytest.mark.ci_cases(BYZANTINE)
def test_a_strategy_that_is_suddenly_slow_trades_under_the_same_leader(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, toggles: str
) -> None:
    async def main() -> None:
        async with trading(tmp_path, monkeypatch, CLOSES, SLOW_ABOVE_101, toggles) as rig:
            rig.begin_fault()
            await rig.trade_bars(timeout_s=SLOW_S + PROMPT_S)
            assert await rig.held("BBB") > 0, rig.summary()
            assert (rig.leader, rig.alerts) == (rig.first_leader, []), rig.summary()

    asyncio.run(main())


@pytest.mark.full
def test_a_watched_stop_sells_meanwhile_and_the_step_is_still_traded(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def main() -> None:
        async with trading(tmp_path, monkeypatch, CLOSES, SLOW_ABOVE_101, exchange=NO_RESTING_STOP) as rig:
            rig.begin_fault()
            step = await rig.close_bar()
            await asyncio.sleep(1)
            rig.account.venue.control.inject("price AAAUSDT 94")
            await until_sold(rig)
            await until(lambda: rig.is_settled(step), 3 * SLOW_S + PATIENCE_S, rig.summary)
            assert await rig.held("BBB") > 0, rig.summary()
            assert (await rig.held("AAA"), rig.leader) == (0, rig.first_leader), rig.summary()

    asyncio.run(main())


def test_flatten_does_not_wait_for_the_strategy(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    async def main() -> None:
        async with trading(tmp_path, monkeypatch, CLOSES, SLOW_ABOVE_101) as rig:
            await rig.close_bar()
            await asyncio.sleep(1)
            await flatten(rig.swarm.client, (0, 1), "by the owner")
            await until_sold(rig)

    asyncio.run(main())
