"""Fills a backtest's orders as the embedded venue does: at once, against the same quotes, fees and margin check."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from core.market.spec import MarketSpec
from core.state.portfolio import Fill, Portfolio
from core.venue.account import Account
from core.venue.exchange import RecordedBook
from core.venue.liquidity import Level, ladder_side
from core.venue.settings import ExchangeSettings


class Order(NamedTuple):
    """An immediate-or-cancel order."""

    step: int
    instrument: int
    side: int
    quantity_lots: int
    limit_ticks: int
    """0 for a market order."""


class Broker:
    """Simulates the venue for one account: rejects or fills its orders, and books the trades."""

    def __init__(self, spec: MarketSpec, settings: ExchangeSettings, start: Portfolio) -> None:
        self._order_lots = spec.order_lots
        self._quantum = spec.quantum
        self._settings = settings
        self._account = Account(1, start.instruments, start.cash)
        self._account.base = start.positions.tolist()
        self._orders = self._trades = 0

    def refusal(self, order: Order, prices: Sequence[int]) -> str:
        """Return why the venue would reject the order, as a reason for `TradeChanges`; empty if it would accept it.

        `prices` has the current price of each instrument, in ticks.
        """
        step, instrument, side, lots, limit = order
        for halt in self._settings.halts:
            if halt.instrument == instrument and halt.first <= step <= halt.last:
                return "venue: market closed"
        value = lots * (limit or prices[instrument])
        return (
            "" if self._account.can_afford(instrument, side, lots, value, prices, self._settings) else "venue: balance"
        )

    def fill(
        self, order: Order, price_ticks: int, recorded_book: RecordedBook | None = None, *, is_final: bool = False
    ) -> list[Fill]:
        """Match an order, and return one fill for each price level that it takes.

        Without a `recorded_book`, quotes are modelled around `price_ticks`. With `is_final`, the order closes a
        position at the end of the data, so the last level also fills any remainder.
        """
        step, instrument, side, left, limit = order
        self._orders += 1
        if recorded_book is None:
            levels: Iterable[Level] = ladder_side(side, price_ticks, self._quantum, self._settings.liquidity)
        else:
            levels = recorded_book(instrument)[side > 0]
        least = self._order_lots[instrument]
        if is_final:
            levels = list(levels)
            levels.append((levels[-1][0] if levels else price_ticks, left + least))
        fills = []
        for price, offered in levels:
            if not left or (limit and side * (price - limit) > 0):
                break
            if lots := min(left, offered // least * least):
                left -= lots
                fee = self._settings.fees.fee(lots * price, is_maker=False)
                self._account.book_trade(instrument, side * lots, price, fee)
                self._trades += 1
                fills.append(Fill(str(self._orders), self._trades, instrument, side, lots, price, fee, step))
        return fills
