"""Looks at the leader's cycle in progress whenever the node reports its status, so it needs no timer of its own."""

from __future__ import annotations

import math
import time
from collections.abc import Coroutine
from typing import Any, Final

from core.model.hangs import Hang, HangState
from core.model.records import CycleRecord
from core.timing.causes.flight_recorder import FLIGHT_RECORDER, telling_places
from core.timing.hangs.log import OVERDUE_MIN_MS, HangLog, UsualTimes, cause_of
from core.timing.probe.agent.hangs.threads import LOOK_NS, ThreadWaits
from core.timing.probe.agent.stacks import awaiting_frames, stack_of
from core.timing.probe.agent.waits import Wait, module_of
from core.timing.thread_sampling import running_profiles

HANGS_SENT: Final = 3
"""Every status repeats the latest hangs; monitors and the recorder remember earlier ones."""
WARM_UP_S: Final = 30.0
"""A first cycle also loads code and starts workers. It may take this long, unless it waits for the user's strategy."""

_Cycle = Coroutine[Any, Any, CycleRecord]


class LeaderHangs:
    def __init__(self) -> None:
        self._log = HangLog()
        self._usual = UsualTimes()
        self._setup: object = None
        self._is_warm = False
        self._waits = ThreadWaits()
        self._cycle: _Cycle | None = None
        self._number = 0
        self._started_ns = 0
        self._start_s = 0.0
        self._looked_s = 0.0
        self._profiled_s = -math.inf
        """When a profile was last seen running. It slows the cycle, which must not count as a hang or as usual."""

    def watch(self, cycle: _Cycle, number: int) -> _Cycle:
        """Note that `cycle` begins, and return it for the caller to await."""
        self._end(HangState.FAILED)
        self._cycle = cycle
        self._number = number
        self._started_ns = time.time_ns()
        self._start_s = self._looked_s = time.monotonic()
        return cycle

    def note_success(self) -> None:
        ms = 1e3 * (time.monotonic() - self._start_s)
        self._end(HangState.ENDED, ms)
        is_profiled = bool(running_profiles) or self._profiled_s >= self._start_s
        # As the only usual time, a long warm-up would hide the next hang.
        if not is_profiled and (self._is_warm or ms < OVERDUE_MIN_MS):
            self._usual.add(ms)
        self._is_warm = True

    def latest(self, node: int, setup: object = None) -> tuple[Hang, ...]:
        """Look at the cycle in progress, and return the latest hangs of this `node`.

        Cycles are compared only within one `setup`, because toggles and conditions change their duration on purpose.
        """
        if setup != self._setup:
            self._setup = setup
            self._is_warm = False
            self._usual = UsualTimes()
        if running_profiles:
            self._profiled_s = time.monotonic()
        if self._cycle is not None and time.monotonic() >= self._looked_s + LOOK_NS / 1e9:
            self._looked_s = time.monotonic()
            self._look(node)
        return self._log.hangs[-HANGS_SENT:]

    def _look(self, node: int) -> None:
        frames = awaiting_frames(self._cycle)[::-1]
        if not frames:
            self._end(HangState.FAILED)
            return
        since_profile_ms = 1e3 * (self._looked_s - self._profiled_s)
        if since_profile_ms < self._usual.limit_ms and not self._log.open:
            return
        wait = Wait.UNKNOWN  # The place tells whom the leader awaits, but not why that member is late.
        job = FLIGHT_RECORDER.running_job()
        if job is not None and any(module_of(each) == "core.strategy.guarded" for each in frames):
            frames = stack_of(job.id)
            wait = self._waits.of(job.native_id, frames)
        elif self._is_warming_up():
            return
        sighting = Hang(
            process=f"node-{node}",
            cycle=self._number,
            started_ns=self._started_ns,
            ms=1e3 * (self._looked_s - self._start_s),
            cause=cause_of(wait),
            stack=telling_places(frames),
        )
        self._log.see(self._number, sighting, self._usual)

    def _is_warming_up(self) -> bool:
        return self._usual.median_ms is None and not self._log.open and self._looked_s < self._start_s + WARM_UP_S

    def _end(self, state: HangState, ms: float | None = None) -> None:
        if self._cycle is not None:
            self._cycle = None
            self._log.end(self._number, state, ms)
