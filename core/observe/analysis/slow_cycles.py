"""Describes traced cycles in words, and sums them up: the causes of the tail, and how much each stage waits."""

from __future__ import annotations

from bisect import bisect_left
from collections import Counter, defaultdict
from collections.abc import Iterable, Sequence
from heapq import nlargest
from itertools import pairwise
from operator import attrgetter
from statistics import median
from typing import Final, NamedTuple

from core.model.loop import UNTIMED, function_of
from core.model.records import CycleRecord, SwarmSnapshot
from core.model.traced_cycles import NEED_SCHEDSTAT, NEED_SYSCALL, PROGRAM, CycleCause, StageCall, TracedCycle, Verdict
from core.observe.analysis.stages import STAGES, plain_name
from core.observe.analysis.statistics import in_condition, is_current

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
    CycleCause.CHILD_PROCESS: "child process",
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
    CycleCause.CHILD_PROCESS: "{who} waited {ms} ms for a child process",
}
MOSTLY: Final = 0.8
"""A process is the subject of the sentence if it accounts for at least this share of the cause's time."""
ARRIVAL_NS: Final = 5_000_000_000
"""The time after a cycle's end by which its trace has normally arrived."""
NO_TRACES: Final = "This session has no traces of cycles; earlier releases record none."
MEDIAN_CYCLES: Final = 100
TAIL_CYCLES: Final = 20
PROCESSES_NAMED: Final = 2


def record_of(cycles: Sequence[CycleRecord], number: int) -> CycleRecord | None:
    """Return the record of the cycle `number` from `cycles`, which are in ascending order; None if it is missing."""
    at = bisect_left(cycles, number, key=attrgetter("cycle"))
    return cycles[at] if at < len(cycles) and cycles[at].cycle == number else None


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
    """Return one sentence that says how long a cycle took and, if it was slow, in which stage and why."""
    took, verdict = f"Cycle {traced.cycle:,} took {_ms(traced.ms)} ms", traced.verdict
    if verdict is None:
        return f"{took}, which is usual."
    more = f"{_ms(traced.ms - traced.usual_ms)} more than usual"
    usual = f"instead of {traced.usual_ms:.2g}" if traced.usual_ms < 1 else more
    also = f"; in addition, {_clause(traced, verdict.also)}" if verdict.also else ""
    stage = f", mostly in {_stage_name(verdict.stage, traced.process)}" if verdict.stage else ""
    return f"{took}, {usual}{stage}: {_clause(traced, verdict)}{also}."


def _stage_name(span: str, process: str) -> str:
    if process == PROGRAM:
        return function_of(span)
    return STAGES[span].name if span in STAGES else plain_name(span)


def _clause(traced: TracedCycle, verdict: Verdict) -> str:
    who, cause, excess = process_name(verdict.process), verdict.cause, _ms(verdict.excess_ms.get(verdict.cause, 0.0))
    of_cause = [each for each in traced.path if each.cause is cause]
    own_ns = sum(each.end_ns - each.start_ns for each in of_cause if each.process == verdict.process)
    is_shared = own_ns < MOSTLY * sum(each.end_ns - each.start_ns for each in of_cause)
    if cause is CycleCause.NETWORK and verdict.process != PROGRAM and not verdict.where:
        which = f"messages, most of all those of {who}," if is_shared else f"messages to or from {who}"
        return f"{which} took {excess} ms longer on the network"
    template = _CLAUSES[cause].replace(" its ", " their ").replace(" was ", " were ") if is_shared else _CLAUSES[cause]
    clause = template.format(
        who=f"several processes, above all {who}," if is_shared else who,
        ms=excess,
        thread=f"the thread {verdict.thread}" if verdict.thread else "another thread",
        task=f"the task {verdict.thread}" if verdict.thread else "another task",
    )
    place = f" in {place_name(verdict.where)}" if verdict.where else ""
    is_follower = verdict.process.startswith("node-") and verdict.process != traced.process and not is_shared
    return f"{clause}{place}{', and the quorum needed its vote' if is_follower else ''}"


def detection_limits(traced: TracedCycle) -> list[str]:
    """Return sentences that name the causes which the measured processes' systems hid; none if they hid nothing."""
    limits = (
        ("Cannot detect", traced.without_schedstat, "schedstat", NEED_SCHEDSTAT),
        ("May miss", traced.without_syscall, "syscall", NEED_SYSCALL),
    )
    sentences = []
    for verb, processes, file, causes in limits:
        if not processes:
            continue
        if len(processes) > PROCESSES_NAMED:
            who = f"{len(processes)} processes"
        else:
            who = " and ".join(map(process_name, processes))
        names = ", ".join(CAUSE_NAMES[cause] for cause in causes)
        sentences.append(f"{verb} in {who} (no {file} in /proc): {names}.")
    return sentences


def untraced_sentence(record: CycleRecord, snapshot: SwarmSnapshot) -> str:
    """Say how long a cycle took, and why `snapshot` has no trace of it."""
    took = f"Cycle {record.cycle:,} took {_ms(record.wall_ms)} ms"
    if snapshot.traced is None:
        return f"{took}. {NO_TRACES}"
    end = bisect_left(snapshot.cycles, record.cycle, key=attrgetter("cycle"))
    before = in_condition(snapshot.cycles[max(0, end - MEDIAN_CYCLES) : end], record.condition)
    if not (times_ms := [each.wall_ms for each in before if each.toggles == record.toggles]):
        return f"{took}. It has no trace, and no earlier cycle is left to compare it with."
    usual_ms = median(times_ms)
    took += f"; the median before it was {_ms(usual_ms)} ms"
    if record.wall_ms < min(2 * usual_ms, usual_ms + 20):
        return f"{took}. It has no trace because it was not slow; only a sample of usual cycles is traced."
    later = next((each for each in snapshot.traced if each.cycle > record.cycle and each.verdict is not None), None)
    if later is None and snapshot.taken_ns - record.started_ns - record.wall_ms * 1e6 < ARRIVAL_NS:
        return f"{took}. Its trace has not arrived yet."
    if later is not None and later.skipped:
        return f"{took}. It has no trace: slow cycles were skipped at that time, to limit the cost of tracing."
    return f"{took}. It has no trace: either it was within the usual scatter, or its trace was not kept."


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


class Tail(NamedTuple):
    """The causes of the slowest cycles."""

    cycles: str
    """Names exactly the cycles that were summed up, such as `Slowest 1 %`."""
    shares: list[tuple[CycleCause, float]]
    """Each cause's share of those cycles' time beyond a usual cycle, largest first."""


def tail(snapshot: SwarmSnapshot) -> Tail | None:
    """Sum up the slowest 1 % of the recorded cycles with the present toggles. If there are too few records, or none of
    the slowest has a trace, sum up the latest slow cycles instead. Return None if no slow cycle is kept. Cycles from
    before the last change of the condition do not count."""
    traced = snapshot.traced or ()
    others = (each.cycle for each in reversed(snapshot.cycles) if each.condition is not snapshot.condition)
    changed_at = next(others, -1)
    if not (slow := {each.cycle: each for each in traced if each.verdict is not None and each.cycle > changed_at}):
        return None
    # The traces of later cycles may not have arrived yet.
    same = [
        each for each in snapshot.cycles if changed_at < each.cycle <= traced[-1].cycle and is_current(each, snapshot)
    ]
    slowest = nlargest(len(same) // 100, same, key=attrgetter("wall_ms"))
    if found := [slow[each.cycle] for each in slowest if each.cycle in slow]:
        name = "Slowest 1 %" if len(found) == len(slowest) else f"Slowest 1 % ({len(found)} of {len(slowest)} traced)"
    else:
        found = list(slow.values())[-TAIL_CYCLES:]
        name = "Last slow cycle" if len(found) == 1 else f"Last {len(found)} slow cycles"
    return Tail(name, excess_shares(found))


class StageTime(NamedTuple):
    whole_ns: int
    waiting_ns: int
    """The part of `whole_ns` in which the cycle's own process was blocked, or the critical path was in another one.

    The process's own wait for a CPU is not included. A trace knows that wait only as a sum between two readings and
    puts it last, so the last stage before a message would get the wait of all the stages before it.
    """


def stage_times(traced: TracedCycle, *, is_own_time: bool = False) -> dict[str, StageTime]:
    """Return the time of each stage of a cycle, and of `UNTIMED`. With `is_own_time`, each instant counts only for the
    deepest stage that was running."""
    work = (CycleCause.COMPUTING, CycleCause.GARBAGE_COLLECTION, CycleCause.CPU_QUEUE)
    calls = [StageCall(UNTIMED, 0, 0, round(traced.ms * 1e6)), *traced.stages]
    working = (each for each in traced.path if each.process == traced.process and each.cause in work)
    calls += [StageCall("", -1, each.start_ns, each.end_ns) for each in working]  # depth -1 marks work
    edges = sorted((ns, at) for at, call in enumerate(calls) for ns in (call.start_ns, call.end_ns))
    whole, waiting = Counter[str](), Counter[str]()
    running: set[int] = set()
    for (start_ns, at), (end_ns, _) in pairwise(edges):
        running ^= {at}
        stages = [calls[each] for each in running if calls[each].depth >= 0]
        if end_ns > start_ns and stages:
            deepest = max(stages, key=attrgetter("depth", "end_ns"))
            for name in {deepest.name, *(each.name for each in stages if each.depth and not is_own_time)}:
                whole[name] += end_ns - start_ns
                waiting[name] += (end_ns - start_ns) * (len(stages) == len(running))
    return {name: StageTime(ns, waiting[name]) for name, ns in whole.items()}
