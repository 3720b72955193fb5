"""`--grid`: finds the best combination of parameters on the first part of the data, and backtests it on the rest."""

from __future__ import annotations

import math
from collections.abc import Sequence
from contextlib import closing
from dataclasses import dataclass, replace
from decimal import Decimal, InvalidOperation
from itertools import product
from typing import Any, Final

from core.commands.backtest.engine import Backtester, Progress
from core.commands.backtest.outcome import BacktestOutcome
from core.commands.backtest.period import BARS_MIN, Period, time_text
from core.commands.backtest.search.estimate import can_estimate
from core.commands.backtest.search.screen import TRIALS_EXACT, due_numbers
from core.commands.backtest.search.trials import Task, Trial, Trials
from core.commands.backtest.search.workers import DaskWorkers, LocalWorkers
from core.commands.launch.sweep_run import RUNS_MAX
from core.model.parameter_names import is_parameter
from core.session.settings import ConfigError
from core.strategy.load import StrategyError
from core.strategy.patterns.mining.workers import WorkersError
from core.strategy.user.tracebacks import WorkerError
from net.bounded import shorten

TRAIN_FRACTION: Final = 0.7
_ESTIMATE_TASKS_MAX: Final = 200
"""Estimates are sent to the workers in batches, because one can take less time than its message."""
FORM: Final = "expected NAME=FIRST:LAST:STEP or NAME=A/B/C, such as fast=5:50:5,slow=100/200"


@dataclass(frozen=True, slots=True)
class Search:
    """The results of all parameter combinations on the training period."""

    dates: tuple[str, str]
    """The times of the first and the last bar of the training period."""
    trials: tuple[Trial, ...]
    """Best first: by descending Sharpe ratio, then trials without orders, bankrupt trials and failed trials.

    The first `TRIALS_EXACT` are never estimates.
    """

    @property
    def estimated(self) -> int:
        return sum(trial.is_estimate for trial in self.trials)

    @property
    def failed(self) -> tuple[Trial, ...]:
        return tuple(trial for trial in self.trials if trial.error)

    @property
    def varied(self) -> dict[str, list[float]]:
        """The ascending values of each parameter that has more than one."""
        values = {name: {trial.parameters[name] for trial in self.trials} for name in self.trials[0].parameters}
        return {name: sorted(each) for name, each in values.items() if len(each) > 1}

    def to_dict(self) -> dict[str, Any]:
        """Return the value of the key `grid` in the output of `--json`. Figures that an estimate lacks are None."""
        trials = []
        for each in self.trials:
            figures = dict.fromkeys(self.trials[0].figures) | each.figures if each.is_estimate else each.figures
            status = {"error": each.error, "estimated": each.is_estimate}
            trials.append({"parameters": each.parameters, **figures, **status})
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

    `progress` starts again with each round. Raises ConfigError, and StrategyError if every combination fails.
    """
    train, test = split(period, train_fraction)
    every = combinations(backtester, grid)
    digests = _code_digests(backtester)
    runner = Trials(backtester, train)
    try:
        with closing(DaskWorkers(runner, scheduler) if scheduler else LocalWorkers(runner, processes)) as workers:
            found = _Rounds(workers, every, progress).trials(is_screened=can_estimate(backtester))
    except WorkersError as error:
        raise ConfigError(f"--grid: {error}") from None
    if _code_digests(backtester) != digests:
        raise ConfigError("the strategy's code was edited during the search, so its results are mixed; search again")
    # Ties go to the earlier combination, so that the choice does not depend on which worker finished first.
    trials = sorted(found, key=_rank)
    if trials[0].error:
        raise StrategyError(
            f"the backtest failed for every parameter combination of --grid; with {in_words(every[0])}: "
            f"{trials[0].error}"
        ) from (WorkerError(trials[0].traceback) if trials[0].traceback else None)
    with runner.classes.loaded() as classes:  # What this run caches must not reach a notebook's next search.
        chosen = backtester.with_classes(classes, watches_files=True)
        outcome = chosen.run(test, trials[0].parameters, progress, is_sampled=True)
    data = backtester.data
    return outcome, Search((time_text(data, train.first), time_text(data, train.stop - 1)), tuple(trials))


def _code_digests(backtester: Backtester) -> list[bytes]:
    """Return a hash of the code that each trial reads again."""
    return [] if backtester.given_class else [source.digest() for source in backtester.sources]


class _Rounds:
    """Estimates every combination, and then backtests the candidates until none is left."""

    def __init__(self, workers: LocalWorkers | DaskWorkers, every: list[dict[str, float]], progress: Progress) -> None:
        self._workers = workers
        self._every = every
        self._progress = progress

    def trials(self, *, is_screened: bool) -> list[Trial]:
        """Return the backtest of each combination, or its estimate if it cannot be among the best."""
        numbers = range(len(self._every))
        if not is_screened or len(numbers) <= 2 * TRIALS_EXACT:
            return self._run(numbers, is_estimate=False)
        estimates = self._run(numbers, is_estimate=True)
        backtests: dict[int, Trial] = {}
        while due := due_numbers(estimates, backtests):
            backtests.update(zip(due, self._run(due, is_estimate=False), strict=True))
        return [backtests.get(number, estimates[number]) for number in numbers]

    def _run(self, numbers: Sequence[int], *, is_estimate: bool) -> list[Trial]:
        chosen = [self._every[number] for number in numbers]
        size = math.ceil(len(chosen) / _ESTIMATE_TASKS_MAX) if is_estimate else 1
        tasks = [Task(chosen[at : at + size], is_estimate) for at in range(0, len(chosen), size)]
        results = {}
        self._progress(0, len(tasks))
        with closing(self._workers.results(tasks)) as finished:
            for at, trials in finished:
                results[at] = trials
                self._progress(len(results), len(tasks))
        return [trial for at in range(len(tasks)) for trial in results[at]]


def _rank(trial: Trial) -> tuple[bool, bool, bool, float]:
    found = trial.figures
    return bool(trial.error), bool(found.get("bankrupt")), not found.get("orders"), -found.get("sharpe", 0.0)


def in_words(parameters: dict[str, float]) -> str:
    """Format parameters as `--strategy-parameters` takes them, such as `fast=5,slow=100`."""
    return ",".join(f"{name}={value:.12g}" for name, value in parameters.items())
