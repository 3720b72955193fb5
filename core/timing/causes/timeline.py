"""Gives every instant of one thread a cause.

Between two readings, the counters say exactly how long the thread ran, waited for a processor, and was blocked.
Recorded pauses claim their part of those amounts. The samples at both ends say what the rest of the blocked time waited
for, and give the place. The order of the parts between two readings is not known: an error of at most one tick.
"""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable, Iterator, Sequence
from dataclasses import dataclass
from itertools import pairwise
from operator import attrgetter
from typing import Final, NamedTuple

from msgspec.structs import replace

from core.model.traced_cycles import CycleCause
from core.timing.causes.evidence import Interval, Reading
from core.timing.probe.agent.waits import Wait
from core.timing.probe.agent.watch import NOTABLE_NS, TICK_S, Pause

GIL_WAKEUP_NS: Final = 15_000_000
"""A thread that waits for the interpreter lock wakes at least this often; by default every 5 ms."""

CAUSE_OF_WAIT: Final = {
    Wait.LOCK: CycleCause.LOCK_OR_SLEEP,
    Wait.SLEEP: CycleCause.LOCK_OR_SLEEP,
    Wait.WORKER: CycleCause.LOCK_OR_SLEEP,
    Wait.NETWORK: CycleCause.NETWORK,
    Wait.DISK: CycleCause.DISK,
    Wait.CHILD: CycleCause.CHILD_PROCESS,
}
_CAUSE_OF_PAUSE: Final = {
    Pause.COLLECTION: CycleCause.GARBAGE_COLLECTION,
    Pause.DISK: CycleCause.DISK,
    Pause.STOPPED: CycleCause.STOPPED,
}
_CPU, _BLOCKED, _QUEUE = range(3)


class Label(NamedTuple):
    cause: CycleCause
    where: str = ""
    thread: str = ""
    """The thread or task at `where`, unless it is the thread that is being explained."""
    wait: Wait = Wait.RUNNING
    """What the thread was blocked in, if it was. NOT_SAMPLED means that it was blocked too briefly to be sampled."""
    rival: tuple[str, str] | None = None
    """The place and name of a thread that computed throughout a wait for workers."""
    is_sampled_late: bool = False
    """Whether other threads held up the watchdog, so that `wait` was seen only at the end of a long time."""


class Piece(NamedTuple):
    start_ns: int
    end_ns: int
    label: Label


_UNKNOWN: Final = Label(CycleCause.UNKNOWN)
_COMPUTING: Final = Label(CycleCause.COMPUTING)
_QUEUED: Final = Label(CycleCause.CPU_QUEUE)


@dataclass(slots=True)
class _Slice:
    """The time between two consecutive readings of a thread."""

    before: Reading
    after: Reading
    amounts_ns: list[int]
    """The time spent running, blocked and waiting for a processor, indexed by `_CPU`, `_BLOCKED` and `_QUEUE`."""
    wakeups: int

    @property
    def others_cpu_ns(self) -> int:
        """The processor time of the process's other threads."""
        return self.after.process_cpu_ns - self.before.process_cpu_ns - self.amounts_ns[_CPU]


def thread_timeline(
    readings: Sequence[Reading], intervals: Iterable[Interval], thread: int, cycle: int = 0
) -> list[Piece]:
    """Return what `thread` did between its first and last reading, in order and without gaps."""
    own = sorted((each for each in readings if each.thread == thread and each.cycle in (0, cycle)), key=_TIME)
    samples = [each for each in own if each.wait]
    slices = _slices(own)
    true_intervals = [each for each in intervals if not _is_false_freeze(each, slices)]
    pauses = _joined(sorted(_pauses_of(thread, true_intervals), key=attrgetter("start_ns")))
    # If a cycle still awaits the same future after another task has run, that task did not delay it.
    last_idle = {each.awaiting: each for each in samples if each.awaiting and not each.task}
    disk_functions = {each.where.rpartition(":")[0] for each in samples if each.wait is Wait.DISK}
    pieces: list[Piece] = []
    for part in slices:
        start_ns, end_ns = part.before.time_ns, part.after.time_ns
        inside = [each for each in pauses if each.end_ns > start_ns and each.start_ns < end_ns]
        following = samples[bisect_right(samples, end_ns - 1, key=_TIME) :][:2]
        labels = _with_disk_work(_labels(part, following, last_idle), part, disk_functions)
        pieces += _laid_out(part, labels, inside, following)
    return pieces


_TIME: Final = attrgetter("time_ns")


def _is_false_freeze(interval: Interval, slices: Sequence[_Slice]) -> bool:
    """Return whether the watchdog took for a freeze a time in which the thread mainly waited for a processor.

    The watchdog sleeps while it hands the interpreter lock to a thread that cannot run. A frozen thread is not queued.
    """
    if interval.kind is not Pause.STOPPED:
        return False
    during = (
        each for each in slices if each.after.time_ns > interval.start_ns and each.before.time_ns < interval.end_ns
    )
    return 2 * sum(each.amounts_ns[_QUEUE] for each in during) >= interval.end_ns - interval.start_ns


def _pauses_of(thread: int, intervals: Sequence[Interval]) -> Iterator[Interval]:
    """Yield the pauses that can affect `thread`. A sync is cut around freezes, which it would otherwise hide."""
    freezes = sorted((each for each in intervals if each.kind is Pause.STOPPED), key=attrgetter("start_ns"))
    for each in intervals:
        if each.kind is Pause.DISK and each.thread == thread:
            start_ns = each.start_ns
            for freeze in freezes:
                if freeze.start_ns < each.end_ns and freeze.end_ns > start_ns:
                    yield replace(each, start_ns=min(start_ns, freeze.start_ns), end_ns=freeze.start_ns)
                    start_ns = freeze.end_ns
            yield replace(each, start_ns=min(start_ns, each.end_ns))
        elif each.kind not in (Pause.DISK, Pause.JOB):
            yield each


def _joined(pauses: Sequence[Interval]) -> list[Interval]:
    """Join a thread's garbage collections that follow each other at once, so that they share their samples' place."""
    joined = list(pauses[:1])
    for each in pauses[1:]:
        last = joined[-1]
        is_alike = each.kind is last.kind is Pause.COLLECTION and each.thread == last.thread
        if is_alike and 0 <= each.start_ns - last.end_ns < NOTABLE_NS // 10:
            joined[-1] = replace(last, end_ns=each.end_ns)
        else:
            joined.append(each)
    return joined


def _slices(readings: Sequence[Reading]) -> list[_Slice]:
    slices: list[_Slice] = []
    cpu_ns = _interpolated(readings, [each.cpu_ns for each in readings])
    wakeups = _interpolated(readings, [each.wakeups for each in readings])
    queue_ns = [0] * len(readings)
    for at, reading in enumerate(readings):  # A sample may repeat an older value.
        queue_ns[at] = max(reading.queue_ns, queue_ns[at - 1] if at else 0)
    carried_ns = 0
    for at in range(len(readings) - 1, 0, -1):
        before, after = readings[at - 1], readings[at]
        wall_ns = after.time_ns - before.time_ns
        ran_ns = min(max(cpu_ns[at] - cpu_ns[at - 1], 0), wall_ns)
        # A wait for a processor is counted when it ends, so its beginning belongs to the preceding slices.
        carried_ns += queue_ns[at] - queue_ns[at - 1]
        queued_ns = min(carried_ns, wall_ns - ran_ns)
        carried_ns = carried_ns - queued_ns if before.wait else 0
        slices.append(
            _Slice(before, after, [ran_ns, wall_ns - ran_ns - queued_ns, queued_ns], wakeups[at] - wakeups[at - 1])
        )
    return slices[::-1]


def _interpolated(readings: Sequence[Reading], values: list[int]) -> list[int]:
    """Fill in a counter's `values`, one per reading, where they are negative because a sample lacks them."""
    for first, last in pairwise([at for at, each in enumerate(values) if each >= 0]):
        start_ns, rise = readings[first].time_ns, values[last] - values[first]
        for at in range(first + 1, last):
            share = (readings[at].time_ns - start_ns) / max(readings[last].time_ns - start_ns, 1)
            values[at] = values[first] + int(share * rise)
    return values


def _labels(part: _Slice, following: Sequence[Reading], last_idle: dict[int, Reading]) -> tuple[Label, Label, Label]:
    """Return the labels of a slice's three amounts. `following` are the first samples from the slice's end on."""
    ends = [each for each in (part.after, part.before) if each.wait]
    if not ends and not _waits_for_gil(part):  # Most slices lie between two of the thread's own readings.
        return _COMPUTING, _UNSAMPLED, _QUEUED
    active = [each for each in ends if each.wait is not Wait.IDLE and (each.task or not each.awaiting)]
    running = next((each for each in active if each.wait is Wait.RUNNING), None)
    if running is None and part.amounts_ns[_CPU] >= part.amounts_ns[_BLOCKED]:
        running = next(iter(active), None)
    waiting = [each for each in ends if each.wait is not Wait.RUNNING]
    blocked = min(waiting, key=lambda each: (not each.task, each.wait is Wait.IDLE), default=None)

    def labelled(sample: Reading, cause: CycleCause, wait: Wait) -> Label:
        if not sample.task:
            return Label(cause, sample.where, "", wait)
        idle = last_idle.get(sample.awaiting)
        if idle is not None and idle.time_ns > sample.time_ns:
            return labelled(idle, CAUSE_OF_WAIT.get(idle.wait, CycleCause.UNKNOWN), idle.wait)
        return Label(CycleCause.EVENT_LOOP, sample.where, sample.task)

    of_cpu = _COMPUTING if running is None else labelled(running, CycleCause.COMPUTING, Wait.RUNNING)
    rival = next((each for each in (*ends, *following) if each.rival), None)
    if _waits_for_gil(part):
        of_blocked = Label(CycleCause.GIL, *((rival.rival_where, rival.rival) if rival else ()))
        # If the rival ran all the while, a free processor would not have helped.
        if 4 * part.others_cpu_ns >= 3 * (part.amounts_ns[_BLOCKED] + part.amounts_ns[_QUEUE]):
            return of_cpu, of_blocked, of_blocked
    elif blocked is not None:
        of_blocked = labelled(blocked, CAUSE_OF_WAIT.get(blocked.wait, CycleCause.UNKNOWN), blocked.wait)
        if rival and blocked.wait is Wait.WORKER and 4 * part.others_cpu_ns >= 3 * part.amounts_ns[_BLOCKED]:
            of_blocked = of_blocked._replace(rival=(rival.rival_where, rival.rival))
        if blocked is part.after and _was_watchdog_held_up(part):
            of_blocked = of_blocked._replace(is_sampled_late=True)
    elif running is not None and part.amounts_ns[_BLOCKED] < NOTABLE_NS:
        of_blocked = of_cpu  # The sample itself held up the thread.
    else:
        is_long = part.amounts_ns[_BLOCKED] > 2e9 * TICK_S  # The thread kept the interpreter lock while it was blocked.
        of_blocked = Label(CycleCause.UNKNOWN, ends[0].where, wait=Wait.UNKNOWN) if ends and is_long else _UNSAMPLED
    return of_cpu, of_blocked, _QUEUED


_UNSAMPLED: Final = Label(CycleCause.UNKNOWN, wait=Wait.NOT_SAMPLED)


def _with_disk_work(labels: Sequence[Label], part: _Slice, disk_functions: set[str]) -> Sequence[Label]:
    """Count the kernel's work as disk time in a function that was seen waiting for the disk.

    Copying to the page cache and submitting the writes can take as long as the device itself.
    """
    sample = part.after if part.after.wait else part.before
    if not sample.is_in_kernel or sample.task or sample.where.rpartition(":")[0] not in disk_functions:
        return labels
    disk = Label(CycleCause.DISK, sample.where)
    return [disk if each.cause in (CycleCause.COMPUTING, CycleCause.UNKNOWN) else each for each in labels]


def _was_watchdog_held_up(part: _Slice) -> bool:
    """Return whether the thread was blocked for several ticks without a sample, while other threads computed."""
    blocked_ns = part.amounts_ns[_BLOCKED]
    return blocked_ns > 2.5e9 * TICK_S and 4 * part.others_cpu_ns >= blocked_ns


def _waits_for_gil(part: _Slice) -> bool:
    """Return whether the blocked time was spent waking up again and again while other threads computed."""
    before, after, blocked_ns = part.before, part.after, part.amounts_ns[_BLOCKED]
    if blocked_ns < NOTABLE_NS or 4 * part.others_cpu_ns < blocked_ns:
        return False
    if part.wakeups * GIL_WAKEUP_NS < blocked_ns:
        return False
    waits = {each.wait for each in (before, after)}
    if Wait.WORKER in waits:
        return False
    return _was_watchdog_held_up(part) or waits <= {Wait.NOT_SAMPLED, Wait.RUNNING, Wait.LOCK}


def _laid_out(
    part: _Slice, labels: Sequence[Label], pauses: Sequence[Interval], following: Sequence[Reading]
) -> Iterator[Piece]:
    """Yield a slice's pieces: each pause in its place, and in the gaps running, then blocked, then queued time."""
    left_ns, at_ns, end_ns = list(part.amounts_ns), part.before.time_ns, part.after.time_ns
    claims: list[tuple[int, int, Label]] = []
    for pause in pauses:
        start_ns = max(pause.start_ns, claims[-1][1] if claims else at_ns)
        wanted_ns, claimed_ns = min(pause.end_ns, end_ns) - start_ns, 0
        for amount in _claimable(pause, part.after.thread, labels[_BLOCKED]) if wanted_ns > 0 else ():
            taken_ns = min(left_ns[amount], wanted_ns - claimed_ns)
            left_ns[amount] -= taken_ns
            claimed_ns += taken_ns
        if claimed_ns:
            claims.append((start_ns, start_ns + claimed_ns, _pause_label(pause, part.after.thread, following)))
    for start_ns, claim_end_ns, label in (*claims, (end_ns, end_ns, _UNKNOWN)):
        for amount in (_CPU, _BLOCKED, _QUEUE):
            if taken_ns := min(left_ns[amount], start_ns - at_ns):
                yield Piece(at_ns, at_ns + taken_ns, labels[amount])
                left_ns[amount] -= taken_ns
                at_ns += taken_ns
        if claim_end_ns > start_ns:
            yield Piece(start_ns, claim_end_ns, label)
        at_ns = claim_end_ns


def _claimable(pause: Interval, thread: int, blocked: Label) -> tuple[int, ...]:
    """Return the amounts of a thread's time that a pause can account for, in order of preference."""
    if pause.kind is Pause.DISK:
        return _BLOCKED, _CPU
    if pause.kind is Pause.STOPPED:
        return (_BLOCKED,)
    if pause.thread == thread:
        return (_CPU,)
    return (_BLOCKED,) if blocked.cause is CycleCause.GIL else ()


def _pause_label(pause: Interval, thread: int, following: Sequence[Reading]) -> Label:
    cause = _CAUSE_OF_PAUSE[pause.kind]
    # The watchdog waits for the interpreter lock during a collection, and gets it at the line that triggered it.
    sample = next((each for each in following if pause.start_ns < each.time_ns < pause.end_ns + 1e9 * TICK_S), None)
    if pause.kind is not Pause.COLLECTION or sample is None:
        return Label(cause, pause.label)
    if pause.thread != thread:
        return Label(cause, sample.rival_where, sample.rival)
    return Label(cause, sample.where if sample.time_ns - pause.end_ns < NOTABLE_NS else "")


def clipped(pieces: Sequence[Piece], start_ns: int, end_ns: int) -> list[Piece]:
    """Return the part of a timeline from `start_ns` to `end_ns`. Time that the timeline does not cover is unknown."""
    found, at_ns = [], start_ns
    for at in range(bisect_right(pieces, start_ns, key=attrgetter("end_ns")), len(pieces)):
        piece = pieces[at]
        if at_ns >= end_ns or piece.start_ns >= end_ns:
            break
        if piece.start_ns > at_ns:
            found.append(Piece(at_ns, piece.start_ns, _UNKNOWN))
        found.append(Piece(max(piece.start_ns, at_ns), at_ns := min(piece.end_ns, end_ns), piece.label))
    return [*found, Piece(at_ns, end_ns, _UNKNOWN)] if at_ns < end_ns else found


class ProcessTimelines:
    """The timelines of one process's threads, each built when it is first needed."""

    def __init__(self, readings: Sequence[Reading], intervals: Sequence[Interval], cycle: int = 0) -> None:
        self._readings = readings
        self._intervals = intervals
        self._cycle = cycle
        self._built: dict[int, list[Piece]] = {}
        self.jobs = [each for each in intervals if each.kind is Pause.JOB and each.cycle == cycle]

    def of_thread(self, thread: int, start_ns: int, end_ns: int) -> list[Piece]:
        if thread not in self._built:
            self._built[thread] = thread_timeline(self._readings, self._intervals, thread, self._cycle)
        return clipped(self._built[thread], start_ns, end_ns)

    def of_job(self, job: Interval, start_ns: int, end_ns: int) -> list[Piece]:
        """Return the pieces of a job's thread, labelled with that thread's name."""
        pieces = self.of_thread(job.thread, start_ns, end_ns)
        return [each._replace(label=each.label._replace(thread=each.label.thread or job.label)) for each in pieces]
