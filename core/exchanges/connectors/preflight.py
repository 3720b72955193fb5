"""Preflight check of an exchange: fetches its order rules, the account, and the result of a test order.

`tradetui doctor --venue` shows the results, and a new session takes its balances and lot sizes from them. No order is
placed.
"""

from __future__ import annotations

import math
import os
import time
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from decimal import Decimal
from pathlib import Path
from typing import Any, Final

from core.exchanges.connectors.binance.client import BinanceClient, error_text, result_of
from core.exchanges.connectors.binance.commission_rates import CommissionRates
from core.exchanges.connectors.binance.connection import BinanceWire
from core.exchanges.connectors.clock_skew import ClockSkew
from core.exchanges.connectors.connector import ConnectorError, reading
from core.exchanges.connectors.live_venue import venue_address, venue_credentials
from core.exchanges.connectors.settings import GatewaySettings
from core.exchanges.protocols.api_path import PATH
from core.market.live.responses import decimal_of, symbol_rules_of
from core.model.market.symbol_rules import TRADING, SymbolRules
from core.model.market.symbols import plain_symbol
from core.model.orders import PREFIX, STOP_PREFIX
from core.model.text.formats import format_amount
from core.session.settings import ConfigError, Settings
from core.session.store import Session

TEST_ID: Final = "tt-test"
_NOT_AUTHORISED: Final = (-1002, -2015)
ORDERS_LISTED: Final = 1_000
"""The most orders that Binance lists in one response."""
LOTS_ENOUGH: Final = 10_000_000
"""A lot size is small enough if the account can buy this many lots. Much smaller lots would overflow 64-bit cash."""
MARGIN_REMEDY: Final = 'trade the whole account on margin with existing_holdings = "trade" and capital = "all"'


@dataclass(frozen=True, slots=True)
class Balance:
    free: Decimal
    locked: Decimal

    @property
    def total(self) -> Decimal:
        return self.free + self.locked


@dataclass(frozen=True, slots=True)
class Holding:
    """An amount with which a session starts, and the price at which it is booked."""

    amount: Decimal
    price: Decimal


@dataclass(frozen=True, slots=True)
class BotOrder:
    """An order of the account that has a client order id of tradetui."""

    name: str
    placed_ms: int
    filled: Decimal
    """The quantity bought; negative for a sale."""
    is_open: bool
    is_certain: bool = True
    """False if the exchange requires a form of id that another program may use as well."""


@dataclass(frozen=True, slots=True)
class ExchangeView:
    """What an exchange reported about itself and the account."""

    clock_skew: ClockSkew
    symbols: tuple[SymbolRules, ...]
    prices: tuple[Decimal, ...]
    """The recent price of each symbol; 0 if the exchange does not report it."""
    limits: tuple[str, ...]
    kind: str
    """`spot` or `margin`."""
    can_trade: bool
    balances: Mapping[str, Balance]
    account_id: str = ""
    """The exchange's own id of the account, which all its API keys share; empty if the exchange gives none."""
    barred: tuple[str, ...] = ()
    """The symbols for which the account is known to lack a permission."""
    key_refusal: str = ""
    """The exchange's error if it refused a test order because of the API key."""
    read_ms: int = 0
    """The exchange's time at which `balances` arrived."""

    def holding(self, asset: str) -> Decimal:
        """Return the account's balance of an asset, including the amount locked by open orders."""
        return self.balances[asset].total if asset in self.balances else Decimal(0)


class ExchangeLook:
    """Checks an exchange and account before trading, over Binance's WebSocket API. Use it with `async with`."""

    verdict = "would pass"
    """The text shown for an order that passes both the symbol's order rules and `test_order`."""

    def __init__(self, settings: Settings, symbols: Sequence[str]) -> None:
        """Raises ConfigError if `settings` name no outside venue, or its address is invalid."""
        address = venue_address(settings)
        if address is None:
            raise ConfigError("venue_address must be a Binance Spot API address, such as ws://127.0.0.1:9000")
        environment, session = dict(os.environ), Session(Path())
        self._symbols = tuple(map(plain_symbol, symbols))
        self._client = BinanceClient(
            lambda: (address.host, address.port),
            lambda: venue_credentials(settings, session, environment),
            GatewaySettings(Path(), recv_window_ms=5_000),
            self,
            path=address.path or PATH,
            tls=address.tls,
        )

    async def __aenter__(self) -> ExchangeLook:
        await self._client.connect()
        return self

    async def __aexit__(self, *error: object) -> None:
        await self._client.close()

    async def greet(self, wire: BinanceWire) -> None:
        """Do nothing: the check needs no requests on connecting."""

    def told(self, event: Mapping[str, Any]) -> None:
        """Do nothing: the check subscribes to no events."""

    def drained(self) -> None:
        """Do nothing: the check has nothing to commit."""

    def lost(self, reason: str) -> None:
        """Do nothing: the next request reports the lost connection."""

    async def view(self) -> ExchangeView:
        """Fetch the order rules, prices and account. Raises ConnectorError, for example for an unknown symbol."""
        rows = await self._symbol_rows(self._symbols)
        with reading("exchangeInfo"):
            rules = [symbol_rules_of(row) for row in rows]
        account = await self._client.ask("account.status", {"omitZeroBalances": True})
        read_ms = round(time.time() * 1e3 + self._client.clock_skew.ms)
        prices = [await self._price(symbol) for symbol in self._symbols]
        info = await self._client.ask("exchangeInfo", {"symbol": self._symbols[0]}, is_signed=False)
        with reading("account.status"):
            balances = {
                row["asset"]: Balance(Decimal(row["free"]), Decimal(row["locked"])) for row in account["balances"]
            }
            return ExchangeView(
                self._client.clock_skew,
                tuple(rules),
                tuple(prices),
                tuple(map(_limit_text, info.get("rateLimits", ()))),
                "spot" if account.get("accountType", "SPOT") == "SPOT" else "margin",
                bool(account.get("canTrade", True)),
                balances,
                account_id=str(account.get("uid") or ""),
                barred=tuple(row["symbol"] for row in rows if is_barred(row, account)),
                read_ms=read_ms,
            )

    async def _symbol_rows(self, symbols: Sequence[str]) -> list[Mapping[str, Any]]:
        """Fetch the order rules in one request, which uses as much of the rate limit as a request for one symbol."""
        reply = await self._client.reply("exchangeInfo", {"symbols": list(symbols)}, is_signed=False)
        if reply.get("status") != 200:
            if half := len(symbols) // 2:  # The exchange does not say which symbol it rejects.
                return await self._symbol_rows(symbols[:half]) + await self._symbol_rows(symbols[half:])
            raise ConnectorError(f"the venue reports that it does not trade {symbols[0]} ({error_text(reply)})")
        with reading("exchangeInfo"):
            rows = {row["symbol"]: row for row in reply["result"]["symbols"]}
            return [rows[symbol] for symbol in symbols]

    async def _price(self, symbol: str) -> Decimal:
        reply = await self._client.reply("avgPrice", {"symbol": symbol}, is_signed=False)
        with reading("avgPrice"):
            return decimal_of(reply["result"]["price"]) if reply.get("status") == 200 else Decimal(0)

    async def bot_orders(self, symbol: str) -> list[BotOrder]:
        """Fetch tradetui's open and latest orders in a symbol. Raises ConnectorError."""
        params = {"symbol": plain_symbol(symbol)}
        latest = await self._client.ask("allOrders", {**params, "limit": ORDERS_LISTED})
        resting = await self._client.ask("openOrders.status", params)
        with reading("allOrders"):
            return [
                BotOrder(
                    name=row["clientOrderId"],
                    placed_ms=int(row["time"]),
                    filled=decimal_of(row["executedQty"]) * (1 if row["side"] == "BUY" else -1),
                    is_open=row["status"] in ("NEW", "PARTIALLY_FILLED"),
                )
                for row in (*latest, *resting)
                if row["clientOrderId"].startswith((PREFIX, STOP_PREFIX))
            ]

    async def test_order(self, symbol: str, side: str, quantity: Decimal, price: Decimal) -> str:
        """Have the exchange validate an order without placing it. Return its objection; empty if there is none."""
        reply = await self._test(symbol, side, quantity=quantity, price=price)
        return "" if reply.get("status") == 200 else error_text(reply)

    async def key_refusal(self, view: ExchangeView) -> str:
        """Test one order, and return the exchange's error if the key may only read. Other objections are ignored."""
        for rules, price in zip(view.symbols, view.prices, strict=True):
            limit = rules.nearest_price(1, price)
            if limit and rules.status == TRADING and rules.symbol not in view.barred:
                reply = await self._test(rules.symbol, "BUY", quantity=smallest_quantity(rules, limit), price=limit)
                with reading("order.test"):
                    return error_text(reply) if reply.get("error", {}).get("code") in _NOT_AUTHORISED else ""
        return ""

    async def _test(self, symbol: str, side: str, *, quantity: Decimal, price: Decimal) -> Mapping[str, Any]:
        params = {
            "symbol": symbol,
            "side": side,
            "type": "LIMIT",
            "timeInForce": "IOC",
            "quantity": f"{quantity.normalize():f}",
            "price": f"{price.normalize():f}",
            "newClientOrderId": TEST_ID,
        }
        return await self._client.reply("order.test", params)

    async def commission(self, symbol: str) -> str:
        rates = result_of("account.commission", await self._client.reply("account.commission", {"symbol": symbol}))
        with reading("account.commission"):
            found = CommissionRates.of(rates)
        maker, taker = (float(found.rate(1, is_maker)) for is_maker in (True, False))
        return f"{maker:.4%} as maker, {taker:.4%} as taker{f', paid in {found.asset}' if found.asset else ''}"


def is_barred(symbol: Mapping[str, Any], account: Mapping[str, Any]) -> bool:
    """Return whether a Binance account lacks a permission for a symbol, given as its entry in `exchangeInfo`.

    The account needs one permission of each of the symbol's sets. A test order does not check this.
    """
    held = set(account.get("permissions") or ())
    return bool(held) and any(each and held.isdisjoint(each) for each in symbol.get("permissionSets") or ())


def smallest_quantity(rules: SymbolRules, price: Decimal) -> Decimal:
    """Return the smallest quantity that meets the symbol's minimum quantity and value at a positive `price`."""
    step = rules.quantity.step or Decimal(1)
    least = max(rules.quantity.least, rules.notional.least / price, step)
    return math.ceil(least / step) * step


def clock_trouble(view: ExchangeView) -> str:
    """Return a message if the clock skew would make the exchange refuse orders; otherwise an empty string."""
    if not view.clock_skew.is_excessive:
        return ""
    return (
        f"the venue's clock is {view.clock_skew.ms:.0f} ms off this machine's clock; synchronise this machine's clock"
    )


def settings_from(view: ExchangeView, settings: Settings) -> Settings:
    """Return `settings` with the account's balances as the starting portfolio, and lot sizes valid at the exchange.

    What `existing_holdings` and `capital` keep aside is left out. Raises ConfigError if nothing is left to trade with,
    or the account has less cash than `capital`.
    """
    return starting_settings(view, settings, cash=usable_cash(view, settings), holdings=usable_holdings(view, settings))


def usable_holdings(view: ExchangeView, settings: Settings) -> dict[str, Holding]:
    """Return the account's holdings at current prices, by symbol; none if they are kept aside."""
    if settings.existing_holdings == "keep":
        return {}
    holdings = {}
    for rules, price in zip(view.symbols, view.prices, strict=True):
        amount = view.holding(rules.base)
        if price and amount and amount >= rules.quantity.step:
            holdings[rules.symbol] = Holding(amount, price)
    return holdings


def usable_cash(view: ExchangeView, settings: Settings) -> Decimal:
    """Return `capital`, or else the account's cash. Raises ConfigError if the account has less than `capital`."""
    quote = view.symbols[0].quote
    cash = view.holding(quote)
    if settings.capital > float(cash):
        raise ConfigError(
            f"capital = {format_amount(settings.capital)}, but the account holds only {format_amount(cash)} {quote}; "
            "lower it, or fund the account"
        )
    return Decimal(str(settings.capital)) or cash


def starting_settings(
    view: ExchangeView, settings: Settings, *, cash: Decimal, holdings: Mapping[str, Holding]
) -> Settings:
    """Return `settings` with this starting portfolio, and valid lot sizes.

    Raises ConfigError if the portfolio is empty, or the session could not hold the account's short positions.
    """
    quote = view.symbols[0].quote
    keeps = settings.existing_holdings == "keep"
    held = holdings_text(holdings)
    if not cash and not held and keeps:
        raise ConfigError(
            f"the account holds no {quote}, and the swarm sells only what it has bought; fund the account first, or "
            'set existing_holdings = "trade"'
        )
    if not cash and not held:
        raise ConfigError(
            f"the account holds no {quote} and none of the traded instruments, so it cannot trade; fund the account "
            "first"
        )
    # On margin, a short sale would sell kept holdings, and a purchase on credit would spend kept cash.
    account = "spot" if keeps or settings.capital else view.kind
    if account == "spot" and (short := [each.base for each in view.symbols if view.holding(each.base) < 0]):
        raise ConfigError(
            f"the account is short of {', '.join(short)}, which this session would buy back at once; close that "
            f"position first, or {MARGIN_REMEDY}"
        )
    worth = cash + sum(each.amount * each.price for each in holdings.values())
    priced = zip(view.symbols, view.prices, strict=True)
    steps = {rules.symbol: _order_step(rules.quantity.step, price, worth) for rules, price in priced}
    lots = ",".join(f"{symbol}={step.normalize():f}" for symbol, step in steps.items() if step)
    changes = {
        "account": account,
        # Only what is invested beyond `capital` may be owed. Otherwise the cash must be positive, however little.
        "starting_cash": float(cash) if settings.capital and held else max(float(cash), 1e-8),
        "starting_holdings": held,
        "lot_sizes": settings.lot_sizes or lots,
    }
    return settings.model_copy(update=changes)


def holdings_text(holdings: Mapping[str, Holding]) -> str:
    """Return the setting `starting_holdings` for these holdings."""
    return ",".join(f"{name}={each.amount.normalize():f}@{each.price.normalize():f}" for name, each in holdings.items())


def _order_step(step: Decimal, price: Decimal, worth: Decimal) -> Decimal:
    """Choose a lot size: the exchange's `step` times a power of ten.

    The result is the largest such size of which the account's `worth` buys `LOTS_ENOUGH` lots, and at least `step`.
    """
    while step and price and step * 10 * price * LOTS_ENOUGH <= worth:
        step *= 10
    return step


def _limit_text(row: Mapping[str, Any]) -> str:
    count, interval = int(row["intervalNum"]), str(row["interval"]).lower()
    what = str(row["rateLimitType"]).lower().replace("_", " ")
    return f"{row['limit']:,} {what} in {f'{count} {interval}s' if count > 1 else f'a {interval}'}"
