"""Fills a backtest's orders as the embedded venue does: at once, against the same quotes, fees and margin check."""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import NamedTuple

from core.exchanges.local.account import Account
from core.exchanges.local.exchange import RecordedBook
from core.exchanges.local.liquidity import Level, ladder_side
from core.exchanges.local.settings import ExchangeSettings
from core.model.market.spec import MarketSpec
from core.model.orders.rules import OrderGrid
from core.model.state.cash import affordable_lots, cost_quanta
from core.model.state.portfolio import Fill, Portfolio
from core.strategy.plan.cash import in_proportion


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
        self._account = Account(1, start.positions.size, start.cash)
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

    def fit_cash(self, purchases: Sequence[Order], prices: Sequence[int]) -> dict[int, int]:
        """Return the lots of each purchase by instrument, cut in proportion; empty if the cash pays for all of them."""
        lots: dict[int, int] = {}
        cost = 0
        for order in purchases:
            lots[order.instrument], quanta = self._quote(order, prices[order.instrument])
            cost += quanta
        if not cost or cost <= self._account.cash:
            return {}
        cash = self._account.cash
        if self._settings.fees.taker_ppm:
            cash -= len(purchases) * self._settings.liquidity.levels  # each fill's fee may be rounded up by a quantum
        cut = in_proportion(lots, cost, cash)
        return {at: each - each % self._order_lots[at] for at, each in cut.items()}

    def _quote(self, purchase: Order, price_ticks: int) -> tuple[int, int]:
        """Return the most lots that a purchase can get from the modelled book, and the most that they cost."""
        left = purchase.quantity_lots
        fee_ppm = self._settings.fees.taker_ppm
        if purchase.limit_ticks:
            return left, cost_quanta(left * purchase.limit_ticks, fee_ppm)
        least = self._order_lots[purchase.instrument]
        cost = 0
        for price, offered in ladder_side(1, price_ticks, self._quantum, self._settings.liquidity):
            lots = min(left, offered // least * least)
            cost += cost_quanta(lots * price, fee_ppm)
            left -= lots
            if not left:
                break
        return purchase.quantity_lots - left, cost

    def affordable(self, purchase: Order) -> Order:
        """Cut a purchase with a limit price to the cash, as the gateway does on a spot account."""
        grid = OrderGrid(self._order_lots[purchase.instrument])
        fee_ppm = self._settings.fees.taker_ppm
        lots = affordable_lots(self._account.cash, purchase.limit_ticks, fee_ppm=fee_ppm, grid=grid)
        return purchase if lots >= purchase.quantity_lots else purchase._replace(quantity_lots=lots)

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
            if limit and side * (price - limit) > 0:
                break
            if lots := min(left, offered // least * least):
                left -= lots
                fee = self._settings.fees.fee(lots * price, is_maker=False)
                self._account.book_trade(instrument, side * lots, price, fee)
                self._trades += 1
                fills.append(Fill(str(self._orders), self._trades, instrument, side, lots, price, fee, step))
            if not left:  # Leave before the next level is modelled.
                break
        return fills
