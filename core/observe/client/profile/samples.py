"""Unpacks a process's samples, and finds those of an interval."""

from __future__ import annotations

import zlib
from bisect import bisect_right
from collections.abc import Iterator
from functools import cache
from operator import attrgetter
from typing import Final, NamedTuple

import msgspec

from core.observe.client.profile.frames import Stack, relative_frame, work_of
from core.timing.profile.messages import EMPTY_STACK, ROW, ProcessSamples
from core.timing.stacks import FRAMES_MAX

UNPACKED_BYTES_MAX: Final = 32 << 20
_END: Final = attrgetter("end_ns")


class StackSample(NamedTuple):
    """The time since a thread's previous sample, and its stack at the end of that time."""

    start_ns: int
    end_ns: int
    cpu_ns: int
    stack: Stack


class SampledProcess:
    """A process's samples, ordered by their end on its own clock."""

    def __init__(self, packed: bytes) -> None:
        """Raises ValueError, IndexError, `struct.error` or `zlib.error` if `packed` is malformed."""
        unpacked = zlib.decompressobj().decompress(packed, UNPACKED_BYTES_MAX)
        self.raw = msgspec.msgpack.decode(unpacked, type=ProcessSamples)
        self._frames = [relative_frame(frame, self.raw.root) for frame in self.raw.frames]
        self._work_of = cache(self._stack)
        self.loop = self._samples(self.raw.loop)
        self.workers = self._samples(self.raw.workers)

    def _samples(self, rows: bytes) -> list[StackSample]:
        samples = (
            StackSample(end_ns - length_ns, end_ns, cpu_ns, self._work_of(stack))
            for end_ns, length_ns, cpu_ns, stack in ROW.iter_unpack(rows)
            if length_ns > 0
        )
        return sorted(samples, key=_END)

    def _stack(self, number: int) -> Stack:
        frames: list[str] = []
        while number != EMPTY_STACK and len(frames) < 10 * FRAMES_MAX:
            number, frame = self.raw.stacks[number]
            frames.append(self._frames[frame])
        return work_of(frames[::-1])[:FRAMES_MAX]


def overlapping(samples: list[StackSample], start_ns: int, end_ns: int) -> Iterator[tuple[StackSample, int]]:
    """Yield the samples that overlap an interval, each with the length of the overlap."""
    for at in range(bisect_right(samples, start_ns, key=_END), len(samples)):
        sample = samples[at]
        if sample.start_ns >= end_ns:
            return
        yield sample, min(sample.end_ns, end_ns) - max(sample.start_ns, start_ns)
