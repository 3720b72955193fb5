"""Judges the explanation of one planted stall.

Every stall must get its cause, process and function. On a busy machine, the load can delay the same cycle by more than
the stall does, and then another verdict is the true one. That is accepted only on evidence that does not come from the
tracer: the kernel's counters, which the stall reads itself, and the recorded times of the cycles.
"""

from __future__ import annotations

import warnings
from statistics import median
from typing import NamedTuple

from core.model.traced_cycles import CycleCause, Segment, TracedCycle, Verdict

UNSAMPLED = ("compute_in_c", "hog_in_c")
"""These keep the interpreter lock throughout, so their place is not promised."""
CLOSE = 0.8
"""Two times with at least this ratio are too close to demand that the tracer ranks them as the test does."""

# The rule for a slow cycle. It is restated here, so that a fault in the product's constants excuses nothing.
WINDOW_CYCLES = 100
CYCLES_MIN = 5
SCATTER_FACTOR = 5
MEDIAN_AGE_MAX_CYCLES = 8


def function_at(where: str) -> str:
    """Return the function in `MODULE:FUNCTION:LINE`, without its class."""
    return where.rpartition(":")[0].replace(":", ".").rpartition(".")[2]


class Outcome(NamedTuple):
    planted: dict
    """The row that `Stalls.logged` wrote."""
    traced: TracedCycle | None
    cycles_ms: list[float]
    """The recorded times of the leader's cycles, up to and including the one that stalled."""

    def __str__(self) -> str:
        if self.traced is None:
            return "missed"
        parts = ", ".join(f"{cause} {ms:.0f}" for cause, ms in self.traced.verdict.excess_ms.items() if ms > 1)
        return f"{self.traced.verdict.process} at {self.traced.verdict.where or '?'} ({parts})"

    @property
    def kind(self) -> tuple[str, str | None]:
        """The planted cause and function."""
        return self.planted["cause"], self.planted["function"]

    @property
    def found(self) -> str:
        return "missed" if self.traced is None else self.traced.verdict.cause.value

    @property
    def is_right(self) -> bool:
        return self.found == self.planted["cause"] and self.traced.verdict.process == self.planted["process"]

    @property
    def function(self) -> str:
        """The function that the explanation names."""
        return function_at(self.traced.verdict.where)

    @property
    def is_lost_in_scatter(self) -> bool:
        """Whether the cycle was not traced, and the preceding cycles varied so much that it does not count as slow."""
        if self.traced is not None:
            return False
        *earlier_ms, cycle_ms = self.cycles_ms
        if len(earlier_ms) < CYCLES_MIN:
            return True
        for count in range(max(1, len(earlier_ms) - MEDIAN_AGE_MAX_CYCLES), len(earlier_ms) + 1):
            usual_ms = median(earlier_ms[:count][-WINDOW_CYCLES:])
            scatter_ms = median(abs(each - usual_ms) for each in earlier_ms[-WINDOW_CYCLES:])
            if CLOSE * (max(cycle_ms, self._stall_ms) - usual_ms) < SCATTER_FACTOR * scatter_ms:
                return True
        return False

    @property
    def is_judged(self) -> bool:
        """Whether the stall tested the tracer. It did not if the load would have excused any explanation, or none."""
        if self.problem:
            return True
        if self.traced is None:
            return False
        return any(self._names_stall(each) for each in (self.traced.verdict, *self.traced.path))

    @property
    def problem(self) -> str | None:
        """What is wrong with the explanation, if anything."""
        if self.traced is None:
            return None if self.is_lost_in_scatter else "the cycle was not traced"
        verdict = self.traced.verdict
        if self._names_stall(verdict):
            return None
        if not self._can_outweigh_stall(verdict):
            return "the verdict is wrong"
        second = verdict.also
        if second is not None and not self._names_stall(second) and not self._can_outweigh_stall(second):
            return "the second cause is wrong"
        on_path_ms = sum(each.end_ns - each.start_ns for each in self.traced.path if self._names_stall(each)) / 1e6
        if on_path_ms < self._own_ms / 2:
            return f"the path has only {on_path_ms:.0f} ms of the stall"
        return None

    def _names_stall(self, part: Verdict | Segment) -> bool:
        if (part.cause, part.process) != (self.planted["cause"], self.planted["process"]):
            return False
        return self.planted["function"] in (None, *UNSAMPLED, function_at(part.where))

    def _can_outweigh_stall(self, verdict: Verdict) -> bool:
        """Return whether the measured delays that `verdict` could refer to are about as long as the stall itself."""
        *earlier_ms, cycle_ms = self.cycles_ms
        outside_stall_ms = max(0.0, cycle_ms - self._stall_ms - median(earlier_ms[-WINDOW_CYCLES:]))
        delay_ms = outside_stall_ms + self._disturbed_ms
        if verdict.cause is CycleCause.CPU_QUEUE:
            delay_ms += self._queued_ms
        return delay_ms >= CLOSE * self._own_ms

    @property
    def _stall_ms(self) -> float:
        return (self.planted["end_ns"] - self.planted["start_ns"]) / 1e6

    @property
    def _queued_ms(self) -> float:
        """The stalling thread's wait for a processor, unless that wait is what was planted."""
        return 0.0 if self.planted["cause"] == CycleCause.CPU_QUEUE else self.planted["queued_ms"]

    @property
    def _disturbed_ms(self) -> float:
        """The time for which the machine, or the thread that should hold the interpreter lock, could not run."""
        return self.planted["stolen_ms"] + self.planted["rival_queued_ms"]

    @property
    def _own_ms(self) -> float:
        """The part of the stall that certainly had the planted cause."""
        return self._stall_ms - self._queued_ms - self._disturbed_ms


def misjudged(found: list[Outcome]) -> list[str]:
    """Describe every stall whose explanation is wrong, and every kind of stall of which none could be judged."""
    if not found:
        return ["no stall was planted"]
    judged_kinds = {each.kind for each in found if each.is_judged}
    problems = []
    for each in found:
        details = f"{each}; planted {each.planted} in a cycle of {each.cycles_ms[-1]:.0f} ms"
        if each.problem:
            problems.append(f"{each.problem}: {details}")
        elif each.kind not in judged_kinds:
            problems.append(f"the machine was too busy to judge any stall of this kind: {details}")
        elif not each.is_judged:
            warnings.warn(f"the machine was too busy to judge this stall: {details}", stacklevel=2)
    return problems
