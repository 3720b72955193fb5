"""A strategy that fails the trial's repeat check opens no position at an exchange."""

from __future__ import annotations

import asyncio
from unittest import mock

import pytest

from core.model.state.signed_changes import TradingState
from core.observe.client.alerts import restriction_remedy
from core.observe.client.order_checks import Checked, order_checks
from core.session.hosts.invitation import invitation_to
from core.session.settings import ConfigError
from core.session.store import SessionError
from core.session.store.findings import FINDINGS
from core.session.store.takeover import read_opening
from core.strategy.trial.check import Trial
from tests.support.virtual.account import virtual_account, write_prices
from tests.support.waiting import until

pytestmark = pytest.mark.virtual

HOLDS_BTC = """\
from tradetui import Strategy, Targets
class Mine(Strategy):
    def signals(self, market):
        return Targets([1, 0], sizes=0.1, rebalance=False, stop_loss=0.05, within_bar=False)
"""
GUARDS_BOTH = """\
from tradetui import Strategy, Targets
class Mine(Strategy):
    def start(self, market):
        self.initial = market.equity
    def signals(self, market):
        signals = [market.equity > 0.9 * self.initial] * 2
        return Targets(signals, sizes=0.1, rebalance=False, stop_loss=0.05, within_bar=False)
"""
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
FALL_BAR = 3


@pytest.fixture
def strategy(tmp_path, monkeypatch):
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path / "home"))
    return tmp_path / "mine.py"


def account_for(strategy):
    closes = dict.fromkeys(("BTCUSDT", "ETHUSDT"), lambda bar: 100 + bar % 2 if bar < FALL_BAR else 90)
    prices = write_prices(strategy.with_name("prices.csv"), closes)
    flags = {"market": "binance:ETHUSDT,BTCUSDT", "strategy": str(strategy), "toggles": "optimised,m=bft"}
    return virtual_account(strategy.parent, prices, "--balance", "USDT=100000", **flags)


async def start_with_trial(account, strategy, code):
    strategy.write_text(code, encoding="utf-8")
    with mock.patch("core.commands.launch.preflight.Trial", Trial):
        return await account.start()


@pytest.mark.parametrize(
    ("code", "name"),
    [(GUARDS_BOTH, "initial"), pytest.param(SLOW_GUARD, "peak", marks=pytest.mark.full)],
    ids=["the account at the start", "a slow strategy meets its loss limit"],
)
def test_a_definite_finding_refuses_the_session(strategy, code, name):
    async def start():
        async with account_for(strategy) as account:
            with pytest.raises(ConfigError, match=f"fails the repeat check.* on self.{name}.*`{name} = remembered"):
                await start_with_trial(account, strategy, code)
        assert not strategy.with_name("session-1").exists()

    asyncio.run(start())


def test_a_doubtful_finding_only_warns(strategy):
    async def start():
        async with account_for(strategy) as account:
            swarm = await start_with_trial(account, strategy, RUNS_A_PROGRAM)
            assert "could not all be repeated" in account.printed
            assert swarm.snapshot().trading == TradingState.ACTIVE

    asyncio.run(start())


def test_with_inherited_positions_it_only_reduces_and_cannot_be_resumed(strategy):
    strategy.write_text(HOLDS_BTC, encoding="utf-8")

    async def trade():
        async with account_for(strategy) as account:
            first = await account.start()
            await account.trade_bars(first)
            await account.stop(first)
            second = await start_with_trial(account, strategy, GUARDS_BOTH)
            assert "only reduces the positions that it takes over, because mine.py depends on" in account.printed
            await account.stop(second)
            assert FINDINGS in invitation_to(second.session, mock.MagicMock()).files

            resumed = await account.resume(second.session)
            await until(lambda: order_checks(resumed.snapshot()).checked is Checked.ORDERS)
            with pytest.raises(SessionError, match=r"can only reduce positions, because mine\.py depends on self"):
                await resumed.client.change_trading(TradingState.ACTIVE, "a test")
            assert await account.balance("BTC") > 90
            await account.trade_bars(resumed, FALL_BAR)
            assert await account.balance("BTC") < 1, "the stop acts"
            assert await account.balance("ETH") == 0
            assert restriction_remedy(resumed.snapshot()) == "correct the strategy, and start it again"

            await account.stop(resumed)
            strategy.write_text(HOLDS_BTC, encoding="utf-8")
            assert not read_opening(await account.create()).trading_change

    asyncio.run(trade())
