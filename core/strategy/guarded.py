"""Runs one strategy in one node and isolates the node from its failures.

A strategy may raise, return invalid values, hang, print or import a missing module. After a failure it gives no signals
at that step, and the node continues its heartbeats and its log. It therefore runs in its own thread. A fast strategy
runs on the event loop instead, because on a busy machine the thread switches can take many times as long as the
strategy.
"""

from __future__ import annotations

import asyncio
import contextlib
import ctypes
import inspect
import io
import itertools
import math
import queue
import signal
import sys
import threading
import time
from collections.abc import Callable, Iterator, Mapping
from functools import cached_property, partial
from types import FrameType
from typing import Any, Final, TypeAlias

import numpy as np

from core.model.records import OwnParameter, Severity, StrategyStatus
from core.model.toggles import SWITCH_OF_KEY, OwnSwitch, Toggles
from core.runtime.plain_text import without_controls
from core.runtime.strategy_source import StrategySource
from core.strategy import trial
from core.strategy.load import (
    FAULT_CHARACTERS_MAX,
    StrategyError,
    described,
    history_of,
    is_of,
    load_strategy,
    parameters_of,
    sentence,
    told,
)
from core.strategy.tradetui import Market, Parameter, Strategy, Switch
from core.strategy.user.answers import Answer, AnswerError, checked_answer, unset
from core.strategy.user.history import strict_window
from core.strategy.user.state_watch import StateWatch, state_warning
from core.tracing.sampling import sampled_thread
from net.frozen import dataclass

START_MAX_S: Final = 120.0
"""For the import of the file, and again for `Strategy.start`; nodes wait for both before they trade."""
IMPORT_CPU_MAX_S: Final = trial.IMPORT_CPU_MAX_S + 2.0
"""Above the limit of the check before the start, so that a strategy which passed there is not stopped here."""
CPU_POLL_S: Final = 0.25
_IMPORTER: Final = "importlib._bootstrap"
COMPILERS: Final = ("numba.core.dispatcher", "numba.np.ufunc", _IMPORTER)
"""Modules that are on a thread's stack while it compiles or imports. A step's time limit excludes that time."""
QUICK_S: Final = 0.005
"""Processor time of a call below which the next one runs on the event loop, unless it waited for something."""
ALARM_S: Final = 0.05
"""After so long there it is stopped, and asked again in its thread."""
WAITS_S: Final = ALARM_S / 2
"""A call that took so long, whatever its processor time, waited."""
PRINTED_BYTES_MAX: Final = 1_000_000
"""Maximum amount of a strategy's printed output that goes to the node's log."""
PARTS_MAX: Final = 1_000
"""Timed parts of one call; what a strategy times beyond them is in its own time."""
LINES_TOLD: Final = 10
"""Maximum number of a strategy's printed lines shown in the event log."""

TimedPart: TypeAlias = tuple[str, int, int]
"""Name, start and end, ns of `time.perf_counter_ns`."""


class _StoppedError(BaseException):
    """Raised in the strategy's thread to end a call that takes too long; `except Exception` lets it pass."""


@dataclass(frozen=True, slots=True)
class Question:
    """What a strategy is asked at one step."""

    market: Market
    toggles: Toggles
    parameters: Mapping[str, float]
    """By name as the log has it (`core.strategy.load.parameters_of`)."""
    leads: bool
    """Only the node that leads tells of faults and of what is printed: all others meet with the same."""


@dataclass(slots=True)
class _Call:
    """Work for the strategy's thread; `done` gets the answer, or what was raised, on the event loop."""

    work: Callable[[], Any]
    loop: asyncio.AbstractEventLoop
    done: asyncio.Future[tuple[Any, BaseException | None]]

    def finish(self, answer: Any, error: BaseException | None) -> None:
        with contextlib.suppress(RuntimeError):  # the loop is closed: nobody waits any more
            self.loop.call_soon_threadsafe(self._set, answer, error)

    def _set(self, answer: Any, error: BaseException | None) -> None:
        if not self.done.done():
            self.done.set_result((answer, error))


class _Thread(threading.Thread):
    """Runs one call after another; a daemon, so that a strategy that hangs keeps no process alive."""

    def __init__(self) -> None:
        super().__init__(name="strategy", daemon=True)
        self.calls: queue.SimpleQueue[_Call] = queue.SimpleQueue()
        self.is_busy = False
        self.printed = io.StringIO()

    def run(self) -> None:
        while True:
            self.is_busy = False
            with contextlib.suppress(_StoppedError):  # it may come a moment after the call that it was meant for
                while True:
                    self._run(self.calls.get())

    def _run(self, call: _Call) -> None:
        self.is_busy = True
        try:
            with contextlib.redirect_stdout(self.printed), sampled_thread():
                answer, error = call.work(), None
        except BaseException as raised:
            answer, error = None, raised
        self.is_busy = False
        call.finish(answer, error)

    def interrupt(self) -> None:
        """End the running call at its next line of Python. Where none runs, the next one must not be hit."""
        if self.is_busy:
            ctypes.pythonapi.PyThreadState_SetAsyncExc(ctypes.c_ulong(self.ident or 0), ctypes.py_object(_StoppedError))

    def cpu_s(self) -> float:
        """Return this thread's CPU time, or 0 on systems that have no clock for another thread, such as macOS."""
        clock_of = getattr(time, "pthread_getcpuclockid", None)
        return time.clock_gettime(clock_of(self.ident)) if clock_of else 0.0

    def line(self, source: StrategySource) -> int | None:
        """The line of the strategy that runs now."""
        frames = _stack(sys._current_frames().get(self.ident or 0))
        return next((frame.f_lineno for frame in frames if is_of(source, frame.f_code.co_filename)), None)

    def is_compiling(self) -> bool:
        """Return whether the running call compiles a function or imports a module, which happens only once."""
        return _is_in(COMPILERS, sys._current_frames().get(self.ident or 0))


def _stack(frame: FrameType | None) -> Iterator[FrameType]:
    while frame is not None:
        yield frame
        frame = frame.f_back


def _is_in(modules: str | tuple[str, ...], frame: FrameType | None) -> bool:
    """Return whether `frame` or one of its callers belongs to a module whose name begins with one of `modules`."""
    return any(str(each.f_globals.get("__name__")).startswith(modules) for each in _stack(frame))


@contextlib.contextmanager
def _alarm(seconds: float) -> Iterator[None]:
    """Raise `_StoppedError` in the main thread if the block is still running after `seconds`.

    A running import may finish first: modules with compiled parts cannot be imported again after an interruption.
    """
    began_s = time.monotonic()

    def stop(_: int, frame: FrameType | None) -> None:
        if not (_is_in(_IMPORTER, frame) and time.monotonic() - began_s < IMPORT_CPU_MAX_S):
            raise _StoppedError
        signal.setitimer(signal.ITIMER_REAL, seconds)

    handler = signal.signal(signal.SIGALRM, stop)
    timer = signal.setitimer(signal.ITIMER_REAL, seconds)
    try:
        yield
    finally:
        signal.setitimer(signal.ITIMER_REAL, *timer)
        signal.signal(signal.SIGALRM, handler)


class GuardedStrategy:
    """One node's instance of it."""

    def __init__(
        self,
        source: StrategySource,
        limit_s: float,
        event: Callable[[Severity, str], None],
        *,
        prefix: str = "",
    ) -> None:
        """`limit_s` limits one call of `signals`. If it is infinite, the strategy runs unguarded in the caller's
        thread, as a backtest needs. `prefix` is put before its parameters' names where several strategies trade.
        """
        self._source = source
        self._limit_s = limit_s
        self._event = event
        self._prefix = prefix
        self._thread = _Thread()
        self.strategy: Strategy | None = None
        """Once it is loaded."""
        self._switches: dict[str, tuple[str, Switch]] = {}
        """By key: the attribute's name, and the switch."""
        self._parameters: dict[str, Parameter[Any]] = {}
        """By name as the log has it."""
        self._values: dict[str, float] = {}
        """Parameter values used at the last step."""
        self._fault = ""
        self._is_quick = True
        self._told: set[str] = set()
        self._steps = self._silent = self._lines = self._bytes = 0
        self._watch: StateWatch | None = None
        self._waited = 0
        """Steps at which there were fewer bars than `history`."""
        self.history = 0
        """Number of bars that the class declares, or 0."""
        self.options_refusal = "they need a session with one strategy" if prefix else ""
        """Why the exits of `Targets` and `rebalance=False` cannot be used; empty if they can."""
        self.said: Answer | None = None
        """The answer at the last step; None if the strategy failed."""
        self.parts: tuple[TimedPart, ...] = ()
        """When the last call ran, and its parts."""

    @cached_property
    def digest(self) -> bytes:
        """SHA-256 of its code; empty where that cannot be read."""
        try:
            return self._source.digest()
        except OSError:
            return b""

    @property
    def status(self) -> StrategyStatus:
        return StrategyStatus(
            self._source.name,
            self.digest.hex(),
            self._steps,
            self._silent,
            self._fault,
            self._lines,
            tuple(OwnSwitch(key, each.name, each.off, each.on) for key, (_, each) in self._switches.items()),
            tuple(
                OwnParameter(name, self._values.get(name, each.default), each.low, each.high)
                for name, each in self._parameters.items()
            ),
            tuple(self._warnings()),
        )

    def _warnings(self) -> Iterator[str]:
        if self._waited:
            yield (
                f"{self._source.name} held no position at {self._waited:,} of {self._steps:,} steps, because there were"
                f" fewer bars than its history = {self.history}; lower `history` or use data that begins earlier"
            )
        if self._watch is not None and self._watch.changed:
            yield state_warning(self._source.name, without_controls(self._watch.changed)[:60])

    @property
    def needs(self) -> tuple[str, ...]:
        return () if self.strategy is None else self.strategy.needs

    @property
    def agents(self) -> tuple[str, ...]:
        return () if self.strategy is None else self.strategy.agents

    @property
    def is_quick(self) -> bool:
        """Whether `ask_now` answers, as far as the last call tells."""
        if self.strategy is None or self._limit_s == math.inf:
            return True
        # The alarm can interrupt only the main thread.
        return self._is_quick and threading.current_thread() is threading.main_thread()

    async def start(self, history: Market, parameters: Mapping[str, float], keys: Iterator[str]) -> None:
        """Load it and give it the history; what goes wrong silences it for good, and is told.

        `parameters`: those that the session began with. `keys`: free ones, of which its switches take the first.
        """
        try:
            kind = await self._call(partial(load_strategy, self._source), START_MAX_S, "the import", IMPORT_CPU_MAX_S)
            self._began(await self._call(partial(self._begin, kind, history, parameters), START_MAX_S, "start"), keys)
        except StrategyError as error:
            self._is_wrong(str(error), tell=True)

    def start_now(
        self, history: Market, parameters: Mapping[str, float], keys: Iterator[str], kind: type[Strategy] | None = None
    ) -> None:
        """Do what `start` does, in this thread and without time limits. `kind` is the class, if it is loaded."""
        try:
            self._began(self._begin(kind or load_strategy(self._source), history, parameters), keys)
        except (Exception, SystemExit) as error:
            self._is_wrong(self._described(error), tell=True)

    def _begin(self, kind: type[Strategy], history: Market, parameters: Mapping[str, float]) -> Strategy:
        strategy = kind()
        self.history = history_of(kind)
        self._parameters = parameters_of(kind, self._prefix)
        self._take(strategy, parameters)
        strategy.start(history)
        self._watch = StateWatch(strategy)
        return strategy

    def _began(self, strategy: Strategy, keys: Iterator[str]) -> None:
        switches = described(type(strategy), Switch).items()
        self._switches = {key: switch for switch, key in zip(switches, keys, strict=False)}
        # The first call may import and compile.
        self.strategy, self._is_quick = strategy, False

    def _take(self, strategy: Strategy, values: Mapping[str, float]) -> None:
        """Raises ValueError for a value that a parameter cannot have."""
        for name, each in self._parameters.items():
            value = values.get(name, each.default)
            if value != getattr(strategy, each.name) or name not in self._values:
                self._values[name] = value = each.checked(value)
                setattr(strategy, each.name, value)

    async def ask(self, question: Question) -> None:
        """Have `said` answer; where the last call was slow in a thread of its own, so that the event loop goes on."""
        if self.is_quick and self.ask_now(question):
            return
        assert self.strategy is not None, "a strategy that failed to load is handled by ask_now"
        times: list[int] = []
        said, fault = None, ""
        try:
            work = partial(self._work, self.strategy, question, times)
            said = await self._call(work, self._limit_s, "signals", compiling_s=START_MAX_S)
        except StrategyError as error:
            fault = str(error)
        self._answered(question, said, fault, times)

    def ask_now(self, question: Question) -> bool:
        """Have `said` answer on the event loop; False where that took too long, and `ask` is to be awaited."""
        times: list[int] = []
        said, fault = None, ""
        if self.strategy is not None and self._limit_s == math.inf:
            try:
                said = self._signals(self.strategy, question, times)
            except (Exception, SystemExit) as error:  # Ctrl+C must end a backtest
                fault = self._described(error)
        elif self.strategy is not None:
            try:
                with _alarm(ALARM_S), contextlib.redirect_stdout(self._thread.printed):
                    said = self._work(self.strategy, question, times)
            except _StoppedError:
                self._is_quick = False
                return False
            except BaseException as error:
                fault = self._described(error)
        self._answered(question, said, fault, times)
        return True

    def _described(self, error: BaseException) -> str:
        return str(error) if isinstance(error, StrategyError) else told(self._source, error)

    def _work(self, strategy: Strategy, question: Question, times: list[int]) -> Answer:
        """Call `_signals`, and note whether the next call may run on the event loop."""
        began_cpu_s, began_s = time.thread_time(), time.perf_counter()
        try:
            return self._signals(strategy, question, times)
        finally:
            self._is_quick = time.thread_time() - began_cpu_s < QUICK_S and time.perf_counter() - began_s < WAITS_S

    def _signals(self, strategy: Strategy, question: Question, times: list[int]) -> Answer:
        """Call the strategy and check its answer. `times` gets the start and end of the call."""
        market = question.market._for_strategy(self.history, strict_window)
        if market is None:
            self._waited += 1
            n, agents = len(question.market), len(strategy.agents)
            return Answer(np.zeros((n, agents) if agents else n), unset(n), unset(n))
        strategy.__dict__.pop("_parts", None)
        for key, (attribute, _) in self._switches.items():
            setattr(strategy, attribute, getattr(question.toggles, SWITCH_OF_KEY[key]))
        self._take(strategy, question.parameters)
        times.append(time.perf_counter_ns())
        try:
            answer = checked_answer(strategy.signals(market), question.market.symbols, strategy.agents)
        except AnswerError as error:
            raise self._mistake(str(error)) from None
        finally:
            times.append(time.perf_counter_ns())
        if answer.options is not None and self.options_refusal:
            names = "stop_loss, take_profit, trailing_stop and rebalance=False"
            raise self._mistake(f"{names} cannot be used: {self.options_refusal}")
        if self._watch is not None:
            self._watch.look()
        return answer

    def _answered(self, question: Question, said: Answer | None, fault: str, times: list[int]) -> None:
        """`times`: start and end of the call, where there was one."""
        self.said, self.parts = said, ()
        self._steps += 1
        self._silent += said is None
        if fault:
            self._is_wrong(fault, tell=question.leads)
        if self._limit_s == math.inf:
            return
        if self.strategy is not None and len(times) == 2:
            parts = self.strategy.__dict__.get("_parts", [])[:PARTS_MAX]
            name = self._source.span_name
            self.parts = ((name, times[0], times[1]), *((f"{name}/{part}", a, b) for part, a, b in parts))
        self._pass_on_prints(tell=question.leads)

    async def _call(
        self,
        work: Callable[[], Any],
        limit_s: float,
        what: str,
        cpu_limit_s: float = math.inf,
        compiling_s: float = 0.0,
    ) -> Any:
        """Run `work` in the strategy's thread and return its result. Raises StrategyError.

        Up to `compiling_s` of compiling and importing do not count towards `limit_s`.
        """
        if self._thread.is_busy:
            line = self._thread.line(self._source)
            self._thread.interrupt()  # perhaps it caught the last one
            raise StrategyError(sentence(self._source, line, "the strategy is still computing an earlier step"))
        if not self._thread.is_alive():
            self._thread.start()
        loop = asyncio.get_running_loop()
        call = _Call(work, loop, loop.create_future())
        self._thread.calls.put(call)
        if exceeded := await self._wait(call, limit_s, cpu_limit_s, compiling_s):
            line = self._thread.line(self._source)
            self._thread.interrupt()
            raise StrategyError(sentence(self._source, line, f"{what} took more than {exceeded} and was stopped"))
        answer, error = call.done.result()
        if isinstance(error, StrategyError):
            raise error
        if error is not None:
            raise StrategyError(told(self._source, error))
        return answer

    async def _wait(self, call: _Call, limit_s: float, cpu_limit_s: float, compiling_s: float) -> str:
        """Wait for the call. Return the limit that it exceeded, in words, or an empty string."""
        began_s = now_s = call.loop.time()
        began_cpu_s, compiled_s = self._thread.cpu_s(), 0.0
        while (left_s := began_s + limit_s + compiled_s - now_s) > 0.0:
            await asyncio.wait({call.done}, timeout=min(left_s, CPU_POLL_S, limit_s / 4))
            if call.done.done():
                return ""
            if self._thread.cpu_s() - began_cpu_s > cpu_limit_s:
                return f"{cpu_limit_s:g} s of CPU time"
            before_s, now_s = now_s, call.loop.time()
            if compiled_s < compiling_s and self._thread.is_compiling():
                compiled_s += now_s - before_s
        return f"{compiling_s:g} s to compile or import" if compiled_s >= compiling_s > 0.0 else f"{limit_s:g} s"

    def _mistake(self, problem: str) -> StrategyError:
        signals: Any = getattr(type(self.strategy), "signals", None)
        code = getattr(inspect.unwrap(signals), "__code__", None)
        return StrategyError(sentence(self._source, code and code.co_firstlineno, problem))

    def _is_wrong(self, fault: str, *, tell: bool) -> None:
        self._fault = fault
        if tell and fault not in self._told and len(self._told) < LINES_TOLD:
            self._told.add(fault)
            self._event(
                Severity.ERROR,
                f"{fault}; whenever this happens, the strategy gives no signals for that step and positions stay "
                "unchanged",
            )

    def _pass_on_prints(self, *, tell: bool) -> None:
        text = self._thread.printed.getvalue()
        if not text:
            return
        self._thread.printed.seek(0)
        self._thread.printed.truncate()
        if self._bytes < PRINTED_BYTES_MAX:
            with contextlib.suppress(OSError):  # a full disk
                sys.stderr.write(text)
                sys.stderr.flush()
        self._bytes += len(text)
        lines = text.splitlines()
        for line in itertools.islice(lines, max(0, LINES_TOLD - self._lines) if tell else 0):
            self._event(Severity.INFO, f"{self._source.name} prints: {without_controls(line)[:FAULT_CHARACTERS_MAX]}")
        self._lines += len(lines)
