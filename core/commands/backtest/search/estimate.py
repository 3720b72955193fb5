"""Estimates a vectorised strategy's figures from its table of signals, without planning any order."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from functools import cached_property
from typing import Any

import numpy as np
from numpy.typing import NDArray

from core.commands.backtest.engine import Backtester, price_windows
from core.commands.backtest.outcome import FillRule
from core.commands.backtest.period import Period
from core.commands.backtest.signals import Signals
from core.commands.backtest.vectorised import is_vectorised, unchecked_fields
from core.market.events import DELISTED, PanelEvents
from core.market.layout import HISTORY
from core.model.equity import sharpe_ratio
from core.session.genesis import starting_portfolio
from core.strategy.api import Strategy
from core.strategy.decide import OWN_DECISION
from core.strategy.user.answers import EXIT_FIELDS
from core.strategy.user.history import BarHistory
from kernels.estimate import Prices, Terms, Wishes, estimated_equity


def can_estimate(backtester: Backtester) -> bool:
    """Return whether the data and the strategy's class allow estimates."""
    first, *others = backtester.classes
    has_table = first.signals is Strategy.signals and not others
    return has_table and isinstance(backtester.data.events, PanelEvents) and not backtester.settings.starting_holdings


class Estimator:
    """Estimates any number of combinations on one period. Check `can_estimate` first."""

    def __init__(self, backtester: Backtester, period: Period) -> None:
        self._backtester = backtester
        self._data = period.of(backtester.data)
        self._bars = BarHistory(self._data)
        self._rows = slice(period.first, period.stop)
        self._cash = float(starting_portfolio(backtester.settings, self._data.spec).cash)
        self._prices = self._price_tables()

    def figures(self, classes: Sequence[type[Strategy]], parameters: Mapping[str, float]) -> dict[str, Any]:
        """Return the main figures of `BacktestOutcome.figures`, or none at all. Raises StrategyError."""
        backtester = self._backtester
        values = backtester.values(parameters)
        signals = Signals(self._data, backtester.settings, backtester.sources, classes, values, bars=self._bars)
        if not is_vectorised(signals):
            return {}
        fields = unchecked_fields(signals, HISTORY)
        is_portfolio = "weights" in fields
        if is_portfolio:
            fields["signals"] = np.sign(fields["weights"])
            fields["sizes"] = np.abs(fields["weights"])
        elif not np.isnan(fields["limit_prices"]).all() or not np.abs(fields["signals"]).max() <= 1.0:
            return {}
        is_default = np.isnan(fields["sizes"]) & (not is_portfolio)
        if is_default.any():
            fields["sizes"] = np.where(is_default, self._default_sizes, fields["sizes"])
        wishes = Wishes(
            signals=_table(fields["signals"]),
            sizes=_table(fields["sizes"]),
            rebalance=_table(fields["rebalance"]),
            tolerances=_table(fields.get("tolerance", [[np.nan] * self._prices.closes.shape[1]])),
            within_bar=_table(fields["within_bar"]),
            exits=tuple(_table(fields[name]) for name in EXIT_FIELDS),
        )
        terms = self._terms(is_portfolio=is_portfolio, are_sizes_stated=not is_default.all())
        equity, orders = estimated_equity(wishes, self._prices, terms)
        if not equity.min() > 0.0:  # Invalid sizes give NaN.
            return {}
        return {
            "orders": orders,
            "sharpe": sharpe_ratio(equity, self._data.spec.annualisation),
            "return": float(equity[-1] / equity[0] - 1.0),
            "bankrupt": False,
        }

    def _terms(self, *, is_portfolio: bool, are_sizes_stated: bool) -> Terms:
        backtester = self._backtester
        settings = backtester.settings
        return Terms(
            cash=self._cash,
            fee=backtester.exchange.fees.taker_ppm / 1e6,
            half_spread=backtester.exchange.liquidity.spread_bps / 2e4,
            gross_max=settings.risk_limits(are_sizes_stated=are_sizes_stated).target_gross_max,
            band=OWN_DECISION.rebalance_fraction,
            trades_to_band=not are_sizes_stated or settings.default_limits == "cautious",
            is_portfolio=is_portfolio,
            is_spot=settings.account == "spot",
            fills_at_close=backtester.fill is FillRule.CLOSE,
        )

    @cached_property
    def _default_sizes(self) -> NDArray[np.float64]:
        return np.concatenate([windows.sizes for _, _, windows in price_windows(self._data)])

    def _price_tables(self) -> Prices:
        data = self._data
        events = data.events
        assert isinstance(events, PanelEvents)
        closes = _table(events.close[self._rows])
        opens = highs = lows = closes
        if events.rest is not None and not events.lacks_opens:
            opens, highs, lows = (_table(events.rest[self._rows, :, column]) for column in range(3))
        causes = np.zeros(closes.shape) if data.causes is None else data.causes[self._rows]
        return Prices(
            opens=opens,
            highs=highs,
            lows=lows,
            closes=closes,
            is_absent=(causes != 0) & (causes != DELISTED),
            is_delisted=causes == DELISTED,
            tick_sizes=_table(data.spec.tick_sizes),
            order_lots=_table(data.spec.order_lots),
        )


def _table(values: Any) -> NDArray[np.float64]:
    """Convert to the one type of array for which the kernel is compiled."""
    return np.require(values, np.float64, ("C", "W", "E"))
