"""Finds the price at which coins entered or left the account, and what trades by hand have won or lost. No I/O."""

from __future__ import annotations

from collections import Counter
from collections.abc import Container
from typing import NamedTuple

from core.exchanges.connectors.connector import AccountTrade
from core.market.live.books import LiveBooks
from core.model.state.limits import band_ticks
from core.orders.gateway.guarded_account import GuardedAccount


class CashLeg(NamedTuple):
    """The cash that belongs to lots which were traded by hand."""

    value_quanta: int = 0
    """The proceeds of a sale, or the negated cost of a purchase."""
    fee_quanta: int = 0

    @property
    def net_quanta(self) -> int:
        return self.value_quanta - self.fee_quanta


class TransferPrices:
    """Prices a change of a position by the owner's trades, and whatever they do not explain by the current quote."""

    def __init__(self, books: LiveBooks, guard: GuardedAccount) -> None:
        self._books = books
        self._guard = guard
        self._last_trade_ids: dict[int, int] = {}
        self._lots: Counter[tuple[int, int]] = Counter()
        """What the owner has traded since the last correction of the books, by instrument and side."""
        self._value_quanta: Counter[tuple[int, int]] = Counter()
        self._fee_quanta: Counter[int] = Counter()
        """The commissions of those trades, by instrument."""
        self._sold_by_order: Counter[tuple[int, int]] = Counter()
        """The lots that those trades have sold, by instrument and venue order id."""

    def traded_by_hand(self, found: AccountTrade) -> None:
        trade = found.trade
        if trade.trade_id <= self._last_trade_ids.get(found.instrument, -1):
            return
        self._last_trade_ids[found.instrument] = trade.trade_id
        self._lots[found.instrument, found.side] += trade.quantity_lots
        self._value_quanta[found.instrument, found.side] += trade.quantity_lots * trade.price_ticks
        self._fee_quanta[found.instrument] += trade.fee_quanta
        if found.side < 0:
            self._sold_by_order[found.instrument, found.venue_order_id] += trade.quantity_lots

    def sold_lots(self, instrument: int) -> int:
        """Return how many more lots the owner has sold than bought since `forget_trades`; 0 if none."""
        return max(self._lots[instrument, -1] - self._lots[instrument, 1], 0)

    def sold_by(self, instrument: int, orders: Container[tuple[int, int]]) -> int:
        """Return the lots that these orders, each an instrument and a venue order id, have sold of an instrument."""
        return sum(lots for order, lots in self._sold_by_order.items() if order[0] == instrument and order in orders)

    def last_trade_ids(self) -> dict[int, int]:
        """Return the newest trade's id for each instrument that the owner has traded since `forget_trades`."""
        return {at: self._last_trade_ids[at] for at in self._fee_quanta}

    def forget_trades(self) -> None:
        self._lots.clear()
        self._value_quanta.clear()
        self._fee_quanta.clear()
        self._sold_by_order.clear()

    def price_ticks(self, instrument: int, lots: int) -> int:
        """Return the average price of a change by `lots`; 0 if it is unknown."""
        if not lots:
            return 0
        key = (instrument, 1 if lots > 0 else -1)
        middle = self._middle_ticks(instrument)
        quoted_lots = max(0, abs(lots) - self._lots[key]) if middle else 0
        priced_lots = self._lots[key] + quoted_lots
        return round((self._value_quanta[key] + quoted_lots * middle) / priced_lots) if priced_lots else 0

    def cash_leg(self, instrument: int, lots: int) -> CashLeg:
        """Return the cash for a change by `lots`, as far as the owner's trades explain that change."""
        side = 1 if lots > 0 else -1
        traded = min(abs(lots), self._lots[instrument, side] - self._lots[instrument, -side])
        if traded <= 0:
            return CashLeg()
        turnover_lots = self._lots[instrument, 1] + self._lots[instrument, -1]
        return CashLeg(
            value_quanta=-side * traded * self.price_ticks(instrument, side * traded),
            fee_quanta=self._fee_quanta[instrument] * traded // turnover_lots,
        )

    def result_quanta(self, instrument: int) -> int:
        """Return the owner's profit on the lots that were both bought and sold, less the commissions of all trades.

        Each side counts at its average price, at which `price_ticks` also values the lots that remain.
        """
        bought = self._lots[instrument, 1]
        sold = self._lots[instrument, -1]
        profit = 0
        if matched := min(bought, sold):
            proceeds = self._value_quanta[instrument, -1] * matched // sold
            cost = self._value_quanta[instrument, 1] * matched // bought
            profit = proceeds - cost
        return profit - self._fee_quanta[instrument]

    def _middle_ticks(self, instrument: int) -> int:
        """Return 0 without a quote, or if its spread exceeds the price band, as that of an emptied book does."""
        bids, asks = self._books.book(instrument)
        if not bids or not asks:
            return 0
        middle = (bids[0][0] + asks[0][0]) // 2
        return middle if asks[0][0] - middle <= band_ticks(middle, self._guard.limits.price_band_bps) else 0
