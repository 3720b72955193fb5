"""Keeps the cycles that a node, as leader, has chosen for tracing (`core.observe.client.slow_cycles` requests them)."""

from __future__ import annotations

import sys
import time
from collections import deque

import msgspec

from core.model.messages import Control, application, unpack
from core.model.records import CycleRecord
from core.model.spans import DEPTH, INDEX, NAMES
from core.model.traced_cycles import StageCall
from core.timing.causes.evidence import ChosenCycle
from core.timing.causes.flight_recorder import CYCLES_KEPT, FLIGHT_RECORDER, WINDOWS_MAX
from core.timing.causes.selection import CycleSelection
from core.timing.causes.verdict import longest_stages
from core.timing.cycle_trace import CycleTrace
from net.messages import Application, Channel


class ChosenCycles:
    def __init__(self) -> None:
        self._selection = CycleSelection()
        self._chosen: deque[tuple[int, bytes]] = deque(maxlen=CYCLES_KEPT)

    def add(self, record: CycleRecord, trace: CycleTrace) -> None:
        choice = self._selection.choose(
            (record.toggles, record.condition, bool(record.numpy_kernels)), record.wall_ms, trace.end_ns / 1e9
        )
        if choice is None:
            return
        origin_ns, own_depth = trace.start_ns, DEPTH[INDEX["strategy_signal_generation"]] + 1
        calls = [(NAMES[span], DEPTH[span], start, end) for span, start, end in trace.intervals]
        calls += [(name, own_depth + name.count("/"), start, end) for name, start, end in trace.own]
        stages = longest_stages(StageCall(name, depth, a - origin_ns, b - origin_ns) for name, depth, a, b in calls)
        # The record's own timestamp is later if the cycle began by waiting for the previous cycle's orders.
        started_ns = time.time_ns() - (time.perf_counter_ns() - origin_ns)
        chosen = ChosenCycle(record.cycle, started_ns, trace.start_ns, trace.end_ns, choice, stages)
        self._chosen.append((record.cycle, msgspec.msgpack.encode(chosen)))

    def response(self, request: Application) -> Application:
        """Return the response to `Control.EVIDENCE`, which any member of the roster may request."""
        body: dict[str, object]
        try:
            values = dict(unpack(request.body))
            after = int(values.get("after", sys.maxsize))
            chosen = [packed for number, packed in self._chosen if number > after][:WINDOWS_MAX]
            excerpts = FLIGHT_RECORDER.excerpts(values.get("windows", ()))
            body = {"now_ns": time.perf_counter_ns(), "chosen": chosen, "excerpts": excerpts}
        except (ValueError, TypeError, OverflowError) as error:
            body = {"text": f"refused: {error}", "refused": True}
        return application(Channel.CONTROL, Control.REPLY, body, request_id=request.request_id)
