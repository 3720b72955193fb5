"""The books hold the fractions of an order step that commissions in coins leave."""

import asyncio

import pytest

from tests.support.virtual.account import virtual_account, write_prices
from tests.support.waiting import until

pytestmark = pytest.mark.virtual

FLIPPING = """\
from tradetui import Strategy, Targets
class Flipping(Strategy):
    def signals(self, market):
        assert market.positions[0] % 1 == 0
        return Targets([market.positions[0] == 0], sizes=0.1, rebalance=False)
"""


@pytest.fixture(autouse=True)
def _home(tmp_path, monkeypatch):
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path / "home"))


def test_the_position_and_the_equity_are_the_accounts_and_the_fraction_is_no_position(tmp_path):
    strategy = tmp_path / "flipping.py"
    strategy.write_text(FLIPPING, encoding="utf-8")
    prices = write_prices(tmp_path / "prices.csv", {"BTCUSDT": lambda bar: 100 + bar % 2 / 100})
    exchange = ("--balance", "USDT=10050", "--inject", "lot BTCUSDT 1")

    async def trade():
        async with virtual_account(tmp_path, prices, *exchange, market="binance:BTCUSDT") as account:
            swarm = await account.start(strategy=str(strategy))
            for expected in (9.99, 0.99, 10.98):
                await account.trade_bars(swarm)
                assert float(await account.balance("BTC")) == expected
                await until(lambda held=expected: swarm.snapshot().positions[0].quantity == held, what="the position")
                snapshot = swarm.snapshot()
                worth = float(await account.balance("USDT")) + expected * snapshot.positions[0].mark_price
                assert snapshot.equity == pytest.approx(worth, abs=1e-4)
            assert not [text for text in swarm.events() if "dust" in text]

    asyncio.run(trade())
