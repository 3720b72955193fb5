"""`--grid`: backtests every combination of parameters on the first part of the data, and the best one on the rest."""

from __future__ import annotations

import math
import uuid
from collections.abc import Iterator
from contextlib import closing
from dataclasses import dataclass, replace
from decimal import Decimal, InvalidOperation
from functools import lru_cache
from itertools import product
from typing import Any, Final

import psutil

from core.commands.backtest.engine import Backtester, Progress
from core.commands.backtest.live.terms import LiveTerms
from core.commands.backtest.outcome import BacktestOutcome, FillRule
from core.commands.backtest.period import BARS_MIN, Period, time_text
from core.commands.launch.sweep_run import RUNS_MAX
from core.model.cores import usable_cores, usable_memory_bytes
from core.model.market.errors import MarketDataError
from core.model.parameter_names import is_parameter
from core.session.process.module_command import hash_seed_exported
from core.session.settings import ConfigError, Settings
from core.strategy.load import StrategyError
from core.strategy.patterns.mining.workers import DaskCluster, LocalProcesses, WorkersError
from core.strategy.user.tracebacks import WorkerError, user_traceback
from net.bounded import shorten

TRAIN_FRACTION: Final = 0.7
FORM: Final = "expected NAME=FIRST:LAST:STEP or NAME=A/B/C, such as fast=5:50:5,slow=100/200"


@dataclass(frozen=True, slots=True)
class Trial:
    """The backtest of one parameter combination on the training period: its figures, or the error that stopped it."""

    parameters: dict[str, float]
    figures: dict[str, Any]
    error: str = ""
    traceback: str = ""
    """The traceback of the strategy's exception, as text, because not every exception can be pickled."""


@dataclass(frozen=True, slots=True)
class Search:
    """The results of all parameter combinations on the training period."""

    dates: tuple[str, str]
    """The times of the first and the last bar of the training period."""
    trials: tuple[Trial, ...]
    """Best first: by descending Sharpe ratio, then trials without orders, bankrupt trials and failed trials."""

    @property
    def failed(self) -> tuple[Trial, ...]:
        return tuple(trial for trial in self.trials if trial.error)

    @property
    def varied(self) -> dict[str, list[float]]:
        """The ascending values of each parameter that has more than one."""
        values = {name: {trial.parameters[name] for trial in self.trials} for name in self.trials[0].parameters}
        return {name: sorted(each) for name, each in values.items() if len(each) > 1}

    def to_dict(self) -> dict[str, Any]:
        """Return the value of the key `grid` in the output of `--json`."""
        trials = [{"parameters": each.parameters, **each.figures, "error": each.error} for each in self.trials]
        start, until = self.dates
        return {"chosen": self.trials[0].parameters, "from": start, "until": until, "trials": trials}


def parse_grid(text: str) -> dict[str, list[float]]:
    """Parse `fast=5:50:5,slow=100/200` as the values of each parameter; a range includes its end.

    Raises ConfigError, also for more than `RUNS_MAX` combinations.
    """
    grid: dict[str, list[float]] = {}
    for part in filter(None, map(str.strip, text.split(","))):
        name, _, values = (each.strip() for each in part.partition("="))
        if not is_parameter(name):
            raise ConfigError(f"--grid: {shorten(part)!r} names no parameter; {FORM}")
        if name in grid:
            raise ConfigError(f"--grid names {name} twice; give all its values once")
        grid[name] = _values(part, values)
        if (count := math.prod(map(len, grid.values()))) > RUNS_MAX:
            raise _too_many(f"{count:,} or more")
    if not grid:
        raise ConfigError(f"--grid is empty; {FORM}")
    return grid


def _values(part: str, text: str) -> list[float]:
    try:
        numbers = [Decimal(each) for each in text.split(":" if ":" in text else "/")]
    except InvalidOperation:
        numbers = []
    if not numbers or not all(number.is_finite() and abs(number.adjusted()) < 100 for number in numbers):
        raise ConfigError(f"--grid: cannot read the numbers in {shorten(part)!r}; {FORM}")
    if ":" not in text:
        return list(dict.fromkeys(map(float, numbers)))
    if len(numbers) > 3:
        raise ConfigError(f"--grid: {shorten(part)!r} has more than three numbers; {FORM}")
    first, last, step = (*numbers, Decimal(1))[:3]
    if step <= 0 or last < first:
        raise ConfigError(f"--grid: the range {shorten(part)!r} is empty; write LOW:HIGH:STEP with a step above 0")
    if (last - first) / step >= RUNS_MAX:
        raise _too_many(f"more than {RUNS_MAX:,}")
    return [float(first + at * step) for at in range(int((last - first) / step) + 1)]


def _too_many(count: str) -> ConfigError:
    return ConfigError(f"--grid has {count} combinations; the limit is {RUNS_MAX:,}. Use larger steps or fewer values")


def combinations(backtester: Backtester, grid: dict[str, list[float]]) -> list[dict[str, float]]:
    """Return every combination; the last parameter changes fastest. Raises ConfigError for an invalid value."""
    checked = [[backtester.checked("--grid", name, value) for value in values] for name, values in grid.items()]
    return [dict(zip(grid, values, strict=True)) for values in product(*checked)]


def split(period: Period, train_fraction: float) -> tuple[Period, Period]:
    """Return the training period and the test period. Raises ConfigError if either is too short."""
    if not 0.0 < train_fraction < 1.0:
        raise ConfigError(f"--train-fraction {train_fraction:g}: must be above 0 and below 1, such as {TRAIN_FRACTION}")
    middle = period.first + round(len(period) * train_fraction)
    train, test = replace(period, stop=middle), replace(period, first=middle)
    if min(len(train), len(test)) < BARS_MIN:
        raise ConfigError(
            f"--grid would choose parameters on {len(train):,} bars and test them on {len(test):,},"
            f" but each part needs at least {BARS_MIN}; trade a longer period, or change --train-fraction"
        )
    return train, test


def search(
    backtester: Backtester,
    period: Period,
    grid: dict[str, list[float]],
    *,
    train_fraction: float = TRAIN_FRACTION,
    processes: int | None = None,
    scheduler: str = "",
    progress: Progress = lambda done, total: None,
) -> tuple[BacktestOutcome, Search]:
    """Choose the combination with the highest Sharpe ratio on the training period, and backtest it on the rest.

    Without `processes`, every core is used. Raises ConfigError, and StrategyError if every combination fails.
    """
    train, test = split(period, train_fraction)
    every = combinations(backtester, grid)
    finished: dict[int, Trial] = {}
    total = len(every) * len(train) + len(test)
    progress(0, total)
    try:
        for number, trial in _trials(backtester, train, every, processes, scheduler):
            finished[number] = trial
            progress(len(finished) * len(train), total)
    except WorkersError as error:
        raise ConfigError(f"--grid: {error}") from None
    # Ties go to the earlier combination, so that the choice does not depend on which worker finished first.
    trials = sorted((finished[number] for number in range(len(every))), key=_rank)
    if trials[0].error:
        raise StrategyError(
            f"the backtest failed for every parameter combination of --grid; with {in_words(every[0])}: "
            f"{trials[0].error}"
        ) from (WorkerError(trials[0].traceback) if trials[0].traceback else None)
    outcome = backtester.run(
        test, trials[0].parameters, lambda done, _: progress(total - len(test) + done, total), is_sampled=True
    )
    data = backtester.data
    return outcome, Search((time_text(data, train.first), time_text(data, train.stop - 1)), tuple(trials))


def _rank(trial: Trial) -> tuple[bool, bool, bool, float]:
    found = trial.figures
    return bool(trial.error), bool(found.get("bankrupt")), not found.get("orders"), -found.get("sharpe", 0.0)


def in_words(parameters: dict[str, float]) -> str:
    """Format parameters as `--strategy-parameters` takes them, such as `fast=5,slow=100`."""
    return ",".join(f"{name}={value:.12g}" for name, value in parameters.items())


def _trials(
    backtester: Backtester, train: Period, every: list[dict[str, float]], processes: int | None, scheduler: str
) -> Iterator[tuple[int, Trial]]:
    count = min(processes or _processes_that_fit(), len(every))
    if count == 1 and not scheduler:
        yield from enumerate(_trial(backtester, train, parameters) for parameters in every)
        return
    workers = DaskCluster(scheduler, run=run_task) if scheduler else LocalProcesses(count, run=run_task)
    settings, fill, search_id = backtester.settings, backtester.fill, uuid.uuid4().hex
    with hash_seed_exported(), closing(workers):
        yield from workers.results([Task(settings, fill, backtester.terms, train, each, search_id) for each in every])


def _processes_that_fit() -> int:
    """Return how many workers to start: one per core, or fewer if memory cannot hold a copy of the data for each."""
    own_bytes = int(psutil.Process().memory_info().rss)
    free_bytes = min(int(psutil.virtual_memory().available), usable_memory_bytes() - own_bytes)
    return max(1, min(usable_cores(), free_bytes // own_bytes))


@dataclass(frozen=True, slots=True)
class Task:
    """One combination for a worker to backtest. The worker reads the strategy and the data from their files."""

    settings: Settings
    fill: FillRule
    terms: LiveTerms
    period: Period
    parameters: dict[str, float]
    search_id: str
    """Unique to each search, so that a long-lived Dask worker reads the files again: they may have changed."""


def run_task(task: Task) -> Trial:
    """Backtest one parameter combination in a worker process."""
    try:
        backtester = _backtester(task.settings, task.fill, task.terms, task.search_id)
    except (ConfigError, MarketDataError, StrategyError) as error:
        return Trial(task.parameters, {}, f"in a worker: {error}", user_traceback(error))
    return _trial(backtester, task.period, task.parameters)


@lru_cache(maxsize=1)
def _backtester(settings: Settings, fill: FillRule, terms: LiveTerms, search_id: str) -> Backtester:
    return Backtester(settings, fill, live=terms if settings.market else None)


def _trial(backtester: Backtester, period: Period, parameters: dict[str, float]) -> Trial:
    try:
        return Trial(parameters, backtester.run(period, parameters).figures())
    except StrategyError as error:
        return Trial(parameters, {}, str(error), user_traceback(error))
