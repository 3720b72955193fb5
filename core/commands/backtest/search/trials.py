"""Backtests or estimates combinations of parameters. A search's own process and its workers run the same code."""

from __future__ import annotations

from dataclasses import dataclass
from functools import cached_property
from typing import Any, NamedTuple

from core.commands.backtest.engine import Backtester
from core.commands.backtest.period import Period
from core.commands.backtest.search.estimate import Estimator
from core.commands.backtest.search.fresh import FreshClasses, pickled_with_modules
from core.strategy.fits.seeds import generators_kept
from core.strategy.load import StrategyError
from core.strategy.user.tracebacks import user_traceback


@dataclass(frozen=True, slots=True)
class Trial:
    """The figures of one parameter combination on the training period, or the error that stopped its backtest."""

    parameters: dict[str, float]
    figures: dict[str, Any]
    error: str = ""
    traceback: str = ""
    """The traceback of the strategy's exception, as text, because not every exception can be pickled."""
    is_estimate: bool = False

    @property
    def sharpe(self) -> float | None:
        """The Sharpe ratio; None without figures or orders, or after a bankruptcy."""
        return self.figures["sharpe"] if self.figures.get("orders") and not self.figures["bankrupt"] else None


class Task(NamedTuple):
    combinations: list[dict[str, float]]
    is_estimate: bool


class Trials:
    """Runs the tasks of one search. Until its first task, it can be pickled, with the market data, for a worker."""

    def __init__(self, backtester: Backtester, period: Period) -> None:
        """Raises ConfigError if the strategy is a class that cannot be copied."""
        given = backtester.given_class
        self._pickled_class = b"" if given is None else pickled_with_modules(given)
        self._backtester = backtester.with_classes([])
        self._period = period

    @cached_property
    def classes(self) -> FreshClasses:
        return FreshClasses(self._backtester.sources, self._pickled_class)

    @cached_property
    def _estimator(self) -> Estimator:
        return Estimator(self._backtester, self._period)

    def run(self, task: Task) -> list[Trial]:
        """Return a trial for each combination. An estimate has no figures if only a backtest can tell them."""
        with generators_kept():
            return [self._trial(parameters, is_estimate=task.is_estimate) for parameters in task.combinations]

    def _trial(self, parameters: dict[str, float], *, is_estimate: bool) -> Trial:
        try:
            with self.classes.loaded() as classes:
                if is_estimate:
                    return Trial(parameters, self._estimator.figures(classes, parameters), is_estimate=True)
                return Trial(parameters, self._backtester.with_classes(classes).run(self._period, parameters).figures())
        except StrategyError as error:
            return Trial(parameters, {}, str(error), user_traceback(error), is_estimate)
