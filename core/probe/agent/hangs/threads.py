"""Tells what a long-running thread is doing, in a profiled program or a swarm's node."""

from __future__ import annotations

from ..spans import now_ns
from ..stacks import Frame
from ..waits import Wait, thread_wait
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
