"""Passes each cycle that this node has led to the trace and to the monitors."""

from __future__ import annotations

from dataclasses import dataclass, replace

from core.market.events import MarketData
from core.market.market_time import step_time_ns
from core.model.records import CycleRecord
from core.node.orders.condition_boundary import ConditionBoundary
from core.node.orders.fill_timer import FillTimer
from core.node.profiling import LoopProfiler
from core.timing.causes.chosen_cycles import ChosenCycles
from core.timing.causes.flight_recorder import FLIGHT_RECORDER
from core.timing.cycle_trace import CycleTrace
from core.timing.order_latency import OrderLatency
from core.timing.tracer import CycleTracer


@dataclass(frozen=True, slots=True, kw_only=True)
class CyclePublisher:
    """Receives the records of `LeaderLoop`."""

    node: int
    tracer: CycleTracer
    profiler: LoopProfiler
    boundary: ConditionBoundary
    fills: FillTimer
    latency: OrderLatency | None
    chosen: ChosenCycles
    data: MarketData

    def publish(self, record: CycleRecord) -> None:
        """Add a cycle to the trace, and send its record to the monitors unless statistics must exclude it."""
        record = replace(record, market_ns=step_time_ns(self.data, record.step))
        start_ns, end_ns, intervals = self.tracer.last_intervals
        trace = CycleTrace(
            cycle=record.cycle,
            leader=self.node,
            start_ns=start_ns,
            end_ns=end_ns,
            intervals=intervals,
            step=record.step,
            own=self.tracer.last_own,
        )
        FLIGHT_RECORDER.log.cycles.append(trace)
        if self.profiler.slowed(record) or self.boundary.excludes(record):
            self.profiler.add(record, trace)
            self.fills.discard(record.step)
            return
        if self.latency is not None:
            self.latency.add_cycle(record, start_ns)
        else:
            self.fills.add_cycle(record)
        self.chosen.add(record, trace)
