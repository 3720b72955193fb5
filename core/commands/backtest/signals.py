"""Calls a backtest's strategies bar by bar, until their result changes."""

from __future__ import annotations

import math
import time
from collections.abc import Callable, Mapping, Sequence
from functools import cached_property, lru_cache, partial
from typing import Any, Final, NamedTuple, NoReturn

import numpy as np
from numpy.typing import NDArray

from core.commands.backtest.extras import Extras
from core.commands.backtest.period import time_text
from core.commands.backtest.skipping import Holdings
from core.commands.backtest.time_limits import TimeLimits
from core.commands.backtest.unpriced import UnpricedCheck
from core.commands.backtest.walk_forward import WalkForward
from core.market.events import MarketData
from core.model.instrument_state import Cause
from core.model.toggles import parse_toggles
from core.session.settings import Settings
from core.session.strategy_source import StrategySource
from core.strategy.api import LastExits, Market, Strategy, _locked
from core.strategy.ensemble import Ensemble, Said
from core.strategy.load import StrategyError
from core.strategy.market_view import last_exits_in
from core.strategy.repeat.sample import CallSampler, Sample
from core.strategy.runner import Question, StrategyRunner
from core.strategy.user.answers import fingerprint
from core.strategy.user.history import BarHistory, PastBars, market_before, start_bars_max, strict_window

_HISTORY_SAMPLES: Final = 12


class Signals:
    """The strategies of one run. Every method raises StrategyError at a strategy's first failure."""

    def __init__(
        self,
        data: MarketData,
        settings: Settings,
        sources: Sequence[StrategySource],
        classes: Sequence[type[Strategy]],
        parameters: Mapping[str, float],
        *,
        is_sampled: bool = False,
        bars: BarHistory | None = None,
    ) -> None:
        """Start the strategies. `data` comes from `Period.of`. With `is_sampled`, some calls are kept for `samples`.

        Runs on the same `data` may share their `bars`.
        """
        self.data, self._parameters, self._toggles = data, parameters, parse_toggles(settings.toggles)
        self._bars = bars or BarHistory(data)
        faults: list[str] = []
        self._faults = faults
        self._cash = settings.starting_cash
        self.remarks: list[str] = []
        """Warnings about how the signals were computed."""
        is_spot = settings.account == "spot"
        # A reference to `self` would leave the strategies to the garbage collector, which can lose their files' data.
        self.ensemble = Ensemble(sources, math.inf, lambda _, text: faults.append(text), is_spot=is_spot)
        self.ensemble.start_now(partial(market_before, data, self._bars, settings.starting_cash), parameters, classes)
        if self._faults:
            self._fail("before its first bar")
        self.simple: StrategyRunner | None = None
        """The only strategy, if it has no agents or needs, and enough history. Only then can bars be skipped."""
        self._runners = [member.runner for member in self.ensemble.members]
        steps = data.layout.steps_per_lap
        # The first steps are left out, so that there is some state for a restart to lose.
        self._samplers = {each: CallSampler(steps, first=steps // 8) for each in self._runners if is_sampled}
        for runner, sampler in self._samplers.items():
            runner.sampler = sampler
        self.limits = TimeLimits(settings.strategy_time_max_ms)
        self._unpriced_checks: dict[str, UnpricedCheck] = {}
        for runner in self._runners if data.causes is not None else ():
            check = UnpricedCheck(data, self._cash, self.limits, runner.sampler)
            runner.sampler = self._unpriced_checks[runner.source.name] = check
        self.fits = [WalkForward(each, data, parameters, self._cash) for each in self._runners if each.terms]
        self.fit_for(data.layout.first_trading_row)
        # Random numbers in `signals` continue from `start`, so that a backtest is repeatable even with those.
        self._runners[-1].generators_after_start.restore()
        only = self._runners[0] if len(self._runners) == 1 else None
        if only and not (only.agents or only.needs) and only.history <= data.layout.first_trading_row:
            self.simple = only
            only.set_switches(self._toggles)
        self._fingerprint = object()
        self._quantum = data.spec.quantum
        self._facts = _Facts(data, self._bars, (data.ts_ns - data.date_offset_ns).view("datetime64[ns]"))
        self._lots: list[int] = []
        """The positions that `_shared` holds."""
        attributes = vars(self.market(data.layout.first_trading_row, 1))
        self._shared = {name: value for name, value in attributes.items() if name not in vars(_Bar)}
        self._shared |= {"_wrap": strict_window, "_facts": self._facts}

    def fit_for(self, row: int) -> None:
        """Give each fitted strategy the model that serves `row`."""
        for each in self.fits:
            each.reach(row)
        if self.simple is not None:
            self.simple.set_switches(self._toggles)

    def warnings(self, length: int) -> list[str]:
        """Return the warnings of a finished run. A strategy without `history` has seen `length` bars."""
        layout = self.data.layout
        rows = np.linspace(layout.steps_total - 1, layout.first_trading_row, _HISTORY_SAMPLES, dtype=int).tolist()
        for member in self._runners:
            member.check_history(self.market(row, max(length, member.history), cash=self._cash) for row in rows)
        of_time = [warning for each in self._runners for warning in self.limits.warnings(each, self.data)]
        of_fits = [warning for each in self.fits for warning in each.warnings()]
        of_unpriced = [warning for name, each in self._unpriced_checks.items() for warning in each.warnings(name)]
        return [*self.ensemble.warnings, *self.remarks, *of_time, *of_fits, *of_unpriced]

    def start_bars(self) -> int:
        """Return the fewest bars that a `start` got without a fit, or 0 if no strategy has such a method."""
        limits = [start_bars_max(each.history) for each in self._runners if not each.terms and _has_work(each.kind)]
        return min(self.data.layout.first_trading_row, *limits) if limits else 0

    def samples(self) -> tuple[Sample, ...]:
        return tuple(
            Sample(sampler.calls, runner.start_s, [each.key for each in runner.switches])
            for runner, sampler in self._samplers.items()
        )

    def _fail(self, when: str) -> NoReturn:
        failed = next(member for member in self.ensemble.members if member.status.fault)
        raise StrategyError(f"the backtest stopped {when}: {failed.status.fault}") from failed.error

    def stopped(self, row: int, error: BaseException) -> StrategyError:
        """Describe an `error` of the strategy `simple` at `row`."""
        assert self.simple is not None
        return StrategyError(f"the backtest stopped at {time_text(self.data, row)}: {self.simple.described(error)}")

    def market(self, row: int, length: int, held: Holdings | None = None, **inputs: Any) -> Market:
        """Return the market at `row` with `length` bars, or as many as exist."""
        data, spec, past = self.data, self.data.spec, self._bars.at(row)
        if held is not None:
            inputs["positions"], inputs["cash"] = spec.quantity(np.array(held.lots)), held.cash * spec.quantum
            inputs["held"] = partial(self._facts.courses, held, row)
            inputs["levels"] = partial(self._facts.levels, held, row)
            inputs["last_exits"] = partial(self._facts.last_exits, held, row)
        step, closes = row - data.layout.first_trading_row, past.closes(min(length, row + 1))
        time_ns, states = data.ts_ns.item(row) - data.date_offset_ns, self._states(row)
        return Market(closes, spec.symbols, step=step, time_ns=time_ns, past=past, states=states, **inputs)

    def _states(self, row: int) -> tuple[str, ...]:
        return () if self.data.causes is None else _states_of(self.data.causes[row].tobytes())

    def ask(self, held: Holdings, length: int, extras: Extras | None) -> Said:
        """Return the result of any strategies at `held.row`, computed as on a node."""
        if self.fits:
            self.fit_for(held.row)
        inputs = extras.at(held.row - self.data.layout.first_trading_row) if extras else {}
        market = self.market(held.row, length, held, **inputs)
        said = self.ensemble.ask_now(Question(market, self._toggles, self._parameters, True))
        if said is None or self._faults:
            self._fail(f"at {time_text(self.data, held.row)}")
        for member in self.ensemble.members:
            if member.call_ns:
                self.limits.note(member.runner, held.row, *member.call_ns)
        return said

    def advance(self, held: Holdings, length: int, last: int, due_row: Callable[[int], int]) -> tuple[int, Said]:
        """Call the strategy `simple` from `held.row` on; return the first row to plan, at most `last`, and its result.
        `due_row(stop)` gives the first row that must be planned even if the result stays the same."""
        assert self.simple is not None
        if self.fits:
            self.fit_for(held.row)
            last = min(last, self.fits[0].next_row - 1)
        clock_ns = time.perf_counter_ns
        limit_ns = self.limits.limit_ns
        data = self.data
        call = self.simple.call
        origin = data.layout.first_trading_row
        length = max(length, self.simple.history)
        row, due, shared = held.row, None, self._shared
        if held.lots != self._lots:
            self._lots = held.lots
            shared["positions"] = _locked(data.spec.quantity(np.array(held.lots, np.int64)))
        shared["cash"] = held.cash * self._quantum
        shared["_holdings"] = held
        closes = self._bars.at(last).closes(last - held.row + length)
        began_ns = clock_ns()
        while True:
            # Copying the attributes that stay the same is several times faster than the constructor.
            market = object.__new__(_Bar)
            market.__dict__ = shared.copy()
            start = row - held.row
            market.closes = strict_window(closes[:, start : start + length])
            market.step = row - origin
            if data.causes is not None:
                market.states = _states_of(data.causes[row].tobytes())
            try:
                result = call(market)
                # One reading per bar is enough, because our own work between two calls is far below any limit.
                ended_ns = clock_ns()
                if ended_ns - began_ns > limit_ns:
                    self.limits.note(self.simple, row, began_ns, ended_ns)
                began_ns = ended_ns
                if (found := fingerprint(result)) != self._fingerprint:
                    self._fingerprint, self._said = (
                        found,
                        self.ensemble.alone(self.simple.watched(result, market)),
                    )
                    return row, self._said
            except (Exception, SystemExit) as error:
                raise self.stopped(row, error) from error
            if row == last or row == (due := due or due_row(last)):
                return row, self._said
            row += 1


class _Facts(NamedTuple):
    """Computes what a market has beyond its closes."""

    data: MarketData
    bars: BarHistory
    times: NDArray[np.datetime64]

    def courses(self, held: Holdings, row: int) -> Sequence[NDArray[np.float64]]:
        return held.books(self.data, row).held(self.data.spec)

    def levels(self, held: Holdings, row: int) -> Sequence[NDArray[np.float64]]:
        return held.books(self.data, row).levels(self.data.spec)

    def last_exits(self, held: Holdings, row: int) -> LastExits:
        return last_exits_in(self.data, held.books(self.data, row))


class _Bar(Market):
    """A market of `Signals.advance`. What few strategies read is made on first use."""

    _facts: _Facts
    _holdings: Holdings

    @property
    def _row(self) -> int:
        return self._facts.data.layout.first_trading_row + self.step

    @cached_property
    def _past(self) -> PastBars:  # type: ignore[override]
        return self._facts.bars.at(self._row)

    @cached_property
    def time(self) -> Any:  # type: ignore[override]
        return self._facts.times[self._row]

    def _make_held(self) -> Sequence[NDArray[np.float64]]:
        return self._facts.courses(self._holdings, self._row)

    def _make_levels(self) -> Sequence[NDArray[np.float64]]:
        return self._facts.levels(self._holdings, self._row)

    def _make_last_exits(self) -> LastExits:
        return self._facts.last_exits(self._holdings, self._row)


def _has_work(kind: type[Strategy]) -> bool:
    """Return whether the strategy's `start` has more than a docstring."""
    code = getattr(kind.start, "__code__", None)
    return code is None or code.co_code != Strategy.start.__code__.co_code


@lru_cache(maxsize=8)
def _states_of(causes: bytes) -> tuple[str, ...]:
    return tuple(Cause(cause).state.value for cause in causes)
