"""Handles a node's requests in the model process, with the runner that a backtest uses."""

from __future__ import annotations

import contextlib
import gc
import io
import sys
import traceback
from collections.abc import Callable, Iterator
from functools import partial
from typing import TypeVar

from core.session.process.process_care import release_free_memory
from core.strategy.fits.window import fit_bars
from core.strategy.guarded import PRINTED_BYTES_MAX
from core.strategy.load import FAULT_CHARACTERS_MAX, StrategyError, is_of, load_strategy
from core.strategy.model_process.messages import (
    Call,
    Called,
    Failed,
    Fit,
    Fitted,
    Interrupted,
    Load,
    Loaded,
    Request,
    Response,
)
from core.strategy.model_process.packing import pack_answer, unpack_market
from core.strategy.notices import LINES_TOLD
from core.strategy.runner import Question, StrategyRunner
from core.strategy.user.answers import Answer
from core.strategy.user.history import BarHistory
from core.strategy.user.tracebacks import TracebackLog
from core.timing.thread_sampling import TimedSample, running_profiles, sampled_thread

Result = TypeVar("Result")


class Interrupt(BaseException):
    """Raised inside the strategy to end a slow call or an abandoned fit. `except Exception` does not catch it."""


class Shutdown(BaseException):
    """Raised in the main thread to end the process."""


class _Printed(io.TextIOBase):
    """The strategy's standard output. It reaches the log at once, so that a long fit can show its progress."""

    encoding = "utf-8"

    def __init__(self) -> None:
        self._written = 0
        self._lines: list[str] = []
        self._count = 0
        self._unfinished = ""

    def write(self, text: str) -> int:
        if self._written < PRINTED_BYTES_MAX:
            with contextlib.suppress(OSError):  # a full disk
                sys.stderr.write(text)
        self._written += len(text)
        *lines, rest = (self._unfinished + text).split("\n")
        self._unfinished = rest[:FAULT_CHARACTERS_MAX]
        self._lines += [line[:FAULT_CHARACTERS_MAX] for line in lines[: LINES_TOLD - len(self._lines)]]
        self._count += len(lines)
        return len(text)

    def fileno(self) -> int:
        return sys.stderr.fileno()

    def take(self) -> tuple[list[str], int]:
        """Return the first lines since the last call, and the number of all."""
        if self._unfinished:
            self.write("\n")
        taken = (self._lines, self._count)
        self._lines = []
        self._count = 0
        return taken


class ModelServer:
    """Holds one strategy and its current model."""

    def __init__(self, load: Load) -> None:
        self._load = load
        self._bars = BarHistory(load.data)
        self._printed = _Printed()
        self._tracebacks = TracebackLog(load.source.name)
        self.runner = StrategyRunner(load.source, load.prefix, is_spot=load.is_spot)
        self.is_interruptible = False
        """Whether a signal handler may raise `Interrupt` now."""

    def handle(self, request: Request) -> Response:
        with contextlib.redirect_stdout(self._printed):
            if isinstance(request, Call):
                return self._call(request)
            if isinstance(request, Fit):
                return self._guarded(partial(self._fit, request), "to fit")
            return self._guarded(self._import, "to start")

    def _guarded(self, work: Callable[[], Result], when: str) -> Result | Failed | Interrupted:
        """Run the user's code. `when` completes the heading of a traceback in the log."""
        try:
            try:
                self.is_interruptible = True
                return work()
            finally:
                self.is_interruptible = False
        except Shutdown:
            raise
        except Interrupt as error:
            places = traceback.walk_tb(error.__traceback__)
            lines = [line for frame, line in places if is_of(self._load.source, frame.f_code.co_filename)]
            return Interrupted(lines[-1] if lines else None)
        except BaseException as error:
            raised = error.__cause__ if isinstance(error, StrategyError) else error
            if isinstance(raised, Shutdown):  # The loader wraps whatever ends an import.
                raise raised from None
            if raised is not None:
                self._tracebacks.write(raised, when)
            return Failed(self.runner.described(error))

    def _import(self) -> Loaded:
        runner = self.runner
        runner.prepare(load_strategy(self._load.source), self._load.data)
        runner.assign_keys(iter(self._load.keys))
        return Loaded(
            terms=runner.terms,
            history=runner.history,
            needs=tuple(map(str, runner.needs)),
            agents=tuple(map(str, runner.agents)),
            switches=runner.switches,
            parameters=runner.parameters,
        )

    def _fit(self, request: Fit) -> Fitted:
        self.runner.release()
        _free_memory()
        bars = fit_bars(request.data or self._load.data, request.window)
        self.runner.start(bars.market(self._load.cash), self._load.parameters)
        return Fitted()

    def _call(self, request: Call) -> Called | Interrupted:
        runner = self.runner
        market = unpack_market(request.market, self._load.data, self._bars)
        question = Question(market, request.toggles, request.parameters, leads=False, remembered=request.remembered)
        times: list[int] = []
        samples: list[TimedSample] = []
        signals = partial(runner.signals, question, times, checks_history=request.checks_history)
        with _profiled(samples) if request.is_profiled else contextlib.nullcontext():
            result = self._guarded(signals, f"at step {market.step}")
        if isinstance(result, Interrupted):
            return result
        lines, line_count = self._printed.take()
        return Called(
            answer=pack_answer(result) if isinstance(result, Answer) else None,
            fault=result.fault if isinstance(result, Failed) else "",
            parts=runner.timed_parts(times),
            parameters=runner.parameters,
            warnings=tuple(runner.warnings(request.steps)),
            lines=lines,
            line_count=line_count,
            samples=samples,
        )


def _free_memory() -> None:
    # Python collects by the number of objects, so a few large arrays in a cycle would stay for many fits.
    gc.collect()
    release_free_memory()


@contextlib.contextmanager
def _profiled(samples: list[TimedSample]) -> Iterator[None]:
    running_profiles.append(samples)
    try:
        with sampled_thread():
            yield
    finally:
        running_profiles.pop()
