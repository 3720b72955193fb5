"""Cycles whose time is split by cause: every slow cycle, and a sample of usual cycles to compare them with.

Names of threads, stages and places come from the measured program, so they are untrusted text.
"""

from __future__ import annotations

import zlib
from collections.abc import Iterable, Iterator, Sequence
from enum import StrEnum
from functools import lru_cache
from typing import Any, Final

import msgspec

SLOWEST_KEPT: Final = 100
LATEST_KEPT: Final = 200
USUAL_KEPT: Final = 10
PROGRAM: Final = "program"
"""The process name of a profiled program. The swarm's processes are `node-K`, `gateway`, `gateway-K` and `venue`."""


class CycleCause(StrEnum):
    """What a cycle was doing, or waiting for, at one instant."""

    COMPUTING = "computing"
    GARBAGE_COLLECTION = "garbage_collection"
    GIL = "gil"
    """Another thread held the interpreter lock."""
    EVENT_LOOP = "event_loop"
    """Another task ran on the event loop."""
    CPU_QUEUE = "cpu_queue"
    """The thread was ready to run, but no processor was free."""
    DISK = "disk"
    NETWORK = "network"
    LOCK_OR_SLEEP = "lock_or_sleep"
    STOPPED = "stopped"
    """The whole process was frozen, for example by SIGSTOP or a paused virtual machine."""
    UNKNOWN = "unknown"
    CHILD_PROCESS = "child_process"


NEED_SCHEDSTAT: Final = (CycleCause.GIL, CycleCause.CPU_QUEUE, CycleCause.STOPPED)
NEED_SYSCALL: Final = (CycleCause.DISK, CycleCause.NETWORK, CycleCause.LOCK_OR_SLEEP)
"""Without the system call, these are found only from the stack, and from the swarm's own syncs and messages."""


class Segment(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """An interval with one cause, in one thread or task. Times are nanoseconds from the cycle's start."""

    start_ns: int
    end_ns: int
    cause: CycleCause
    process: str
    thread: str = ""
    """The name of a thread or asyncio task; empty for the thread that runs the process's cycle or event loop."""
    where: str = ""
    """`MODULE:FUNCTION:LINE`, or empty if unknown. For `GIL` and `EVENT_LOOP`, it and `thread` name the culprit."""


class StageCall(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """One call of a stage. Times are nanoseconds from the cycle's start; top-level stages have depth 1."""

    name: str
    depth: int
    start_ns: int
    end_ns: int


class Verdict(msgspec.Struct, frozen=True):
    """The largest part of the time by which a slow cycle exceeded a usual one."""

    cause: CycleCause
    process: str
    excess_ms: dict[CycleCause, float]
    """How much longer than usual each cause took. Causes that took no longer are omitted."""
    thread: str = ""
    where: str = ""
    also: Verdict | None = None
    """If the cause is the wait for a CPU: the next largest part, provided that it alone would have been slow."""
    stage: str = ""
    """The stage that grew by most of the excess; empty if there is none, and in recordings of earlier releases."""


class TracedCycle(msgspec.Struct, frozen=True):
    """One cycle, with the critical path that determined its length."""

    cycle: int
    started_ns: int
    """The cycle's start in Unix time."""
    ms: float
    usual_ms: float
    """The median time of the preceding cycles with the same toggles."""
    process: str
    """The process that ran the cycle: the leader, or `PROGRAM`."""
    parts_ms: dict[CycleCause, float]
    """The critical path's time by cause, which sums to `ms`. Causes without time are omitted."""
    path: tuple[Segment, ...]
    """The critical path in order of time, without gaps. On a very long path, short segments are merged."""
    others: tuple[Segment, ...] = ()
    """What processes and threads did while they were off the critical path. Idle time is omitted."""
    stages: tuple[StageCall, ...] = ()
    """The stages of `process`, ordered by start. Only the longest are kept if there are very many."""
    verdict: Verdict | None = None
    """Why the cycle was slow; None for a usual cycle."""
    usual_cycle: int = 0
    """For a slow cycle, the number of the latest traced usual cycle with the same toggles; 0 if there is none."""
    skipped: int = 0
    """Number of slow cycles since the previous traced one that were not traced, to limit the cost of tracing."""
    without_schedstat: tuple[str, ...] = ()
    """The processes whose system gave no scheduler statistics, so that `NEED_SCHEDSTAT` could not be detected."""
    without_syscall: tuple[str, ...] = ()
    """The processes whose system did not show their system calls, so that `NEED_SYSCALL` may have been missed."""


@lru_cache(maxsize=8)  # A screen reads the rows of one slow and one usual cycle for every frame.
def _unpack_rows(packed: bytes, row_type: type) -> Any:
    return msgspec.msgpack.decode(zlib.decompress(packed), type=tuple[row_type, ...])  # type: ignore[valid-type]


class _PackedRows(Sequence[Any]):
    """Reads like a tuple of segments or stage calls, in a tenth of its memory."""

    def __init__(self, rows: Sequence[Any], row_type: type) -> None:
        self._packed = zlib.compress(msgspec.msgpack.encode(rows), level=1)
        self._row_type = row_type

    def __len__(self) -> int:
        return len(_unpack_rows(self._packed, self._row_type))

    def __getitem__(self, index: Any) -> Any:
        return _unpack_rows(self._packed, self._row_type)[index]

    def __iter__(self) -> Iterator[Any]:
        return iter(_unpack_rows(self._packed, self._row_type))


def compressed(traced: TracedCycle) -> TracedCycle:
    """Return `traced` with its rows compressed, for a client that keeps hundreds of traces and shows few.

    To encode the result with msgspec, pass `enc_hook=tuple`.
    """
    path = _PackedRows(traced.path, Segment)
    others = _PackedRows(traced.others, Segment)
    return msgspec.structs.replace(traced, path=path, others=others, stages=_PackedRows(traced.stages, StageCall))


def slowest(traced: Iterable[TracedCycle], count: int = SLOWEST_KEPT) -> list[TracedCycle]:
    """Return the `count` slowest of the slow cycles, slowest first."""
    return sorted((each for each in traced if each.verdict is not None), key=lambda each: -each.ms)[:count]


def worth_keeping(traced: Iterable[TracedCycle]) -> tuple[TracedCycle, ...]:
    """Return, by cycle number, the slowest and the latest slow cycles, their usual cycles and the latest usual ones."""
    ordered = sorted({each.cycle: each for each in traced}.values(), key=lambda each: each.cycle)
    slow = [each for each in ordered if each.verdict is not None]
    usual = [each.cycle for each in ordered if each.verdict is None]
    kept = {number for each in (*slowest(slow), *slow[-LATEST_KEPT:]) for number in (each.cycle, each.usual_cycle)}
    kept.update(usual[-USUAL_KEPT:])
    return tuple(each for each in ordered if each.cycle in kept)


def _second_cause_json(also: Verdict | None) -> dict[str, Any] | None:
    if also is None:
        return None
    return {"cause": also.cause.value, "process": also.process, "where": also.where or None}


def slow_cycles_json(traced: Iterable[TracedCycle]) -> list[dict[str, Any]]:
    """Return the field `slow_cycles` of `run --json` and `profile --json`."""
    return [
        {
            "cycle": each.cycle,
            "ms": each.ms,
            "usual_ms": each.usual_ms,
            "stage": verdict.stage or None,
            "cause": verdict.cause.value,
            "process": verdict.process,
            "where": verdict.where or None,
            "parts_ms": {cause.value: each.parts_ms.get(cause, 0.0) for cause in CycleCause},
            "also": _second_cause_json(verdict.also),
        }
        for each in slowest(traced)
        if (verdict := each.verdict) is not None
    ]
