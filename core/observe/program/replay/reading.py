"""Reads a cycle's events as a flow: each lane is a sequence of steps, and the links say what they wait for.

Some waits leave no trace, such as `await task` for a task that has ended already. The *hopeful* reading decides each
such doubt in favour of a speed-up, and the *cautious* one against it. Where their gains differ, the record cannot
decide.
"""

from __future__ import annotations

from collections import Counter, defaultdict, deque
from dataclasses import dataclass, field
from enum import Enum, auto
from typing import Final

from core.observe.analysis.prediction.flow import Flow, Step
from core.observe.program.replay.events import STARTS, WAIT_ENDS, CycleEvents, Edge, Event
from core.timing.probe.agent.lanes import Link

AT_ONCE_MS: Final = 1.0
"""An event that follows another within this time may have been held up by it."""
NO_SPAN: Final = ""
"""Names the time that no stage can shorten."""
_INTERPRETER: Final = -1
"""The pool of threads that compute in Python. It has one place."""
_COMPUTING_SHARE_MIN: Final = 0.1
_ONE_CORE_SHARES: Final = (0.7, 1.15)
"""Threads take turns if their CPU times add up to this share of the time in which any of them ran."""


class Reading(Enum):
    HOPEFUL = auto()
    CAUTIOUS = auto()


class UndecidedError(ValueError):
    """The record of a cycle does not allow a replay."""


@dataclass(slots=True, eq=False)
class _Lane:
    step: int
    """The lane's latest step, which ended at `time_ms`."""
    time_ms: float = 0.0
    outer_span: str = NO_SPAN
    """The span that owns the lane's time outside its calls."""
    depth: int = 0
    is_task: bool = False
    is_on_loop: bool = False
    """Whether the lane runs in the cycle's thread."""
    is_waiting: bool = False
    has_ended: bool = False
    was_cancelled: bool = False
    creator: _Lane | None = None
    calls: list[Event] = field(default_factory=list)
    children: list[_Lane] = field(default_factory=list)
    """The lanes that it has started, and that it may still wait for."""
    work_ms: defaultdict[str, float] = field(default_factory=lambda: defaultdict(float))
    stretch: float = 1.0
    """The share of the lane's time that is not spent waiting for the interpreter."""

    @property
    def span(self) -> str:
        return self.calls[-1].span if self.calls else self.outer_span

    @property
    def present_depth(self) -> int:
        return self.calls[-1].size if self.calls else self.depth


@dataclass(frozen=True, slots=True)
class _Blocking:
    """A stretch of synchronous calls, during which no other task on the event loop could continue."""

    start_ms: float
    end_ms: float
    step: int


def read_flow(cycle: CycleEvents, reading: Reading, waits_max: int) -> Flow:
    """Return the flow of `cycle`, whose last step is the cycle's end. Raises UndecidedError, also beyond `waits_max`.

    A lane that takes the results of n others one by one waits for all of them each time, which makes n² waits.
    """
    return _Reader(cycle, reading, waits_max).flow()


class _Reader:
    def __init__(self, cycle: CycleEvents, reading: Reading, waits_max: int) -> None:
        self._cycle = cycle
        self._waits_left = waits_max
        self._has_any_ended = False
        self._is_hopeful = reading is Reading.HOPEFUL
        self._flow = Flow(places={_INTERPRETER: 1})
        self._start = self._flow.add({})
        self._own = _Lane(self._start, outer_span=cycle.span, is_task=cycle.is_task, is_on_loop=True)
        self._lanes = {cycle.lane: self._own}
        for number in cycle.outside:
            self._lanes[number] = _Lane(self._start)
        self._last_events = {event.lane: event for event in cycle.events if event.kind is not Link.HANDLE}
        self._stretches = _stretches(cycle.events)
        self._steps: dict[Event, int] = {}
        self._handles: dict[int, int] = {}
        self._holders: Counter[int] = Counter()
        self._freed_ms: dict[int, float] = {}
        self._queued: defaultdict[int, deque[_Lane]] = defaultdict(deque)
        """By pool, the jobs that were given to it while it was full, and whose real start the probe cannot see."""
        self._quorums: list[tuple[int, list[_Lane]]] = []
        self._blocking = _Blocking(0.0, -AT_ONCE_MS, self._start)
        self._has_joins = {event.lane for event in cycle.events if event.kind is Link.JOINED}
        self._marked: set[_Lane] = set()
        """The threads for which their creator waits only in a call that the probe sees."""

    def flow(self) -> Flow:
        cycle = self._cycle
        flow = self._flow
        self._let_outside_lanes_wait()
        for event in cycle.events:
            self._take(event)
        self._advance(self._own, cycle.wall_ms)
        ends = [self._own.step]
        for number in cycle.coupled:
            lane = self._lanes[number]
            if not lane.is_waiting:
                self._advance(lane, cycle.wall_ms)
            ends.append(flow.add(lane.work_ms))
        for index, lanes in self._quorums:
            flow.steps[index] = flow.steps[index]._replace(after=tuple(lane.step for lane in lanes))
        flow.add({}, *ends)
        return flow

    def _let_outside_lanes_wait(self) -> None:
        """Mark the outside lanes whose first event ends a wait that began before the cycle."""
        first_events = {event.lane: event for event in reversed(self._cycle.events)}
        for number in self._cycle.outside:
            self._lanes[number].is_waiting = first_events[number].kind in WAIT_ENDS

    def _take(self, event: Event) -> None:
        if event.kind is Link.HANDLE:
            self._handles[event.subject] = event.lane
            return
        if event.kind in STARTS:
            self._begin_lane(event)
            return
        lane = self._lanes.get(event.lane)
        if lane is None:
            raise UndecidedError("the probe has missed a lane")
        if event.kind in WAIT_ENDS:
            self._end_wait(lane, event)
        else:
            self._advance(lane, event.time_ms)
        if event.kind is Edge.ENTERED:
            lane.calls.append(event)
        elif event.kind is Edge.LEFT:
            self._leave(lane, event)
        elif event.kind is Link.WAITS:
            lane.is_waiting = True
        elif event.kind is Link.FREED and event.subject in self._cycle.places:
            self._free(lane, event)
        elif event.kind is Link.ENDED and event.lane in self._stretches:
            lane.step = self._flow.add({}, lane.step, frees=_INTERPRETER)
        self._steps[event] = lane.step
        if event is self._last_events[event.lane] and event.time_ms < self._cycle.wall_ms:
            lane.has_ended = not lane.is_waiting and (lane.is_task or event.kind in (Link.ENDED, Link.FREED))
            self._has_any_ended |= lane.has_ended
            if lane.has_ended and lane.is_task and lane.creator is not None:
                # The task goes on in untimed code. Whoever waits for it waits for what it has started.
                lane.creator.children += [each for each in lane.children if not each.has_ended]

    # Lanes and calls

    def _begin_lane(self, event: Event) -> None:
        creator = self._lanes.get(event.subject, self._own)
        if not creator.is_waiting:
            self._advance(creator, event.time_ms)
        around = [call.span for call in creator.calls if call.size <= event.size]
        lane = _Lane(
            creator.step,
            event.time_ms,
            outer_span=around[-1] if around else creator.outer_span,
            depth=event.size,
            is_task=event.kind is Link.TASK,
            is_on_loop=event.kind is Link.TASK and creator.is_on_loop,
            stretch=self._stretches.get(event.lane, 1.0),
        )
        if event.lane in self._stretches:
            lane.step = self._flow.add({}, lane.step, takes=_INTERPRETER)
        if event.lane in self._handles.values() and event.subject in self._has_joins and not creator.is_task:
            self._marked.add(lane)
        self._lanes[event.lane] = lane
        while creator.creator is not None and creator.has_ended:  # It has gone on in untimed code.
            creator = creator.creator
        lane.creator = creator
        creator.children.append(lane)

    def _leave(self, lane: _Lane, event: Event) -> None:
        entry = lane.calls.pop()
        is_cut_off = event.time_ms >= self._cycle.wall_ms  # Such calls all end with the cycle, in any order.
        if entry.span != event.span and not is_cut_off:
            raise UndecidedError("the probe has missed a lane")
        lane.was_cancelled = event.has_failed
        if lane.is_on_loop and not event.may_yield:
            start_ms = entry.time_ms
            if start_ms - self._blocking.end_ms < AT_ONCE_MS:
                start_ms = min(start_ms, self._blocking.start_ms)
            self._blocking = _Blocking(start_ms, event.time_ms, lane.step)

    def _advance(self, lane: _Lane, time_ms: float) -> None:
        """Add the step in which `lane` runs until `time_ms`, after it has waited for the lanes that ended meanwhile."""
        if self._has_any_ended:  # Otherwise, starting n lanes would look through the children n times.
            depth = lane.present_depth
            awaitable = [each for each in lane.children if depth <= each.depth and each not in self._marked]
            self._join(lane, awaitable, time_ms)
        blocking = self._blocking
        if lane.is_on_loop and blocking.end_ms > max(lane.time_ms, time_ms - AT_ONCE_MS):
            # What the lane awaited became ready at some time during the blocking calls.
            self._work(lane, max(lane.time_ms, blocking.start_ms) if self._is_hopeful else blocking.end_ms)
            self._wait(lane, blocking.step, until_ms=blocking.end_ms)
        self._work(lane, time_ms)

    def _work(self, lane: _Lane, until_ms: float) -> None:
        work_ms = max(0.0, until_ms - lane.time_ms) * lane.stretch
        lane.work_ms[lane.span] += work_ms
        lane.step = self._flow.add({lane.span: work_ms}, lane.step)
        lane.time_ms = max(lane.time_ms, until_ms)

    def _wait(self, lane: _Lane, *steps: int, until_ms: float) -> None:
        lane.step = self._flow.add({}, lane.step, *steps)
        lane.time_ms = max(lane.time_ms, until_ms)

    def _join(self, lane: _Lane, children: list[_Lane], time_ms: float, *, is_certain: bool = False) -> bool:
        """Let `lane` wait for those `children` that have ended, and return whether one ended while it waited."""
        ended = [each for each in children if each.has_ended]
        last_ms = max((each.time_ms for each in ended), default=-1.0)
        has_waited = last_ms > lane.time_ms
        if not ended or (self._is_hopeful and not has_waited and not is_certain):
            return False
        done = [each for each in ended if not each.was_cancelled] or ended
        if max(each.time_ms for each in done) < last_ms - AT_ONCE_MS:  # They failed by themselves.
            done = ended
        is_quorum = self._is_hopeful and len(done) < len(children)
        self._waits_left -= len(children if is_quorum else done)
        if self._waits_left < 0:
            raise UndecidedError("the cycle has too many calls")
        if is_quorum:
            self._quorums.append((len(self._flow.steps), children))
            self._flow.steps.append(Step({}, quorum=len(done)))
            self._wait(lane, len(self._flow.steps) - 1, until_ms=last_ms)
        else:
            self._wait(lane, *(each.step for each in done), until_ms=last_ms)
        if len(ended) == len(children):
            lane.children = [each for each in lane.children if each not in ended]
        return has_waited

    # Waits that the probe sees

    def _end_wait(self, lane: _Lane, event: Event) -> None:
        lane.is_waiting = False
        if event.kind is Link.TOOK and event.subject in self._cycle.places:
            self._take_place(lane, event)
        elif event.kind is Link.JOINED:
            target = self._lanes.get(self._handles.get(event.subject, 0))
            self._join(lane, lane.children if target is None else [target], event.time_ms, is_certain=True)
        elif event.cause is not None:
            self._wait(lane, self._steps.get(event.cause, self._start), until_ms=event.cause.time_ms)
        elif event.kind is not Link.GAVE_UP and event.time_ms - lane.time_ms > AT_ONCE_MS:
            self._wait_for_unknown(lane, event.time_ms)
        self._work(lane, event.time_ms)

    def _wait_for_unknown(self, lane: _Lane, time_ms: float) -> None:
        """Let `lane` wait for whatever happened just before it went on, or else for something outside the cycle."""
        latest = max(self._lanes.values(), key=lambda each: each.time_ms)
        is_prompt = latest.time_ms > max(lane.time_ms, time_ms - AT_ONCE_MS)
        # A thread may take long to wake. A task does not, so an earlier end of its children was not the cause.
        if (is_prompt or not lane.is_task) and self._join(lane, lane.children, time_ms):
            return
        if is_prompt:
            self._wait(lane, latest.step, until_ms=latest.time_ms)
        elif not self._is_hopeful:
            self._wait(lane, self._flow.add({NO_SPAN: time_ms}), until_ms=time_ms)

    def _take_place(self, lane: _Lane, event: Event) -> None:
        pool = event.subject
        size = self._cycle.places[pool]
        freed_ms = self._freed_ms.get(pool, 0.0)
        is_full = self._holders[pool] >= size
        if is_full:
            self._queued[pool].append(lane)
        if is_full or freed_ms > lane.time_ms + AT_ONCE_MS:  # Otherwise the pool may be larger than it seems.
            self._flow.places[pool] = size
        self._holders[pool] += 1
        lane.step = self._flow.add({}, lane.step, takes=pool)
        lane.time_ms = max(lane.time_ms, freed_ms)

    def _free(self, lane: _Lane, event: Event) -> None:
        pool = event.subject
        self._holders[pool] -= 1
        self._freed_ms[pool] = event.time_ms
        lane.step = self._flow.add({}, lane.step, frees=pool)
        if self._queued[pool]:
            self._queued[pool].popleft().time_ms = event.time_ms


def _stretches(events: list[Event]) -> dict[int, float]:
    """Return `_Lane.stretch` by lane, for the threads that took turns at the interpreter."""
    starts_ms = {event.lane: event.time_ms for event in events if event.kind in (Link.THREAD, Link.TOOK)}
    runs = [
        (starts_ms[event.lane], event.time_ms, event.lane, event.size / 1e6)
        for event in events
        if event.kind is Link.ENDED and event.lane in starts_ms
    ]
    runs = sorted(run for run in runs if run[3] > max(AT_ONCE_MS, _COMPUTING_SHARE_MIN * (run[1] - run[0])))
    covered_ms = 0.0
    until_ms = 0.0
    for start_ms, end_ms, _, _ in runs:
        covered_ms += max(0.0, end_ms - max(start_ms, until_ms))
        until_ms = max(until_ms, end_ms)
    total_ms = sum(cpu_ms for _, _, _, cpu_ms in runs)
    least, most = _ONE_CORE_SHARES
    if len(runs) < 2 or not least * covered_ms < total_ms < most * covered_ms:
        return {}
    return {lane: cpu_ms / (end_ms - start_ms) * covered_ms / total_ms for start_ms, end_ms, lane, cpu_ms in runs}
