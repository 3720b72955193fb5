"""Tells what a long-running thread is doing, in a profiled program or a swarm's node."""

from __future__ import annotations

import os
from _stat import S_ISFIFO

from ..spans import now_ns
from ..stacks import Frame
from ..waits import _CALLS, Wait, read_task_file, thread_wait
from ..watch import THREADS_MAX, _cpu_ns

LOOK_NS = 200_000_000
"""The shortest interval between two looks, and the age from which a cycle is looked at."""
RUNNING_SHARE_MIN = 0.03


class ThreadWaits:
    def __init__(self) -> None:
        self._clocks: dict[int, tuple[int, int]] = {}
        """By native id, the time of the previous look and the thread's processor time then."""

    def of(self, native_id: int, frames: list[Frame]) -> Wait:
        """Return what a thread waits for.

        A computing thread waits for the interpreter lock while it is looked at, so its processor time decides.
        """
        if not native_id:
            return Wait.UNKNOWN
        if len(self._clocks) > THREADS_MAX:
            self._clocks.clear()
        clocks = now_ns(), _cpu_ns(native_id)
        before = self._clocks.get(native_id, clocks)
        self._clocks[native_id] = clocks
        has_computed = clocks[1] - before[1] > RUNNING_SHARE_MIN * (clocks[0] - before[0])
        wait = thread_wait(native_id, frames)
        return Wait.RUNNING if has_computed and wait in (Wait.LOCK, Wait.UNKNOWN) else wait


def is_on_pipe(native_id: int) -> bool:
    """Return whether a thread is reading or writing a pipe."""
    try:
        call, descriptor = read_task_file(native_id, "syscall").split()[:2]
        return _CALLS.get(int(call)) == "descriptor" and S_ISFIFO(os.fstat(int(descriptor, 16)).st_mode)
    except (OSError, OverflowError, ValueError):
        return False
