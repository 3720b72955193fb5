"""With default settings, the swarm sells only what it has bought or taken over."""

import asyncio
from unittest import mock

import pytest

from core.session.settings import ConfigError
from tests.support.virtual.account import virtual_account, write_prices
from tests.support.waiting import until

pytestmark = pytest.mark.virtual

STRATEGY = """\
from tradetui import Strategy, Targets
class Mine(Strategy):
    def signals(self, market):
        return {}
"""


@pytest.fixture(autouse=True)
def _home(tmp_path, monkeypatch):
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path / "home"))


def strategy(folder, returns):
    file = folder / "mine.py"
    file.write_text(STRATEGY.format(returns), encoding="utf-8")
    return str(file)


def account_with_50_btc(folder, *arguments):
    prices = write_prices(folder / "prices.csv", dict.fromkeys(("BTCUSDT", "ETHUSDT"), lambda bar: 100 + bar % 2 / 100))
    balances = ("--balance", "USDT=50000", "--balance", "BTC=50")
    return virtual_account(folder, prices, *balances, *arguments, market="binance:BTCUSDT,ETHUSDT")


def test_holdings_and_deposits_are_not_sold_even_short(tmp_path):
    async def trade():
        async with account_with_50_btc(tmp_path, "--account=margin") as account:
            shorting = strategy(tmp_path, "Targets([-1, 0], sizes=0.02)")
            swarm = await account.start(strategy=shorting, reconcile_interval_s=5)
            assert "neither sells short nor borrows" in account.printed
            await account.trade_bars(swarm)
            account.venue.control.inject("deposit ETH 30")
            await until(lambda: any("ETHUSDT (lots)" in text for text in swarm.events()), what="the deposit")
            await account.trade_bars(swarm, 2)
            assert (await account.balance("BTC"), await account.balance("ETH")) == (50, 30)
            await account.stop(swarm)

    asyncio.run(trade())


@pytest.mark.events_max(50_000, "two sessions run in turn")
def test_a_session_with_adopted_coins_and_unsorted_symbols_is_taken_over_without_a_trade(tmp_path):
    async def trade():
        async with account_with_50_btc(tmp_path) as account:
            holding = strategy(tmp_path, 'Targets({"BTCUSDT": 1}, sizes=0.15, rebalance=False, stop_loss=0.05)')
            unsorted = {"market": "binance:ETHUSDT,BTCUSDT", "strategy": holding}
            with mock.patch("core.market.live.opening.sorted_symbols", tuple):  # as in a stored session
                first = await account.start(existing_holdings="trade", **unsorted)
            await account.trade_bars(first, 2)
            await account.stop(first)
            held = await account.balance("BTC")
            (stop,) = await account.request("openOrders.status")
            assert float(stop["origQty"]) == pytest.approx(float(held), abs=1)
            assert held > 60

            with pytest.raises(ConfigError, match='market = "binance:BTCUSDT,ETHUSDT"'):
                await account.start(**unsorted)
            successor = await account.start(strategy=holding)
            await account.trade_bars(successor, 2)
            assert await account.balance("BTC") == held
            assert await account.request("openOrders.status") == [stop]
            await account.stop(successor)

    asyncio.run(trade())
