"""Samples the threads and tasks of the cycles in progress, so that a slow cycle's cause and place can be named."""

from __future__ import annotations

import sys

from .hangs.branches import branches_of
from .hooks import is_probe_code
from .installer import Installer
from .lookup import module_name
from .recording import Recorder
from .spans import Cycle, now_ns
from .stacks import Frame, stack_of
from .waits import Places, awaited_tasks, callers, task_wait
from .watch import OVERDUE_NS, ThreadLog

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

CYCLES_MAX = 16
WORKERS_MAX = 32
ON_TIME_MAX_NS = 15_000_000
"""A cycle that only computes pays for every sample, so it is left alone while it is on time, for at most this long."""
_RANKS = {"stdlib": 0, "library": 1, "framework": 1, "own": 2}


class OverdueSampler:
    def __init__(self, recorder: Recorder, installer: Installer) -> None:
        self._recorder = recorder
        self._installer = installer
        self._watch = recorder.watch
        self._watch.places = Places(self._describe)
        self.is_calm = False
        """Whether the cycles only compute and the last one was on time, so that the watchdog can wake less often."""
        self._uncovered_ns = 0
        """The clock less the time in finished cycles, at the previous `sample`."""

    def _describe(self, frame: Frame) -> tuple[int, str]:
        code = frame.f_code
        if is_probe_code(code):
            return -1, ""
        return _RANKS[self._installer.origin(code.co_filename, frame.f_globals)], module_name(frame.f_globals, code)

    def sample(self, is_late: bool) -> None:
        """Sample each thread that works for a cycle and has taken no recent reading.

        If the watchdog `is_late`, the cycle that it missed may have ended, but the thread that held it up is still in
        the same place. The last cycle's thread is then sampled in any case.
        """
        recorder, watch = self._recorder, self._watch
        now = now_ns()
        on_time_ns = min(recorder.watched.computed_ns * 3 // 2, ON_TIME_MAX_NS)
        # A cycle between two bursts takes no reading. It is young if finished cycles fill the time since the last tick.
        uncovered_ns = now - recorder.clock.covered_ns - recorder.skipped_ns
        is_flowing = on_time_ns > 0 and abs(uncovered_ns - self._uncovered_ns) < OVERDUE_NS and not is_late
        self._uncovered_ns = uncovered_ns
        cycles = {each.thread: each for each in list(recorder.open)[:CYCLES_MAX]}
        threads = {*cycles, *self._workers(), 0 if is_flowing else recorder.resting_thread}
        if is_late:
            threads.add(recorder.watched.last_thread)
        old_ns = now - (0 if is_late else max(on_time_ns, OVERDUE_NS))
        logs = [log for log in map(watch.threads.get, threads) if log is not None and log.read_ns < old_ns]
        self.is_calm = on_time_ns > 0 and not logs
        for log in logs:
            stack, cycle = stack_of(log.id), cycles.get(log.id)
            if cycle is not None and cycle.task is not None:
                for each in [each for each in list(recorder.open) if each.thread == log.id][:CYCLES_MAX]:
                    self._sample_task(log, stack, each)
            elif stack:
                watch.sample(log, callers(stack, cycle.frame_id if cycle is not None else 0))

    def _workers(self) -> list[int]:
        """Return the threads that work for an open cycle. A thread may outlast the cycle that started it."""
        return [thread for thread, call in self._recorder.workers.copy().items() if call.cycle.is_open][:WORKERS_MAX]

    def _sample_task(self, log: ThreadLog, stack: list[Frame], cycle: Cycle) -> None:
        """Sample a cycle that is a coroutine. A task belongs to the cycle only if the cycle awaits it."""
        tasks, frames = awaited_tasks(cycle.task), callers(stack, cycle.frame_id)
        running = sys.modules["asyncio"].current_task(cycle.task.get_loop())
        branches = self._changed_branches(cycle, tasks)
        if running in tasks:
            self._watch.sample(log, frames, None, "", cycle.number, 0, branches)
            return
        task, awaiting = tasks.popitem()
        waiter = getattr(task, "_fut_waiter", None)
        if waiter is not cycle.waiter:
            cycle.waiter, cycle.waits = waiter, cycle.waits + 1
        if not frames:
            self._watch.sample(log, awaiting, task_wait(awaiting, task), "", cycle.number, cycle.waits, branches)
        elif running is not None or any(self._describe(frame)[0] == _RANKS["own"] for frame in frames):
            name = "callback" if running is None else running.get_name()
            self._watch.sample(log, frames, None, name, cycle.number, cycle.waits, branches)
        else:  # A library's callback, such as a protocol that reads a response, most likely works for the cycle.
            self._watch.sample(log, frames, None, "", cycle.number, 0, branches)

    def _changed_branches(self, cycle: Cycle, tasks: dict[Any, list[Frame]]) -> list[Any]:
        """Return `Reading.branches`. Repeating them in each sample would make a long wait expensive to keep."""
        if len(tasks) == 1 and cycle.branches is None:
            return []
        before = cycle.branches
        branches = cycle.branches = branches_of(tasks, self._watch.places)
        return [] if branches == before else branches
