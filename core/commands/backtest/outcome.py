"""The result of a backtest: its equity curve and orders, and their JSON and CSV forms."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import dataclass, field, replace
from enum import StrEnum
from functools import cached_property, partial
from typing import Any, Final, NamedTuple

import numpy as np
from numpy.typing import NDArray

from core.commands.backtest.levels import Levels
from core.commands.backtest.period import Period, time_text
from core.exchanges.local.settings import ExchangeSettings
from core.market.events import MarketData, PanelEvents, TickEvents
from core.market.market_time import bar_time, open_times_ns
from core.model.closed_trades import TRANSFER_REASON, reason_word
from core.model.equity import buy_and_hold, largest_drawdown
from core.model.market.spec import scaled_one
from core.model.proposals import Reason
from core.model.records import OrderState
from core.model.text.plain_text import Cell
from core.model.trade_changes import ChangeCount, changes_to_dict
from core.observe.ledger.profit import EquityCurve
from core.observe.ledger.round_trips import RoundTrip, TripFill, round_trips
from core.observe.ledger.trade_statistics import TradeStatistics, curve_results, trade_statistics
from core.strategy.repeat.sample import Sample


class FillRule(StrEnum):
    NEXT_OPEN = "next-open"
    CLOSE = "close"
    """Fill at the current bar's close, as the swarm does on recorded data."""


class Credit(StrEnum):
    """A use of a margin account's credit."""

    SHORT = "short"
    BORROWED = "borrowed"
    """No position was short, but the positions were worth more than the equity."""


ORDER_DTYPE: Final = np.dtype(
    [
        (name, "<i8")
        for name in (
            *("step", "instrument", "side", "quantity_lots", "limit_ticks", "reason"),
            *("fill_step", "state", "filled_lots", "value_quanta", "fee_quanta"),
        )
    ]
)
"""The record of an order. `limit_ticks` is 0 for a market order; `state` is an index into `ORDER_STATES`."""
ORDER_STATES: Final = (OrderState.FILLED, OrderState.EXPIRED, OrderState.REJECTED)
ORDER_COLUMNS: Final = (
    *("step", "market_time", "instrument", "side", "quantity", "limit_price"),
    *("state", "fill_time", "filled_quantity", "average_price", "fee", "reason"),
)
VALUES_AT_ONCE: Final = 1 << 16
"""Number of prices that are processed together, which bounds the temporary memory."""


class Passed(NamedTuple):
    """How many positions had their stop or target, and unfilled orders their limit, passed by a high or low."""

    stops: int = 0
    targets: int = 0
    limits: int = 0


@dataclass(frozen=True, eq=False)
class BacktestOutcome:
    """The inputs and results of a finished backtest."""

    exchange: ExchangeSettings
    strategy: str
    parameters: dict[str, float]
    """Every parameter of the strategy, defaults included."""
    data: MarketData
    period: Period
    fill: FillRule
    curve: EquityCurve
    """The account at each bar's close, before that bar's orders, and once more after all positions were closed."""
    orders: NDArray[np.void]
    """The orders that were sent, oldest first, as an array of `ORDER_DTYPE`."""
    changes: tuple[ChangeCount, ...]
    warnings: tuple[str, ...]
    levels: Levels = field(default_factory=Levels)
    holdings: dict[int, tuple[int, int]] = field(default_factory=dict)
    """The lots held at the start and their cost in quanta, by instrument."""
    passed: Passed = field(default_factory=Passed)
    """`review.reviewed` sets this."""
    stop_prices: dict[int, int] = field(default_factory=dict)
    """The price in ticks at which each stop was triggered within a bar, by its index in `orders`."""
    fits_s: tuple[float, ...] = ()
    """The duration of each fit; empty unless a strategy is fitted."""
    start_bars: int = 0
    """The number of bars that `start` got; 0 if it is fitted or does nothing."""
    samples: tuple[Sample, ...] = ()
    """Some calls of each strategy, until the repeat check has used them."""
    account: str = "margin"
    """The setting `account`."""
    has_own_limits: bool = False
    """Whether the user has limited the targets, beyond the limits of default sizes."""
    credit: Credit | None = None
    """What the strategy did that a spot account cannot do. `review.reviewed` sets this."""

    @property
    def is_bankrupt(self) -> bool:
        return bool(self.curve.equity.min() <= 0.0)

    @cached_property
    def average_invested(self) -> float | None:
        """The mean value of all positions, long and short, as a fraction of equity; None if there was no equity.

        The curve's first value precedes all orders and its last follows the final close, so both are left out.
        """
        equity = self.curve.equity[1:-1]
        if len(equity) and equity[-1] <= 0.0:  # A bankruptcy ends the backtest, so no other bar lacks equity.
            equity = equity[:-1]
        if not len(equity):
            return None
        return float(np.mean(self.curve.exposure[1 : len(equity) + 1] / equity))

    @property
    def dates(self) -> tuple[str, str]:
        """The times of the first and the last traded bar."""
        return time_text(self.data, self.period.first), time_text(self.data, self.period.stop - 1)

    @property
    def times_ns(self) -> NDArray[np.int64]:
        """The market time of each value of `curve`."""
        times = self.data.ts_ns[self.period.first : self.period.stop]
        return np.append(times, times[-1])

    @property
    def has_opens(self) -> bool:
        """Whether the data has opening prices; without them, `next-open` fills at the next close."""
        return self.data.has_opens

    @property
    def fee_bps(self) -> float:
        return self.exchange.fees.taker_ppm / 100

    @property
    def has_books(self) -> bool:
        """Whether orders filled against recorded order books instead of modelled quotes."""
        return self.data.spec.has_depth and self.fill is FillRule.CLOSE

    def prices(self, steps: NDArray[np.int64], at: int) -> NDArray[np.int64]:
        """Return the open, high, low and close of the instrument `at` in ticks, as int64[4, steps]."""
        events, rows = self.data.events, self.period.first + steps
        if isinstance(events, TickEvents):
            return np.fromiter(map(events.trades[at].bar, rows), (np.int64, 5), len(rows)).T[:4]
        assert isinstance(events, PanelEvents)
        close = events.close[rows, at]
        return np.vstack([close] * 4 if events.rest is None else [events.rest[rows, at, :3].T, close])

    def has_bar(self, steps: NDArray[np.int64], at: int) -> NDArray[np.bool_]:
        causes = self.data.causes
        return np.full(len(steps), True if causes is None else causes[self.period.first + steps, at] == 0)

    @cached_property
    def _market_ticks(self) -> tuple[NDArray[np.int64], NDArray[np.bool_]]:
        """The price around which each order was quoted, and whether that was the open of its bar."""
        orders = self.orders
        opens, closes = np.empty((2, len(orders)), np.int64)
        for at in range(len(self.data.spec.instruments)):
            is_own = orders["instrument"] == at
            opens[is_own], _, _, closes[is_own] = self.prices(orders["fill_step"][is_own], at)
        is_later = orders["fill_step"] > orders["step"]
        ticks = np.where(is_later, opens, closes)
        ticks[list(self.stop_prices)] = list(self.stop_prices.values())
        return ticks, is_later & (ticks == opens)

    @cached_property
    def fill_times_ns(self) -> NDArray[np.int64]:
        """The time at which each order traded. A fill between a bar's open and its close has the time of the close."""
        rows = self.period.first + self.orders["fill_step"]
        _, is_at_open = self._market_ticks
        return np.asarray(np.where(is_at_open, open_times_ns(self.data)[rows], self.data.ts_ns[rows]))

    def spread_charged_bps(self) -> float | None:
        """Return twice the mean distance of the fills from the bar's price, weighted by value; None without fills."""
        orders = self.orders
        ticks, _ = self._market_ticks
        values = orders["filled_lots"] * ticks
        paid = float((orders["side"] * (orders["value_quanta"] - values)).sum(dtype=np.float64))
        worth = float(values.sum(dtype=np.float64))
        return round(2e4 * paid / worth, 4) if worth else None

    def buy_and_hold(self) -> NDArray[np.float64]:
        """Return the cumulative return of buying at the first traded close and holding, for each value of `curve`."""
        closes, first, stop = self.data.events.closes, self.period.first, self.period.stop
        bought = self.data.listed_at_start()
        paid = closes(first, first + 1)[0, bought]
        rows = max(1, VALUES_AT_ONCE // len(self.data.spec.instruments))
        parts = [
            buy_and_hold(paid, closes(row, min(row + rows, stop)).take(bought, axis=1))
            for row in range(first, stop, rows)
        ]
        return np.concatenate([*parts, parts[-1][-1:]])

    @cached_property
    def round_trips(self) -> list[RoundTrip]:
        """The closed positions, by exit time."""
        return round_trips(self._fills())

    @cached_property
    def statistics(self) -> TradeStatistics:
        return trade_statistics(self.round_trips, curve_results(self.times_ns, self.curve.equity))

    def _fills(self) -> Iterator[TripFill]:
        """Return the starting holdings as transfers, and then each filled order as one fill, oldest first."""
        spec = self.data.spec
        start = np.zeros(len(self.holdings), ORDER_DTYPE)
        start["instrument"] = list(self.holdings)
        start["side"] = 1
        start["filled_lots"] = [lots for lots, _ in self.holdings.values()]
        start["value_quanta"] = [cost for _, cost in self.holdings.values()]
        filled = np.flatnonzero(self.orders["filled_lots"])
        keys = np.array([self.orders["instrument"], self.fill_times_ns, self.orders["fill_step"]])
        filled = filled[np.lexsort(keys[:, filled])]
        orders = np.concatenate([start, self.orders[filled]])
        at = orders["instrument"]
        lot_sizes = np.array(spec.lot_sizes)[at]
        reasons = [TRANSFER_REASON] * len(start) + list(map(reason_word, orders["reason"][len(start) :].tolist()))
        return map(
            TripFill,
            np.array(spec.symbols, object)[at].tolist(),
            [self.data.ts_ns.item(self.period.first)] * len(start) + self.fill_times_ns[filled].tolist(),
            orders["fill_step"].tolist(),
            (orders["side"] * orders["filled_lots"] * lot_sizes).tolist(),
            (orders["value_quanta"] / orders["filled_lots"] * np.array(spec.tick_sizes)[at]).tolist(),
            (orders["fee_quanta"] * spec.quantum).tolist(),
            reasons,
            (np.array(spec.order_lots)[at] * lot_sizes).tolist(),
        )

    def figures(self) -> dict[str, Any]:
        """Return the summary statistics by name. Money is in the quote currency; return and drawdown are fractions."""
        curve = self.curve
        first, last = float(curve.equity[0]), float(curve.equity[-1])
        return {
            "final_equity": last,
            "orders": len(self.orders),
            "max_drawdown": largest_drawdown(curve.equity).fraction,
            "sharpe": curve.sharpe_ratio,
            "starting_equity": first,
            "return": last / first - 1.0,
            "turnover": float(curve.turnover[-1]),
            "fees": float(curve.fees[-1]),
            "time_in_market": curve.time_in_market,
            "final_close_orders": int((self.orders["reason"] == Reason.END_OF_LAP.value).sum()),
            "round_trips": len(self.round_trips),
            "winning_round_trips": sum(trip.profit > 0.0 for trip in self.round_trips),
            "bankrupt": self.is_bankrupt,
            "average_invested": self.average_invested,
        }

    def to_dict(self) -> dict[str, Any]:
        """Return what `--json` writes. Equal backtests differ only in the times of fits and of too slow calls."""
        summary = dict(self._summary)
        if self.fits_s:
            summary["fits"] = {"count": len(self.fits_s), "total_s": sum(self.fits_s), "longest_s": max(self.fits_s)}
        return summary

    @cached_property
    def _summary(self) -> dict[str, Any]:
        (start, until), held, spec = self.dates, self.buy_and_hold(), self.data.spec
        return {
            **self.figures(),
            **self.statistics.to_dict(),
            "changes": changes_to_dict(self.changes),
            "warnings": list(self.warnings),
            "strategy": self.strategy,
            "parameters": self.parameters,
            "data": self.data.spec.name,
            "from": start,
            "until": until,
            "bars": len(self.period),
            "bars_per_year": self.curve.steps_per_year,
            "fill": str(self.fill),
            "account": self.account,
            "credit_used": None if self.credit is None else str(self.credit),
            "has_opens": self.has_opens,
            "fee_bps": self.fee_bps,
            "spread_bps": self.exchange.liquidity.spread_bps,
            "spread_charged_bps": self.spread_charged_bps(),
            "tick_sizes": dict(zip(spec.symbols, spec.tick_sizes, strict=True)),
            "passed_within_bar": self.passed._asdict() if self.has_opens else None,
            "buy_and_hold_return": float(held[-1]),
            "buy_and_hold_max_drawdown": largest_drawdown(1.0 + held).fraction,
        }

    def without_prices(self) -> BacktestOutcome:
        """Return a copy that can give its rows, but does not keep the market's prices in memory."""
        data = replace(self.data, events=PanelEvents(np.empty((0, 0), np.int64)), columns={}, causes=None)
        copy = replace(self, data=data)
        vars(copy).update(fill_times_ns=self.fill_times_ns, round_trips=self.round_trips)
        return copy

    def round_trip_rows(self) -> Iterator[tuple[Cell, ...]]:
        """Return a row of `ROUND_TRIP_COLUMNS` for each closed position."""
        time_of = partial(bar_time, self.data)
        return (trip.row(time_of) for trip in self.round_trips)

    def order_rows(self) -> Iterator[tuple[Cell, ...]]:
        """Yield a row of `ORDER_COLUMNS` for each order, with quantities in units and money in the quote currency."""
        data, first, spec = self.data, self.period.first, self.data.spec
        symbols = spec.symbols
        for row, fill_ns in zip(self.orders, self.fill_times_ns, strict=True):
            step, at, side, lots, limit, reason, _, state, filled, value, fee = row.item()
            tick, lot = spec.tick_sizes[at], spec.lot_sizes[at]
            yield (
                *(step, time_text(data, first + step), symbols[at], "buy" if side > 0 else "sell"),
                *(scaled_one(lots, lot), scaled_one(limit, tick) if limit else None, str(ORDER_STATES[state])),
                *(bar_time(data, int(fill_ns)) if filled else None, scaled_one(filled, lot)),
                *(scaled_one(value / filled, tick) if filled else None, scaled_one(fee, spec.quantum)),
                reason_word(reason),
            )
