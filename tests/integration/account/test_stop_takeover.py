"""A new session takes over the stop orders that rest at the exchange, and the trades of those that have filled.

Each symbol is bought at 100 with a stop-loss of 5 %. Its price dips to 90 in bar 3, and then recovers.
"""

from __future__ import annotations

import asyncio
import contextlib
import shutil
from collections.abc import AsyncIterator
from decimal import Decimal
from pathlib import Path
from unittest import mock

import duckdb
import pytest

from core.exchanges.connectors.binance.connector import BinanceConnector
from core.orders.accounting.orders.export import export_settled_orders
from core.orders.accounting.verify import verify
from core.orders.takeover.settling import OrderLookup
from core.session.settings import ConfigError
from core.session.store import Session
from core.session.store.market import market_spec
from core.session.store.takeover import read_takeover
from tests.support.sessions.pnl import pnl_text
from tests.support.virtual.account import VirtualAccount, virtual_account, write_prices
from tests.support.waiting import until

pytestmark = [pytest.mark.virtual, pytest.mark.slow]

KEPT = 500
STRATEGY = """
from tradetui import Strategy, Targets
class Hold(Strategy):
    def signals(self, market):
        return Targets([1.0] * len(market), sizes=0.1, rebalance=False, stop_loss=0.05, within_bar=True)
"""


@pytest.fixture(autouse=True)
def own_home(tmp_path: Path, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path / "home"))


def close_of(bar: int) -> float:
    return 90 if bar == 3 else 100 + min(bar, 0) % 3 / 100


async def resting(account: VirtualAccount) -> list[int]:
    return [row["orderId"] for row in await account.request("openOrders.status")]


@contextlib.asynccontextmanager
async def left_with_stops(folder: Path, *, crashed: bool = False) -> AsyncIterator[tuple[VirtualAccount, Session]]:
    prices = write_prices(folder / "prices.csv", dict.fromkeys(("AAAUSDT", "BBBUSDT"), close_of))
    file = folder / "hold.py"
    file.write_text(STRATEGY, encoding="utf-8")
    balances = ("--balance", "USDT=100000", "--balance", f"AAA={KEPT}")
    flags = {"market": "binance:AAAUSDT", "strategy": str(file)}
    async with virtual_account(folder, prices, *balances, recording_mb_max=0, **flags) as account:
        swarm = await account.start()
        await account.trade_bars(swarm)
        async with asyncio.timeout(20):
            while not await resting(account):
                await asyncio.sleep(0.2)
        await (account.crash if crashed else account.stop)(swarm)
        yield account, swarm.session


async def pass_the_dip(account: VirtualAccount) -> None:
    for _ in range(9):
        account.machine.suspend(1_800)
        await asyncio.sleep(1)


@pytest.mark.ci_cases("during the takeover")
@pytest.mark.parametrize("when", ["before the takeover", "during the takeover", "before the gateway"])
def test_a_fill_that_no_swarm_saw_is_booked_once(tmp_path: Path, when: str, monkeypatch) -> None:
    async def trade() -> None:
        async with left_with_stops(tmp_path, crashed=when == "before the takeover") as (account, first):
            settle = OrderLookup.settle

            async def settle_before_the_dip(lookup, requests):
                await settle(lookup, requests)
                await pass_the_dip(account)

            if when == "before the gateway":
                created = await account.create()
            if when == "during the takeover":
                monkeypatch.setattr(OrderLookup, "settle", settle_before_the_dip)
            else:
                await pass_the_dip(account)
            swarm = await (account.resume(created) if when == "before the gateway" else account.start())
            await account.trade_bars(swarm, 2)
            await account.stop(swarm)
            assert KEPT <= await account.balance("AAA") < KEPT + 1

            seller, other = (first, swarm.session) if when == "before the takeover" else (swarm.session, first)
            assert pnl_text(swarm.session).count("stop loss at 95") == 1
            assert ("stop loss at 95" in pnl_text(first)) == (seller == first)
            for verdict in map(verify, (seller, other)):
                assert (verdict.findings, verdict.counts.get("transfers")) == ([], None)
            sales = [row for row in await account.request("myTrades", symbol="AAAUSDT") if not row["isBuyer"]]
            file = export_settled_orders(seller, market_spec(seller, seller.settings()).traded, tmp_path)
            stops = duckdb.read_parquet(str(file)).filter("stop_reason = 'stop-loss'")
            ((*amounts, filled_ns),) = stops.project("filled_quantity * average_price, fee, stop_filled_ns").fetchall()
            expected = [float(sum(Decimal(row[name]) for row in sales)) for name in ("quoteQty", "commission")]
            assert amounts == pytest.approx(expected, abs=0.02)
            noticed = [float(each.amount * each.price) for each in read_takeover(swarm.session).stop_sales]
            assert noticed == pytest.approx(expected[:1] if seller == first else [], abs=0.02)
            assert filled_ns == sales[-1]["time"] * 1_000_000

    asyncio.run(trade())


def test_the_same_order_rests_through_failed_starts_and_new_sessions(tmp_path: Path) -> None:
    async def trade() -> None:
        async with left_with_stops(tmp_path, crashed=True) as (account, _):
            orders = await resting(account)
            with pytest.raises(ConfigError, match="the order still rests"):
                await account.create(strategy="")
            await account.create(market="binance:BBBUSDT,AAAUSDT")
            swarm = await account.start()
            assert "still rests at the exchange, and this session takes it over" in account.printed
            assert "keeps its stop-loss at 95, even if the strategy states none" in account.printed
            await account.trade_bars(swarm)
            await account.stop(swarm)
            assert await resting(account) == orders
            verdict = verify(swarm.session)
            assert verdict.findings == []
            assert verdict.counts["stop orders taken over"] == verdict.counts["stop orders left resting"] == 1

            await account.request("order.cancel", symbol="AAAUSDT", orderId=orders[0])
            await account.create()
            assert "no order for it rests at the exchange now" in account.printed

    asyncio.run(trade())


@pytest.mark.full
def test_the_stop_grows_with_adopted_holdings_and_passes_on_with_them(tmp_path: Path) -> None:
    async def trade() -> None:
        async with left_with_stops(tmp_path) as (account, _):
            swarm = await account.start(existing_holdings="trade")
            async with asyncio.timeout(20):
                while [Decimal(row["origQty"]) for row in await account.request("openOrders.status")] != [KEPT + 99]:
                    await asyncio.sleep(0.2)
            await account.stop(swarm)
            assert verify(swarm.session).findings == []
            created = await account.create()
            await pass_the_dip(account)
            swarm = await account.resume(created)
            await account.trade_bars(swarm, 2)
            await account.stop(swarm)
            assert await account.balance("AAA") < 1
            verdict = verify(created)
            assert (verdict.findings, verdict.counts.get("transfers")) == ([], None)

    asyncio.run(trade())


@pytest.mark.full
def test_a_touch_is_verified_with_and_without_the_journal(tmp_path: Path) -> None:
    """The order that was taken over is cancelled just before the dip, so the stop is watched."""

    async def trade() -> None:
        async with left_with_stops(tmp_path) as (account, _):
            (order,) = await resting(account)
            with mock.patch.object(BinanceConnector, "stop_terms", return_value=None):
                swarm = await account.start(step="1d")
                await until(lambda: swarm.snapshot().stop_checks, what="the gateway's review of the stop")
                assert await resting(account) == [order], "a venue that takes no new stop must keep the old one"
                await account.request("order.cancel", symbol="AAAUSDT", orderId=order)
                await until(lambda: not swarm.snapshot().stop_checks["AAAUSDT"].quantity, what="the cancel")
                account.machine.suspend(3.5 * 3_600)
                await until(lambda: all(row.quantity < 1 for row in swarm.snapshot().positions), what="the sale")
                await account.stop(swarm)
            with_journal = verify(swarm.session)
            shutil.rmtree(swarm.session.folder("gateway"))
            for verdict in (with_journal, verify(swarm.session)):
                assert (verdict.findings, verdict.counts["touches of watched stops"]) == ([], 1)

    asyncio.run(trade())
