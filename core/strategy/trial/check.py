"""Tries the strategies of a new session, and learns which files the session must copy.

The strategies run from a copy like the session's. Unless they plainly use no other file and no random numbers, they
first run in place. That shows what to copy, and gives a second result to compare with.
"""

from __future__ import annotations

import contextlib
import math
import shutil
import signal
import sys
import tempfile
import time
from collections.abc import Iterator, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import TYPE_CHECKING, Final

import numpy as np

from core.market.events import MarketData
from core.market.live.history_need import HistoryNeed
from core.runtime.masking import mask_text
from core.runtime.plain_text import without_controls
from core.runtime.project.project import find_project, is_self_contained, remember
from core.runtime.settings import ConfigError, Settings
from core.runtime.strategy_source import StrategySource, strategy_sources
from core.strategy.checks import check_classes, check_toggle_keys
from core.strategy.fits.schedule import MODEL_ROUNDING
from core.strategy.load import FILE_BYTES_MAX
from core.strategy.trial.inputs import Sampler
from core.strategy.trial.messages import Inputs, Report, Request, Stage
from core.strategy.trial.patience import Patience, UrgentError
from core.strategy.trial.process import TrialProcess
from core.strategy.user import trial as limits

if TYPE_CHECKING:
    from core.market.live.opening import OpenedMarket

RECORDING_FACTOR: Final = 2
"""Recording the use of files slows Python code down, so it extends the limits on computing by this factor."""
MARGIN_S: Final = 20.0
"""Time for the child's own imports, and for what the first call of `signals` imports or compiles."""


@dataclass(frozen=True, slots=True, kw_only=True)
class TrialResult:
    """What a trial has found, as messages for the user."""

    needs: Sequence[HistoryNeed] = ()
    refusals: tuple[str, ...] = ()
    """The failures with which a node runs and applies its stops, but does not trade."""
    warnings: tuple[str, ...] = ()
    copied: str = ""
    """Which other files the session copies; empty if there are none."""
    remembered: dict[str, tuple[str, ...]] = field(default_factory=dict)
    """The names that each strategy declares with `remembered`, by its label; empty if an import failed."""


class Trial:
    """One trial. The strategies are imported in the background until `finish` is called; `close` abandons them.

    The constructor and `finish` raise ConfigError if no session may run, not even to keep its stops.
    """

    def __init__(self, settings: Settings, patience: Patience, toggle_keys: str = "") -> None:
        """`settings` must name a strategy. Each key in `toggle_keys` must have a switch."""
        self._settings = settings
        self._patience = patience
        self._toggle_keys = toggle_keys
        self._sources = strategy_sources(settings.strategy)
        self._files = [each.file for each in self._sources if each.file is not None]
        self._refusals: list[str] = []
        self._warnings: list[str] = []
        self._needs: Sequence[HistoryNeed] = ()
        with _file_errors():
            self._project = find_project(self._files)
            self._records_files = not is_self_contained(self._files)
            self._runs_twice = self._records_files or not all(map(_is_plain, self._files))
            self._process = self._spawn(self._sources) if self._runs_twice else self._spawn_from_copy()

    def close(self) -> None:
        self._process.close()

    def finish(self, market: MarketData | OpenedMarket | None) -> TrialResult:
        """Run `start` and `signals` on `market`; with None, only import the strategies.

        The sessions that this process creates afterwards copy the files that the strategies have used.
        """
        with _file_errors():
            try:
                self._run(market)
            except UrgentError:
                self._cut_short()
            self._project = self._project.settled()
        if market is not None:
            remember(self._project)
        report = self._process.report
        if report.tracebacks:
            self._show_details()
        warnings = (*self._warnings, *report.warnings, *self._project.warnings())
        return TrialResult(
            needs=self._needs,
            refusals=tuple(map(mask_text, (*self._refusals, *report.refusals))),
            warnings=tuple(map(mask_text, dict.fromkeys(warnings))),
            copied=self._project.summary(),
            remembered=report.remembered,
        )

    def _run(self, market: MarketData | OpenedMarket | None) -> None:
        inputs = None
        if (first := self._follow(until=Stage.LOADED)).stage is Stage.LOADED:
            self._needs = first.needs
            inputs = None if market is None else self._inputs(market)
            self._process.send(inputs)
            first = self._follow()
        self._learn_files()
        if not self._runs_twice or first.refusals or self._refusals:
            return
        self._process = self._spawn_from_copy()
        self._process.send(inputs)
        second = self._follow()
        if second.refusals or first.results.keys() - second.results.keys():
            self._patience.say(
                "the strategy works in its own folder, but not from the session's copy; if the copy lacks a file, open "
                "that file by its absolute path"
            )
        elif second.usage is not None and second.has_ended:
            self._project = self._project.confirmed(second.usage, Path(self._process.request.copy_folder))
        for index in sorted(first.results.keys() & second.results.keys()):
            if not _are_equal(first.results[index], second.results[index]):
                self._warnings.append(self._difference(index))

    def _spawn(self, sources: Sequence[StrategySource], copy_folder: str = "") -> TrialProcess:
        request = Request(
            strategies=",".join(each.text for each in sources),
            parameters=self._settings.strategy_parameters,
            is_live=bool(self._settings.market),
            toggle_keys=self._toggle_keys,
            records_files=self._records_files,
            search_path=list(map(str, sys.path)),
            import_max_s=limits.IMPORT_MAX_S,
            import_cpu_max_s=self._extended(limits.IMPORT_CPU_MAX_S),
            copy_folder=copy_folder,
        )
        return TrialProcess(request)

    def _spawn_from_copy(self) -> TrialProcess:
        folder = Path(tempfile.mkdtemp(prefix="tradetui-strategy-")).resolve()
        try:
            copies = self._project.copy_to(folder)
            sources = [replace(each, file=copies[each.file]) if each.file else each for each in self._sources]
            return self._spawn(sources, str(folder))
        except BaseException:
            shutil.rmtree(folder, ignore_errors=True)
            raise

    def _inputs(self, market: MarketData | OpenedMarket) -> Inputs:
        sampler = Sampler(self._settings, market, lambda: self._patience.wait_for("to fetch the strategy's inputs"))
        inputs = sampler.inputs(self._process.report)
        self._refusals += sampler.refusals
        self._warnings += sampler.warnings
        return inputs

    def _learn_files(self) -> None:
        usage = self._process.report.usage
        if usage is not None and not self._process.request.copy_folder:
            self._project = find_project(self._files, usage)

    def _follow(self, until: Stage | None = None) -> Report:
        """Wait until the run has reached the stage `until`, has ended, or has been stopped at a time limit."""
        process = self._process
        activity = ""
        deadline_s = math.inf
        while process.poll():
            if process.report.stage is until:
                return process.report
            if activity != self._activity():
                activity = self._activity()
                deadline_s = time.monotonic() + self._limit_s()
            if time.monotonic() > deadline_s:
                break
            # The first import is never skipped, because it also checks the parameters.
            self._patience.wait_for(activity, may_skip=until is None)
        code = process.exit_code
        process.close()
        if process.report.mistake:
            raise ConfigError(process.report.mistake)
        if not process.report.has_ended:
            self._note_stop(code)
        return process.report

    def _activity(self) -> str:
        report = self._process.report
        where = " from the session's copy" if self._runs_twice and self._process.request.copy_folder else ""
        return f"{report.stage} of {self._sources[report.index].name}{where}"

    def _extended(self, limit_s: float) -> float:
        return limit_s * RECORDING_FACTOR if self._records_files else limit_s

    def _limit_s(self) -> float:
        report = self._process.report
        if report.stage is Stage.START:
            return math.inf if report.needs[report.index].fit_bars else self._extended(limits.START_MAX_S)
        if report.stage is Stage.SIGNALS:
            return self._settings.strategy_time_max_ms / 1e3 + MARGIN_S
        return limits.IMPORT_MAX_S + MARGIN_S  # This applies only if the strategy disables the child's timers.

    def _note_stop(self, code: int | None) -> None:
        """Explain an unfinished run. `code` is the child's exit code, or None if it was stopped at `_limit_s`."""
        process = self._process
        report = process.report
        is_import = report.stage is Stage.IMPORT
        remedy = "move slow work into start()"
        if report.stage is Stage.START:
            remedy = "set `fit_history` in its class, which lets start() take as long as it needs"
        if code is None:
            what = f"took more than {self._limit_s():g} s and was stopped; {remedy}"
        elif is_import and code == -signal.SIGALRM:
            what = f"took more than {process.request.import_max_s:g} s and was stopped; {remedy}"
        elif is_import and code == -signal.SIGPROF:
            what = f"took more than {process.request.import_cpu_max_s:g} s of CPU time and was stopped; {remedy}"
        else:
            what = f"ended the process ({signal.strsignal(-code) if code < 0 else f'exit code {code}'})"
        text = f"{process.place(self._sources[report.index])}: {report.stage} {what}"
        self._show_details()
        if report.stage is Stage.SIGNALS:
            self._warnings.append(text)
        elif report.stage is Stage.START and (code is None or report.needs[report.index].fit_bars):
            self._refusals.append(f"--strategy: {text}")
        else:  # It would take the nodes with it, so a session could not apply any stop.
            raise ConfigError(f"--strategy: {text}")

    def _cut_short(self) -> None:
        self._process.close()
        self._learn_files()
        text = (
            f"open positions need their stops, so the trial ended during {self._activity()}. The rest of it was not "
            "tried, and `tradetui doctor` with the same settings completes it"
        )
        if self._records_files and not self._process.request.copy_folder:
            text += ". The session's copy may lack a file that the strategy opens later"
        self._warnings.append(text)

    def _show_details(self) -> None:
        """Print the output and the tracebacks of a failed run, with paths relative to the copy, which is gone."""
        process = self._process
        for text in filter(None, (process.printed, *process.report.tracebacks)):
            folder = process.request.copy_folder
            self._patience.say(mask_text(without_controls(text.replace(f"{folder}/", "") if folder else text)))

    def _difference(self, index: int) -> str:
        remedy = (
            "Seed each generator of your own, as in np.random.default_rng(0), give an estimator that runs in workers "
            "(n_jobs) random_state=0, and draw nothing in signals()"
        )
        if self._records_files:
            remedy += ". If it looks for a file that the session's copy lacks, open that by its absolute path"
        return (
            f"{self._sources[index].name} gave different results in two runs on the same bars, so the nodes may differ "
            f"from each other and from a backtest. {remedy}"
        )


def _is_plain(file: Path) -> bool:
    """Return whether a self-contained strategy file is of a loadable size, and names no random generator."""
    return file.stat().st_size <= FILE_BYTES_MAX and b"random" not in file.read_bytes()


def _are_equal(first: list[float], second: list[float]) -> bool:
    return len(first) == len(second) and np.allclose(first, second, atol=MODEL_ROUNDING)


@contextlib.contextmanager
def _file_errors() -> Iterator[None]:
    try:
        yield
    except OSError as error:
        raise ConfigError(f"--strategy: {error.filename or 'the trial cannot run'}: {error.strerror}") from None


def check_strategies(settings: Settings, toggle_keys: str = "") -> Sequence[HistoryNeed]:
    """Import the strategies without calling them, and return the history that each needs. Raises ConfigError."""
    if not settings.strategy:
        check_classes((), (), settings.strategy_parameters)
        check_toggle_keys((), toggle_keys)
        return []
    with contextlib.closing(Trial(settings, Patience(), toggle_keys)) as trial:
        result = trial.finish(None)
    if result.refusals:
        raise ConfigError("\n".join(result.refusals))
    return result.needs
