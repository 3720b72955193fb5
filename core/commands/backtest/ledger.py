"""Collects the orders of a backtest and values its portfolio at every close."""

from __future__ import annotations

from array import array
from collections.abc import Iterator, Sequence
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray

from core.commands.backtest.broker import Order
from core.commands.backtest.outcome import ORDER_DTYPE, ORDER_STATES
from core.market.events import MarketData
from core.model.market.spec import scaled
from core.model.orders.rules import OrderGrid
from core.model.records import OrderState
from core.model.state.last_exits import LastExit, LastExits, ends_position
from core.model.state.portfolio import Fill, Portfolio
from core.observe.ledger.profit import EquityCurve

_CLOSES_AT_ONCE: Final = 1 << 18
"""Maximum number of closes valued in one go, which bounds the temporary memory."""
_STRETCHES_AT_ONCE: Final = 64
"""Number of stretches (runs of bars without a fill) valued together, to spread the fixed cost of numpy calls."""


class Ledger:
    """The portfolio of one backtest, with its orders and equity curve."""

    def __init__(self, data: MarketData, portfolio: Portfolio) -> None:
        """`data` comes from `Period.of`, so its step 0 is the first traded bar."""
        self.portfolio = portfolio
        held = enumerate(portfolio.positions.tolist())
        self.starting_holdings = {at: (lots, round(lots * portfolio.average_price(at))) for at, lots in held if lots}
        """The lots held at the start and their cost in quanta, by instrument."""
        self.stop_prices: dict[int, int] = {}
        """The price in ticks at which each stop order was triggered, by the order's index."""
        self.last_exits: LastExits = {}
        self._grids = list(map(OrderGrid, data.spec.order_lots))
        self._turnover = 0
        self._data = data
        self._orders = array("q")
        self._money: NDArray[Any] = np.empty((4, data.layout.steps_per_lap + 1))
        """float64[4, steps + 1]: equity, exposure, fees and turnover at each step, in quanta (the smallest unit of
        money)."""
        self._valued = 0
        self._holdings: list[tuple[int, ...]] = []
        """For each run of bars without a fill that awaits valuation: end step, cash, fees, turnover and lots held."""

    def value_until(self, step: int) -> None:
        """Value the current holdings at each close up to and including `step`. Call before booking that step's
        fills."""
        portfolio = self.portfolio
        money = portfolio.cash, portfolio.fees_paid, self._turnover
        self._holdings.append((step + 1, *money, *portfolio.positions.tolist()))
        if len(self._holdings) >= _STRETCHES_AT_ONCE:
            self._value()

    def _value(self) -> None:
        layout, holdings = self._data.layout, np.array(self._holdings, np.float64)
        end = self._holdings[-1][0]
        self._holdings.clear()
        while (first := self._valued) < end:
            self._valued = min(end, first + max(1, _CLOSES_AT_ONCE // self.portfolio.instruments))
            steps = np.arange(first, self._valued)
            held = holdings[np.searchsorted(holdings[:, 0], steps, "right")]
            # The step after the last is valued at the last close.
            rows = np.minimum(layout.first_trading_row + steps, layout.steps_total - 1)
            closes = self._data.events.closes(int(rows[0]), int(rows[-1]) + 1)[rows - rows[0]]
            money, lots = self._money[:, first : self._valued], held[:, 4:]
            money[0] = np.vecdot(closes, lots) + held[:, 1]
            money[1] = np.vecdot(closes, np.abs(lots))
            money[2:] = held[:, 2:4].T

    def book(
        self,
        order: Order,
        reason: int,
        fill_step: int,
        state: OrderState,
        fills: Sequence[Fill],
        slices: Sequence[int] = (),
    ) -> None:
        """Record an order that has ended, and apply its fills. With `slices`, record an order of each of these lots."""
        lots = value = fee = 0
        for fill in fills:
            self.portfolio.settle(fill)
            lots += fill.quantity
            value += fill.quantity * fill.price
            fee += fill.fee
        self._turnover += value
        at = order.instrument
        left = self.portfolio.positions.item(at)
        held = left - order.side * lots
        if fills and order.side * held < 0:
            price_ticks = fills[-1].price
            if ends_position(before_lots=held, after_lots=left, price_ticks=price_ticks, grid=self._grids[at]):
                self.last_exits = {**self.last_exits, at: LastExit(order.step + 1, price_ticks, reason)}
        if not slices:
            self._orders.fromlist([*order, reason, fill_step, ORDER_STATES.index(state), lots, value, fee])
            return
        for quantity, (lots, value, fee) in zip(slices, _shares(fills, slices), strict=True):
            end = OrderState.FILLED if lots == quantity else state
            sliced = order._replace(quantity_lots=quantity)
            self._orders.fromlist([*sliced, reason, fill_step, ORDER_STATES.index(end), lots, value, fee])
            if end is not OrderState.FILLED:  # The later slices would find nothing either.
                break

    def book_stop(
        self, order: Order, reason: int, price_ticks: int, *, state: OrderState, fills: Sequence[Fill]
    ) -> None:
        """Record a stop order that the bar after its step triggered at `price_ticks`, and apply its fills."""
        self.value_until(order.step)
        self.stop_prices[len(self._orders) // len(ORDER_DTYPE.names or ())] = price_ticks
        self.book(order, reason, order.step + 1, state, fills)

    def finish(self, name: str, data: MarketData) -> tuple[EquityCurve, NDArray[np.void]]:
        """Return the equity curve and the orders, as an `ORDER_DTYPE` array. Call this once, after the last order.
        `data` ends at the last traded bar, which a bankruptcy brings forward."""
        self._data, self._money = data, self._money[:, : data.layout.steps_per_lap + 1]
        layout, spec = self._data.layout, self._data.spec
        self.value_until(layout.steps_per_lap)
        if self._holdings:
            self._value()
        for series in self._money:
            series[:] = scaled(series, spec.quantum)
        equity, exposure, fees, turnover = self._money
        steps = np.arange(layout.steps_per_lap + 1)
        curve = EquityCurve(name, spec.name, steps, equity, exposure, fees, turnover, spec.annualisation)
        return curve, np.frombuffer(self._orders, ORDER_DTYPE)


def _shares(fills: Sequence[Fill], slices: Sequence[int]) -> Iterator[tuple[int, int, int]]:
    """Deal the fills out to the slices in turn, and yield the lots, value and fee of each slice."""
    left = [(fill.quantity, fill.price, fill.fee) for fill in reversed(fills)]
    for quantity in slices:
        lots = value = fee = 0
        while left and lots < quantity:
            offered, price, whole_fee = left.pop()
            taken = min(offered, quantity - lots)
            taken_fee = whole_fee * taken // offered
            lots += taken
            value += taken * price
            fee += taken_fee
            if taken < offered:
                left.append((offered - taken, price, whole_fee - taken_fee))
        yield lots, value, fee
