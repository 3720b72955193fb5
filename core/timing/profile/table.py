"""Stores a process's samples compactly as they are taken, so that sending them does not hold up its event loop."""

from __future__ import annotations

import os
import sys
import time
import zlib
from collections import deque
from collections.abc import Iterable
from typing import Final

import msgspec
from pyinstrument.session import Session as ProfileSession

from core.own_packages import root
from core.timing.profile.messages import EMPTY_STACK, PACKED_BYTES_MAX, ROW, ProcessSamples
from core.timing.stacks import LOOP_FILE, frame_file
from core.timing.thread_sampling import TimedSample

ROWS_MAX: Final = 20_000
"""Older samples are dropped. This is ten seconds of computing, more than the flight recorder has evidence of."""
STACKS_MAX: Final = 40_000
"""Once this many stacks are known, a new one is counted as its innermost known caller."""


class SampleTable:
    def __init__(self) -> None:
        self._frames: dict[str, int] = {}
        self._stacks: dict[tuple[int, int], int] = {}
        self._loop: deque[bytes] = deque(maxlen=ROWS_MAX)
        self._workers: deque[bytes] = deque(maxlen=ROWS_MAX)
        self.start_ns = time.perf_counter_ns()
        self.busy_ns = 0
        """The sampled time in which the event loop had work, including its waits for a CPU."""
        self.skip_to_now()

    def skip_to_now(self) -> None:
        """Leave the time since the calling thread's previous sample out of its next one."""
        self._last_cpu_ns = time.thread_time_ns()
        self._last_ns = time.perf_counter_ns()

    def add_own(self, stack: list[str], *_: object) -> None:
        """Add a sample of the calling thread, which covers the time since its previous sample."""
        now_ns = time.perf_counter_ns()
        cpu_ns = time.thread_time_ns()
        self._loop.append(ROW.pack(now_ns, now_ns - self._last_ns, cpu_ns - self._last_cpu_ns, self._number(stack)))
        # The kernel often preempts a thread that reads its CPU time. That wait must not count as the next function's.
        end_ns = time.perf_counter_ns()
        is_idle = frame_file(stack[-1]).endswith(LOOP_FILE)
        self.busy_ns += end_ns - (now_ns if is_idle else self._last_ns)
        self._last_ns = end_ns
        self._last_cpu_ns = cpu_ns

    def add_workers(self, samples: Iterable[TimedSample]) -> None:
        for stack, seconds, end_ns in samples:
            length_ns = round(seconds * 1e9)
            self._workers.append(ROW.pack(end_ns, length_ns, length_ns, self._number(stack)))

    def _number(self, stack: list[str]) -> int:
        frames = self._frames
        stacks = self._stacks
        number = EMPTY_STACK
        for frame in stack:
            known = stacks.get((number, frames.get(frame, -1)))
            if known is None:
                if len(stacks) >= STACKS_MAX:
                    break
                known = stacks[number, frames.setdefault(frame, len(frames))] = len(stacks)
            number = known
        return number

    def packed(self) -> bytes:
        """Return the compressed `ProcessSamples`. Raises ValueError if they are too large to send."""
        samples = ProcessSamples(
            frames=list(self._frames),
            stacks=list(self._stacks),
            loop=b"".join(self._loop),
            workers=b"".join(self._workers),
            root=os.path.join(root(), ""),
            sys_path=[str(each) for each in sys.path],
            sys_prefixes=ProfileSession.current_sys_prefixes(),
        )
        packed = zlib.compress(msgspec.msgpack.encode(samples), 1)
        if len(packed) > PACKED_BYTES_MAX:
            raise ValueError(f"the samples exceed {PACKED_BYTES_MAX >> 20} MB; profile for a shorter time")
        return packed
