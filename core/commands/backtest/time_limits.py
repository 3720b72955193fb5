"""Warns of a strategy that a swarm would stop for being too slow. A backtest itself has no time limits."""

from __future__ import annotations

import sys
import threading
import time
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from typing import Any

from core.commands.backtest.period import time_text
from core.market.events import MarketData
from core.session.strategy_source import StrategySource
from core.strategy.api import Strategy
from core.strategy.guarded import REMEDIES, START_MAX_S
from core.strategy.load import load_strategy
from core.strategy.runner import StrategyRunner
from core.strategy.user.import_hook import around_imports
from core.strategy.user.trial import IMPORT_CPU_MAX_S, IMPORT_MAX_S
from core.timing.processor_time import run_queue_s


def timed_load(source: StrategySource, warnings: list[str]) -> type[Strategy]:
    """Load a strategy, and add to `warnings` if a swarm would refuse so slow an import. Raises StrategyError."""
    began_s = time.perf_counter()
    began_cpu_s = time.thread_time()
    kind = load_strategy(source)
    elapsed_s = time.perf_counter() - began_s
    cpu_s = time.thread_time() - began_cpu_s
    if elapsed_s > IMPORT_MAX_S or cpu_s > IMPORT_CPU_MAX_S:
        warnings.append(
            f"importing {source.name} took {elapsed_s:,.1f} s and {cpu_s:,.1f} s of CPU time, but a swarm's time limit"
            f" is {IMPORT_MAX_S:g} s and {IMPORT_CPU_MAX_S:g} s of CPU time; move the slow work into start()"
        )
    return kind


class _OneTimeCosts:
    """Records when modules are imported and numba compiles. It costs nothing while neither happens."""

    def __init__(self) -> None:
        self._intervals_ns: list[tuple[int, int]] = []
        self._began_ns: list[int] = []
        """The start of each running import or compilation, outermost first."""
        self._hooks = ExitStack()
        self._follows_numba = False

    @contextmanager
    def recorded(self) -> Iterator[None]:
        with self._hooks, around_imports(self.excused):
            self._follow_numba()
            yield

    def within_ns(self, began_ns: int, ended_ns: int) -> int:
        return sum(end - start for start, end in self._intervals_ns if began_ns <= start < ended_ns)

    @contextmanager
    def excused(self) -> Iterator[None]:
        """Record an import, or other work within a call that a swarm does not repeat at each step."""
        self._begin()
        try:
            yield
        finally:
            self._end()
            self._follow_numba()

    def _follow_numba(self) -> None:
        events: Any = sys.modules.get("numba.core.event")
        if events is None or self._follows_numba:
            return
        self._follows_numba = True
        # The base class exists only once somebody has imported numba.
        listener = type("Listener", (events.Listener,), {"on_start": self._begin, "on_end": self._end})
        self._hooks.enter_context(events.install_listener("numba:compiler_lock", listener()))

    def _begin(self, _event: object = None) -> None:
        self._began_ns.append(time.perf_counter_ns())

    def _end(self, _event: object = None) -> None:
        if len(self._began_ns) == 1:
            self._intervals_ns.append((self._began_ns[0], time.perf_counter_ns()))
        del self._began_ns[-1:]


@dataclass(slots=True)
class _SlowCalls:
    first_row: int
    count: int = 0
    longest_ns: float = 0.0


class TimeLimits:
    """Collects the calls of `signals` that exceed `strategy_time_max_ms` in one run."""

    def __init__(self, limit_ms: float) -> None:
        self.limit_ns = round(limit_ms * 1e6)
        self.one_time_costs = _OneTimeCosts()
        self._slow: dict[StrategyRunner, _SlowCalls] = {}
        self._queue_reading = _read_queue()

    def note(self, runner: StrategyRunner, row: int, began_ns: int, ended_ns: int) -> None:
        """Count a call if it was too slow, apart from the time that a node would excuse."""
        if ended_ns - began_ns <= self.limit_ns:
            return
        excused_ns = min(self.one_time_costs.within_ns(began_ns, ended_ns), START_MAX_S * 1e9)
        took_ns = (ended_ns - began_ns - excused_ns) * (1.0 - self._queued_fraction())
        if took_ns > self.limit_ns:
            slow = self._slow.setdefault(runner, _SlowCalls(row))
            slow.count += 1
            slow.longest_ns = max(slow.longest_ns, took_ns)

    def _queued_fraction(self) -> float:
        """Return the share of time spent waiting for a CPU since the last slow call. Each reading opens a file."""
        before_ns, queued_before_s = self._queue_reading
        now_ns, queued_s = self._queue_reading = _read_queue()
        return (queued_s - queued_before_s) * 1e9 / max(1, now_ns - before_ns)

    def warnings(self, runner: StrategyRunner, data: MarketData) -> Iterator[str]:
        name = runner.source.name
        if runner.terms is None and runner.start_s > START_MAX_S:
            yield (
                f"start() of {name} took {runner.start_s:,.0f} s, but a swarm stops it at its time limit of"
                f" {START_MAX_S:g} s; {REMEDIES['start']}"
            )
        if slow := self._slow.get(runner):
            calls = "1 call" if slow.count == 1 else f"{slow.count:,} calls"
            yield (
                f"{name} exceeded a swarm's time limit of {self.limit_ns / 1e9:g} s in {calls} of signals(), first at"
                f" {time_text(data, slow.first_row)}, and took up to {slow.longest_ns / 1e9:.3g} s. A swarm on this"
                f" data stops such a call and gets no signals from it; {REMEDIES['signals']}"
            )


def _read_queue() -> tuple[int, float]:
    return time.perf_counter_ns(), run_queue_s(threading.get_native_id())
