"""Orders a cycle's calls and links in time, and finds what its queues and pools made the lanes wait for."""

from __future__ import annotations

from collections import Counter
from collections.abc import Iterator, Mapping
from dataclasses import dataclass
from enum import Enum, auto
from operator import attrgetter
from typing import Final

from core.observe.program import messages
from core.timing.probe.agent.lanes import Link
from core.timing.probe.agent.spans import FAILED, LANE_UNIT, MAY_YIELD

STARTS: Final = frozenset((Link.TASK, Link.THREAD))
WAIT_ENDS: Final = frozenset((Link.GAVE_UP, Link.WOKEN, Link.JOINED, Link.PUT, Link.GOT, Link.TOOK))
_SHARING: Final = frozenset((Link.PUT, Link.GOT))


class Edge(Enum):
    """The start or the end of a timed call."""

    ENTERED = auto()
    LEFT = auto()


@dataclass(slots=True, eq=False)
class Event:
    kind: Link | Edge
    lane: int
    time_ms: float
    subject: int = 0
    size: int = 0
    """The size of a link, or the depth of a call."""
    span: str = ""
    flags: int = 0
    cause: Event | None = None
    """The event of another lane without which this one could not happen, such as the `put` of the item that it got."""

    @property
    def has_failed(self) -> bool:
        return bool(self.flags & FAILED)

    @property
    def may_yield(self) -> bool:
        """Whether other tasks could run during the call."""
        return bool(self.flags & MAY_YIELD)


@dataclass(frozen=True, slots=True)
class CycleEvents:
    events: list[Event]
    """In order of time."""
    lane: int
    span: str
    """The span that owns the cycle's time outside timed calls."""
    is_task: bool
    wall_ms: float
    outside: frozenset[int]
    """The lanes that the cycle did not start, but shares a queue with."""
    coupled: frozenset[int]
    """The outside lanes whose queue is bounded, so that cycles cannot outpace them."""
    places: dict[int, int]
    """The size of each pool, lock or semaphore whose every place was taken and freed by one lane."""


def cycle_events(cycle: messages.Cycle, names: Mapping[int, str]) -> CycleEvents:
    """Return the events of `cycle`. `names` has the name of each span by its id."""
    events = _outermost(sorted(_events(cycle, names), key=attrgetter("time_ms")))
    inside = {cycle.lane} | {each.lane for each in events if each.kind in STARTS}
    queues = {each.subject for each in events if each.kind in _SHARING and each.lane in inside}
    outside = {each.lane for each in events if each.subject in queues} - inside
    events = [each for each in events if each.lane in inside or each.lane in outside]
    bounded = {each.subject for each in events if each.kind is Link.PUT and each.size}
    coupled = {each.lane for each in events if each.subject in bounded} & outside
    for queue in queues:
        puts = [each for each in events if each.kind is Link.PUT and each.subject == queue]
        gets = [each for each in events if each.kind is Link.GOT and each.subject == queue]
        _pair(causes=puts, effects=gets)
        if queue in bounded:
            _pair(causes=gets, effects=puts)
    return CycleEvents(
        events=events,
        lane=cycle.lane,
        span=names[cycle.span],
        is_task=cycle.cpu_ns is None,
        wall_ms=cycle.wall_ns / 1e6,
        outside=frozenset(outside),
        coupled=frozenset(coupled),
        places=_places(events),
    )


def _events(cycle: messages.Cycle, names: Mapping[int, str]) -> Iterator[Event]:
    for number, lane, time_ns, subject, size in cycle.links.tolist():
        kind = Link(number)
        if kind is not Link.CALLED:
            yield Event(kind, lane, time_ns / 1e6, subject, size)
        elif subject in names:
            yield Event(Edge.ENTERED, lane, max(0, time_ns - size) / 1e6, span=names[subject], flags=MAY_YIELD)
            yield Event(Edge.LEFT, lane, time_ns / 1e6, span=names[subject], flags=MAY_YIELD)
    for (span, _, depth, start_ns, end_ns), tag in zip(
        cycle.intervals.tolist(), cycle.call_lanes.tolist(), strict=True
    ):
        flags = tag % LANE_UNIT
        yield Event(Edge.ENTERED, tag - flags, start_ns / 1e6, size=depth, span=names[span], flags=flags)
        yield Event(Edge.LEFT, tag - flags, end_ns / 1e6, size=depth, span=names[span], flags=flags)


def _outermost(events: list[Event]) -> list[Event]:
    """Drop the waits inside other waits, such as that of the condition in a queue."""
    depths: Counter[int] = Counter()
    kept = []
    for event in events:
        if event.kind in WAIT_ENDS and depths[event.lane]:
            depths[event.lane] -= 1
        is_of_wait = event.kind is Link.WAITS or event.kind in WAIT_ENDS
        if not (is_of_wait and depths[event.lane]):
            kept.append(event)
        if event.kind is Link.WAITS:
            depths[event.lane] += 1
    return kept


def _pair(*, causes: list[Event], effects: list[Event]) -> None:
    """Pair a queue's operations in order. The first effects have no cause if the queue had items, or room, already."""
    head_start = 0
    past = 0
    for count, effect in enumerate(effects, 1):
        while past < len(causes) and causes[past].time_ms <= effect.time_ms:
            past += 1
        head_start = max(head_start, count - past)
    for cause, effect in zip(causes, effects[head_start:], strict=False):
        effect.cause = cause


def _places(events: list[Event]) -> dict[int, int]:
    held: Counter[tuple[int, int]] = Counter()
    holders: Counter[int] = Counter()
    most: Counter[int] = Counter()
    stated: dict[int, int] = {}
    signals = set()
    for event in events:
        pool = event.subject
        if event.kind is Link.TOOK:
            held[pool, event.lane] += 1
            holders[pool] += 1
            most[pool] = max(most[pool], holders[pool])
            stated[pool] = event.size
        elif event.kind is Link.FREED:
            held[pool, event.lane] -= 1
            holders[pool] -= 1
            if held[pool, event.lane] < 0:
                signals.add(pool)
    return {pool: size or most[pool] for pool, size in stated.items() if pool not in signals}
