"""Explains a profiled program's slow cycles from its probe's evidence. It does no I/O."""

from __future__ import annotations

from collections import OrderedDict, deque
from collections.abc import Iterator
from operator import attrgetter
from typing import Final, NamedTuple

import numpy as np
from msgspec.structs import replace
from numpy.typing import NDArray

from core.model.loop import span_name
from core.model.records import CycleRecord
from core.model.text.masking import mask_text
from core.model.traced_cycles import PROGRAM, CycleCause, Segment, StageCall, TracedCycle, worth_keeping
from core.observe.program.cycles import MEANING_OF_ROLE
from core.observe.program.messages import Evidence, WatchedCycle
from core.timing.causes.evidence import Interval, Reading, around
from core.timing.causes.last_task import with_last_tasks
from core.timing.causes.selection import CYCLES_MIN, SETTINGS_KEPT, Choice, CycleSelection
from core.timing.causes.timeline import Label, Piece, ProcessTimelines
from core.timing.causes.verdict import STAGES_MAX, Explainer, longest_stages, segments_of
from core.timing.probe.agent.spans import Role
from core.timing.probe.agent.waits import Wait

ROWS_KEPT: Final = 30_000
"""Number of readings kept: those of a cycle of five minutes. The beginning of a longer cycle is unknown."""
RECORDS_KEPT: Final = 4_096
JOBS_SHOWN: Final = 64
_AWAITS_WORKER: Final = (Wait.WORKER, Wait.UNKNOWN, Wait.NOT_SAMPLED)
_TIME: Final = attrgetter("time_ns")


class _Finished(NamedTuple):
    """A finished cycle. It has a `record` and `calls` if its stages were timed."""

    number: int
    watched: WatchedCycle
    record: CycleRecord | None
    calls: NDArray[np.int64] | None

    @property
    def wall_ms(self) -> float:
        return (self.watched.end_ns - self.watched.start_ns) / 1e6


class ProgramTracer:
    """Traces the slow cycles of the measured process, and some usual ones."""

    def __init__(self) -> None:
        self.traced: tuple[TracedCycle, ...] = ()
        self._selection = CycleSelection()
        self._explainer = Explainer()
        self._readings: list[Reading] = []
        self._intervals: list[Interval] = []
        self._records: OrderedDict[int, tuple[CycleRecord, NDArray[np.int64]]] = OrderedDict()
        self._unjudged: deque[_Finished] = deque(maxlen=CYCLES_MIN * SETTINGS_KEPT)
        """The first cycles under each setting of the switches, kept until its usual time is known."""

    def start_over(self) -> None:
        """Forget the evidence, because another process is measured from now on."""
        self._readings, self._intervals, self._selection = [], [], CycleSelection()
        self._explainer = Explainer()
        self._records.clear()
        self._unjudged.clear()

    def add_record(self, number: int, record: CycleRecord, calls: NDArray[np.int64]) -> None:
        """Keep the result of `CycleBuilder.build` until the evidence for the probe's cycle `number` arrives."""
        self._records[number] = record, calls
        if len(self._records) > RECORDS_KEPT:
            self._records.popitem(last=False)

    def take(self, evidence: Evidence, earlier_cycles: int, last_cycle: int) -> None:
        """Trace the chosen cycles up to `last_cycle`. Numbers continue from the `earlier_cycles` of other processes."""
        self._readings += map(_printable, evidence.readings)
        self._readings.sort(key=_TIME)
        self._intervals += (replace(each, label=each.label and span_name(each.label)) for each in evidence.intervals)
        fresh = []
        for cycle in evidence.cycles:
            record, calls = self._records.pop(cycle.number, (None, None))
            number = earlier_cycles + cycle.number if record is None else record.cycle
            finished = _Finished(number=number, watched=cycle, record=record, calls=calls)
            if finished.wall_ms > 0 and number <= last_cycle:
                fresh += [self._trace(each, choice, evidence) for each, choice in self._choose(finished)]
        if fresh:
            self.traced = worth_keeping((*self.traced, *fresh))
        if len(self._readings) > ROWS_KEPT:
            del self._readings[: -ROWS_KEPT * 3 // 4]
        del self._intervals[: -ROWS_KEPT // 4]

    def _choose(self, finished: _Finished) -> Iterator[tuple[_Finished, Choice]]:
        """Yield the cycles to trace now: perhaps `finished`, and the slow ones that could not be judged before it."""
        selection = self._selection
        cycle = finished.watched
        now_s = cycle.end_ns / 1e9
        is_early = not selection.can_judge(cycle.switches)
        if cycle.is_timed:
            choice = selection.choose(cycle.switches, finished.wall_ms, now_s, may_be_usual=cycle.is_detailed)
        else:
            choice = selection.choose_if_slow(cycle.switches, finished.wall_ms, now_s)
        if choice is not None:
            yield finished, choice
        elif is_early:
            self._unjudged.append(finished)
        if is_early and selection.can_judge(cycle.switches):
            for _ in range(len(self._unjudged)):
                early = self._unjudged.popleft()
                if early.watched.switches != cycle.switches:
                    self._unjudged.append(early)
                elif choice := selection.choose_if_slow(cycle.switches, early.wall_ms, now_s):
                    yield early, choice

    def _trace(self, finished: _Finished, choice: Choice, evidence: Evidence) -> TracedCycle:
        number, cycle, record, calls = finished
        stages = () if record is None or calls is None else _stages(record, calls)
        started_ns = max(cycle.start_ns + evidence.clock_ns, 0) if record is None else record.started_ns
        bare = TracedCycle(number, started_ns, finished.wall_ms, choice.usual_ms, PROGRAM, {}, (), stages=stages)
        if not evidence.has_schedstat:
            bare = replace(bare, without_schedstat=(PROGRAM,))
        if not evidence.has_syscall:
            bare = replace(bare, without_syscall=(PROGRAM,))
        return self._explained(bare, cycle, choice, pool_jobs=_process_pool_jobs(record, stages))

    def _explained(
        self, bare: TracedCycle, cycle: WatchedCycle, choice: Choice, pool_jobs: list[StageCall]
    ) -> TracedCycle:
        start_ns, end_ns, thread = cycle.start_ns, cycle.end_ns, cycle.thread
        readings = around(self._readings, start_ns, end_ns, _TIME, lambda each: each.thread == thread and not each.wait)
        intervals = [each for each in self._intervals if each.end_ns > start_ns and each.start_ns < end_ns]
        timelines = ProcessTimelines(with_last_tasks(readings, cycle.number), intervals, cycle.number)
        pieces = timelines.of_thread(thread, start_ns, end_ns)
        pieces = [_with_process_pools(each, pool_jobs, start_ns) for each in _through_workers(pieces, timelines)]
        path = segments_of(pieces, PROGRAM, start_ns)
        return self._explainer.explain(bare, choice, path, list(_other_work(timelines, path, start_ns, end_ns)))


def _printable(reading: Reading) -> Reading:
    """Make a sample's texts, which the program chose, safe to show and to store."""
    if reading.branches:
        branches = (replace(each, where=each.where and mask_text(span_name(each.where))) for each in reading.branches)
        reading = replace(reading, branches=tuple(branches))
    names = ("where", "rival", "rival_where", "task") if reading.wait else ()
    texts = {name: mask_text(span_name(text)) for name in names if (text := getattr(reading, name))}
    return replace(reading, **texts) if texts else reading


def _stages(record: CycleRecord, calls: NDArray[np.int64]) -> tuple[StageCall, ...]:
    longest = calls[(calls[:, 3] - calls[:, 4]).argsort(kind="stable")[:STAGES_MAX]].tolist()
    names = record.tree.names
    return longest_stages(StageCall(names[span], max(depth, 1), start, end) for span, _, depth, start, end in longest)


def _process_pool_jobs(record: CycleRecord | None, stages: tuple[StageCall, ...]) -> list[StageCall]:
    return [each for each in stages if record and record.tree[each.name].meaning == MEANING_OF_ROLE[Role.JOB]]


def _with_process_pools(piece: Piece, jobs: list[StageCall], origin_ns: int) -> Piece:
    """Blame a child process for a wait on a future that no thread explains, if a job of the cycle was in a pool."""
    middle_ns = (piece.start_ns + piece.end_ns) // 2 - origin_ns
    if piece.label.wait in _AWAITS_WORKER and any(job.start_ns <= middle_ns < job.end_ns for job in jobs):
        return piece._replace(label=piece.label._replace(cause=CycleCause.CHILD_PROCESS))
    return piece


def _through_workers(pieces: list[Piece], timelines: ProcessTimelines) -> list[Piece]:
    """Replace each wait for other threads by what the thread that finished last was doing meanwhile."""
    jobs, path = sorted(timelines.jobs, key=attrgetter("end_ns"), reverse=True), []
    workers = {job.label for job in jobs}
    for start_ns, end_ns, label in reversed(pieces):
        at_ns, between = end_ns, label
        if workers and label.rival and label.rival[1] not in workers:
            # A worker needs the interpreter lock to begin a job and to deliver its result.
            between = Label(CycleCause.GIL, label.rival[0], label.rival[1])
        for job in _awaited_jobs(label, end_ns, jobs):
            first_ns, last_ns = max(job.start_ns, start_ns), min(job.end_ns, at_ns)
            if first_ns < last_ns:
                path += [Piece(last_ns, at_ns, between)] * (last_ns < at_ns)
                path += reversed(timelines.of_job(job, first_ns, last_ns))
                at_ns = first_ns
        path += [Piece(start_ns, at_ns, between)] * (start_ns < at_ns)
    return path[::-1]


def _awaited_jobs(label: Label, end_ns: int, jobs: list[Interval]) -> list[Interval]:
    """Return the jobs that a wait which ended at `end_ns` may have been for."""
    if label.wait in _AWAITS_WORKER:
        return jobs
    if label.is_sampled_late:
        # The sample may show what the thread went on to do after a job had delivered its result.
        return [job for job in jobs if job.end_ns <= end_ns]
    return []


def _other_work(timelines: ProcessTimelines, path: list[Segment], start_ns: int, end_ns: int) -> Iterator[Segment]:
    """Yield what the cycle's worker threads did off the critical path."""
    longest = sorted(timelines.jobs, key=lambda job: job.start_ns - job.end_ns)[:JOBS_SHOWN]
    for job in sorted(longest, key=attrgetter("label", "start_ns")):
        pieces = timelines.of_job(job, max(job.start_ns, start_ns), min(job.end_ns, end_ns))
        on_path = [each for each in path if each.thread == job.label]
        for segment in segments_of(pieces, PROGRAM, start_ns):
            is_on_path = any(each.start_ns < segment.end_ns and segment.start_ns < each.end_ns for each in on_path)
            if not is_on_path and segment.cause is not CycleCause.UNKNOWN:
                yield replace(segment, thread=job.label, where=segment.where if segment.thread == job.label else "")
