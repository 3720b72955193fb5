"""In the trial's child: imports the strategies, and calls each one's `start` and `signals` as a node would."""

from __future__ import annotations

import contextlib
import signal
from collections.abc import Callable, Iterator
from dataclasses import replace

import numpy as np

from core.market.layout import HISTORY
from core.market.live.history_need import HistoryNeed
from core.model.errors import ConfigError
from core.model.toggles import SWITCH_OF_KEY
from core.session.strategy_source import parse_parameters, strategy_sources
from core.strategy.api import Market, Strategy
from core.strategy.checks import check_classes, check_toggle_keys
from core.strategy.fits.schedule import fit_terms
from core.strategy.load import StrategyError, history_need, load_strategy, with_prefixes
from core.strategy.remembered.attributes import remembered_names
from core.strategy.runner import Question, StrategyRunner
from core.strategy.trial.messages import Inputs, Report, Request, Sample, Stage
from core.strategy.user.history import BarHistory, market_before
from core.strategy.user.import_hook import around_imports
from core.strategy.user.stopwatch import Stopwatch
from core.strategy.user.tracebacks import user_traceback
from core.strategy.user.trial import START_MAX_S


class Calls:
    """Runs the user's code, and notes its results and failures in `report`."""

    def __init__(self, request: Request, report: Report, publish: Callable[[], None]) -> None:
        """`publish` sends `report` to the parent."""
        self._request = request
        self._report = report
        self._publish = publish
        self._sources = strategy_sources(request.strategies)
        self._parameters = parse_parameters(request.parameters)
        self._classes: list[type[Strategy]] = []

    def load(self) -> bool:
        """Import the strategies and check what they declare. Return whether they can be started."""
        request = self._request
        try:
            for index, source in enumerate(self._sources):
                self._enter(Stage.IMPORT, index)
                with _import_timers(request):
                    self._classes.append(load_strategy(source))
            check_classes(self._sources, self._classes, request.parameters, live=request.is_live)
            check_toggle_keys(self._classes, request.toggle_keys)
        except StrategyError as error:
            self._report.refusals.append(f"--strategy: {error}")
            self._report.tracebacks.append(user_traceback(error))
            return False
        except ConfigError as error:
            self._report.mistake = str(error)
            return False
        self._report.needs = list(map(_need_of, self._classes))
        self._report.extras = [tuple(each.needs) for each in self._classes]
        for source, kind in zip(self._sources, self._classes, strict=True):
            self._report.remembered[source.label] = remembered_names(kind)
        self._enter(Stage.LOADED, 0)
        return True

    def run(self, inputs: Inputs) -> None:
        """Start all strategies before calling any, so that a hanging `signals` cannot hide a failing `start`."""
        sources = with_prefixes(self._sources)
        runners = [StrategyRunner(source, prefix, is_spot=inputs.is_spot) for source, prefix in sources]
        keys = iter(SWITCH_OF_KEY)
        for runner, kind in zip(runners, self._classes, strict=True):
            runner.prepare(kind, inputs.data)
            runner.assign_keys(keys)
        for index in inputs.samples:
            self._start(index, runners[index], inputs)
        for index in inputs.samples:
            if runners[index].strategy is not None:
                self._signals(index, runners[index], inputs)

    def _enter(self, stage: Stage, index: int) -> None:
        self._report.stage = stage
        self._report.index = index
        self._publish()

    def _start(self, index: int, runner: StrategyRunner, inputs: Inputs) -> None:
        fit = inputs.samples[index].fit
        market = fit.market(inputs.cash) if fit else market_before(inputs.data, BarHistory(inputs.data), inputs.cash)
        self._enter(Stage.START, index)
        watch = Stopwatch()
        try:
            with around_imports(watch.paused):
                runner.start(market, self._parameters)
        except (Exception, SystemExit) as error:
            self._report.refusals.append(f"--strategy: start() failed: {runner.described(error)}")
            self._report.tracebacks.append(user_traceback(error))
        self._report.starts_s[index] = watch.elapsed_s()
        self._report.switch_keys[index] = [each.key for each in runner.switches]
        if fit is None and runner.start_s > START_MAX_S:
            self._report.warnings.append(
                f"{runner.source.name}: start() took {runner.start_s:.0f} s, and a node stops it after "
                f"{START_MAX_S:g} s; set `fit_history` in its class to lift that limit"
            )

    def _signals(self, index: int, runner: StrategyRunner, inputs: Inputs) -> None:
        report = self._report
        name = runner.source.name
        question = Question(_market_at(inputs, inputs.samples[index]), inputs.toggles, self._parameters, leads=True)
        self._enter(Stage.SIGNALS, index)
        watch = Stopwatch()
        try:
            with around_imports(watch.paused):
                answer = runner.signals(question, [])
        except (Exception, SystemExit) as error:
            report.warnings.append(
                f"signals() failed in the trial, and positions stay unchanged whenever it does: "
                f"{runner.described(error)}"
            )
            report.tracebacks.append(user_traceback(error))
            return
        if answer is None:
            report.warnings.append(f"{name}: signals() was not tried, because there are too few bars for its `history`")
            return
        if (took_s := watch.elapsed_s()) > inputs.signals_max_s:
            report.warnings.append(
                f"{name}: the first call of signals() took {took_s:.2f} s, and a node stops a call after "
                f"{inputs.signals_max_s:g} s; train and compile in start(), or raise strategy_time_max_ms"
            )
        if inputs.is_spot and not inputs.is_account_chosen and not runner.agents and answer.signals.min() < 0:
            report.warnings.append(
                f"{name} gave a negative signal, but the default spot account cannot sell short, and holds nothing "
                'instead; set account = "margin" to sell short, or account = "spot" if that is what you mean'
            )
        report.results[index] = np.nan_to_num(np.append(answer.signals, answer.sizes)).tolist()


@contextlib.contextmanager
def _import_timers(request: Request) -> Iterator[None]:
    """Let the system end this process if the block takes too long, which works inside compiled code too."""
    signal.setitimer(signal.ITIMER_PROF, request.import_cpu_max_s)
    signal.setitimer(signal.ITIMER_REAL, request.import_max_s)
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_PROF, 0)
        signal.setitimer(signal.ITIMER_REAL, 0)


def _need_of(kind: type[Strategy]) -> HistoryNeed:
    need = history_need(kind)
    terms = fit_terms(kind)
    return need if terms is None else replace(need, fit_bars=terms.bars, refit_every=terms.every)


def _market_at(inputs: Inputs, sample: Sample) -> Market:
    length = min(HISTORY, sample.row + 1 - inputs.data.first_priced_row)
    return BarHistory(inputs.data).market(sample.row, length, cash=inputs.cash, step=sample.step, **sample.extras)
