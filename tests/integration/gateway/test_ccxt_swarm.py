"""Whole swarms with default settings at the exchanges of ccxt, whose throttle is on. Nothing is dialled."""

from __future__ import annotations

import asyncio
import time
from dataclasses import replace
from datetime import datetime
from decimal import Decimal
from pathlib import Path
from unittest import mock
from urllib.parse import parse_qsl

import numpy as np
import pytest

pytest.importorskip("ccxt.pro", reason="ccxt is not installed here")

import ccxt.pro

from core.commands.backtest.engine import Backtester
from core.commands.backtest.outcome import FillRule
from core.exchanges.connectors.ccxt.order_ids import WAYS
from core.orders.gateway.doubts import SETTLE_MS
from core.orders.takeover.books import read_books
from core.session.settings import load_settings
from tests.support.gateway.ccxt_account import CASH, FEE, ccxt_account, close_of
from tests.support.gateway.ccxt_offline import Offline
from tests.support.market.backtests import orders_of
from tests.support.tiers import sized
from tests.support.waiting import until

pytestmark = [pytest.mark.slow, pytest.mark.virtual]

NAMES = [name for name in WAYS if name != "binance" and hasattr(ccxt.pro, name)]
"""The prices of Binance do not come through ccxt. `tests/integration/venue/test_ccxt_rehearsal.py` covers it."""
BASES = ("ADA", "BTC", "DOT", "ETH", "LTC", "SOL", "UNI", "XLM")
STRATEGY = """\
import numpy as np
from tradetui import Strategy, Targets


class Mine(Strategy):
    history = 2

    def signals(self, market):
        minute = market.times[-1].astype("datetime64[m]").astype(int)
        turns = (np.arange(len(market)) + minute) % 2
        return {}
"""
ROTATION = "Targets(turns, sizes=2 / len(market), rebalance=False, stop_loss=0.05)"
HOLD = "Targets(np.ones(len(market)), sizes=0.4, rebalance=False, stop_loss=0.05)"


def write_strategy(folder: Path, returns: str) -> str:
    (folder / "mine.py").write_text(STRATEGY.format(returns), encoding="utf-8")
    return str(folder / "mine.py")


def backtest(folder: Path, strategy: str, bases: tuple[str, ...], minutes: range) -> list[dict[str, float]]:
    """Return the holdings after the orders of each of `minutes`, which follow the close before it."""
    lines = ["open_time,symbol,open,high,low,close,volume"]
    for minute in range(minutes.start - 30, minutes.stop):
        prices = ",".join([f"{close_of(minute):.2f}"] * 4)
        lines += [f"{np.datetime64(minute, 'm')}:00,{base},{prices},1000" for base in bases]
    (folder / "bars.csv").write_text("\n".join(lines) + "\n", encoding="utf-8")
    terms = {"starting_cash": CASH, "lot_sizes": 0.00001, "venue_fee_bps": float(FEE) * 1e4}
    backtester = Backtester(load_settings(data=folder / "bars.csv", strategy=strategy, **terms), FillRule("next-open"))
    outcome = backtester.run(backtester.period(f"{np.datetime64(minutes.start, 'm')}:00", ""))
    held = dict.fromkeys(bases, 0.0)
    by_time = {}
    for when, symbol, side, quantity in orders_of(outcome, "market_time", "instrument", "side", "filled_quantity"):
        held[symbol] += quantity if side == "buy" else -quantity
        by_time[when] = dict(held)
    return list(by_time.values())[: len(minutes)]


def resting(exchange: Offline) -> list[str]:
    return sorted(order.base for order in exchange.orders if order.is_open)


@pytest.mark.events_max(90_000, "the throttle of ccxt polls every millisecond")
@pytest.mark.parametrize("name", NAMES)
@pytest.mark.ci_cases("kraken")
def test_a_fully_invested_rotation_with_a_quiet_pair_holds_what_its_backtest_holds(tmp_path: Path, name: str) -> None:
    bases = BASES[: sized(4, full=8)]
    strategy = write_strategy(tmp_path, ROTATION)
    holdings: dict[int, dict[str, float]] = {}

    async def trade() -> int:
        async with ccxt_account(name, bases, tmp_path, strategy=strategy) as (account, exchange, alerts):
            swarm = await account.start()
            await asyncio.sleep(2)  # A leap would break the streams that are still starting.
            for _ in range(sized(2, full=3)):
                swarm.skip_to_close(before_s=3)
                await asyncio.sleep(sized(8, full=58) + -time.time() % 60)
                held = {base: float(exchange.totals[base]) for base in bases}
                holdings[int(time.time() // 60)] = held
                protected = [base for base in bases if held[base] > 1] if WAYS[name].stops else []
                assert resting(exchange) == protected, swarm.events()
            assert alerts == [], swarm.events()
            return exchange.fills[0].ms // 60_000

    first_minute = asyncio.run(trade())  # A bar may close during the start, and its fees count too.
    expected = backtest(tmp_path, strategy, bases, range(first_minute, max(holdings) + 1))[-len(holdings) :]
    assert list(holdings.values()) == [pytest.approx(each, rel=0.02, abs=0.001) for each in expected]


@pytest.mark.events_max(60_000, "the swarm starts twice")
@pytest.mark.parametrize("how", ["resumed", "taken over"])
@pytest.mark.parametrize("name", ["kraken", "bitvavo"])
@pytest.mark.ci_cases("kraken-resumed")
def test_a_stop_sells_while_the_swarm_is_down_and_the_next_start_books_it_once(
    tmp_path: Path, name: str, how: str
) -> None:
    bases = BASES[:2]
    strategy = write_strategy(tmp_path, HOLD)

    async def trade() -> None:
        async with ccxt_account(name, bases, tmp_path, strategy=strategy) as (account, exchange, alerts):
            swarm = await account.start()
            swarm.skip_to_close(before_s=3)
            await until(lambda: resting(exchange) == list(bases), what=lambda: f"two stops, after {swarm.events()}")
            await account.crash(swarm)
            fired, spared = (order for order in exchange.orders if order.is_open)
            exchange.fill(fired, str(fired.quantity), price=Decimal(95))
            exchange.unsent.clear()
            orders = len(exchange.orders)

            swarm = await account.repeat(**({} if how == "resumed" else {"order_lifetime_s": 9}))
            await account.trade_bars(swarm)
            await asyncio.sleep(6)
            assert (len(exchange.orders), resting(exchange)) == (orders, [spared.base])
            assert alerts == ["the stop loss of ADA/USDT has fired"]
            await account.stop(swarm)
            books = read_books(swarm.session)
            assert books.cash == exchange.totals["USDT"]
            assert {name: each.amount for name, each in books.positions().items()} == {
                "ADAUSDT": 0,
                "BTCUSDT": spared.quantity,
            }
            assert not [each for each in swarm.events() if "transfer" in each or "foreign" in each]

    asyncio.run(trade())


@pytest.mark.events_max(60_000, "the request expires after 25 s")
@pytest.mark.parametrize("name", ["kraken", "bitvavo"])
@pytest.mark.ci_cases("kraken")
def test_a_lost_stop_order_is_placed_again_once_its_request_has_expired(tmp_path: Path, name: str) -> None:
    strategy = write_strategy(tmp_path, HOLD)
    expiries_s: list[float] = []

    async def trade() -> None:
        async with ccxt_account(name, ("BTC",), tmp_path, strategy=strategy) as (account, exchange, _):
            exchange.totals["BTC"] = Decimal(50)  # The exchange would accept a second stop order for these coins.
            fetch = exchange.fetch

            async def lose_first_stop(url: str, method: str, headers: dict[str, str], body: str | None) -> object:
                if expiries_s or exchange.form.stop_type[1] not in (body or ""):
                    return await fetch(url, method, headers, body)
                if name == "kraken":
                    expiries_s.append(datetime.fromisoformat(dict(parse_qsl(body))["deadline"]).timestamp())
                else:
                    expiries_s.append(
                        sum(int(headers[f"BITVAVO-ACCESS-{key}"]) for key in ("TIMESTAMP", "WINDOW")) / 1e3
                    )
                raise ccxt.RequestTimeout(name)

            with mock.patch.object(exchange, "fetch", lose_first_stop):
                swarm = await account.start()
                swarm.skip_to_close(before_s=3)
                await until(lambda: resting(exchange) == ["BTC"], 45, what=lambda: f"a stop, after {swarm.events()}")
            assert time.time() > expiries_s[0] + SETTLE_MS / 1e3
            bought, stop = exchange.orders
            assert stop.quantity == pytest.approx(bought.quantity, rel=Decimal("0.01"))

    asyncio.run(trade())


@pytest.mark.full
def test_a_session_whose_stops_were_watched_at_kraken_places_them_when_it_is_resumed(tmp_path: Path) -> None:
    bases = BASES[:2]
    strategy = write_strategy(tmp_path, HOLD)

    async def trade() -> None:
        async with ccxt_account("kraken", bases, tmp_path, strategy=strategy) as (account, exchange, alerts):
            with mock.patch.dict(WAYS, kraken=replace(WAYS["kraken"], stops=None)):  # as in release 1.0
                swarm = await account.start()
                await account.trade_bars(swarm)
                await account.stop(swarm)
            assert (len(exchange.fills), resting(exchange)) == (2, [])
            swarm = await account.repeat()
            await until(lambda: resting(exchange) == list(bases), what=lambda: f"two stops, after {swarm.events()}")
            await account.trade_bars(swarm)
            assert (len(exchange.orders), alerts) == (4, [])

    asyncio.run(trade())
