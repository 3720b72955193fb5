"""Samples a node for a profile of the cycle, and keeps the cycles that it leads meanwhile."""

from __future__ import annotations

from collections import deque

from core.model.control_requests import SampleRequest, SampleStep
from core.model.records import CycleRecord, Severity
from core.model.toggles import Toggles
from core.node.context import NodeContext
from core.timing.cycle_trace import CycleTrace
from core.timing.profile.messages import CYCLES_MAX, SampledCycle, SampleResponse, profiled_cycles_text
from core.timing.profile.sampler import ProcessSampler


class LoopProfiler:
    """Profiles the node at an operator's request, and knows which of its cycles that has slowed."""

    def __init__(self, context: NodeContext) -> None:
        self._state = context.state
        self._events = context.events
        self._last_slowed = 0
        """The number of the cycle that was running when the last profile ended."""
        self._excluded = range(0)
        """Consecutive cycles that were left out of the statistics and are not yet mentioned in the event log."""
        self.sampler = ProcessSampler(self._end)
        self._cycles: deque[SampledCycle] = deque(maxlen=CYCLES_MAX)
        self._toggles: Toggles | None = None

    def respond(self, monitor: int, request: SampleRequest) -> SampleResponse:
        """Take one step of a monitor's profile. Raises ValueError if it is refused."""
        samples = self.sampler.execute(request, monitor)
        if request.step is not SampleStep.STOP or self._toggles is None:
            return SampleResponse(len(self._cycles), samples=samples)
        return SampleResponse(len(self._cycles), list(self._cycles), self._toggles.as_dict())

    def add(self, record: CycleRecord, trace: CycleTrace) -> None:
        """Keep a cycle if all of it was sampled, under the same toggles as the first such cycle."""
        if self.sampler.has_sampled_since(trace.start_ns) and self._toggles in (None, record.toggles):
            self._toggles = record.toggles
            self._cycles.append(SampledCycle.of(trace, record.decisions_committed))

    def _end(self) -> None:
        """Forget the cycles of a profile that has been collected or abandoned."""
        self._cycles.clear()
        self._toggles = None
        self._last_slowed = self._state.cycles_done + 1

    def slowed(self, record: CycleRecord) -> bool:
        """Return whether the cycle that just ended ran under the profiler, and must stay out of the statistics."""
        if record.cycle != self._excluded.stop:  # Another node has led meanwhile.
            self._report_excluded()
        is_profiling = self.sampler.is_open
        is_slowed = is_profiling or record.cycle <= self._last_slowed
        if is_slowed:
            self._excluded = range(self._excluded.start or record.cycle, record.cycle + 1)
        if not is_profiling and record.cycle >= self._last_slowed:
            self._report_excluded()
        return is_slowed

    def _report_excluded(self) -> None:
        if cycles := self._excluded:
            self._excluded = range(0)
            self._events.add(Severity.INFO, profiled_cycles_text(cycles))
