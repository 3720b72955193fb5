"""A bot outlasts a move, other symbols and damaged files, and the exchange reveals one whose folder is missing."""

from __future__ import annotations

import asyncio
import os
import shutil
from pathlib import Path

import pytest

from core.exchanges.local.journal import journal_path
from core.model.state.signed_changes import TradingState
from core.observe.client.flatten import flatten
from core.session.store import SessionError
from tests.support.sessions.pnl import pnl_json
from tests.support.virtual.account import virtual_account, write_prices
from tests.support.virtual.swarm import VirtualSwarm
from tests.support.waiting import until

pytestmark = [pytest.mark.virtual, pytest.mark.slow]

PAPER = {"venue_address": "", "venue_keys": "", "starting_cash": 10_000}
HOLD = """
from tradetui import Strategy, Targets

class Hold(Strategy):
    def signals(self, market):
        return Targets([1.0], sizes=0.1, rebalance=False)
"""


@pytest.fixture(autouse=True)
def own_home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path / "home"))


def account_in(folder: Path, **flags: object):
    strategy = folder / "hold.py"
    strategy.write_text(HOLD, encoding="utf-8")
    prices = write_prices(folder / "prices.csv", dict.fromkeys(("AAAUSDT", "BBBUSDT"), lambda bar: 100 + bar % 3 / 100))
    common = {"market": "binance:AAAUSDT", "strategy": str(strategy), "recording_mb_max": 0}
    return virtual_account(folder, prices, "--balance", "USDT=10000", **common | flags)


def held(swarm: VirtualSwarm) -> dict[str, float]:
    return {row.instrument: row.quantity for row in swarm.snapshot().positions if row.quantity}


@pytest.mark.parametrize("protocol", ["binance", "ccxt"])
@pytest.mark.ci_cases("binance")
@pytest.mark.events_max(60_000, "two sessions run in turn")
def test_a_start_without_the_bots_folder_is_refused_and_both_remedies_work(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch, protocol: str
) -> None:
    if protocol == "ccxt":
        pytest.importorskip("ccxt")

    async def trade() -> None:
        async with account_in(tmp_path, gateway_protocol=protocol, capital=4_000) as account:
            first = await account.repeat()
            await account.trade_bars(first)
            positions = held(first)
            await first.client.change_trading(TradingState.HALTED, "moving")
            await account.stop(first)
            name = first.session.directory.name

            monkeypatch.setenv("TRADETUI_HOME", str(tmp_path / "server"))
            with pytest.raises(SessionError, match=r"a purchase of .* in AAA/?USDT .* copy its newest session's"):
                await account.repeat()
            shutil.copytree(first.session.directory, tmp_path / "server/sessions" / name, copy_function=shutil.copy)
            moved = await account.repeat(strategy=shutil.move(tmp_path / "hold.py", tmp_path / "server"))
            await until(lambda: held(moved) == positions, what="the position")
            assert moved.snapshot().trading_reason == "moving"
            await account.stop(moved)
            assert name in pnl_json(moved.session)["sessions"]

            monkeypatch.setenv("TRADETUI_HOME", str(tmp_path / "third"))
            shutil.copy(tmp_path / "server/hold.py", tmp_path)
            fresh = await account.repeat(fresh=True)
            assert "--fresh leaves a purchase of" in account.printed
            await account.trade_bars(fresh)
            await account.stop(fresh)

            monkeypatch.setenv("TRADETUI_HOME", str(tmp_path / "home"))
            with pytest.raises(SessionError, match="replacing any older copy"):
                await account.repeat()

    asyncio.run(trade())


@pytest.mark.parametrize("venue", [{"capital": 4_000}, PAPER], ids=["exchange", "paper"])
@pytest.mark.ci_cases("exchange")
@pytest.mark.events_max(60_000, "two sessions run in turn")
def test_a_bot_continues_on_another_symbol_once_it_is_flat(tmp_path: Path, venue: dict) -> None:
    async def trade() -> None:
        async with account_in(tmp_path, **venue) as account:
            first = await account.repeat()
            await account.trade_bars(first)
            await account.stop(first)
            with pytest.raises(SessionError, match=r"holds .* AAAUSDT, which this session would not trade"):
                await account.repeat(market="binance:BBBUSDT")
            first = await account.repeat()
            await flatten(first.client, (0,), "renamed")
            await until(lambda: sum(held(first).values()) < 0.01, what="the sale")
            await account.stop(first)
            profit = pnl_json(first.session)["profit"]

            second = await account.repeat(market="binance:BBBUSDT")
            assert second.snapshot().trading_reason == "renamed"
            await account.stop(second)
            granted = venue.get("capital", 10_000)
            assert second.session.settings().starting_cash == pytest.approx(granted + profit, abs=1), "less the dust"
            assert pnl_json(second.session)["profit"] == pytest.approx(profit, abs=0.01)

    asyncio.run(trade())


@pytest.mark.events_max(60_000, "two sessions run in turn")
def test_a_paper_account_outlasts_its_settings_and_its_venues_journal(tmp_path: Path) -> None:
    async def trade() -> None:
        async with account_in(tmp_path, **PAPER, recording_mb_max=None) as account:
            first = await account.repeat()
            await account.trade_bars(first)
            positions = held(first)
            await account.stop(first)
            first.session.settings_file.write_bytes(b"")
            history_file = first.session.market_folder / "history.npy"
            history = history_file.read_bytes()
            history_file.unlink()
            (first.session.directory / "spare/market/history.npy").unlink()
            journal = journal_path(first.session.directory / "venue")
            os.truncate(journal, journal.stat().st_size - 1)

            second = await account.repeat()
            assert "session.toml was missing or damaged, and has been restored" in account.printed
            assert history_file.read_bytes() == history
            assert second.session != first.session
            await account.trade_bars(second)
            assert held(second) == positions

    asyncio.run(trade())
