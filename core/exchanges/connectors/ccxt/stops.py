"""Finds, cancels and reduces stop orders at Binance, where a cancel replaces the order's client order id."""

from __future__ import annotations

from inspect import getattr_static
from typing import Any, Final

from core.exchanges.connectors.binance.stop_lookup import cancelled_id, is_same_stop, stop_lookups
from core.exchanges.connectors.ccxt.dialects import Row
from core.exchanges.connectors.ccxt.exchange import ccxt_pro
from core.exchanges.connectors.connector import VenueUpdate
from core.market.live.request_budget import Counted, Limit
from core.model.orders import FINAL, STOP_PREFIX

ORDER_LIMITS: Final = (Limit(Counted.ORDERS, 10_000, 50), Limit(Counted.ORDERS, 86_400_000, 160_000))
"""The order limits in Binance's documentation. ccxt keeps no exchange's own, so these apply at the others too."""


class CcxtStops:
    """Remembers the open stop orders across connections, and makes the requests that differ for them."""

    def __init__(self) -> None:
        self.open: dict[str, Row] = {}
        """ccxt's structure of each stop order that was last seen open, by client order id."""
        self._journalled_ids: dict[str, int] = {}

    def remember(self, name: str, venue_order_id: int) -> None:
        self._journalled_ids[name] = venue_order_id

    def note(self, order: Row, update: VenueUpdate) -> None:
        if update.state in FINAL:
            self.open.pop(update.client_order_id, None)
            self._journalled_ids.pop(update.client_order_id, None)
        elif update.client_order_id.startswith(STOP_PREFIX):
            self.open[update.client_order_id] = order

    async def find(self, exchange: Any, symbol: str, name: str) -> Row | None:
        """Return the stop order that was placed as `name`, or None if the exchange does not know it."""
        venue_order_id = int(self.open[name]["id"]) if name in self.open else self._journalled_ids.get(name)
        for params in stop_lookups(name, venue_order_id):
            try:
                order: Row = await exchange.fetch_order(str(params.pop("orderId", "")), symbol, params)
            except ccxt_pro().OrderNotFound:
                continue
            if is_same_stop(name, order["info"]):
                return order
        return None

    async def cancel(self, exchange: Any, symbol: str, name: str) -> Row:
        """Cancel a stop order, and return its final state from the response: a lookup may lag, and delays the sale."""
        params = {"origClientOrderId": name, "newClientOrderId": cancelled_id(name)}
        order: Row = await exchange.cancel_order(None, symbol, params)
        return order

    async def reduce(self, exchange: Any, symbol: str, name: str, quantity: str) -> None:
        """Lower a stop order's quantity. ccxt's `edit_order` would cancel the order and place another."""
        params = {"symbol": exchange.market_id(symbol), "origClientOrderId": name, "newClientOrderId": name}
        api = getattr_static(exchange, "private_post_order").api  # text or a list, depending on ccxt's version
        await exchange.request("order/amend/keepPriority", api, "PUT", params | {"newQty": quantity})
