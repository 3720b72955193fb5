"""The `Watch` of a swarm's process, with shortcuts for the watchdog that only our own event loop allows."""

from __future__ import annotations

import asyncio
import sys
import threading
import time
from functools import lru_cache
from typing import Final

from core.timing.probe.agent.stacks import code_reader
from core.timing.probe.agent.waits import Places, Wait
from core.timing.probe.agent.watch import NOTABLE_NS, OVERDUE_NS, ThreadLog, Watch, clock_of

READINGS_KEPT: Final = 3_000
"""These cover a stall of 30 s, and at least 3 s of full speed. The recorder requests its excerpts every second."""
_IDLE_CODE: Final = asyncio.Runner.run.__code__
"""The innermost Python function while uvloop waits for events."""
_HAS_THREAD_CLOCKS: Final = sys.platform == "linux"


class LoopWatch(Watch):
    def __init__(self, places: Places) -> None:
        super().__init__(places, keeps_files=True, readings_kept=READINGS_KEPT)
        self._taking = threading.Lock()
        self._code_reader = lru_cache(maxsize=1)(code_reader)

    def take_collections(self) -> None:
        """Record the finished collections. The event loop may call this too, so the watchdog need not wake for them."""
        if self._collections and self._taking.acquire(blocking=False):
            try:
                super().take_collections()
            finally:
                self._taking.release()

    def sample_if_idle(self, loop: ThreadLog) -> bool:
        """Record a sample if the loop waits for events and no other thread has computed, and return whether it did.

        Most ticks find this state, which needs no copy of the stack. Like `sample`, call it only during a `tick`.
        """
        now_ns, process_ns, _ = self._looked
        is_overdue = now_ns - loop.read_ns > OVERDUE_NS
        if not (is_overdue and _HAS_THREAD_CLOCKS and self._code_reader(loop.id)() is _IDLE_CODE):
            return False
        cpu_ns = time.clock_gettime_ns(clock_of(loop.native_id))
        _, _, last_cpu_ns, queue_ns, wakeups, last_process_ns = loop.last[:6]
        others_ns = process_ns - last_process_ns - (cpu_ns - last_cpu_ns)
        if others_ns > NOTABLE_NS:
            return False
        self._add_sample(loop, [now_ns, loop.id, cpu_ns, queue_ns, wakeups, process_ns, Wait.IDLE])
        return True
