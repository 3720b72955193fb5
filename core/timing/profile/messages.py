"""The response to a `SampleRequest`. Times are nanoseconds on the member's monotonic clock."""

from __future__ import annotations

import struct
from typing import Any, Final

import msgspec

from core.model.spans import DEPTH, NAMES
from core.timing.cycle_trace import CycleTrace

CYCLES_MAX: Final = 160
"""A profile has at most this many cycles, the latest ones."""
PACKED_BYTES_MAX: Final = 2 << 20
"""Limit on one process's compressed `ProcessSamples`."""
ROW: Final = struct.Struct("<qqqi")
"""A packed sample: its end, its length, the thread's CPU time in it, and the number of its stack."""
EMPTY_STACK: Final = -1


class SampledCycle(msgspec.Struct, frozen=True):
    """A cycle that ran under the profiler from its start to its end."""

    cycle: int
    start_ns: int
    end_ns: int
    stages: list[tuple[str, int, int]]
    """The name, start and end of each call of a top-level span."""
    decisions: int

    @classmethod
    def of(cls, trace: CycleTrace, decisions: int) -> SampledCycle:
        stages = [(NAMES[span], start_ns, end_ns) for span, start_ns, end_ns in trace.intervals if DEPTH[span] == 1]
        return cls(trace.cycle, trace.start_ns, trace.end_ns, stages, decisions)


class SampleResponse(msgspec.Struct, frozen=True):
    cycle_count: int
    """The number of sampled cycles that this member has led."""
    cycles: list[SampledCycle] = []
    """The sampled cycles that this member has led; sent only in response to `STOP`."""
    toggles: dict[str, Any] = {}
    """The toggles under which they ran."""
    samples: bytes = b""
    """The compressed `ProcessSamples`, in response to `COLLECT`."""
    venue: bytes = b""
    """From a gateway, also those of the session's own venue."""

    def to_dict(self) -> dict[str, Any]:
        values: dict[str, Any] = msgspec.to_builtins(self, builtin_types=[bytes])
        return values


class ProcessSamples(msgspec.Struct, frozen=True):
    """The timed samples of one process."""

    frames: list[str]
    """pyinstrument's frame identifiers."""
    stacks: list[tuple[int, int]]
    """For each stack, the number of its caller's stack, and the index of its innermost frame."""
    loop: bytes
    """The event loop's samples, as rows of `ROW`."""
    workers: bytes
    """The samples of the threads and child processes that work for the loop. Their CPU time is not measured."""
    root: str
    """The folder of tradetui's packages on the member's host."""
    sys_path: list[str]
    sys_prefixes: list[str]


def profiled_cycles_text(cycles: range) -> str:
    """Return the leader's event about cycles without records. Monitors look for it in recordings too: do not reword."""
    return f"cycles {cycles[0]} to {cycles[-1]} ran under the profiler and are excluded from statistics"
