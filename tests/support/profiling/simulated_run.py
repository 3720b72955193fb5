"""Feeds a `SlowdownWatch` with the cycles of a simulated bot on a simulated machine."""

from __future__ import annotations

import random
from collections.abc import Callable
from dataclasses import dataclass

import numpy as np

from core.model.loop import Span, SpanTree
from core.model.program import Slowdown
from core.model.records import program_cycle
from core.model.toggles import BASELINE, Toggles
from core.observe.program.slowdowns.gauges import Gauges
from core.observe.program.slowdowns.stages import SlowdownWatch

TREE = SpanTree((Span("step"), Span("fetch", "step"), Span("signals", "step"), Span("score", "signals")))

Curve = Callable[[float], float]
"""A figure as a function of the run's progress, from 0 to 1."""


@dataclass
class SimulatedRun:
    """`fetch` waits, and `signals` and `score` compute. Times are own times on an idle machine."""

    fetch_ms: Curve = lambda _: 5.0
    signals_ms: Curve = lambda _: 2.0
    score_ms: Curve = lambda _: 3.0
    memory_mb: Curve = lambda _: 50.0
    rivals: Curve = lambda _: 0.0
    """Number of other processes on the bot's core."""
    processor: Curve = lambda _: 1.0
    """The factor by which all computing takes more CPU time."""
    suspended: Curve = lambda _: 0.0
    """The share of the time in which the bot is suspended."""
    toggles: Callable[[float], Toggles] = lambda _: BASELINE
    computes_in_worker: bool = False
    score_timed: tuple[float, float] = (0.0, 1.0)
    """The part of the run in which `score` is a stage."""
    cycles: int = 400
    pause_ms: float = 15.0
    noise: float = 0.1
    seed: int = 0

    def slowdowns(self, watch: SlowdownWatch | None = None) -> tuple[Slowdown, ...]:
        watch = watch or SlowdownWatch()
        chance = random.Random(self.seed)
        now_ms = 0.0
        for cycle in range(1, self.cycles + 1):
            now_ms += self._add_cycle(watch, cycle, now_ms, chance)
            if cycle % 500 == 0:
                watch.slowdowns(TREE)
        return watch.slowdowns(TREE)

    def _add_cycle(self, watch: SlowdownWatch, cycle: int, now_ms: float, chance: random.Random) -> float:
        at = cycle / self.cycles
        curves = (self.fetch_ms, self.signals_ms, self.score_ms)
        own_ms = np.array([0.0, *(curve(at) * chance.lognormvariate(0, self.noise) for curve in curves)])
        own_ms[2:] *= self.processor(at)
        cpu_ms = own_ms[2:].sum()
        queued_ms = own_ms[2:] * self.rivals(at) * [chance.uniform(0, 2), chance.uniform(0, 2)]
        own_ms[2:] += queued_ms
        own_ms /= 1 - self.suspended(at)
        if self.score_timed[0] <= at <= self.score_timed[1]:
            watch.note_timed("score", cycle)
        else:
            own_ms[2:] = own_ms[2:].sum(), 0.0
        if at > self.score_timed[1]:
            watch.note_removed("score", cycle)
        wall_ms = own_ms.sum()
        period_ms = wall_ms + self.pause_ms
        watch.gauges = Gauges(
            round(1e6 * self.memory_mb(at)),
            running=cpu_ms / period_ms,
            queueing=queued_ms.sum() / period_ms,
            own_running=cpu_ms / period_ms,
            is_stopped=chance.random() < self.suspended(at),
        )
        inclusive_ms = np.array([wall_ms, own_ms[1], own_ms[2:].sum(), own_ms[3]])
        record = program_cycle(
            TREE,
            cycle,
            started_ns=round(now_ms * 1e6),
            wall_ms=wall_ms,
            untimed_ms=0.0,
            toggles=self.toggles(at),
            count=(inclusive_ms > 0).astype(np.int64),
            inclusive_ms=inclusive_ms,
            exclusive_ms=own_ms,
            background_ms=np.zeros(len(TREE)),
            cpu_ms=cpu_ms,
            run_queue_ms=0.0 if self.computes_in_worker else queued_ms.sum(),
        )
        watch.add(record)
        return period_ms


def ramp(first: float, last: float) -> Curve:
    return lambda at: first + (last - first) * at


def step(first: float, last: float, when: float = 0.5) -> Curve:
    return lambda at: first if at < when else last
