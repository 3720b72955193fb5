"""Dust, commissions, sweeps and a failing strategy cause no purchase, judged by the exchange's record."""

import asyncio

import pytest

from core.model.state.signed_changes import TradingState
from tests.support.agreement.rig import STOP_AT_CLOSE, falling, steady, trading
from tests.support.waiting import until

pytestmark = pytest.mark.virtual


def test_neither_a_commission_nor_dust_is_bought_again(tmp_path, monkeypatch):
    enters_and_holds = "(close > 99) | ((market.positions > 0) & (close > 95))"
    returns = f"Targets(ones * ({enters_and_holds}), sizes=0.1, rebalance=False)"
    closes = {"AAA": lambda bar: steady(bar) if bar < 2 else 94 if bar == 2 else 97}
    exchange = ("--fees-in", "received", "--inject", "min-value AAAUSDT 500")
    flags = {"reconcile_interval_s": 1, "existing_holdings": "trade"}  # The dust is bought by hand.

    async def trade():
        async with trading(tmp_path, monkeypatch, closes, returns, exchange=exchange, **flags) as rig:
            assert len(rig.orders()) == 1
            await rig.trade_bars()
            assert len(rig.orders()) == 2
            await rig.account.trade_by_hand("AAAUSDT", 8)
            await rig.account.trade_by_hand("AAAUSDT", -6)
            await until(lambda: rig.nodes[0]._state.portfolio.positions[0] > 0, 20, rig.summary)
            await rig.trade_bars()
            assert len(rig.orders()) == 4

    asyncio.run(trade())


def test_a_position_that_left_the_account_raises_an_alert_and_waits_for_resume(tmp_path, monkeypatch):
    async def trade():
        async with trading(tmp_path, monkeypatch, {"AAA": steady}, STOP_AT_CLOSE, reconcile_interval_s=1) as rig:
            held = await rig.held()
            await rig.account.trade_by_hand("AAAUSDT", -60)
            await until(lambda: any("60 AAAUSDT left the account" in text for text in rig.alerts), 20, rig.summary)
            await rig.trade_bars()
            assert await rig.held() == held - 60
            await rig.swarm.client.change_trading(TradingState.ACTIVE, "")
            await rig.trade_bars()
            assert await rig.held() == held

    asyncio.run(trade())


def test_a_stop_outlives_a_failing_strategy_and_a_restart(tmp_path, monkeypatch):
    async def trade():
        async with trading(
            tmp_path, monkeypatch, {"AAA": falling}, f"{STOP_AT_CLOSE} if close[0] > 98 else 1 / 0"
        ) as rig:
            await rig.account.stop(rig.swarm)
            rig.swarm = await rig.account.resume(rig.swarm.session)
            assert await rig.held() > 90
            await rig.trade_bars()
            assert await rig.held() == 0

    asyncio.run(trade())
