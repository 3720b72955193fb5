"""Whole swarms in virtual time at a stand-in of `ccxt_offline`, which also supplies their prices.

Orders, queries and the order stream go through the real ccxt, in the exchange's own form. Market data is served in
ccxt's unified form instead, but its requests wait in the throttle too.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import time
from collections.abc import AsyncIterator, Sequence
from decimal import Decimal
from functools import partial
from pathlib import Path
from typing import Any
from unittest import mock

import ccxt.pro
import pytest

from core.commands.swarm.starting import start_bot
from core.exchanges.connectors.ccxt import connector as connector_module
from core.exchanges.connectors.ccxt.exchange import read_markets
from core.observe.recorder.notify.sender import Alerter
from core.session.process.module_command import KEY_VARIABLE, PASSPHRASE_VARIABLE, SECRET_VARIABLE
from core.strategy.trial.check import TrialResult
from tests.support.gateway.ccxt_forms.form import Order
from tests.support.gateway.ccxt_offline import ACCOUNT_OPTIONS, KEYS, Offline, _market, offline, request
from tests.support.virtual.account import VirtualAccount, trial_results

CASH = 10_000
FEE = "0.004"
MINUTE_MS = 60_000
ROUND_TRIP_S = 0.1
QUIET_MS = 40_000
"""The first pair trades only after this much of each minute, and its bar is not streamed before."""
EARLIER_S = 1_500_000_000
"""Trades with text for an id can be numbered only until 2054, so the virtual machine's date is set back."""


def close_of(minute: int) -> float:
    return 100 + minute % 3 / 10


def _now_ms() -> int:
    return time.time_ns() // 1_000_000


def _price() -> float:
    return close_of(_now_ms() // MINUTE_MS)


def _bar(minute: int) -> list[float]:
    return [minute * MINUTE_MS, *[close_of(minute)] * 4, 1_000.0]


def _book() -> dict[str, Any]:
    return {"bids": [[round(_price() - 0.01, 2), 1_000.0]], "asks": [[_price(), 1_000.0]]}


def _serve_market(kind: type, exchange: Offline, bases: Sequence[str], patch: pytest.MonkeyPatch) -> None:
    subscribed: set[tuple[Any, str]] = set()

    async def load_markets(client: Any, *arguments: object) -> Any:
        if not client.markets:
            fees = {"maker": float(FEE), "taker": float(FEE)}
            markets = [_market(client, exchange.form.market_id(base), base) | fees for base in bases]
            client.set_markets(markets)
            client.options |= ACCOUNT_OPTIONS | {"marketsByAltname": {each["id"]: each for each in markets}}
        return client.markets

    async def fetch_ticker(client: Any, symbol: str) -> dict[str, str]:
        await client.throttler(1)
        return {"last": str(_price())}

    async def fetch_order_book(client: Any, *arguments: object) -> dict[str, Any]:
        await client.throttler(1)
        return _book()

    async def fetch_trading_fee(client: Any, symbol: str) -> dict[str, str]:
        return {"maker": FEE, "taker": FEE}

    def bars_since(symbol: str, since_ms: int) -> list[list[float]]:
        quiet_ms = QUIET_MS if symbol.startswith(bases[0]) else 0
        return list(map(_bar, range(-(-since_ms // MINUTE_MS), (_now_ms() - quiet_ms) // MINUTE_MS + 1)))

    async def fetch_ohlcv(client: Any, symbol: str, step: str, since_ms: int, limit: int) -> list[list[float]]:
        await client.throttler(1)
        return bars_since(symbol, since_ms)[:limit]

    async def next_second() -> None:
        await asyncio.sleep(1.02 - time.time() % 1)

    async def watch_ohlcv(client: Any, symbol: str, step: str) -> list[list[float]]:
        if client.id == "kraken" and (client, symbol) not in subscribed:  # It begins with its recent bars.
            subscribed.add((client, symbol))
            return bars_since(symbol, _now_ms() - 10 * MINUTE_MS)
        await next_second()
        while symbol.startswith(bases[0]) and _now_ms() % MINUTE_MS < QUIET_MS:
            await next_second()
        return [_bar(_now_ms() // MINUTE_MS)]

    async def watch_order_book(client: Any, symbol: str) -> dict[str, Any]:
        await next_second()
        return _book()

    requests = (load_markets, fetch_ticker, fetch_order_book, fetch_trading_fee, fetch_ohlcv)
    for method in (*requests, watch_ohlcv, watch_order_book):
        patch.setattr(kind, method.__name__, method)


def _serve_account(kind: type, exchange: Offline, patch: pytest.MonkeyPatch) -> None:
    def match(order: Order) -> None:
        book = _book()
        price = Decimal(str(book["asks" if order.side == "buy" else "bids"][0][0]))
        is_marketable = price <= order.price if order.side == "buy" else price >= order.price
        if order.is_stop:
            return
        if is_marketable:
            charges_coin = order.side == "buy" and exchange.form.fee_assets[0] == "BTC"
            exchange.fill(order, str(order.quantity), order.base if charges_coin else "USDT", price=price)
        else:
            exchange.set_status(order, exchange.form.ends[0])

    async def fetch(client: Any, *arguments: Any) -> Any:
        await asyncio.sleep(ROUND_TRIP_S / 2)
        response = await exchange.fetch(*arguments)
        if min(exchange.free(asset) for asset in exchange.totals) < 0:
            raise SystemExit(f"an order was not covered: {exchange.totals}")  # the connector would catch an Exception
        await asyncio.sleep(ROUND_TRIP_S / 2)
        if exchange.unsent:
            asyncio.get_running_loop().call_later(0.01, exchange.push)
        return response

    exchange.on_order = match
    exchange.now_ms = _now_ms
    exchange.fee_rate = Decimal(FEE)
    patch.setattr(kind, "fetch", fetch)


@contextlib.asynccontextmanager
async def ccxt_account(
    name: str, bases: Sequence[str], folder: Path, **flags: object
) -> AsyncIterator[tuple[VirtualAccount, Offline, list[str]]]:
    """Yield an account at the exchange `name` that holds only cash, its stand-in, and the texts of its alerts."""
    kind = getattr(ccxt.pro, name)
    alerts: list[str] = []
    settings = {
        "market": f"{name}:{','.join(f'{base}/USDT' for base in bases)}",
        "step": "1m",
        "gateway_protocol": "ccxt",
        "venue_address": name,
        "capital": CASH,
        "on_alert": "true",
    }
    variables = {KEY_VARIABLE: KEYS.api_key, SECRET_VARIABLE: KEYS.secret, PASSPHRASE_VARIABLE: KEYS.passphrase}
    with (
        offline(name, request()) as (exchange, _),
        pytest.MonkeyPatch.context() as patch,
        trial_results(itertools.repeat(TrialResult())),
    ):
        exchange.totals = {"USDT": Decimal(CASH)} | dict.fromkeys(bases, Decimal(0))
        _serve_market(kind, exchange, bases, patch)
        _serve_account(kind, exchange, patch)
        for variable, value in (variables | {"TRADETUI_HOME": str(folder / "home")}).items():
            patch.setenv(variable, value)
        patch.setattr(connector_module, "read_markets", read_markets)
        patch.setattr(Alerter, "sends", True)
        patch.setattr(Alerter, "tell", lambda _, found: alerts.extend(each.text for each in found))
        patch.setattr("tests.support.virtual.account.start_bot", partial(_start_live, name))
        account = VirtualAccount(folder, None, settings | flags)
        account.machine.suspend(-EARLIER_S)
        try:
            yield account, exchange, alerts
        finally:
            await account.close()


def _start_live(name: str, *arguments: Any, **named: Any) -> Any:
    """Start as a person does who adds --live and types the exchange's name."""
    with mock.patch("sys.stdin"), mock.patch("builtins.input", return_value=name):
        return start_bot(*arguments, **named | {"live": True})
