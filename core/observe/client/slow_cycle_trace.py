"""Writes traced cycles in Chrome's trace event format, which Perfetto opens.

The cycles follow one another on the time axis, because slow ones may be hours apart. The first track holds each cycle
with its critical path. Below it, each process has a track for its stages and one for each thread or task.
"""

from __future__ import annotations

import json
from collections.abc import Iterable, Iterator
from typing import Any, Final, NamedTuple

from core.model.text.masking import mask_values
from core.model.traced_cycles import CycleCause, Segment, TracedCycle
from core.observe.analysis.slow_cycles import CAUSE_NAMES, place_name, sentence
from core.timing.cycle_trace import complete_event

SLOW_CYCLES_FILE: Final = "slow_cycles.json"
GAP_NS: Final = 1_000_000
"""The distance between two cycles on the time axis."""
_PATH: Final = ("cycles", "critical path")


class _Slice(NamedTuple):
    """A bar on a track. Times are nanoseconds from the cycle's start. A slice nests only in one of lesser `depth`."""

    track: tuple[str, str]
    """The names of the process and the thread."""
    start_ns: int
    end_ns: int
    depth: int
    name: str
    args: dict[str, Any]


def slow_cycle_trace(traced: Iterable[TracedCycle]) -> str:
    """Return the cycles as JSON, with URLs masked. Slices that would overlap without nesting get additional tracks."""
    pids: dict[str, int] = {}
    tids: dict[tuple[str, str, int], int] = {}
    events, free_ns = [], 0
    for cycle in traced:
        # Whole microseconds: a viewer that rounds fractions can make adjacent slices overlap.
        slices = [
            each._replace(start_ns=round(each.start_ns, -3), end_ns=round(max(each.start_ns, each.end_ns), -3))
            for each in _slices(cycle)
        ]
        origin_ns = min(each.start_ns for each in slices) - free_ns
        free_ns = max(each.end_ns for each in slices) - origin_ns + GAP_NS
        lanes: dict[tuple[str, str], list[list[_Slice]]] = {}
        # A slice without length comes first, so that it does not overlap the one that starts with it.
        slices.sort(key=lambda each: (each.start_ns, each.end_ns > each.start_ns, -each.end_ns, each.depth))
        for each in slices:
            pid = pids.setdefault(each.track[0], len(pids) + 1)
            tid = tids.setdefault((*each.track, _place(each, lanes.setdefault(each.track, []))), len(tids) + 1_001)
            event = complete_event(pid, tid, each.name, each.start_ns, each.end_ns, origin_ns)
            events.append(event | {"args": {"cycle": cycle.cycle, **each.args}})
    names = [{"ph": "M", "pid": pid, "name": "process_name", "args": {"name": name}} for name, pid in pids.items()]
    names += [
        {"ph": "M", "pid": pids[process], "tid": tid, "name": "thread_name", "args": {"name": thread}}
        for (process, thread, _), tid in tids.items()
    ]
    trace = {"traceEvents": names + events, "displayTimeUnit": "ms"}
    text = json.dumps(trace, separators=(",", ":"))
    return json.dumps(mask_values(trace), separators=(",", ":")) if "://" in text else text


def _place(new: _Slice, lanes: list[list[_Slice]]) -> int:
    """Add a slice to the first lane in which it nests, and return that lane's index. A lane lists its open slices."""
    for index, opened in enumerate(lanes):
        while opened and opened[-1].end_ns <= new.start_ns:
            opened.pop()
        if not opened or (opened[-1].depth < new.depth and new.end_ns <= opened[-1].end_ns):
            opened.append(new)
            return index
    lanes.append([new])
    return len(lanes) - 1


def _slices(traced: TracedCycle) -> Iterator[_Slice]:
    verdict = traced.verdict
    args = {"sentence": sentence(traced), "started_ns": str(traced.started_ns), "usual_ms": traced.usual_ms}
    if verdict is not None:
        args |= {"cause": verdict.cause, "process": verdict.process, "where": verdict.where}
    end_ns = traced.path[-1].end_ns if traced.path else round(traced.ms * 1e6)
    name = f"cycle {traced.cycle}: {CAUSE_NAMES[verdict.cause] if verdict else 'usual'}"
    yield _Slice(_PATH, 0, end_ns, 0, name, args)
    for call in traced.stages:
        yield _Slice((traced.process, "stages"), call.start_ns, call.end_ns, call.depth, call.name, {})
    for segment in traced.path:
        own = _segment_slice(segment, is_critical=True)
        yield own._replace(track=_PATH, name=f"{segment.process}: {own.name}")
        yield own
    yield from (_segment_slice(segment, is_critical=False) for segment in traced.others)


def _segment_slice(segment: Segment, *, is_critical: bool) -> _Slice:
    name, thread = CAUSE_NAMES[segment.cause], segment.thread
    args = {"cause": segment.cause, "critical": is_critical}
    if segment.where:
        name, args["where"] = f"{name} in {place_name(segment.where)}", segment.where
    if thread and segment.cause in (CycleCause.GIL, CycleCause.EVENT_LOOP):  # The main thread is the one that waits.
        thread, args["culprit"] = "", thread
    return _Slice((segment.process, thread or "main"), segment.start_ns, segment.end_ns, 1, name, args)
