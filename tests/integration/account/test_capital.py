"""A bot trades 10,000 of an account that also has the owner's cash and coins."""

from __future__ import annotations

import asyncio
import shutil
from pathlib import Path

import pytest

from core.observe.ledger.chain import read_ledger
from tests.support.agreement.rig import CASH, Rig, steady, trading
from tests.support.waiting import until

pytestmark = [pytest.mark.virtual, pytest.mark.slow]

BOOKING_S = 45.0
"""A reconciliation's interval, and the time to confirm its result."""


def lose_journal(rig: Rig) -> None:
    for folder in rig.swarm.session.directory.glob("gateway*/"):
        shutil.rmtree(folder)


@pytest.mark.ci_cases("sale")
@pytest.mark.events_max(80_000, "two sessions")
@pytest.mark.parametrize("then", ["sale", "lost journal", "edit", "raised again"])
def test_a_lowered_capital_is_returned_from_the_next_sales(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, then: str
) -> None:
    async def trade() -> None:
        returns = "Weights(ones, rebalance=market.step == 3)"
        flags = {"capital": 10_000, "daily_loss_fraction_max": 0.02}
        async with trading(tmp_path, monkeypatch, {"AAA": steady}, returns, **flags) as rig:
            await rig.account.stop(rig.swarm)
            rig.follow(await rig.account.start(capital=4_000))
            assert "more than the capital of 4,000.00 is invested" in rig.account.printed
            await rig.trade_bars()
            capital = 10_000 if then == "raised again" else 4_000
            if then != "sale":
                await rig.account.crash(rig.swarm)
                if then == "lost journal":
                    lose_journal(rig)
                    rig.follow(await rig.account.resume(rig.swarm.session))
                else:
                    rig.follow(await rig.account.start(capital=capital))
            await rig.trade_bars(2)

            assert await rig.held() * 100 == pytest.approx(capital, abs=150)  # An order is for whole coins.
            snapshot = rig.swarm.snapshot()
            assert float(await rig.account.balance("USDT")) - snapshot.cash == pytest.approx(CASH - capital, abs=0.01)
            ledger = read_ledger(rig.swarm.session)
            assert float(ledger.transferred) == pytest.approx(capital - 10_000, abs=0.01)
            assert -50 < ledger.profit < 0
            assert not any("daily loss" in each for each in rig.alerts)

    asyncio.run(trade())


@pytest.mark.ci_cases("new session-keep--60")
@pytest.mark.events_max(80_000, "waits for a transfer")
@pytest.mark.parametrize(("holdings", "traded"), [("keep", -60), ("keep", 60), ("trade", -30), ("trade", 60)])
@pytest.mark.parametrize("then", ["running", "resumed", "lost journal", "new session"])
def test_a_trade_by_hand_leaves_the_bots_equity(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, then: str, holdings: str, traded: int
) -> None:
    async def trade() -> None:
        exchange = ("--balance", "AAA=500") if holdings == "keep" else ()
        flags = {"capital": 10_000, "existing_holdings": holdings, "exchange": exchange}
        async with trading(tmp_path, monkeypatch, {"AAA": steady}, "Weights(ones / 2)", **flags) as rig:
            bought = rig.swarm.snapshot().positions[0].quantity
            if then != "running":
                await rig.account.crash(rig.swarm)
            await rig.account.trade_by_hand("AAAUSDT", traded)
            if then == "lost journal":
                lose_journal(rig)
            if then == "new session":
                rig.follow(await rig.account.start())
            elif then != "running":
                rig.follow(await rig.account.resume(rig.swarm.session))

            position = bought if holdings == "keep" and traded > 0 else max(bought + traded, 0)
            if position == bought:
                await asyncio.sleep(BOOKING_S)

            def is_booked() -> bool:
                return [row.quantity for row in rig.swarm.snapshot().positions] == [pytest.approx(position)]

            await until(is_booked, BOOKING_S, rig.summary, every_s=0.5)
            assert rig.swarm.snapshot().equity == pytest.approx(10_000, abs=25)
            assert float(read_ledger(rig.swarm.session).transferred) == pytest.approx(0, abs=0.01)

    asyncio.run(trade())


@pytest.mark.full
def test_a_position_that_is_sold_by_hand_and_dropped_leaves_its_proceeds(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    async def trade() -> None:
        closes = {"AAA": steady, "BBB": steady}
        flags = {"capital": 10_000, "exchange": ("--balance", "AAA=500")}
        async with trading(tmp_path, monkeypatch, closes, "Weights(ones / 2)", **flags) as rig:
            await rig.account.stop(rig.swarm)
            await rig.account.trade_by_hand("AAAUSDT", -60)
            rig.follow(await rig.account.start(market="binance:BBBUSDT"))
            await until(lambda: rig.swarm.snapshot().equity > 0, what="the first report")
            assert rig.swarm.snapshot().equity == pytest.approx(10_000, abs=25)

    asyncio.run(trade())
