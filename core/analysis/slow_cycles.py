"""Describes traced cycles in words, and sums them up: the causes of the tail, and how much each stage waits."""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterable, Sequence
from typing import Final

from core.model.traced_cycles import PROGRAM, CycleCause, TracedCycle

CAUSE_NAMES: Final = {
    CycleCause.COMPUTING: "computing",
    CycleCause.GARBAGE_COLLECTION: "garbage collection",
    CycleCause.GIL: "another thread",
    CycleCause.EVENT_LOOP: "another task",
    CycleCause.CPU_QUEUE: "waiting for a CPU",
    CycleCause.DISK: "disk",
    CycleCause.NETWORK: "network",
    CycleCause.LOCK_OR_SLEEP: "lock or sleep",
    CycleCause.STOPPED: "process frozen",
    CycleCause.UNKNOWN: "unknown",
}

_CLAUSES: Final = {
    CycleCause.COMPUTING: "{who} computed {ms} ms longer",
    CycleCause.GARBAGE_COLLECTION: "{who} spent {ms} ms collecting garbage",
    CycleCause.GIL: "{who} waited {ms} ms for the interpreter lock, which {thread} held",
    CycleCause.EVENT_LOOP: "{who} waited {ms} ms for its event loop, which {task} blocked",
    CycleCause.CPU_QUEUE: "{who} waited {ms} ms for a free CPU",
    CycleCause.DISK: "{who} waited {ms} ms for its disk",
    CycleCause.NETWORK: "{who} waited {ms} ms for the network",
    CycleCause.LOCK_OR_SLEEP: "{who} waited {ms} ms for a lock or a timer",
    CycleCause.STOPPED: "{who} was frozen for {ms} ms",
    CycleCause.UNKNOWN: "{who} waited {ms} ms for an unknown reason",
}
MOSTLY: Final = 0.8
"""A process is the subject of the sentence if it accounts for at least this share of the cause's time."""


def process_name(process: str) -> str:
    """Return a process's name for use in a sentence: `node 2`, `the gateway`, `the program`."""
    return process.replace("-", " ") if "-" in process else f"the {process}"


def place_name(where: str) -> str:
    """Turn `MODULE:FUNCTION:LINE` into `FUNCTION (MODULE, line LINE)`."""
    named, _, line = where.rpartition(":")
    module, _, function = named.rpartition(":")
    return f"{function} ({module}, line {line})"


def _ms(value: float) -> str:
    return f"{value:,.{1 if value < 9.95 else 0}f}"


def sentence(traced: TracedCycle) -> str:
    """Return one sentence that says how long a cycle took and, if it was slow, why."""
    took, verdict = f"Cycle {traced.cycle:,} took {_ms(traced.ms)} ms", traced.verdict
    if verdict is None:
        return f"{took}, which is usual."
    opening = f"{took}, {_ms(traced.ms - traced.usual_ms)} more than usual"
    who, cause, excess = process_name(verdict.process), verdict.cause, _ms(verdict.excess_ms.get(verdict.cause, 0.0))
    of_cause = [each for each in traced.path if each.cause is cause]
    own_ns = sum(each.end_ns - each.start_ns for each in of_cause if each.process == verdict.process)
    is_shared = own_ns < MOSTLY * sum(each.end_ns - each.start_ns for each in of_cause)
    if cause is CycleCause.NETWORK and verdict.process != PROGRAM and not verdict.where:
        which = f"messages, most of all those of {who}," if is_shared else f"messages to or from {who}"
        return f"{opening}: {which} took {excess} ms longer on the network."
    template = _CLAUSES[cause].replace(" its ", " their ").replace(" was ", " were ") if is_shared else _CLAUSES[cause]
    clause = template.format(
        who=f"several processes, above all {who}," if is_shared else who,
        ms=excess,
        thread=f"the thread {verdict.thread}" if verdict.thread else "another thread",
        task=f"the task {verdict.thread}" if verdict.thread else "another task",
    )
    place = f" in {place_name(verdict.where)}" if verdict.where else ""
    is_follower = verdict.process.startswith("node-") and verdict.process != traced.process and not is_shared
    return f"{opening}: {clause}{place}{', and the quorum needed its vote' if is_follower else ''}."


def _shares(totals: dict[CycleCause, float]) -> list[tuple[CycleCause, float]]:
    whole = sum(totals.values())
    return sorted(((cause, ms / whole) for cause, ms in totals.items() if ms > 0), key=lambda each: -each[1])


def excess_shares(traced: Iterable[TracedCycle]) -> list[tuple[CycleCause, float]]:
    """Return each cause's share of the time by which the slow cycles exceeded usual ones, largest first."""
    totals: dict[CycleCause, float] = defaultdict(float)
    for each in traced:
        for cause, ms in each.verdict.excess_ms.items() if each.verdict is not None else ():
            totals[cause] += ms
    return _shares(totals)


def time_shares(traced: Iterable[TracedCycle]) -> list[tuple[CycleCause, float]]:
    """Return each cause's share of the whole time of these cycles, largest first."""
    totals: dict[CycleCause, float] = defaultdict(float)
    for each in traced:
        for cause, ms in each.parts_ms.items():
            totals[cause] += ms
    return _shares(totals)


def waiting_shares(traced: Sequence[TracedCycle]) -> dict[str, float]:
    """Return, by stage name, the share of the stage's time in which the cycle's own process was not computing."""
    whole: dict[str, int] = defaultdict(int)
    working: dict[str, int] = defaultdict(int)
    for each in traced:
        busy = [
            segment
            for segment in each.path
            if segment.process == each.process
            and segment.cause in (CycleCause.COMPUTING, CycleCause.GARBAGE_COLLECTION)
        ]
        for call in each.stages:
            whole[call.name] += call.end_ns - call.start_ns
            overlaps = (min(call.end_ns, part.end_ns) - max(call.start_ns, part.start_ns) for part in busy)
            working[call.name] += sum(overlap for overlap in overlaps if overlap > 0)
    return {name: 1 - working[name] / ns for name, ns in whole.items() if ns}
