"""Reads and restores the contents of a local exchange in ways that only tests need."""

from __future__ import annotations

from collections.abc import Iterable

from core.exchanges.local.account import VenueOrder
from core.exchanges.local.events import VenueEvent
from core.exchanges.local.exchange import Exchange
from core.exchanges.local.liquidity import Level, LiquiditySettings, ladder_side
from core.exchanges.local.order_book import OrderBook

_EVERY: int = 1 << 30


def all_orders(exchange: Exchange, owner: int) -> list[VenueOrder]:
    """Return every order of an account, archived or not, oldest first."""
    instruments = range(len(exchange.scale.instruments))
    orders = [order for at in instruments for order in exchange.page(owner, at, 0, _EVERY)]
    return sorted(orders, key=lambda order: order.order_id)


def restore(exchange: Exchange, events: Iterable[VenueEvent]) -> None:
    """Apply a whole journal's events to a new exchange without an archive, and open its books."""
    for event in events:
        exchange.apply(event)
    exchange.open_books()


def best_price(book: OrderBook, side: int) -> int | None:
    return next((price for price, _ in book.depth(side, 1)), None)


def queue_at(book: OrderBook, side: int, price: int) -> list[tuple[int, int, int]]:
    """Return the orders at one price as (order id, owner, lots left), oldest first."""
    level = book._sides[side].levels.get(price, {})
    return [(order.order_id, order.owner, order.leaves) for order in level.values()]


def ladder(close_ticks: int, quantum_value: float, settings: LiquiditySettings) -> tuple[list[Level], list[Level]]:
    """Return the modelled bids and asks around `close_ticks`, best first."""
    bids, asks = (list(ladder_side(side, close_ticks, quantum_value, settings)) for side in (-1, 1))
    return bids, asks
