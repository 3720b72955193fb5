"""Receives the order updates of a ccxt exchange's stream, and works out which order each belongs to."""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from typing import Any, Final, TypeVar

from core.exchanges.connectors.ccxt.dialects import Row
from core.exchanges.connectors.connector import ConnectorError, VenueUpdate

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


class SeenOrders:
    """What the earlier messages of one connection showed about the latest orders."""

    def __init__(self) -> None:
        self._identities: dict[str, tuple[str, str]] = {}
        """The client order id and the symbol, by the exchange's order id."""
        self._streamed_lots: dict[str, int] = {}

    def note(self, order: Row, name: str) -> None:
        _remember(self._identities, str(order["id"]), (name, order["symbol"]))

    def identify(self, order: Row, name: str) -> tuple[str, str]:
        """Return an update's client order id and symbol, or empty text. Kraken repeats neither in later updates."""
        known_name, known_symbol = self._identities.get(str(order["id"]), ("", ""))
        symbol = order.get("symbol") or known_symbol
        if symbol != known_symbol:
            return name, symbol  # an order id may be unique only within its symbol
        return name or known_name, symbol

    def note_streamed(self, update: VenueUpdate) -> None:
        if update.cumulative_quantity > self.streamed_lots(update.client_order_id):
            _remember(self._streamed_lots, update.client_order_id, update.cumulative_quantity)

    def streamed_lots(self, name: str) -> int:
        """Return the largest filled quantity that the stream has reported for an order."""
        return self._streamed_lots.get(name, 0)


def _remember(latest: dict[str, _Value], key: str, value: _Value) -> None:
    latest.pop(key, None)
    latest[key] = value
    if len(latest) > ORDERS_KEPT:
        del latest[next(iter(latest))]
