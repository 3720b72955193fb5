"""A cycle as a graph of steps, and its replay.

A sequence adds up, concurrent branches take the longest, a quorum takes the branch that completes it, and a pool lets
its jobs queue. A pipeline's parts are concurrent branches of one cycle, so it takes its slowest part.
"""

from __future__ import annotations

from collections import Counter, defaultdict, deque
from collections.abc import Mapping
from dataclasses import dataclass, field
from heapq import heappop, heappush
from math import inf
from typing import NamedTuple


class Step(NamedTuple):
    work_ms: Mapping[str, float]
    """How long the step takes, by the span that does the work."""
    after: tuple[int, ...] = ()
    """The indices of the steps that it waits for."""
    quorum: int = 0
    """How many of those must have ended; 0 for all."""
    takes: int = 0
    """The pool in which the step first waits for a place; 0 for none."""
    frees: int = 0
    """The pool to which the step returns a place when it ends; 0 for none."""


@dataclass(slots=True)
class Flow:
    steps: list[Step] = field(default_factory=list)
    places: dict[int, int] = field(default_factory=dict)
    """The size of each pool that limits its jobs."""

    def add(self, work_ms: Mapping[str, float], *after: int, takes: int = 0, frees: int = 0) -> int:
        """Append a step, and return its index."""
        self.steps.append(Step(work_ms, after, takes=takes, frees=frees))
        return len(self.steps) - 1


def replay(flow: Flow, factors: Mapping[str, float]) -> list[float]:
    """Return the time in ms at which each step ends, if the work of each span in `factors` takes that factor as long.

    A step that never starts, as in a deadlock, ends at infinity.
    """
    steps = flow.steps
    missing = [step.quorum or len(step.after) for step in steps]
    followers: defaultdict[int, list[int]] = defaultdict(list)
    for index, step in enumerate(steps):
        for earlier in step.after:
            followers[earlier].append(index)
    taken: Counter[int] = Counter()
    queues: defaultdict[int, deque[int]] = defaultdict(deque)
    running: list[tuple[float, int]] = []

    def run(index: int, now_ms: float) -> None:
        time_ms = 0.0
        for span, work_ms in steps[index].work_ms.items():
            time_ms += work_ms * factors.get(span, 1.0)
        heappush(running, (now_ms + max(time_ms, 0.0), index))

    def start(index: int, now_ms: float) -> None:
        pool = steps[index].takes
        if pool and taken[pool] >= flow.places.get(pool, inf):
            queues[pool].append(index)
        else:
            taken[pool] += 1
            run(index, now_ms)

    for index, count in enumerate(missing):
        if not count:
            start(index, 0.0)
    ends_ms = [inf] * len(steps)
    while running:
        now_ms, index = heappop(running)
        ends_ms[index] = now_ms
        if pool := steps[index].frees:
            if queues[pool]:
                run(queues[pool].popleft(), now_ms)
            else:
                taken[pool] -= 1
        for follower in followers[index]:
            missing[follower] -= 1
            if not missing[follower]:
                start(follower, now_ms)
    return ends_ms
