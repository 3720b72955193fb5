"""A new session takes over what the account's earlier sessions left open. The exchange's balances are the judge."""

from __future__ import annotations

import asyncio
import dataclasses
import itertools
import json
import os
import shutil
import signal
from collections.abc import Callable
from decimal import Decimal
from pathlib import Path
from unittest import mock

import duckdb
import pytest
from rich.console import Console

from core.commands.other_swarms import check_restart
from core.exchanges.connectors.binance.connector import BinanceConnector
from core.exchanges.connectors.preflight import ExchangeLook
from core.model.closed_trades import unpack_exits
from core.model.state.signed_changes import TradingState
from core.observe.ledger.chain import read_ledger
from core.observe.ledger.profit import equity_curve
from core.orders.accounting.orders.export import export_settled_orders
from core.orders.accounting.verify import verify
from core.orders.gateway.journal import OrderJournal
from core.orders.gateway.order_desk import OrderDesk
from core.orders.takeover.books import read_books
from core.orders.takeover.recognition import recognise_account
from core.orders.takeover.settling import OrderLookup
from core.session.credentials import load_credentials
from core.session.hosts.invitation import invitation_to
from core.session.registry.account import account_of
from core.session.registry.overlap import find_overlaps
from core.session.settings import ConfigError, parse_holdings
from core.session.store import Session, SessionError
from core.session.store.market import market_data
from core.session.store.takeover import TAKEOVER, read_handed_over
from net.storage.files import PRIVATE, replace_file
from net.storage.log import DurableLog
from net.storage.records import decode_record
from tests.support.agreement.rig import STRATEGY
from tests.support.sessions.stored import stored_account
from tests.support.virtual.account import VirtualAccount, overlaps_allowed, virtual_account, write_prices
from tests.support.virtual.swarm import VirtualSwarm
from tests.support.waiting import until

pytestmark = [pytest.mark.virtual, pytest.mark.slow]

KEPT = 500
BOTH = "binance:AAAUSDT,BBBUSDT"
PAPER = {"venue_address": "", "venue_keys": "", "starting_cash": 100_000}


@pytest.fixture(autouse=True)
def own_home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path / "home"))


def strategy(folder: Path, options: str = "") -> str:
    file = folder / "hold.py"
    file.write_text(
        "from tradetui import Strategy, Targets\n"
        "class Hold(Strategy):\n"
        "    def signals(self, market):\n"
        f"        return Targets([1.0] * len(market), sizes=0.1, rebalance=False, {options})\n",
        encoding="utf-8",
    )
    return str(file)


def path_of(*closes: float) -> Callable[[int], float]:
    return lambda bar: 100 + bar % 3 / 100 if bar < 0 else closes[min(bar, len(closes) - 1)]


def account_with(folder: Path, closes: tuple[float, ...] = (100,), *arguments: str):
    prices = write_prices(folder / "prices.csv", {"AAAUSDT": path_of(*closes), "BBBUSDT": path_of(100)})
    balances = ("--balance", "USDT=100000", "--balance", f"AAA={KEPT}")
    flags = {"market": "binance:AAAUSDT", "strategy": strategy(folder)}
    return virtual_account(folder, prices, *balances, *arguments, recording_mb_max=0, **flags)


def held(swarm: VirtualSwarm, symbol: str = "AAAUSDT") -> Decimal:
    return Decimal(str(sum(row.quantity for row in swarm.snapshot().positions if row.instrument == symbol)))


def taken(session: Session, symbol: str = "AAAUSDT") -> Decimal:
    holdings = parse_holdings(session.settings().starting_holdings)
    return Decimal(str(sum(amount for name, amount, _ in holdings if name == symbol)))


def about(amount: Decimal | int):
    """Compare to within less than a lot, which commissions leave over."""
    return pytest.approx(Decimal(amount), abs=Decimal("0.9999"))


@pytest.mark.events_max(50_000, "several sessions run in turn")
def test_a_trailing_stop_keeps_its_high_through_a_crash_and_an_edit(tmp_path: Path) -> None:
    async def trade() -> None:
        async with account_with(tmp_path, (100, 110, 107, 106, 104)) as account:
            first = await account.start()
            await account.trade_bars(first, 3)
            bought = await account.balance("AAA") - KEPT
            assert bought > 90
            entry_price = first.snapshot().positions[0].average_price
            await account.crash(first)

            second = await account.start(strategy=strategy(tmp_path, "trailing_stop=0.05"))
            assert f"AAAUSDT from session {first.session.directory}: entry price" in account.printed
            await account.trade_bars(second)
            assert await account.balance("AAA") == KEPT + bought
            assert held(second) == about(bought)
            assert second.snapshot().positions[0].average_price == pytest.approx(entry_price, abs=0.005)
            await account.trade_bars(second)
            assert await account.balance("AAA") == about(KEPT)
            await account.stop(second)
            assert verify(second.session).findings == []

            with pytest.raises(SessionError, match="session-2 has taken over"):
                await account.resume(first.session)
            third = await account.start()
            await account.trade_bars(third)
            assert await account.balance("AAA") == about(KEPT), "a restart must not undo the stop"

    asyncio.run(trade())


COUNTS_BARS = """
from tradetui import Strategy, Targets
class Counts(Strategy):
    def signals(self, market):
        is_wanted = market.step < 2 or market.bars_held[0] == 2
        return Targets([{side} * is_wanted], sizes=0.1, rebalance=False)
"""


@pytest.mark.parametrize(("flags", "side"), [({}, 1), (PAPER, 1), (PAPER | {"account": "margin"}, -1)])
def test_a_successor_decides_the_bar_that_closed_meanwhile_under_its_number(tmp_path: Path, flags, side) -> None:
    file = tmp_path / "counts.py"
    file.write_text(COUNTS_BARS.format(side=side), encoding="utf-8")

    async def trade() -> None:
        async with account_with(tmp_path, (100, 101, 102)) as account:
            first = await account.start(strategy=str(file), **flags)
            await account.trade_bars(first)
            position = held(first)
            assert side * position > 90
            await account.stop(first)
            account.machine.suspend(2 * 3_600 + 60)
            second = await account.start(strategy=str(file), **flags)
            await until(lambda: second.client.cycles, what="the decision of bar 2")
            assert held(second) == position
            assert second.snapshot().cash == pytest.approx(float(read_books(first.session).cash))
            await account.stop(second)
            assert read_books(second.session).positions()["AAAUSDT"].lots == (
                read_books(first.session).positions()["AAAUSDT"].lots
            )
            account.machine.suspend(3_600)
            third = await account.start(strategy=str(file), **flags)
            await until(lambda: third.client.cycles and abs(held(third)) < 1, what="the exit at bar 3")
            await account.stop(third)
            assert verify(third.session).findings == []

    asyncio.run(trade())


def test_a_changed_starting_cash_is_a_transfer_on_paper(tmp_path: Path) -> None:
    async def trade() -> None:
        async with account_with(tmp_path) as account:
            first = await account.start(**PAPER)
            await account.trade_bars(first)
            await account.stop(first)
            cash = float(read_books(first.session).cash)
            for _ in range(2):
                session = await account.create(**PAPER | {"starting_cash": 105_000})
                assert read_ledger(session).transferred == pytest.approx(5_000)
                assert session.settings().starting_cash == pytest.approx(cash + 5_000)
            with pytest.raises(ConfigError, match="raise starting_cash"):
                await account.create(**PAPER | {"starting_cash": 1_000})

    asyncio.run(trade())


def test_a_paper_session_begins_with_the_equity_at_which_its_predecessor_ended(tmp_path: Path) -> None:
    async def trade() -> None:
        async with account_with(tmp_path) as account:
            first = await account.start(**PAPER)
            await account.trade_bars(first)
            ended = first.snapshot().equity
            await account.stop(first)
            second = await account.start(**PAPER)
            await account.trade_bars(second)
            snapshot = second.snapshot()
            assert not [text for text in second.events() if "no record of how much" in text]
            await account.stop(second)
            profit = sum(row.realised + row.unrealised for row in snapshot.positions)
            assert snapshot.results.inherited_profit != 0.0
            assert snapshot.equity - profit + snapshot.results.inherited_profit == pytest.approx(ended, abs=0.01)
            assert equity_curve(second.session).starting_equity == pytest.approx(ended, abs=0.01)

    asyncio.run(trade())


def test_unchanged_weights_keep_drifting_in_a_new_session(tmp_path: Path) -> None:
    file = tmp_path / "tenth.py"
    file.write_text(
        "from tradetui import Strategy, Weights\n"
        "class Tenth(Strategy):\n"
        "    def signals(self, market):\n"
        "        return Weights([0.1])\n",
        encoding="utf-8",
    )

    async def trade() -> None:
        async with account_with(tmp_path, (100, 110, 120)) as account:
            first = await account.start(strategy=str(file))
            await account.trade_bars(first, 3)
            balance = await account.balance("AAA")
            assert balance > KEPT + 98
            await account.crash(first)
            second = await account.start(strategy=str(file))
            await account.trade_bars(second, 2)
            assert await account.balance("AAA") == balance
            await account.stop(second)
            assert verify(second.session).findings == []

    asyncio.run(trade())


async def until_sold(account: VirtualAccount) -> None:
    async with asyncio.timeout(20):
        while await account.balance("AAA") != about(KEPT):
            await asyncio.sleep(0.5)


@pytest.mark.ci_cases("second")
@pytest.mark.parametrize("successor", ["shorter bars", "second", "resumed"])
def test_a_stop_that_was_passed_while_no_swarm_ran_sells_at_the_start(tmp_path: Path, successor: str) -> None:
    """The price has recovered by then, and the strategy fails."""
    model = tmp_path / "distance.txt"
    model.write_text("0.05")

    async def trade() -> None:
        async with account_with(tmp_path, (100, 100, 90, 100)) as account:
            options = f"stop_loss=float(__import__('pathlib').Path({str(model)!r}).read_text())"
            options += ", within_bar=False"  # A resting order would sell without any swarm.
            first = await account.start(strategy=strategy(tmp_path, options))
            await account.trade_bars(first)
            assert await account.balance("AAA") > KEPT + 90
            await account.crash(first)
            model.write_text("")
            account.machine.suspend(4.5 * 3_600)
            if successor == "resumed":
                second = await account.resume(first.session)
            else:
                if successor == "second":
                    await account.create()  # It decides nothing, so the same bars stay missed.
                second = await account.start(step="15m" if successor == "shorter bars" else "1h")
            await until_sold(account)
            await asyncio.sleep(5)
            snapshot = second.snapshot()
            for rows in (snapshot.orders, unpack_exits(snapshot.results.trades)):
                assert max(row.market_ns for row in rows) <= snapshot.taken_ns
            await account.stop(second)
            assert verify(second.session).findings == []

    asyncio.run(trade())


def test_the_start_names_the_last_stop_and_what_becomes_of_it(tmp_path: Path) -> None:
    """The last bar moves the stop without an order, and no log has marked its entry as committed."""

    async def trade() -> None:
        async with account_with(tmp_path, (100, 110, 120)) as account:
            file = strategy(tmp_path, "trailing_stop=0.05 if market.closes[0, -1] > 105 else 0.5, within_bar=False")
            first = await account.start(strategy=file, toggles="optimised,m=raft")
            await account.trade_bars(first, 2)
            await account.crash(first)
            account.machine.suspend(1.5 * 3_600)
            second = await account.create()
            assert "AAAUSDT keeps its trailing stop at 104.5, even if" in account.printed
            assert TAKEOVER in invitation_to(second, mock.MagicMock()).files, "a joining node needs the same state"
            await account.create(strategy=None)
            assert "AAAUSDT loses its trailing stop at 104.5: stops need" in account.printed

    asyncio.run(trade())


def test_a_restart_replaces_neither_a_commission_nor_coins_that_have_left(tmp_path: Path) -> None:
    async def trade() -> None:
        async with stored_account("0.5-live", tmp_path) as (account, _):
            await account.trade_by_hand("BBBUSDT", -int(await account.balance("BBB")))
            before = await account.balance("USDT")
            await account.create()
            assert "any stop of AAAUSDT is lost" in account.printed
            third = await account.start()
            await until(lambda: held(third, "BBBUSDT") < 1, what="the booking of the sale by hand")
            await account.trade_bars(third)
            assert await account.balance("USDT") == before
            await third.client.change_trading(TradingState.ACTIVE, "")
            await account.trade_bars(third)
            assert await account.balance("BBB") > 90

    asyncio.run(trade())


def add_key(account: VirtualAccount, file: Path, owner_offset: int = 0) -> str:
    """Give the exchange another key, of the same account unless `owner_offset` is set."""
    keys = account.venue.api._keys
    _, owner = next(iter(keys.values()))
    if owner_offset:
        account.venue.exchange.open_account(owner + owner_offset, 10**9, now_ms=0)
    replace_file(file, json.dumps({"api_key": file.stem, "secret": "the-secret"}).encode(), mode=PRIVATE)
    keys[file.stem] = load_credentials(file), owner + owner_offset
    return str(file)


@pytest.mark.ci_cases("id", "orders")
@pytest.mark.parametrize("proof", ["id", "id through ccxt", "orders", "orders through ccxt", "orders of release 0.4"])
def test_a_new_key_takes_over_and_another_accounts_key_does_not(tmp_path: Path, proof: str, monkeypatch) -> None:
    if "ccxt" in proof:
        pytest.importorskip("ccxt")
    view = ExchangeLook.view

    async def view_without_id(look: ExchangeLook):
        return dataclasses.replace(await view(look), account_id="")

    if proof.startswith("id"):
        monkeypatch.delattr(OrderLookup, "is_same_account")
    else:
        monkeypatch.setattr(ExchangeLook, "view", view_without_id)

    async def trade() -> None:
        async with account_with(tmp_path) as account:
            first = await account.start()
            await account.trade_bars(first)
            beside = account.settings(venue_keys=add_key(account, tmp_path / "beside.json"))
            await asyncio.to_thread(recognise_account, beside, first.session.instruments())
            assert [each.is_certain for each in find_overlaps(account_of(beside, {}), ["AAAUSDT"])] == [True]
            await account.stop(first)
            owner = first.session
            if "release" in proof:
                shutil.rmtree(tmp_path / "home" / "accounts")
                shutil.rmtree(first.session.directory / "spare")
                (first.session.directory / TAKEOVER).unlink()
            else:
                owner = await account.create()  # The position's owner now has no order of its own.

            foreign = add_key(account, tmp_path / "foreign.json", owner_offset=1)
            await account.create(venue_keys=foreign)
            assert not read_handed_over(owner).claims
            protocol = "ccxt" if "ccxt" in proof else "binance"
            last = await account.create(venue_keys=add_key(account, tmp_path / "new.json"), gateway_protocol=protocol)
            assert taken(last) == about(await account.balance("AAA") - KEPT)
            assert taken(last) > 90
            if proof == "id":
                await asyncio.to_thread(check_restart, last, beside, Console(quiet=True))
                with pytest.raises(SessionError, match="belongs to another account"):
                    await asyncio.to_thread(check_restart, last, account.settings(venue_keys=foreign), Console())

    asyncio.run(trade())


def test_a_signal_that_changed_in_the_last_bar_before_a_crash_ends_a_stop(tmp_path: Path) -> None:
    """That bar's entry has no order, and no log has marked it as committed yet."""
    file = tmp_path / "above.py"
    file.write_text(
        "from tradetui import Strategy, Targets\n"
        "class Above(Strategy):\n"
        "    def signals(self, market):\n"
        "        return Targets(1.0 * (market.closes[:, -1] > 92), sizes=0.1, rebalance=False, stop_loss=0.05)\n",
        encoding="utf-8",
    )

    async def trade() -> None:
        async with account_with(tmp_path, (100, 94, 94, 91, 94)) as account:
            first = await account.start(strategy=str(file), toggles="optimised,m=raft")
            await account.trade_bars(first, 4)
            assert await account.balance("AAA") == about(KEPT)
            await account.crash(first)
            account.machine.suspend(600)
            await account.trade_bars(await account.start(strategy=str(file)))
            assert await account.balance("AAA") > KEPT + 90

    asyncio.run(trade())


def test_a_halt_and_the_daily_loss_pass_through_a_session_that_never_came_up(tmp_path: Path) -> None:
    async def trade() -> None:
        async with account_with(tmp_path, (100, 90)) as account:
            first = await account.start(capital=50_000)
            await account.trade_bars(first, 2)
            await first.rest()
            equity = first.snapshot().equity
            await account.stop(first)
            await account.create()

            third = await account.start(market=BOTH, daily_loss_fraction_max=0.005)
            assert f"which is {50_000 - equity:,.2f} at this session's size" in account.printed
            assert third.snapshot().trading == TradingState.HALTED
            await third.client.change_trading(TradingState.ACTIVE, "")
            await account.trade_bars(third)
            assert third.snapshot().trading == TradingState.ACTIVE
            assert third.snapshot().equity == pytest.approx(equity, abs=0.01)
            assert await account.balance("BBB") == 0
            account.machine.suspend(86_400)
            await account.trade_bars(third, 2)  # The first bar after a suspend may be late.
            assert await account.balance("BBB") > 40

    asyncio.run(trade())


@pytest.mark.parametrize("known_to", ["journal", "venue", "venue, with the journal lost", "nobody, with it lost"])
@pytest.mark.ci_cases("journal", "nobody, with it lost", "venue, with the journal lost")
def test_an_order_whose_end_is_not_in_the_log_is_settled(tmp_path: Path, known_to: str, monkeypatch) -> None:
    async def trade() -> None:
        async with account_with(tmp_path, (100,), "--latency", "300ms") as account:
            first = await account.start()
            first.skip_to_close()
            if "nobody" in known_to:
                # Freezing the gateway before the close could keep the leader from deciding at all.
                monkeypatch.setattr(OrderDesk, "execute", lambda *arguments: None)
                await until(lambda: first.snapshot().results.orders_open, what="a decision")
            else:
                await until(lambda: first.snapshot().orders_sent_total, what="an order")
            if known_to == "journal":
                for node in range(4):
                    os.kill(first.pid(f"node-{node}"), signal.SIGSTOP)
                await until(lambda: first.snapshot().orders_filled_total, what="the gateway's fill")
            await account.crash(first)
            if "lost" in known_to:
                shutil.rmtree(first.session.directory / "gateway")

            second = await account.create()
            settling = "settling its 1 open order at the venue, and waiting for any that may still arrive"
            assert (settling in account.printed) == (known_to != "journal")
            bought = await account.balance("AAA") - KEPT
            assert (bought > 90) == ("nobody" not in known_to)
            assert taken(second) == about(bought)
            check_records(first.session, bought)

    asyncio.run(trade())


def check_records(session: Session, bought: Decimal) -> None:
    """Check that the export and the profit of a session that was taken over have all its purchases."""
    settings = session.settings()
    data = market_data(session, settings)
    path = export_settled_orders(session, data.spec.traded, session.directory.parent)
    fills = duckdb.read_parquet(str(path)).project("filled_quantity, filled_quantity * average_price").fetchall()
    assert Decimal(sum(quantity for quantity, _ in fills)) == about(bought)
    assert float(read_ledger(session).turnover) == pytest.approx(sum(value for _, value in fills), rel=1e-3)


@pytest.mark.parametrize("is_marked", [False, True], ids=["entry not marked as committed", "history lags"])
def test_an_order_that_a_power_cut_took_from_the_journal_is_settled(
    tmp_path: Path, is_marked: bool, monkeypatch
) -> None:
    growing = tmp_path / "growing.py"
    growing.write_text(STRATEGY.format("Targets(ones, sizes=0.1 if market.positions[0] else 0.05)"), encoding="utf-8")
    write = OrderJournal.write
    read_all = DurableLog.read_all
    lost = []

    def lose_unsynced(journal: OrderJournal, orders=(), *arguments, defers_sync: bool = False, **more) -> None:
        if defers_sync:
            lost.extend(orders)
        else:
            write(journal, orders, *arguments, **more)

    def read_until_commit(log: DurableLog) -> list[bytes]:
        def precedes_commit(record: bytes) -> bool:
            return getattr(decode_record(record), "commit_index", 0) < lost[0].request.index

        return list(itertools.takewhile(precedes_commit, read_all(log)))

    async def trade() -> None:
        async with account_with(tmp_path, (100,), "--latency", "300ms") as account:
            # The first order of a term raises the fencing token, and so is synced.
            first = await account.start(strategy=str(growing))
            await account.trade_bars(first)
            before = await account.balance("AAA") - KEPT
            monkeypatch.setattr(OrderJournal, "write", lose_unsynced)
            first.skip_to_close()
            await until(lambda: first.snapshot().orders_sent_total == 2, what="the second order")
            await account.crash(first)
            assert len(lost) == 1

            with monkeypatch.context() as patch:
                if is_marked:
                    patch.setattr(BinanceConnector, "query", missing_once(BinanceConnector.query))
                else:
                    patch.setattr(DurableLog, "read_all", read_until_commit)
                second = await account.create()
            bought = await account.balance("AAA") - KEPT
            assert bought > before + 40
            assert taken(second) == about(bought)
            check_records(first.session, bought)

    asyncio.run(trade())


def missing_once(query):
    """Return a `query` that does not find an order at its first attempt."""
    seen = set()

    async def lagging(connector, request):
        is_visible = request.client_order_id in seen
        seen.add(request.client_order_id)
        return await query(connector, request) if is_visible else None

    return lagging


def test_no_position_is_left_behind_by_a_dropped_symbol_or_a_larger_lot(tmp_path: Path) -> None:
    async def trade() -> None:
        async with account_with(tmp_path) as account:
            first = await account.start(market=BOTH)
            await account.trade_bars(first)
            await first.rest()
            await account.stop(first)
            shutil.copytree(first.session.directory, tmp_path / "home" / "sessions" / "backup")
            bought = await account.balance("AAA") - KEPT

            with pytest.raises(SessionError, match=r"holds 99.* BBBUSDT.*flatten --symbols BBBUSDT"):
                await account.create()
            assert not read_handed_over(first.session).claims
            await account.trade_by_hand("BBBUSDT", -int(await account.balance("BBB")))

            await account.create(lot_sizes="AAAUSDT=7")
            assert read_handed_over(first.session).symbols == {"AAAUSDT", "BBBUSDT"}
            assert "less than this session's lot of 7" in account.printed
            await account.trade_by_hand("AAAUSDT", 20)

            third = await account.create(market=BOTH)
            assert (taken(third), taken(third, "BBBUSDT")) == (about(bought), 0)

    asyncio.run(trade())


def test_only_one_of_two_starts_takes_over_from_a_session_whose_key_is_not_on_record(tmp_path: Path) -> None:
    async def trade() -> None:
        async with stored_account("0.4-live", tmp_path) as (account, crashed):
            assert not crashed.settings().venue_keys, "its key came from the environment"
            bought = await account.balance("AAA") - KEPT
            assert bought > 90

            both = await asyncio.gather(account.start(), account.start(), return_exceptions=True)
            swarm, refusal = sorted(both, key=lambda each: isinstance(each, SessionError))
            assert taken(swarm.session) == about(bought)
            assert "also trades AAAUSDT on this account" in str(refusal)

    asyncio.run(trade())


@pytest.mark.ci_cases("1.0-stop")
@pytest.mark.parametrize("name", ["0.7-stop", "1.0-stop", "1.1-stop"])
def test_a_position_and_its_resting_stop_are_taken_over_from_a_stored_bot(name: str, tmp_path: Path) -> None:
    async def trade() -> None:
        async with stored_account(name, tmp_path) as (account, _):
            coins = await account.balance("AAA")
            (stop_order,) = await account.request("openOrders.status")
            successor = await account.start()
            await account.trade_bars(successor, 3)
            assert held(successor) == about(coins - KEPT)
            await account.stop(successor)
            assert await account.balance("AAA") == coins
            assert await account.request("openOrders.status") == [stop_order]
            assert verify(successor.session).findings == []

    asyncio.run(trade())


def test_the_first_to_stop_of_two_overlapping_sessions_is_named(tmp_path: Path) -> None:
    async def trade() -> None:
        async with account_with(tmp_path) as account:
            flags = {"existing_holdings": "trade", "market": "binance:BBBUSDT"}
            first = await account.start(**flags)
            await account.trade_bars(first)
            with overlaps_allowed():
                second = await account.start(**flags)
            await account.stop(second)
            await account.trade_bars(first)
            await account.stop(first)

            await account.create(**flags)
            assert f"BBBUSDT from session {first.session.directory}" in account.printed
            assert f"session {second.session.directory} held" in account.printed

    asyncio.run(trade())


def test_all_that_a_session_on_recorded_prices_managed_is_taken_over(tmp_path: Path) -> None:
    async def trade() -> None:
        async with account_with(tmp_path) as account:
            recorded = {"market": None, "market_address": None, "data": str(tmp_path / "prices.csv"), "pace": "2/s"}
            first = await account.start(existing_holdings="trade", **recorded)
            await until(lambda: held(first, "BBBUSDT") > 0, what="a purchase")
            await first.rest()
            await account.stop(first)
            await account.create(existing_holdings="trade", **recorded)

            third = await account.create(market=BOTH)
            assert await account.balance("AAA") > 100
            assert taken(third) == about(await account.balance("AAA"))
            assert taken(third, "BBBUSDT") == about(await account.balance("BBB"))

    asyncio.run(trade())


def test_a_resumed_session_remembers_its_daily_loss(tmp_path: Path) -> None:
    file = tmp_path / "dip.py"
    file.write_text(
        "from tradetui import Strategy, Targets\n"
        "class Dip(Strategy):\n"
        "    def signals(self, market):\n"
        "        return Targets([1.0] * len(market), sizes=0.1)\n",
        encoding="utf-8",
    )

    async def trade() -> None:
        async with account_with(tmp_path, (100, 60)) as account:
            first = await account.start(strategy=str(file), daily_loss_fraction_max=0.01)
            await account.trade_bars(first, 3)
            before = await account.balance("AAA")
            await account.crash(first)
            resumed = await account.resume(first.session)
            await account.trade_bars(resumed, 2)
            assert await account.balance("AAA") == before
            account.machine.suspend(86_400)
            await account.trade_bars(resumed, 2)
            assert await account.balance("AAA") > before

    asyncio.run(trade())


@pytest.mark.full
def test_the_daily_loss_adds_up_over_two_reboots(tmp_path: Path) -> None:
    async def trade() -> None:
        async with account_with(tmp_path, (100, 95, 90)) as account:
            for bars in (2, 1):
                swarm = await account.start()
                await account.trade_bars(swarm, bars)
                loss = 100_000 - swarm.snapshot().equity
                await account.crash(swarm)
                account.machine.suspend(120)
            await account.create()
            assert loss > 900
            assert f"which is {loss:,.2f} at this session's size" in account.printed

    asyncio.run(trade())
