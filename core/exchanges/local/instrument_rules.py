"""The status and filters of one instrument, which can change while the venue runs.

Source: Binance Spot API documentation, "Filters" and "SPOT API Terminology".
"""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass
from enum import StrEnum

from core.exchanges.local.liquidity import Level
from core.exchanges.local.order_book import BUY


class Status(StrEnum):
    """A symbol's trading status. Only `TRADING` accepts new orders; every status accepts cancels."""

    TRADING = "TRADING"
    HALT = "HALT"
    """Market data continues: klines without trades, and a book that does not move."""
    BREAK = "BREAK"
    """No market data is generated. Delisted symbols have this status too."""
    CANCEL_ONLY = "CANCEL_ONLY"
    """Like `HALT`, but without klines; an order's quantity can still be reduced."""


@dataclass(frozen=True, slots=True)
class InstrumentRules:
    """One instrument's trading status, price and quantity increments, minimum order value and limit on stops.

    The rules may change during a run, but the ticks and lots in which they are expressed do not.
    """

    order_lots: int
    """The quantity of an order is a multiple of this."""
    notional_min_quanta: int
    order_ticks: int = 1
    """The price of an order is a multiple of this."""
    status: Status = Status.TRADING
    is_delisted: bool = False
    is_removed: bool = False
    """The symbol is delisted, and requests that name it are treated as if it had never existed."""
    stop_orders_max: int = 0
    """Maximum number of open stop orders per account; 0 if the instrument has no stop orders."""

    def fit(self, side: int, levels: Iterable[Level]) -> list[Level]:
        """Round the `levels` of one side of a book to valid increments: bids down, asks up, and quantities down."""
        merged: dict[int, int] = {}
        for price, lots in levels:
            valid = price - price % self.order_ticks if side == BUY else price + -price % self.order_ticks
            merged[valid] = merged.get(valid, 0) + lots
        rounded = ((price, lots - lots % self.order_lots) for price, lots in merged.items())
        return [(price, lots) for price, lots in rounded if price and lots]
