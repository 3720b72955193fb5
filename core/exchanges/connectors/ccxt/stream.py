"""Receives the order updates of a ccxt exchange's stream, and works out which order each belongs to."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from typing import Any, Final, TypeVar

from core.exchanges.connectors.ccxt.dialects import Row
from core.exchanges.connectors.connector import ConnectorError, VenueUpdate
from core.market.live.responses import decimal_of
from core.model.orders import FINAL

STREAM_WAIT_S: Final = 1.0
"""How long the stream may take to report the end of an order, before the order is queried."""
ORDERS_KEPT: Final = 1_000
"""Number of orders that are remembered. Reconciliation finds what is missed about an older order."""

_Value = TypeVar("_Value")


def deliver_orders(exchange: Any, on_order: Callable[[Row], None]) -> None:
    """Call `on_order` with each order as soon as ccxt has parsed it from the stream.

    The results of `watch_orders` are not enough. An update that arrives between two calls, for example while ccxt
    renews its token, is returned only with the next update, which may be hours away.
    """
    from ccxt.async_support.base.ws.cache import ArrayCacheBySymbolById

    class DeliveringCache(ArrayCacheBySymbolById):  # type: ignore[misc]
        delivers = True

        def append(self, order: Row) -> None:
            # ccxt adds up the commissions of a cached Binance order, and fails if their asset is not loaded. It also
            # fills the gaps in a Kraken update from the cached `info`, whose filled quantity may be outdated.
            super().append({**order, "fee": None, "fees": None, "info": {}})
            on_order(order)

    exchange.orders = DeliveringCache(ORDERS_KEPT)
    exchange.triggerOrders = ArrayCacheBySymbolById(ORDERS_KEPT)  # ccxt creates both caches or neither


def is_delivering(exchange: Any) -> bool:
    """Return whether `deliver_orders` is still in effect. A later version of ccxt might replace the cache."""
    return getattr(exchange.orders, "delivers", False)


async def wait_until_subscribed(exchange: Any, watchers: Sequence[asyncio.Task[None]]) -> None:
    """Wait until the order streams are subscribed, so that no later update is missed."""

    def waits() -> int:
        names = [str(name).lower() for client in exchange.clients.values() for name in client.futures]
        return sum("order" in name for name in names)

    while waits() < len(watchers):
        if any(watcher.done() for watcher in watchers):
            raise ConnectorError("the order stream failed to start; check that the API keys may read orders")
        await asyncio.sleep(0.005)


@dataclass(slots=True)
class _Streamed:
    """What the stream has shown of one order."""

    lots: int = 0
    """The largest filled quantity."""
    fills: dict[str, Row] = field(default_factory=dict)
    has_listed_trades: bool = False
    """Whether a query has returned trades. The stream's may be split or timed differently, so they are not added."""
    end: VenueUpdate | None = None
    """The final state, with all of the order's trades."""
    has_ended: asyncio.Event = field(default_factory=asyncio.Event)


class SeenOrders:
    """What the earlier messages of one connection showed about the latest orders."""

    def __init__(self) -> None:
        self._identities: dict[str, tuple[str, str]] = {}
        """The client order id and the symbol, by the exchange's order id."""
        self._streamed: dict[str, _Streamed] = {}

    def note(self, order: Row, name: str) -> None:
        _remember(self._identities, str(order["id"]), (name, order["symbol"]))

    def identify(self, order: Row, name: str) -> tuple[str, str]:
        """Return an update's client order id and symbol, or empty text. Kraken repeats neither in later updates."""
        known_name, known_symbol = self._identities.get(str(order["id"]), ("", ""))
        symbol = order.get("symbol") or known_symbol
        if symbol != known_symbol:
            return name, symbol  # an order id may be unique only within its symbol
        return name or known_name, symbol

    def streamed(self, name: str) -> _Streamed:
        if name not in self._streamed:
            _remember(self._streamed, name, _Streamed())
        return self._streamed[name]

    def collect_fills(self, order: Row, name: str) -> list[Row]:
        """Add the fill in a stream update. Return all of the order's fills if it has ended and none is missing."""
        streamed = self.streamed(name)
        if fill := order.get("fill"):
            streamed.fills[fill["id"]] = {**fill, "symbol": order["symbol"]}
        fills = list(streamed.fills.values())
        is_complete = sum(decimal_of(each["amount"]) for each in fills) == decimal_of(order.get("filled") or 0)
        has_ended = order["status"] in ("closed", "canceled", "expired")
        return fills if has_ended and is_complete and not streamed.has_listed_trades else []

    def note_streamed(self, update: VenueUpdate) -> None:
        streamed = self.streamed(update.client_order_id)
        streamed.lots = max(streamed.lots, update.cumulative_quantity)
        if update.state in FINAL:
            streamed.has_ended.set()
            if sum(each.quantity_lots for each in update.trades) == streamed.lots:
                streamed.end = update

    async def end(self, name: str) -> VenueUpdate | None:
        """Wait briefly for the stream to report an order's end, and return that if it has all of the trades."""
        streamed = self.streamed(name)
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(STREAM_WAIT_S):
                await streamed.has_ended.wait()
        return streamed.end


def _remember(latest: dict[str, _Value], key: str, value: _Value) -> None:
    latest.pop(key, None)
    latest[key] = value
    if len(latest) > ORDERS_KEPT:
        del latest[next(iter(latest))]
