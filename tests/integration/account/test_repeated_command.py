"""A command on a live market continues its bot: it resumes the newest session, unless something has changed."""

from __future__ import annotations

import asyncio
import io
import json
from decimal import Decimal
from pathlib import Path

import pytest
from rich.console import Console

from core.commands.launch.run import follow_run
from core.model.state.signed_changes import TradingState
from core.observe.ledger.chain import read_ledger
from core.session.registry.bots import newest_of_bot
from core.session.store import Session, SessionError
from tests.support.virtual.account import virtual_account, write_prices
from tests.support.virtual.swarm import VirtualSwarm
from tests.support.waiting import until

pytestmark = [pytest.mark.virtual, pytest.mark.slow]

PAPER = {"venue_address": "", "venue_keys": "", "starting_cash": 10_000}
HOLD = """
from tradetui import Strategy, Targets

class Hold(Strategy):
    def signals(self, market):
        return Targets([1.0] * len(market), sizes=0.1, rebalance=False)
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


@pytest.mark.parametrize("venue", [{}, PAPER], ids=["exchange", "paper"])
def test_the_same_command_resumes_after_a_crash_with_its_position_and_its_halt(tmp_path: Path, venue: dict) -> None:
    async def trade() -> None:
        async with account_in(tmp_path, **venue) as account:
            first = await account.repeat()
            await account.trade_bars(first)
            positions = held(first)
            assert positions
            with pytest.raises(SessionError, match="this bot is still running; `tradetui attach"):
                await account.repeat()
            await first.client.change_trading(TradingState.HALTED, "wrong orders")
            await account.crash(first)

            second = await account.repeat()
            assert second.session == first.session
            assert account.printed.endswith(
                f"resuming session {first.session.directory.name}, because nothing has changed\n"
            )
            await until(lambda: held(second) == positions, what="the position")
            assert (second.snapshot().trading, second.snapshot().trading_reason) == ("halted", "wrong orders")

    asyncio.run(trade())


def damage_log(session: Session, node: int) -> None:
    with (session.folder(f"node-{node}") / "log").open("r+b") as log:
        log.seek(30)
        log.write(b"damage")


@pytest.mark.parametrize("toggles", ["b,p,m=bft", "b,p,m=raft"])
@pytest.mark.ci_cases("b,p,m=bft")
def test_a_damaged_log_prevents_neither_a_restart_nor_a_takeover(tmp_path: Path, toggles: str) -> None:
    async def trade() -> None:
        async with account_in(tmp_path, toggles=toggles) as account:
            first = await account.repeat()
            await account.trade_bars(first)
            positions = held(first)
            await account.stop(first)
            damage_log(first.session, 0)
            first.session.started_file("node-0").unlink()

            second = await account.repeat()
            await second.told("node 0: this node has lost its log")

            def votes_again() -> bool:
                replica = second.snapshot().nodes[0].replica
                return replica is not None and replica.epoch > 0 and replica.role != "learner"

            await until(votes_again, what="the readmission")
            await account.trade_bars(second)
            await account.stop(second)
            damage_log(first.session, 1)
            damage_log(first.session, 2)

            third = await account.start()
            await until(lambda: held(third) == positions, what="the position")

    asyncio.run(trade())


def test_cycles_and_orders_count_from_each_start(tmp_path: Path) -> None:
    async def trade() -> None:
        async with account_in(tmp_path, step="1s", **PAPER) as account:
            results = []
            for cycles in (3, 2):
                started = await account.command({"cycles": cycles})
                file = tmp_path / "result.json"
                console = Console(file=io.StringIO())
                await follow_run(started, account.settings(cycles=cycles), json_file=file, console=console)
                result = json.loads(file.read_text(encoding="utf-8"))
                results.append((result["cycles"], result["orders"]["filled"]))
            assert results == [(3, 1), (2, 0)]
            assert started.session.settings().cycles == 0, "a service would find the limit"
            endless = await account.resume(started.session)
            await until(lambda: endless.last_cycle > 5, what="a cycle beyond the earlier limit")

    asyncio.run(trade())


def test_a_run_without_cycles_trades_until_it_is_stopped(tmp_path: Path) -> None:
    async def trade() -> None:
        async with account_in(tmp_path, step="1s", **PAPER) as account:
            started = await account.command({})
            output = io.StringIO()
            run = asyncio.create_task(
                follow_run(started, account.settings(), json_file=None, console=Console(file=output))
            )
            swarm = await account.attach(started.session)
            await swarm.cycles(2)
            assert not run.done()
            await account.stop(swarm)
            assert await run
            assert "largest drawdown" in output.getvalue()

    asyncio.run(trade())


def test_the_same_command_resumes_although_the_exchange_has_removed_a_symbol(tmp_path: Path) -> None:
    async def trade() -> None:
        async with account_in(tmp_path, market="binance:AAAUSDT,BBBUSDT") as account:
            first = await account.repeat()
            await account.stop(first)
            account.venue.control.inject("remove BBBUSDT")
            second = await account.repeat()
            await account.trade_bars(second)
            assert second.session == first.session
            assert list(held(second)) == ["AAAUSDT"]

    asyncio.run(trade())


def test_the_same_command_resumes_while_the_exchange_is_unreachable(tmp_path: Path) -> None:
    async def trade() -> None:
        async with account_in(tmp_path) as account:
            first = await account.repeat()
            await account.stop(first)
            silent_ports = account.machine.network.silent_ports
            silent_ports.add(account.venue.rest_port)
            started = await account.command({})
            assert started.session == first.session
            await asyncio.sleep(15)
            silent_ports.clear()
            second = await account.attach(started.session)
            await account.trade_bars(second)
            assert held(second)

    asyncio.run(trade())


@pytest.mark.events_max(60_000, "three sessions run in turn")
def test_a_paper_account_passes_to_an_edited_strategy_until_it_is_begun_afresh(tmp_path: Path) -> None:
    async def trade() -> None:
        async with account_in(tmp_path, **PAPER) as account:
            first = await account.repeat()
            assert "a new paper account, with 10,000.00 in cash" in account.printed
            await account.trade_bars(first)
            positions = held(first)
            await account.stop(first)

            (tmp_path / "hold.py").write_text(HOLD + "# edited\n", encoding="utf-8")
            second = await account.repeat()
            assert f"changed since session {first.session.directory.name}: hold.py\n" in account.printed
            assert second.session != first.session
            await until(lambda: held(second) == positions, what="the position")
            await account.stop(second)

            third = await account.repeat(fresh=True)
            await until(lambda: third.snapshot().cash == 10_000, what="the new account's cash")
            assert not held(third)
            await account.stop(third)
            assert newest_of_bot(account.settings()).session == third.session

    asyncio.run(trade())


@pytest.mark.events_max(50_000, "two sessions run in turn")
def test_a_bot_at_an_exchange_begins_afresh_only_when_it_is_flat(tmp_path: Path) -> None:
    async def trade() -> None:
        async with account_in(tmp_path) as account:
            first = await account.repeat()
            await account.trade_bars(first)
            await first.client.change_trading(TradingState.HALTED, "enough")
            await account.stop(first)
            with pytest.raises(SessionError, match=r"--fresh would abandon the [\d.]+ AAAUSDT"):
                await account.repeat(fresh=True)

            await account.trade_by_hand("AAAUSDT", -round(await account.balance("AAA") - Decimal("0.005"), 2))
            second = await account.repeat(fresh=True)
            assert f"trading was halted (enough) in session {first.session.directory.name}; --fresh" in account.printed
            await account.trade_bars(second)
            await account.stop(second)
            ledger = read_ledger(second.session)
            assert [record.name for record in ledger.records] == [second.session.directory.name]
            assert len(ledger.fills) == 1
            with pytest.raises(SessionError, match="cannot trade again"):
                await account.resume(first.session)

    asyncio.run(trade())
