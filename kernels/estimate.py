"""Estimates the equity curve of a table of signals, so that a parameter search can skip its hopeless combinations.

This is a rough model of a backtest, whose error each search measures. It knows sizes, the no-trade band, cash, costs
and exits, but no other limit, veto or venue rule. Prices are in ticks, quantities in lots, and money in their product.
"""

from __future__ import annotations

import math
from typing import Any, Final, NamedTuple, TypeAlias

import numpy as np
from numpy.typing import NDArray

from kernels.compiled import BORROWING, njit

Floats: TypeAlias = NDArray[np.float64]
_LOSS, _PROFIT, _TRAIL, _STOP_PRICE, _TARGET_PRICE = range(5)
_WEIGHT_CHANGE_MIN: Final = 1e-6


class Wishes(NamedTuple):
    """The fields of `Targets` or `Weights`, each float64[bars, n], or float64[1, n] if it never changes."""

    signals: Floats
    sizes: Floats
    rebalance: Floats
    tolerances: Floats
    within_bar: Floats
    exits: tuple[Floats, ...]
    """Stop-loss, take-profit, trailing stop, stop price and target price."""


class Prices(NamedTuple):
    """The bars, [bars, n], and each instrument's units, [n]."""

    opens: Floats
    highs: Floats
    lows: Floats
    closes: Floats
    is_absent: NDArray[np.bool_]
    is_delisted: NDArray[np.bool_]
    tick_sizes: Floats
    order_lots: Floats


class Terms(NamedTuple):
    """The account and its rules. Costs are fractions of the price."""

    cash: float
    fee: float
    half_spread: float
    gross_max: float
    band: float
    trades_to_band: bool
    """Whether an order goes only to the edge of the no-trade band."""
    is_portfolio: bool
    """Whether the wishes are `Weights`, which are rebalanced together."""
    is_spot: bool
    fills_at_close: bool


_POSITION: Final = np.dtype(
    [
        *((name, "f8") for name in ("lots", "entry", "best", "side", "weight", "aimed_weight", "change")),
        *((name, "f8") for name in ("stop", "target")),  # Both are negated for a short position.
        ("exits", "f8", 5),
        ("is_stopped", "?"),
    ],
    align=True,
)


def estimated_equity(wishes: Wishes, prices: Prices, terms: Terms) -> tuple[Floats, int]:
    """Return the equity at each close and after the final one, float64[bars + 1], and the number of orders."""
    bars, n = prices.closes.shape
    equity = np.zeros(bars + 1)
    has_exits = not all(np.isnan(each).all() for each in wishes.exits)
    orders = _trade(wishes, prices, terms, has_exits, np.zeros(n, _POSITION), equity)
    return equity, orders


@njit(cache=True, error_model="numpy", **BORROWING)
def _trade(wishes: Wishes, prices: Prices, terms: Terms, has_exits: bool, positions: Any, curve: Floats) -> int:
    bars, n = prices.closes.shape
    cash = terms.cash
    orders = 0
    for row in range(bars):
        equity = cash
        gross = 0.0
        for at in range(n):
            position = positions[at]
            if has_exits and position.lots and _value(wishes.within_bar, max(row - 1, 0), at):
                price = _exit_price(position, prices.opens[row, at], prices.highs[row, at], prices.lows[row, at])
                if price:
                    proceeds = _fill(position, -position.lots, price, terms)
                    cash += proceeds
                    equity += proceeds
                    position.is_stopped = True
                    orders += 1
            equity += position.lots * prices.closes[row, at]
            if not prices.is_absent[row, at]:
                _read_wish(position, wishes, prices, terms, has_exits, row, at)
            gross += abs(position.weight)
        curve[row] = equity
        is_final = row == bars - 1
        capital = equity * min(1.0, terms.gross_max / gross)
        if not _plan(positions, wishes, prices, terms, row, capital) and not is_final:
            continue
        fills = prices.closes[row] if terms.fills_at_close or is_final else prices.opens[row + 1]
        share = _affordable_share(positions, fills, cash, terms) if terms.is_spot else 1.0
        for at in range(n):
            position = positions[at]
            change = position.change * share if position.change > 0.0 else position.change
            change = -position.lots if is_final else _whole(change, prices.order_lots[at])
            if change:
                cash += _fill(position, change, fills[at], terms)
                orders += 1
    curve[bars] = cash
    return orders


@njit(inline="always")
def _value(table: Floats, row: int, at: int) -> Any:
    return table[min(row, len(table) - 1), at]


@njit(inline="always")
def _whole(lots: float, order_lots: float) -> Any:
    return np.trunc(lots / order_lots) * order_lots


@njit(inline="always")
def _read_wish(position: Any, wishes: Wishes, prices: Prices, terms: Terms, has_exits: bool, row: int, at: int) -> None:
    """Set the position's side, weight and exits from the bar's wishes. An exit lasts while the side does."""
    signal = _value(wishes.signals, row, at)
    if prices.is_delisted[row, at] or (terms.is_spot and signal < 0.0):
        signal = 0.0
    side = np.sign(signal)
    if side != position.side:
        position.side = side
        position.is_stopped = False
        position.stop = position.target = math.nan
        position.exits[:] = math.nan
    if has_exits and side and not position.is_stopped:
        for kind in range(len(wishes.exits)):
            stated = _value(wishes.exits[kind], row, at)
            if kind >= _STOP_PRICE:
                stated /= prices.tick_sizes[at]
            if not math.isnan(stated):
                position.exits[kind] = stated if stated < math.inf else math.nan
        close = prices.closes[row, at]
        if position.lots * side <= 0.0:
            position.entry = position.best = close
        position.best = side * max(side * position.best, side * close)
        _set_levels(position)
        position.is_stopped = side * close <= position.stop or side * close >= position.target
    position.weight = 0.0 if position.is_stopped else signal * _value(wishes.sizes, row, at)


@njit(cache=True, **BORROWING)
def _exit_price(position: Any, opening: float, high: float, low: float) -> Any:
    """Return the price at which a bar reaches the position's stop or target, or 0."""
    side = position.side
    if position.lots * side <= 0.0:
        return 0.0
    if side * opening <= position.stop or side * opening >= position.target:
        return opening
    if min(side * high, side * low) <= position.stop:
        return side * position.stop
    return side * position.target if max(side * high, side * low) >= position.target else 0.0


@njit(cache=True, **BORROWING)
def _set_levels(position: Any) -> None:
    """Set the stop and the target from the exits. The stop of an open position only tightens."""
    side = position.side
    exits = position.exits
    stop = np.fmax(position.entry * (side - exits[_LOSS]), position.best * (side - exits[_TRAIL]))
    stop = np.floor(np.fmax(stop, side * exits[_STOP_PRICE]))
    position.stop = np.fmax(stop, position.stop) if position.lots * side > 0.0 else stop
    target = np.fmin(position.entry * (side + exits[_PROFIT]), side * exits[_TARGET_PRICE])
    position.target = np.ceil(target)


@njit(inline="always")
def _plan(positions: Any, wishes: Wishes, prices: Prices, terms: Terms, row: int, capital: float) -> bool:
    """Set each position's `change`, and return whether any has one. A weight of 1 is worth `capital`."""
    is_due = terms.is_portfolio and _is_rebalance_due(positions, wishes, prices.closes[row], row, capital)
    fill_row = row if terms.fills_at_close else min(row + 1, len(prices.closes) - 1)
    has_changes = False
    for at in range(len(positions)):
        position = positions[at]
        position.change = 0.0
        if prices.is_absent[row, at] or prices.is_absent[fill_row, at]:
            continue
        lots_per_weight = capital / prices.closes[row, at]
        gap = position.weight * lots_per_weight - position.lots
        is_new = position.weight * position.lots <= 0.0
        if terms.is_portfolio or not _value(wishes.rebalance, row, at):
            position.change = gap if is_new or is_due else 0.0
        else:
            width = terms.band * _value(wishes.sizes, row, at) * lots_per_weight
            if not terms.trades_to_band:
                position.change = gap if is_new or abs(gap) > width else 0.0
            else:
                least = abs(position.lots) if is_new else 0.0
                position.change = np.sign(gap) * max(abs(gap) - width, least)
        if is_due:
            position.aimed_weight = position.weight
        has_changes |= position.change != 0.0
    return has_changes


@njit(inline="always")
def _is_rebalance_due(positions: Any, wishes: Wishes, closes: Floats, row: int, capital: float) -> bool:
    is_due = False
    for at in range(len(positions)):
        position = positions[at]
        is_due |= _value(wishes.rebalance, row, at) != 0.0
        if not position.is_stopped:
            is_due |= abs(position.weight - position.aimed_weight) > _WEIGHT_CHANGE_MIN
            is_due |= abs(position.weight - position.lots * closes[at] / capital) > _value(wishes.tolerances, row, at)
    return is_due


@njit(cache=True, **BORROWING)
def _affordable_share(positions: Any, fills: Floats, cash: float, terms: Terms) -> Any:
    """Return the share of the purchases that the cash and the sales pay for."""
    cost = 0.0
    for at in range(len(positions)):
        change = positions[at].change
        if change > 0.0:
            cost += change * fills[at] + _costs(change, fills[at], terms)
        else:
            cash -= change * fills[at] + _costs(change, fills[at], terms)
    return 1.0 if cost <= max(cash, 0.0) else max(cash, 0.0) / cost


@njit(inline="always")
def _costs(change: float, price: float, terms: Terms) -> Any:
    return abs(change) * (np.ceil(price * terms.half_spread) + price * terms.fee)


@njit(cache=True, **BORROWING)
def _fill(position: Any, change: float, price: float, terms: Terms) -> Any:
    """Trade `change` lots, and return the change of cash."""
    paid = price + np.sign(change) * np.ceil(price * terms.half_spread)
    lots = position.lots + change
    if lots * position.lots <= 0.0:
        position.entry = position.best = paid
        position.stop = math.nan
    elif change * lots > 0.0:
        position.entry += (paid - position.entry) * change / lots
    position.lots = lots
    _set_levels(position)
    return -change * price - _costs(change, price, terms)
