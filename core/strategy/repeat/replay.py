"""In a child: restarts the strategy and repeats its calls, with some of the conditions changed."""

from __future__ import annotations

import pickle
import sqlite3
import sys
from collections.abc import Collection
from dataclasses import replace
from typing import Final

import numpy as np

from core.market.events import MarketData
from core.model.findings import Dependence
from core.session.project.importing import project_modules
from core.strategy.api import Market, Strategy
from core.strategy.fits.schedule import MODEL_ROUNDING, FitSchedule, FitWindow
from core.strategy.fits.window import fit_bars
from core.strategy.load import load_strategy, signals_method
from core.strategy.repeat.clock import Clock
from core.strategy.repeat.confinement import Confinement
from core.strategy.repeat.messages import Failure, Result, Run, Setup, Subject, Unpicklable
from core.strategy.repeat.sample import Call
from core.strategy.runner import StrategyRunner
from core.strategy.user.answers import fields_of
from core.strategy.user.history import BarHistory, market_before, strict_window

VARIATIONS: Final = (
    Dependence.CLOCK,
    Dependence.START_ACCOUNT,
    Dependence.START_BARS,
)
"""The conditions that one process can change. A restart is part of every repetition."""
_CLOCK_SHIFT_NS: Final = 104_833 * 10**9
"""How far the changed clock advances with each call: a day, 5 h, 7 min and 13 s, so it meets all hours and weekdays."""


class Loader:
    """Gives each start a freshly imported class, as a restarted node has."""

    def __init__(self, subject: Subject) -> None:
        self.subject = subject
        self._module = ""
        self._unused: type[Strategy] | None = None
        self.unpicklable: Unpicklable | None = None
        try:
            self._unused = self.load()
        except Exception as error:  # For a file, the next attempt reports it.
            if subject.pickled_class:
                self.unpicklable = Unpicklable(f"{type(error).__name__}: {error}")

    def load(self) -> type[Strategy]:
        kind = self._unused
        self._unused = None
        if kind is not None:
            return kind
        for name in (*project_modules(), self._module):
            if name != "__main__":
                sys.modules.pop(name, None)
        subject = self.subject
        kind = pickle.loads(subject.pickled_class) if subject.pickled_class else load_strategy(subject.source)
        self._module = signals_method(kind).__module__
        return kind


class Replayer:
    """Holds one started instance of the strategy at a time."""

    def __init__(self, loader: Loader, setup: Setup, confinement: Confinement, clock: Clock) -> None:
        self._loader = loader
        self._setup = setup
        self.bars = BarHistory(setup.data)
        self._clock = clock
        self._clock_shifts = 0
        self._varied: Collection[Dependence] = ()
        self._failure: Failure | None = None
        """Why the latest start has failed."""
        self.confinement = confinement
        self.runner = StrategyRunner(loader.subject.source, loader.subject.prefix)

    def repeat(self, runs: list[Run], varied: Collection[Dependence] = ()) -> list[Result]:
        """Return the results of all calls, after a restart for each run."""
        results: list[Result] = []
        for run in runs:
            self.restart(run[0], varied)
            results += map(self.call, run)
        return results

    def restart(self, first: Call, varied: Collection[Dependence] = ()) -> None:
        """Start a new instance for the calls from `first` on."""
        self._varied = varied
        self._set_clock(first)
        self.start(
            first.row,
            cash=(Dependence.START_ACCOUNT in varied and first.equity) or self._setup.cash,
            is_new_session=Dependence.START_BARS in varied,
        )

    def start(self, row: int, *, cash: float, is_new_session: bool = False) -> Failure | None:
        """Start a new instance that serves `row`, and return its failure, if any."""
        setup = self._setup
        self.runner = runner = StrategyRunner(self.runner.source, self.runner.prefix)
        self.confinement.discard_writes()
        self.confinement.denied = ""
        self._failure = None
        try:
            runner.prepare(self._loader.load(), setup.data)
            runner.assign_keys(iter(setup.switch_keys))
            runner.start(self._start_market(row, cash, is_new_session), setup.parameters)
            runner.set_switches(setup.toggles)
        except (Exception, SystemExit) as error:
            self._failure = self.failure(error)
        return self._failure

    def _start_market(self, row: int, cash: float, is_new_session: bool) -> Market:
        data = self._setup.data
        terms = self.runner.terms
        if terms is None:
            return market_before(starting_at(data, row) if is_new_session else data, self.bars, cash)
        if is_new_session and not terms.every:
            return fit_bars(data, FitWindow(max(0, row - terms.bars), row)).market(cash)
        return (self._setup.fit or fit_bars(data, FitSchedule(terms, data).at_row(row))).market(cash)

    def has_same_fit(self, one: Call, other: Call) -> bool:
        if self.runner.terms is None or self._setup.fit is not None:
            return True
        schedule = FitSchedule(self.runner.terms, self._setup.data)
        return schedule.at_row(one.row) == schedule.at_row(other.row)

    def call(self, call: Call) -> Result:
        """Repeat a call with its sampled remembered values."""
        if self._failure is not None:
            return self._failure
        market = self.bars.market(call.row, call.length, step=call.step, **call.inputs)
        self._set_clock(call)
        self.confinement.denied = ""
        self.runner.remembered = call.remembered
        try:
            result = self.runner.call(market._for_strategy(0, strict_window) or market)
            return fields_of(self.runner.checked(result, market.symbols))
        except (Exception, SystemExit) as error:
            return self.failure(error)

    def failure(self, error: BaseException) -> Failure:
        denied = self.confinement.denied
        # SQLite writes from native code, so only its error shows that the system has refused.
        if getattr(error, "sqlite_errorcode", 0) & 0xFF in (sqlite3.SQLITE_READONLY, sqlite3.SQLITE_CANTOPEN):
            denied = denied or "writes to a database"
        return Failure(self.runner.described(error), denied)

    def _set_clock(self, call: Call) -> None:
        self._clock_shifts += 1
        shift_ns = self._clock_shifts * _CLOCK_SHIFT_NS if Dependence.CLOCK in self._varied else 0
        self._clock.set(call.clock_ns + shift_ns)


def starting_at(data: MarketData, row: int) -> MarketData:
    """Return `data` as a session sees it whose first step is at `row`."""
    return replace(data, layout=replace(data.layout, library_rows=row - data.layout.history_rows))


def change(expected: Result, found: Result, symbols: tuple[str, ...]) -> str:
    """Describe how `found` differs from `expected` by more than a model's rounding; empty if it does not."""
    if isinstance(found, Failure):
        return "" if isinstance(expected, Failure) else f"it fails ({found.text})"
    if isinstance(expected, Failure) or expected.keys() != found.keys():
        return "it returns another kind of result"
    for name, before in expected.items():
        after = found[name]
        if before.shape != after.shape:
            return f"`{name}` has another shape"
        if before.tobytes() != after.tobytes():
            is_close = np.isclose(before, after, rtol=1e-6, atol=MODEL_ROUNDING, equal_nan=True)
            for at in map(tuple, np.argwhere(~is_close)):
                return f"`{name}` of {symbols[at[0]]} is {after[at] + 0.0:.6g} instead of {before[at] + 0.0:.6g}"
    return ""
