"""Samples a node for a profile of the cycle, and keeps the cycles that it leads meanwhile."""

from __future__ import annotations

from collections import deque
from collections.abc import Callable

from core.model.control_requests import SampleRequest, SampleStep
from core.model.records import CycleRecord
from core.model.toggles import Toggles
from core.timing.cycle_trace import CycleTrace
from core.timing.profile.messages import CYCLES_MAX, SampledCycle, SampleResponse
from core.timing.profile.sampler import ProcessSampler


class NodeSampling:
    def __init__(self, on_end: Callable[[], None]) -> None:
        """`on_end` is called when a profile has been collected or abandoned."""
        self._on_end = on_end
        self.sampler = ProcessSampler(self._forget_cycles)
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

    def _forget_cycles(self) -> None:
        self._cycles.clear()
        self._toggles = None
        self._on_end()
