"""`pnl` gives what the account has gained since the bot's first start, through all its sessions."""

from __future__ import annotations

import asyncio
import csv
import shutil
from decimal import Decimal
from pathlib import Path

import pytest
from rich.console import Console

from core.observe.ledger.chain import FOLDER, read_ledger
from core.observe.ledger.round_trips import ROUND_TRIP_COLUMNS
from core.observe.ledger.totals import Ledger
from core.orders.accounting.verify import verify
from core.session.home import sessions_root
from core.session.store import Session
from tests.support.agreement.rig import HOLD_WITH_STOP, steady, trading
from tests.support.sessions.past import flip_a_bit
from tests.support.sessions.pnl import pnl_json, pnl_text
from tests.support.sessions.stored import stored_account, unpack
from tests.support.virtual.account import VirtualAccount, virtual_account, write_prices
from tests.support.waiting import until
from tui.cli.commands import build_parser

CENT = 0.005
STRATEGY = """\
from tradetui import Strategy, Targets


class Hold(Strategy):  # edit {}
    def signals(self, market):
        return Targets([1.0] * len(market), sizes=0.1, rebalance=False, stop_loss=0.05, within_bar=True)
"""


@pytest.fixture(autouse=True)
def own_home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path / "home"))


async def account_value(account: VirtualAccount, ledger: Ledger) -> Decimal:
    """Return the exchange's balances, valued at the ledger's last closes."""
    value = await account.balance("USDT")
    for symbol, totals in ledger.symbols.items():
        value += await account.balance(symbol.removesuffix("USDT")) * totals.price
    return value


@pytest.mark.virtual
@pytest.mark.slow
@pytest.mark.events_max(140_000, "five sessions, two of which wait for a transfer to be booked")
def test_the_profit_of_five_sessions_is_the_accounts_gain(tmp_path: Path) -> None:
    strategy = tmp_path / "hold.py"
    closes = {"AAAUSDT": lambda bar: 100 + 0.37 * max(0, min(bar, 6)), "BBBUSDT": lambda bar: 50 if bar < 2 else 53.21}
    prices = write_prices(tmp_path / "prices.csv", closes)
    exchange = ("--balance", "USDT=10000", "--fees-in", "received", "--price-floor", "0.8")
    sessions: list[Session] = []

    async def trade() -> float:
        flags = {"market": "binance:AAAUSDT,BBBUSDT", "strategy": str(strategy)}
        async with virtual_account(tmp_path, prices, *exchange, **flags) as account:

            async def is_booked() -> None:
                cash = float(await account.balance("USDT"))
                await until(lambda: abs(swarm.snapshot().cash - cash) < CENT, 120, "the transfer", every_s=1)

            for number in range(5):
                strategy.write_text(STRATEGY.format(number), encoding="utf-8")
                swarm = await account.start()
                sessions.append(swarm.session)
                if number == 2:
                    for order in await account.request("openOrders.status", symbol="AAAUSDT"):
                        await account.request("order.cancel", symbol="AAAUSDT", orderId=order["orderId"])
                    await account.trade_by_hand("AAAUSDT", -4)
                await is_booked()
                await account.trade_bars(swarm, 2)
                await account.stop(swarm)
                if number == 0:
                    account.venue.control.inject("deposit USDT 500")
                if number == 3:
                    account.venue.control.inject("price BBBUSDT 46")
                    await asyncio.sleep(1)
            ledger = read_ledger(sessions[-1])
            assert ledger.symbols["AAAUSDT"].price == Decimal("102.22")
            return float(await account_value(account, ledger)) - 10_000 - 500

    gain = asyncio.run(trade())
    found = pnl_json(sessions[-1])
    assert found["profit"] == pytest.approx(gain, abs=CENT)
    assert found["transfers"] == pytest.approx(500, abs=CENT)
    assert found["sessions"] == [each.directory.name for each in sessions]
    assert found["by_exit_reason"]["stop loss"]["round_trips"] == 1
    for parts in (found["by_day"], found["by_month"], found["by_symbol"].values()):
        assert sum(each["profit"] for each in parts) == pytest.approx(gain, abs=CENT)

    text = pnl_text(sessions[-1])
    for session in sessions[:-1]:
        shutil.rmtree(session.directory)
    assert pnl_json(sessions[-1]) == found
    assert pnl_text(sessions[-1], "--round-trips", str(tmp_path / "trips.csv")) == text
    with (tmp_path / "trips.csv").open(encoding="utf-8") as file:
        (trip,) = csv.DictReader(file)
    assert (tuple(trip), trip["instrument"], trip["exit_reason"]) == (ROUND_TRIP_COLUMNS, "BBBUSDT", "stop loss")


@pytest.mark.virtual
@pytest.mark.slow
def test_a_chain_of_release_0_7_continues_with_the_right_total(tmp_path: Path) -> None:
    async def trade() -> tuple[Session, float]:
        async with stored_account("0.7-chain", tmp_path) as (account, stored):
            swarm = await account.start()
            await swarm.cycles(4)
            await account.stop(swarm)
            for folder in (tmp_path / "first", stored.directory):
                shutil.rmtree(folder)
            ledger = read_ledger(swarm.session)
            assert ledger.transfers == []
            gain = await account_value(account, ledger) - 100_000 - 500 * ledger.symbols["AAAUSDT"].price
            return swarm.session, float(gain)

    session, gain = asyncio.run(trade())
    found = pnl_json(session)
    assert gain > 50, "AAA has risen since the first session bought it"
    assert found["profit"] == pytest.approx(gain, abs=CENT)
    assert found["sessions"] == ["first", "session", session.directory.name]
    assert found["by_symbol"]["BBBUSDT"]["round_trips"] >= 3


@pytest.mark.slow
@pytest.mark.parametrize("command", ["pnl", "sessions remove"])
def test_a_stored_chain_gets_its_ledger_before_a_folder_is_removed(tmp_path: Path, command: str) -> None:
    session = unpack("0.7-chain", tmp_path)
    first = tmp_path / "first"
    if command == "pnl":
        pnl_text(session)
        shutil.rmtree(first)
    else:
        sessions_root().mkdir(exist_ok=True)
        first = first.rename(sessions_root() / "first")
        arguments = build_parser().parse_args(["sessions", "remove", "first"])
        assert arguments.run(arguments, Console(quiet=True)) == 0
    assert not first.exists()
    ledger = read_ledger(session)
    assert [record.name for record in ledger.records] == ["first", "session"]
    assert (ledger.first_equity, ledger.transferred) == (100_000, pytest.approx(Decimal(0), abs=Decimal("0.01")))


@pytest.mark.slow
def test_what_cannot_be_read_is_named(tmp_path: Path) -> None:
    session = unpack("0.7-chain", tmp_path)
    whole = read_ledger(session)
    flip_a_bit(min((session.directory / FOLDER).iterdir()))
    assert read_ledger(session).profit == whole.profit, "the first session's folder still has its records"

    shutil.rmtree(tmp_path / "first")
    found = pnl_json(session)
    assert "whose ledger is damaged" in found["not_included"][0]
    assert "in one session" in pnl_text(session)
    assert read_ledger(session).began_ns > whole.began_ns


@pytest.mark.virtual
@pytest.mark.full
def test_an_edit_bounds_the_earlier_recordings_and_keeps_the_ledger(tmp_path, monkeypatch):
    async def trade():
        async with trading(tmp_path, monkeypatch, {"AAA": steady}, HOLD_WITH_STOP, recording_mb_max=1) as rig:
            sessions = []
            for _ in range(2):
                sessions.append(rig.swarm.session)
                await rig.account.stop(rig.swarm)
                with sessions[-1].recording_file.open("ab") as file:
                    file.write(bytes(1_000_000))
                rig.follow(await rig.account.start())
                await rig.trade_bars()
            assert f"removed the recording, but not the trades, of {sessions[0].directory.name}" in rig.account.printed
        assert [each.recording_file.exists() for each in sessions] == [False, True]
        assert len(pnl_json(rig.swarm.session)["sessions"]) == 3
        assert pnl_json(sessions[0])["fees"] > 0
        assert verify(sessions[0]).findings == []

    asyncio.run(trade())
