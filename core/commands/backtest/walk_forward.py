"""Fits a backtest's strategies at the bars at which a swarm would."""

from __future__ import annotations

from collections.abc import Iterator, Mapping

from core.commands.backtest.period import time_text
from core.market.events import MarketData
from core.strategy.fits.schedule import FitSchedule, bar_length_ns
from core.strategy.fits.window import fit_bars
from core.strategy.load import StrategyError
from core.strategy.runner import StrategyRunner


class WalkForward:
    """The fits of one strategy in one run."""

    def __init__(self, runner: StrategyRunner, data: MarketData, parameters: Mapping[str, float], cash: float) -> None:
        assert runner.terms is not None
        self._runner = runner
        self._data = data
        self._parameters = parameters
        self._cash = cash
        self._schedule = FitSchedule(runner.terms, data)
        self.refit_rows = self._schedule.refit_rows(data.layout.first_trading_row, data.layout.steps_total)
        self.next_row = data.layout.first_trading_row
        """The first row that the current model does not serve."""
        self.durations_s: list[float] = []

    def reach(self, row: int) -> None:
        """Fit the model that serves `row`, unless it is the current one. Raises StrategyError."""
        if row < self.next_row:
            return
        window = self._schedule.at_row(row)
        try:
            bars = fit_bars(self._data, window)
            self._runner.start(bars.market(self._cash), self._parameters)
        except (Exception, SystemExit) as error:
            raise StrategyError(
                f"the backtest stopped in the fit for {time_text(self._data, row)}: {self._runner.described(error)}"
            ) from error
        self.durations_s.append(self._runner.start_s)
        every = self._schedule.terms.every
        self.next_row = window.stop + every if every else self._data.layout.steps_total

    def warnings(self) -> Iterator[str]:
        data = self._data
        name = self._runner.source.name
        bar_s = bar_length_ns(data) / 1e9
        if (longest_s := max(self.durations_s)) > bar_s:
            yield (
                f"a fit of {name} took {longest_s:,.2f} s, but a bar lasts {bar_s:g} s. On a live market, positions are"
                " held until the fit is ready, so the trades would differ; make the fit faster, or use longer bars"
            )
