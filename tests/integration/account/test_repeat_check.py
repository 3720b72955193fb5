"""What the trial's repeat check finds is said before the first order, and for as long as the session lasts."""

from __future__ import annotations

import asyncio
import io
from unittest import mock

import pytest

from core.client.order_checks import Checked, order_checks
from core.runtime.hosts.invitation import invitation_to
from core.runtime.session.findings import FINDINGS
from core.strategy.trial.check import Trial
from tests.support.virtual.account import virtual_account, write_prices
from tests.support.waiting import until

pytestmark = pytest.mark.virtual

GUARDED_FIRST_ROW = """\
from tradetui import Strategy, Targets
class Mine(Strategy):
    def start(self, market):
        self.initial = market.equity
    def signals(self, market):
        return Targets([market.equity > 0.9 * self.initial, 0], sizes=0.1, rebalance=False)
"""


def test_the_findings_outlast_a_resume(tmp_path, monkeypatch):
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path / "home"))
    (strategy := tmp_path / "mine.py").write_text(GUARDED_FIRST_ROW, encoding="utf-8")
    prices = write_prices(tmp_path / "prices.csv", dict.fromkeys(("ETHUSDT", "BTCUSDT"), lambda bar: 100 + bar % 2))
    flags = {"market": "binance:ETHUSDT,BTCUSDT", "strategy": str(strategy), "toggles": "optimised,m=bft"}

    async def trade():
        async with virtual_account(tmp_path, prices, "--balance", "USDT=100000", **flags) as account:
            with mock.patch("core.launch.preflight.Trial", Trial):
                swarm = await account.start()
            await account.trade_bars(swarm)
            assert await account.balance("BTC") > 0, "the first row is a backtest's, however the symbols were typed"
            await account.shut_down(swarm)
            resumed = await account.resume(swarm.session)
            await until(lambda: order_checks(resumed.snapshot()).checked is Checked.ORDERS)
            text = order_checks(resumed.snapshot()).text
            assert "but mine.py depends on self.initial" in text
            assert FINDINGS in invitation_to(swarm.session, mock.MagicMock()).files

    asyncio.run(trade())


SLOW_GUARD = """\
import time
from tradetui import Strategy, Targets
class Mine(Strategy):
    peak = 0.0
    def signals(self, market):
        time.sleep(0.02)
        self.peak = max(self.peak, market.equity)
        return Targets({"BTCUSDT": market.equity > 0.8 * self.peak}, sizes=0.1, rebalance=False)
"""
RUNS_A_PROGRAM = """\
import os
from tradetui import Strategy
class Mine(Strategy):
    def signals(self, market):
        os.system("true")
        return [1.0, 0.0]
"""


@pytest.mark.full
@pytest.mark.parametrize(
    ("code", "words", "asks"),
    [(SLOW_GUARD, "depends on self.peak", False), (RUNS_A_PROGRAM, "it is unknown whether the strategy depends", True)],
    ids=["a slow strategy meets its loss limit", "an open question is asked too"],
)
def test_what_the_start_says(tmp_path, monkeypatch, capsys, code, words, asks):
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path / "home"))
    (strategy := tmp_path / "mine.py").write_text(code, encoding="utf-8")
    prices = write_prices(tmp_path / "prices.csv", dict.fromkeys(("ETHUSDT", "BTCUSDT"), lambda bar: 100 + bar % 2))
    flags = {"market": "binance:ETHUSDT,BTCUSDT", "strategy": str(strategy)}
    monkeypatch.setattr("core.commands.asking.can_ask", lambda: True)
    monkeypatch.setattr("sys.stdin", answers := io.StringIO("y\n"))

    async def start():
        async with virtual_account(tmp_path, prices, "--balance", "USDT=100000", **flags) as account:
            with mock.patch("core.launch.preflight.Trial", Trial):
                await account.start()
            assert words in account.printed + capsys.readouterr().err
            assert bool(answers.tell()) == asks

    asyncio.run(start())
