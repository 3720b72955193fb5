"""Joins the cycles' critical paths with the samples of the processes on them.

A path says exactly how long a process computed or waited during a *visit*, a stretch in which it stays in one process
and one stage. Each wait becomes a leaf. Many visits are too short for a sample, so the computing time of all visits to
a process in a stage is pooled, and shared among their samples in proportion to CPU time. The sampler also rests,
so an idle time that falls into a rest is shared out like the sampled idle times of that process and stage.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Iterator, Mapping, Sequence
from itertools import groupby, pairwise
from typing import Final, NamedTuple

from msgspec.structs import replace

from core.model.loop import UNTIMED
from core.model.traced_cycles import CycleCause, Segment
from core.observe.analysis.stages import STAGES, Group
from core.observe.client.profile.frames import SYNC_FILE, Stack
from core.observe.client.profile.gathered import Unsampled
from core.observe.client.profile.samples import SampledProcess, StackSample, overlapping
from core.timing.profile.messages import SampledCycle
from core.timing.profile.sampler import INTERVAL_S
from core.timing.stacks import Level, frame_file

BLOCKED_MIN_NS: Final = 1_000_000
UNEXPLAINED: Final = Level.LEAF.frame("[unexplained]")
TOO_SHORT: Final = Level.LEAF.frame("[too short to sample]")
BLOCKED: Final = Level.LEAF.frame("[blocked]")
_WAITS: Final = {
    CycleCause.GARBAGE_COLLECTION: "[garbage collection]",
    CycleCause.GIL: "[waiting for the GIL]",
    CycleCause.CPU_QUEUE: "[waiting for a CPU]",
    CycleCause.DISK: "[disk]",
    CycleCause.NETWORK: "[network]",
    CycleCause.LOCK_OR_SLEEP: "[timer or lock]",
    CycleCause.STOPPED: "[frozen]",
    CycleCause.CHILD_PROCESS: "[child process]",
}
_COMPUTING: Final = (CycleCause.COMPUTING, CycleCause.EVENT_LOOP)
_TIMED: Final = (CycleCause.DISK, CycleCause.GARBAGE_COLLECTION)
"""The path knows exactly when these pauses were."""
_IDLE: Final = (CycleCause.LOCK_OR_SLEEP, CycleCause.CHILD_PROCESS, CycleCause.UNKNOWN)
"""With these causes, the event loop may be waiting for a worker, or blocked in a function."""
_READY: Final = (CycleCause.CPU_QUEUE, CycleCause.GIL, CycleCause.STOPPED)
"""With these causes, a function uses no CPU time although it does not block."""
_NOT_SLOWED: Final = (*_IDLE, CycleCause.DISK, CycleCause.NETWORK, CycleCause.STOPPED)


class Place(NamedTuple):
    """Where a part of the cycle's time goes in the profile."""

    stage: str
    """A key of `STAGES`."""
    process: str
    stack: Stack
    is_slowed: bool
    """Whether sampling makes this part longer, as it does all computing."""
    uses_cpu: bool = False


class Member(NamedTuple):
    """A process as one cycle's path sees it."""

    samples: SampledProcess | Unsampled | None
    origin_ns: int
    """The start of the cycle on the process's own clock."""


def not_sampled(reason: Unsampled) -> str:
    return Level.LEAF.frame(f"[not sampled, {reason}]")


class PathTimes:
    """Adds up the time of cycles by place."""

    def __init__(self, leader: str) -> None:
        self._leader = leader
        self._placed_ns: Counter[Place] = Counter()
        self._computing_ns: Counter[tuple[str, str]] = Counter()
        """By stage and process, the time that is still to be shared among `_sampled_ns`."""
        self._sampled_ns: dict[tuple[str, str], Counter[Stack]] = defaultdict(Counter)
        self._idle_ns: Counter[tuple[str, str, CycleCause]] = Counter()
        """By stage, process and cause, the time that is still to be shared among `_sampled_idle_ns`."""
        self._sampled_idle_ns: dict[tuple[str, str, CycleCause], Counter[Stack]] = defaultdict(Counter)
        self.samples: set[StackSample] = set()
        """The samples that were taken on the paths."""

    def add(self, cycle: SampledCycle, path: Sequence[Segment], members: Mapping[str, Member]) -> None:
        """Add one cycle. `members` is keyed by the path's names of processes."""
        for (stage, process), staged in groupby(_by_stage(cycle, path), key=lambda each: (each[0], each[1].process)):
            self._add_visit(stage, process, [segment for _, segment in staged], members)

    def times_ns(self) -> dict[Place, float]:
        times_ns: dict[Place, float] = defaultdict(float, self._placed_ns)
        for (stage, process), computing_ns in self._computing_ns.items():
            for stack, length_ns in _shared(computing_ns, self._sampled_ns[stage, process], TOO_SHORT):
                times_ns[Place(stage, process, stack, is_slowed=True, uses_cpu=True)] += length_ns
        for (stage, process, cause), idle_ns in self._idle_ns.items():
            for stack, length_ns in _shared(idle_ns, self._sampled_idle_ns[stage, process, cause], _leaf(cause, None)):
                times_ns[Place(stage, process, stack, is_slowed=False)] += length_ns
        return times_ns

    def _add_visit(self, stage: str, process: str, segments: Sequence[Segment], members: Mapping[str, Member]) -> None:
        # In these stages the leader waits only for its own workers, which the path does not always see.
        is_analysis = STAGES[stage].group is Group.ANALYSIS
        employer = self._leader if is_analysis else process
        on_loop_ns: Counter[CycleCause] = Counter()
        for segment in segments:
            worked_ns = _by_workers(segment, members.get(employer), is_awaited=is_analysis)
            for sample, length_ns in worked_ns.items():
                self.samples.add(sample)
                uses_cpu = segment.cause in _COMPUTING
                self._placed_ns[Place(stage, employer, sample.stack, is_slowed=True, uses_cpu=uses_cpu)] += length_ns
            on_loop_ns[segment.cause] += segment.end_ns - segment.start_ns - worked_ns.total()

        samples, origin_ns = members.get(process, Member(None, 0))
        start_ns = origin_ns + segments[0].start_ns
        end_ns = origin_ns + segments[-1].end_ns
        is_sampled = isinstance(samples, SampledProcess)
        loop = list(overlapping(samples.loop, start_ns, end_ns)) if isinstance(samples, SampledProcess) else []
        pauses = [(origin_ns + each.start_ns, origin_ns + each.end_ns) for each in segments if each.cause in _TIMED]
        self._sampled_ns[stage, process].update(_running_ns(loop, end_ns, pauses))
        self.samples.update(sample for sample, _ in loop if sample.stack and sample.end_ns <= end_ns)
        is_covered = 2 * sum(overlap_ns for _, overlap_ns in loop) >= end_ns - start_ns
        for cause, length_ns in (+on_loop_ns).items():
            if is_sampled and cause in _COMPUTING:
                self._computing_ns[stage, process] += length_ns
            elif is_sampled and cause in _IDLE:
                self._idle_ns[stage, process, cause] += length_ns
                if is_covered:
                    ready_ns = sum(on_loop_ns[each] for each in _READY)
                    self._sampled_idle_ns[stage, process, cause] += _explain_idle(loop, cause, length_ns, ready_ns)
            else:
                stack = (_leaf(cause, samples),)
                uses_cpu = cause in (*_COMPUTING, CycleCause.GARBAGE_COLLECTION)
                self._placed_ns[Place(stage, process, stack, cause not in _NOT_SLOWED, uses_cpu)] += length_ns


def _shared(total_ns: int, weights: Counter[Stack], default_leaf: str) -> Iterator[tuple[Stack, float]]:
    """Divide a time among stacks in proportion to `weights`. If there are none, `default_leaf` gets all of it."""
    weights = +weights or Counter({(default_leaf,): 1})
    scale = total_ns / weights.total()
    for stack, weight in weights.items():
        yield stack, scale * weight


def _by_stage(cycle: SampledCycle, path: Sequence[Segment]) -> Iterator[tuple[str, Segment]]:
    """Yield the path's segments with their stage, cut at the borders of the stages."""
    calls = sorted((start - cycle.start_ns, end - cycle.start_ns, name) for name, start, end in cycle.stages)
    for segment in path:
        near = [call for call in calls if call[0] < segment.end_ns and call[1] > segment.start_ns]
        borders = {ns for call in near for ns in call[:2] if segment.start_ns < ns < segment.end_ns}
        for start_ns, end_ns in pairwise(sorted({segment.start_ns, segment.end_ns, *borders})):
            stage = next((name for start, end, name in reversed(near) if start <= start_ns < end), UNTIMED)
            yield stage if stage in STAGES else UNTIMED, replace(segment, start_ns=start_ns, end_ns=end_ns)


def _by_workers(segment: Segment, member: Member | None, *, is_awaited: bool) -> Counter[StackSample]:
    """Return the ns of a segment in which the path is in a worker of `member`, by sample."""
    worked: Counter[StackSample] = Counter()
    if member is None or not isinstance(member.samples, SampledProcess):
        return worked
    is_in_job = bool(segment.thread) and segment.cause is not CycleCause.EVENT_LOOP
    # The path follows a strategy's thread itself, and then knows when that thread had to wait for a CPU.
    is_working = segment.cause is CycleCause.COMPUTING if is_in_job else is_awaited
    if is_working or segment.cause in _IDLE:
        left_ns = segment.end_ns - segment.start_ns
        start_ns = member.origin_ns + segment.start_ns
        for sample, overlap_ns in overlapping(member.samples.workers, start_ns, start_ns + left_ns):
            if sample.stack:
                taken_ns = min(overlap_ns, left_ns)  # Several workers may run at once.
                worked[sample] += taken_ns
                left_ns -= taken_ns
    return worked


def _leaf(cause: CycleCause, samples: SampledProcess | Unsampled | None) -> str:
    if cause in _WAITS:
        return Level.LEAF.frame(_WAITS[cause])
    return not_sampled(samples) if isinstance(samples, Unsampled) else UNEXPLAINED


def _leaf_below(blocker: Stack) -> str:
    is_syncing = SYNC_FILE in map(frame_file, blocker)
    return Level.LEAF.frame(_WAITS[CycleCause.DISK]) if is_syncing else BLOCKED


def _running_ns(
    loop: Sequence[tuple[StackSample, int]], end_ns: int, pauses: Sequence[tuple[int, int]]
) -> Counter[Stack]:
    """Return the CPU time of each stack that was seen during a visit, from the samples that overlap it.

    The first sample after a wait shows an idle loop, or the call that paused. Its CPU time belongs to unknown work
    before the wait, so it is left out.
    """
    weights: Counter[Stack] = Counter()
    for sample, overlap_ns in loop:
        has_paused = any(start < sample.end_ns and end > sample.start_ns for start, end in pauses)
        if sample.stack and sample.end_ns <= end_ns and not has_paused:
            weights[sample.stack] += min(sample.cpu_ns, max(overlap_ns, round(INTERVAL_S * 1e9)))
    return weights


def _explain_idle(
    loop: Sequence[tuple[StackSample, int]], cause: CycleCause, idle_ns: int, ready_ns: int
) -> Counter[Stack]:
    """Divide a visit's idle time between the function that blocked the event loop longest, if any, and its cause.

    A sample without CPU time may also have been preempted, so the visit's `ready_ns` are no evidence of blocking.
    """
    stalled_ns: Counter[Stack] = Counter({(): 0})
    for sample, overlap_ns in loop:
        stalled_ns[sample.stack] += min(sample.end_ns - sample.start_ns - sample.cpu_ns, overlap_ns)
    blocker = max(stalled_ns, key=stalled_ns.__getitem__)
    blocked_ns = min(stalled_ns[blocker] - ready_ns, idle_ns)
    leaf = (_leaf(cause, None),)
    # The path may put some of a wait for a CPU into a neighbouring visit, so a long one casts doubt on a short block.
    if not blocker or blocked_ns < max(BLOCKED_MIN_NS, ready_ns / 2):
        return Counter({leaf: idle_ns})
    return Counter({(*blocker, _leaf_below(blocker)): blocked_ns, leaf: idle_ns - blocked_ns})
