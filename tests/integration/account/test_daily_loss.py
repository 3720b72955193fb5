"""Deposits and withdrawals are no part of the day's loss, judged by the exchange's record."""

import asyncio

import pytest

from tests.support.agreement.rig import CASH, HOLD_WITH_STOP, steady, trading
from tests.support.waiting import until

pytestmark = pytest.mark.virtual

BUYS_MORE = "Targets(ones, sizes=0.02 * 2**market.step)"
FLAGS = {"reconcile_interval_s": 1, "daily_loss_fraction_max": 0.001}


async def transfer(rig, command: str) -> None:
    equity = rig.swarm.snapshot().equity
    rig.account.venue.control.inject(command)
    await until(lambda: abs(rig.swarm.snapshot().equity - equity) > 5_000, 30, rig.summary)


@pytest.mark.parametrize("restarts", [False, pytest.param(True, marks=pytest.mark.full)])
def test_a_withdrawal_blocks_no_purchase(tmp_path, monkeypatch, restarts):
    async def trade():
        async with trading(tmp_path, monkeypatch, {"AAA": steady}, BUYS_MORE, **FLAGS) as rig:
            held = await rig.held()
            await transfer(rig, "withdraw USDT 10000")
            if restarts:
                await rig.account.crash(rig.swarm)
                rig.swarm = await rig.account.resume(rig.swarm.session)
            await rig.trade_bars()
            assert await rig.held() > held

    asyncio.run(trade())


def test_a_deposit_hides_no_loss(tmp_path, monkeypatch):
    closes = {"AAA": lambda bar: steady(bar) if bar < 2 else 95}

    async def trade():
        async with trading(tmp_path, monkeypatch, closes, BUYS_MORE, **FLAGS) as rig:
            held = await rig.held()
            await transfer(rig, "deposit USDT 10000")
            await rig.trade_bars()
            assert await rig.held() == held
            await until(lambda: "daily loss" in [each.reason for each in rig.swarm.snapshot().changes], 5, "the veto")

    asyncio.run(trade())


@pytest.mark.full
def test_a_deposit_after_a_loss_allows_no_purchase(tmp_path, monkeypatch):
    closes = {"AAA": lambda bar: steady(bar) if bar < 2 else 95}

    async def trade():
        async with trading(tmp_path, monkeypatch, closes, BUYS_MORE, **FLAGS) as rig:
            held = await rig.held()
            await rig.trade_bars()
            await transfer(rig, "deposit USDT 200000")
            await rig.trade_bars()
            assert await rig.held() == held

    asyncio.run(trade())


@pytest.mark.parametrize("command", ["withdraw AAA 90", pytest.param("deposit AAA 300", marks=pytest.mark.full)])
def test_transferred_coins_do_not_change_the_loss_that_is_taken_over(tmp_path, monkeypatch, command):
    closes = {"AAA": lambda bar: steady(bar) if bar < 2 else 96}

    async def trade():
        async with trading(tmp_path, monkeypatch, closes, HOLD_WITH_STOP, **FLAGS) as rig:
            await rig.trade_bars()
            await until(lambda: rig.swarm.snapshot().equity < CASH - 300, 5, "the loss")
            loss = CASH - rig.swarm.snapshot().equity
            await transfer(rig, command)
            await rig.account.stop(rig.swarm)
            rig.swarm = await rig.account.start()
            assert f"today's loss of {loss:,.2f} counts" in rig.account.printed

    asyncio.run(trade())
