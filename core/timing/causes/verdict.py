"""Compares a slow cycle's critical path with those of usual cycles, and names the largest difference."""

from __future__ import annotations

from collections import defaultdict, deque
from collections.abc import Callable, Iterable, Sequence
from statistics import median
from typing import Final, NamedTuple, TypeVar

from msgspec.structs import replace

from core.model.traced_cycles import CycleCause, Segment, StageCall, TracedCycle, Verdict
from core.timing.causes.selection import LARGE_EXCESS_MS, SETTINGS_KEPT, Choice
from core.timing.causes.timeline import Piece

USUAL_AVERAGED: Final = 4
SEGMENTS_MAX: Final = 400
STAGES_MAX: Final = 200
PLACE_SHARE_MIN: Final = 0.25
"""A place is named only if it accounts for this share of the excess that its cause and process have."""
SIMILAR_GROWTH: Final = 0.75
"""Stages that grew by this share of the largest growth are taken to show the same delay."""

_Key = tuple[CycleCause, str, str, str]
"""Cause, process, thread and place."""
_Group = TypeVar("_Group")


class _UsualCycle(NamedTuple):
    number: int
    path_ms: dict[_Key, float]
    stages_ms: dict[str, float]


def segments_of(pieces: Iterable[Piece], process: str, origin_ns: int) -> list[Segment]:
    """Convert a process's pieces to segments whose times count from `origin_ns`."""
    return [
        Segment(start_ns - origin_ns, end_ns - origin_ns, label.cause, process, label.thread, label.where)
        for start_ns, end_ns, label in pieces
    ]


def longest_stages(calls: Iterable[StageCall]) -> tuple[StageCall, ...]:
    """Return the `STAGES_MAX` longest calls, ordered by start."""
    longest = sorted(calls, key=lambda each: each.start_ns - each.end_ns)[:STAGES_MAX]
    return tuple(sorted(longest, key=lambda each: (each.start_ns, each.depth)))


def _key(segment: Segment) -> _Key:
    return segment.cause, segment.process, segment.thread, segment.where


def _merged(segments: Sequence[Segment]) -> tuple[Segment, ...]:
    """Join neighbours that are alike. While there are too many, short segments join or give way to their neighbour."""
    shortest_ns = 0
    while True:
        kept: list[Segment] = []
        for each in segments:
            is_short = each.end_ns - each.start_ns < shortest_ns
            if kept and kept[-1].end_ns == each.start_ns and (is_short or _key(kept[-1]) == _key(each)):
                kept[-1] = replace(kept[-1], end_ns=each.end_ns)
            elif not (is_short and kept):
                kept.append(each)
        if len(kept) <= SEGMENTS_MAX:
            return tuple(kept)
        shortest_ns = max(2 * shortest_ns, 20_000)


def _summed(times_ms: dict[_Key, float], group: Callable[[_Key], _Group]) -> dict[_Group, float]:
    sums: dict[_Group, float] = defaultdict(float)
    for key, ms in times_ms.items():
        sums[group(key)] += ms
    return dict(sums)


def _largest(times_ms: dict[_Key, float], group: Callable[[_Key], _Group]) -> tuple[_Group, dict[_Key, float]]:
    """Return the group with the most time, and its entries."""
    sums = _summed(times_ms, group)
    best = max(sums, key=sums.__getitem__)
    return best, {key: ms for key, ms in times_ms.items() if group(key) == best}


def _verdict(excess: dict[_Key, float]) -> Verdict:
    by_cause = {cause: ms for cause, ms in _summed(excess, lambda key: key[0]).items() if ms > 0}
    cause, of_cause = _largest(excess, lambda key: key[0])
    process, of_process = _largest(of_cause, lambda key: key[1])
    placed = {key: ms for key, ms in of_process.items() if key[3]}
    if placed:
        _, of_function = _largest(placed, lambda key: key[3].rpartition(":")[0])
        if sum(of_function.values()) >= PLACE_SHARE_MIN * sum(of_process.values()):
            (thread, where), _ = _largest(of_function, lambda key: key[2:])
            return Verdict(cause, process, by_cause, thread, where)
    return Verdict(cause, process, by_cause)


def _with_second_cause(excess: dict[_Key, float], usual_ms: float) -> Verdict:
    """Return the verdict. On a busy machine extra work also queues for a CPU, which must not hide that work."""
    verdict = _verdict(excess)
    rest = {key: ms for key, ms in excess.items() if key[0] is not CycleCause.CPU_QUEUE}
    if verdict.cause is not CycleCause.CPU_QUEUE or not rest:
        return verdict
    second = _verdict(rest)
    is_slow = second.excess_ms.get(second.cause, 0.0) >= max(usual_ms, LARGE_EXCESS_MS)
    return replace(verdict, also=second) if is_slow and second.where else verdict


def _running_ms(calls: Iterable[StageCall]) -> dict[str, float]:
    """Return for how long each stage had a call in progress, whatever ran beside it. `calls` are ordered by start."""
    times_ms: dict[str, float] = defaultdict(float)
    covered_ns: dict[str, int] = {}
    for call in calls:
        start_ns = max(call.start_ns, covered_ns.get(call.name, call.start_ns))
        covered_ns[call.name] = max(call.end_ns, start_ns)
        times_ms[call.name] += (covered_ns[call.name] - start_ns) / 1e6
    return dict(times_ms)


def _grown_stage(cycle: TracedCycle, usual: Sequence[_UsualCycle]) -> str:
    """Return the stage that grew by most of a slow cycle's excess; empty if there is none.

    A delay also lengthens the stages around it, and a helper that they share. Of the stages that grew alike, the one
    that is usually the shortest locates the delay best.
    """
    if not usual:
        return ""
    times_ms = _running_ms(cycle.stages)
    usual_ms = {name: median(each.stages_ms.get(name, 0.0) for each in usual) for name in times_ms}
    growth_ms = {name: ms - usual_ms[name] for name, ms in times_ms.items()}
    least_ms = max(SIMILAR_GROWTH * max(growth_ms.values(), default=0.0), (cycle.ms - cycle.usual_ms) / 2)
    grown = [call for call in cycle.stages if growth_ms[call.name] >= least_ms]
    return min(grown, key=lambda call: (usual_ms[call.name], -call.depth)).name if grown else ""


class Explainer:
    """Builds traced cycles, and remembers the latest usual ones of each setting to compare slow ones with."""

    def __init__(self) -> None:
        self._usual: dict[tuple[str, int], deque[_UsualCycle]] = {}
        """The latest usual cycles by process and setting."""

    def explain(
        self, cycle: TracedCycle, choice: Choice, path: Sequence[Segment], others: Sequence[Segment]
    ) -> TracedCycle:
        """Return `cycle` with its path, its parts and, if it is slow, a verdict. `path` must not be empty."""
        times_ms: dict[_Key, float] = defaultdict(float)
        for each in path:
            times_ms[_key(each)] += (each.end_ns - each.start_ns) / 1e6
        usual = self._usual.pop((cycle.process, choice.setting), None) or deque(maxlen=USUAL_AVERAGED)
        self._usual[cycle.process, choice.setting] = usual
        if len(self._usual) > SETTINGS_KEPT:
            del self._usual[next(iter(self._usual))]
        parts_ms = _summed(times_ms, lambda key: key[0])
        cycle = replace(cycle, parts_ms=parts_ms, path=_merged(path), others=_merged(others), skipped=choice.skipped)
        if not choice.is_slow:
            usual.append(_UsualCycle(cycle.cycle, times_ms, _running_ms(cycle.stages)))
            return cycle
        # Without a usual cycle, assume that every part grew alike.
        references = [each.path_ms for each in usual] or [dict(times_ms)]
        scale = choice.usual_ms / max(sum(sum(times.values()) for times in references), 1e-9)
        for times in references:
            for key, ms in times.items():
                times_ms[key] -= scale * ms
        verdict = replace(_with_second_cause(times_ms, choice.usual_ms), stage=_grown_stage(cycle, usual))
        return replace(cycle, verdict=verdict, usual_cycle=usual[-1].number if usual else 0)
