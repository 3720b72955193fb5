"""Preflight check through ccxt: fetches an exchange's order rules and the account. Places no order."""

from __future__ import annotations

import os
import time
from collections.abc import Awaitable, Mapping, Sequence
from decimal import Decimal
from pathlib import Path
from typing import Any, Final, TypeVar

from core.exchanges.connectors.ccxt.exchange import CcxtVenue, ccxt_pro, new_exchange, said, use_clock
from core.exchanges.connectors.ccxt.messages import rules_of
from core.exchanges.connectors.ccxt.order_ids import may_be_ours, ways_of
from core.exchanges.connectors.clock_skew import ClockSkew
from core.exchanges.connectors.connector import ConnectorError
from core.exchanges.connectors.live_venue import VenueAddress, venue_address, venue_credentials
from core.exchanges.connectors.preflight import ORDERS_LISTED, Balance, BotOrder, ExchangeView, is_barred
from core.exchanges.connectors.settings import GatewaySettings
from core.market.live.ccxt_market import spot_market
from core.market.live.exchange_address import parse_address
from core.market.live.source import SourceError
from core.session.settings import ConfigError, Settings
from core.session.store import Session
from net.transport.loopback import host_port

QUOTE: Final = "USD"
"""The default quote currency, for a symbol that does not include one. The gateway's connector uses the same."""

Result = TypeVar("Result")


def ccxt_venue(address: VenueAddress) -> CcxtVenue:
    """Return the outside venue that the setting `venue_address` names, for the preflight check and for the gateway."""
    if address.host:
        return CcxtVenue(sandbox=False, address=parse_address(f"http://{host_port(address.host, address.port)}"))
    return CcxtVenue(address.exchange, address.sandbox)


class CcxtLook:
    """Queries an exchange through ccxt for the checks made before trading starts. Use it with `async with`."""

    verdict = "meets the exchange's rules"

    def __init__(self, settings: Settings, symbols: Sequence[str]) -> None:
        """Raises ConfigError if `settings` name no exchange."""
        address = venue_address(settings)
        if address is None:
            raise ConfigError("venue_address must name an exchange, such as okx:sandbox")
        self._venue = ccxt_venue(address)
        self._settings = settings
        self._symbols = tuple(symbols)
        self._markets: dict[str, dict[str, Any]] = {}
        self._exchange: Any = None

    async def __aenter__(self) -> CcxtLook:
        environment, session = dict(os.environ), Session(Path())
        self._exchange = new_exchange(
            self._venue, lambda: venue_credentials(self._settings, session, environment), GatewaySettings(Path())
        )
        return self

    async def __aexit__(self, *error: object) -> None:
        await self._exchange.close()

    async def view(self) -> ExchangeView:
        """Fetch the order rules, prices and account. Raises ConnectorError, for example for an unknown symbol."""
        return await self._checked(self._view())

    async def bot_orders(self, symbol: str) -> list[BotOrder]:
        """Fetch tradetui's open and latest orders in a symbol. Raises ConnectorError."""
        return await self._checked(self._bot_orders(symbol))

    async def _checked(self, request: Awaitable[Result]) -> Result:
        try:
            return await request
        except SourceError as error:
            raise ConnectorError(str(error)) from None
        except ccxt_pro().BaseError as error:
            raise ConnectorError(said(error)) from None
        except (KeyError, TypeError, ArithmeticError) as error:
            raise ConnectorError(f"{self._venue.exchange} sent an unreadable response: {error!r}") from error

    async def _prepare(self) -> ClockSkew:
        """Adopt the exchange's clock if it differs, and load the markets."""
        skew = await self._measure_clock()
        if skew.is_excessive:
            use_clock(self._exchange, lambda: time.time_ns() // 1_000_000 + round(skew.ms))
        await self._exchange.load_markets()
        self._markets = {name: spot_market(self._exchange, name, QUOTE) for name in self._symbols}
        return skew

    async def _bot_orders(self, symbol: str) -> list[BotOrder]:
        if not self._markets:
            await self._prepare()
        exchange = self._exchange
        ways = ways_of(self._venue.exchange)
        unified = self._markets[symbol]["symbol"]
        if self._venue.exchange == "binance":  # Its closed orders omit those that expired partly filled.
            latest = await exchange.fetch_orders(unified, None, ORDERS_LISTED)
        else:
            latest = await getattr(exchange, ways.ended)(unified)
        resting = await exchange.fetch_open_orders(unified)
        open_ids = {row["id"] for row in resting}
        return [
            BotOrder(
                name=row["clientOrderId"],
                placed_ms=int(row["timestamp"] or 0),
                filled=Decimal(row["filled"] or 0) * (1 if row["side"] == "buy" else -1),
                is_open=row["id"] in open_ids,
                is_certain=ways.id_form != "uuid",
            )
            for row in (*latest, *resting)
            if may_be_ours(ways, str(row["clientOrderId"]))
        ]

    async def _view(self) -> ExchangeView:
        exchange = self._exchange
        skew = await self._prepare()
        tickers = [await exchange.fetch_ticker(market["symbol"]) for market in self._markets.values()]
        balance = await exchange.fetch_balance()
        account = balance["info"] if exchange.id.startswith("binance") else {}
        places_stops = ways_of(self._venue.exchange).stops is not None
        return ExchangeView(
            skew,
            tuple(rules_of(name, market, places_stops=places_stops) for name, market in self._markets.items()),
            tuple(Decimal(ticker["last"] or 0) for ticker in tickers),
            (),
            "spot",
            True,
            _balances(balance),
            account_id=str(account.get("uid") or ""),
            barred=tuple(name for name, each in self._markets.items() if is_barred(each.get("info") or {}, account)),
            read_ms=round(time.time() * 1e3 + skew.ms),
        )

    async def _measure_clock(self) -> ClockSkew:
        if not self._exchange.has.get("fetchTime"):
            return ClockSkew()
        await self._exchange.fetch_time()  # the first request opens the connection
        before = time.time_ns() / 1e6
        theirs = float(await self._exchange.fetch_time())
        return ClockSkew.measured(theirs, sent_ms=before, received_ms=time.time_ns() / 1e6)

    async def test_order(self, symbol: str, side: str, quantity: Decimal, price: Decimal) -> str:
        """Return no objection, because ccxt has no test orders."""
        return ""

    async def key_refusal(self, view: ExchangeView) -> str:
        """Return no objection, because only a test order would show that a key may not trade."""
        return ""

    async def commission(self, symbol: str) -> str:
        rates: Mapping[str, Any] = self._markets[symbol]
        if self._exchange.has.get("fetchTradingFee"):
            try:
                rates = await self._exchange.fetch_trading_fee(rates["symbol"])
            except ccxt_pro().BaseError as error:
                raise ConnectorError(said(error)) from None
        maker, taker = (float(rates.get(side) or 0) for side in ("maker", "taker"))
        return f"{maker:.4%} as maker, {taker:.4%} as taker"


def _balances(told: Mapping[str, Any]) -> dict[str, Balance]:
    locked = {asset: Decimal(amount or 0) for asset, amount in told["used"].items()}
    return {
        asset: Balance(Decimal(total or 0) - locked.get(asset, Decimal(0)), locked.get(asset, Decimal(0)))
        for asset, total in told["total"].items()
    }
