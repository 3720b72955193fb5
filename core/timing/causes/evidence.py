"""The evidence from which slow cycles are explained. Times are nanoseconds on the process's monotonic clock."""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Callable, Sequence
from typing import Annotated, Final, TypeVar

import msgspec

from core.model.traced_cycles import StageCall
from core.timing.causes.selection import Choice
from core.timing.events import Bounded, Event
from core.timing.probe.agent.waits import TASKS_MAX, Wait
from core.timing.probe.agent.watch import Pause

SAMPLES_AFTER: Final = 3
"""Number of rows kept beyond a window, because a thread that holds the interpreter lock is sampled only afterwards."""

Row = TypeVar("Row")


class Branch(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A cycle's task, or a task that it awaits, at one instant."""

    task: int
    parent: int
    """The task that awaits this one; 0 for the cycle's own."""
    wait: Wait
    where: str


class Reading(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A thread's counters at one instant. If the watchdog took the reading, it is a sample and has a `wait`."""

    time_ns: Bounded
    thread: int
    cpu_ns: Bounded
    """The thread's processor time; -1 in a sample on a system where other threads cannot read it."""
    queue_ns: Bounded
    """The thread's total wait for a processor. Linux adds each wait only when it ends."""
    wakeups: Bounded
    """How often the thread has been given a processor; -1 in a sample that could not read it in time."""
    process_cpu_ns: Bounded
    wait: Wait = Wait.NOT_SAMPLED
    where: str = ""
    rival: str = ""
    """The other thread that used the most processor time since the previous sample, if any."""
    rival_where: str = ""
    is_in_kernel: bool = False
    """Whether the thread's recent processor time was mostly spent in system calls."""
    task: str = ""
    """The task that was running, if it was not working for the cycle."""
    cycle: int = 0
    """For a coroutine, the cycle that the sample describes, because several may be open in one thread; otherwise 0."""
    awaiting: int = 0
    """If the cycle was suspended, a number that stays the same for as long as it awaits the same future."""
    branches: Annotated[tuple[Branch, ...], msgspec.Meta(max_length=TASKS_MAX)] = ()
    """The cycle's tasks, each before those that it awaits; empty if they are as in the cycle's previous sample."""


class Interval(msgspec.Struct, frozen=True, array_like=True, gc=False):
    """A pause with a known cause, or a job that a thread did for a cycle."""

    end_ns: Bounded
    start_ns: Bounded
    kind: Pause
    thread: int
    label: str = ""
    """The place of a disk wait, or the name of a job's thread."""
    cycle: int = 0
    """The cycle for which a job was done; 0 in the swarm."""


def around(
    rows: Sequence[Row], start_ns: int, end_ns: int, time_of: Callable[[Row], int], is_anchor: Callable[[Row], bool]
) -> Sequence[Row]:
    """Return the rows of a time window, extended on both sides to the nearest row that `is_anchor`.

    `rows` must be ordered by time. Counters are known only between two readings, so the anchors are those of the thread
    that is to be explained.
    """
    first, last = bisect_left(rows, start_ns, key=time_of), bisect_left(rows, end_ns, key=time_of)
    first = next((at for at in range(first - 1, -1, -1) if is_anchor(rows[at])), 0)
    last = next((at for at in range(last, len(rows)) if is_anchor(rows[at])), len(rows))
    return rows[first : last + 1 + SAMPLES_AFTER]


# The swarm's processes also record their events.

VENUE_ID: Final = -1
"""The venue's id among the swarm's processes."""
NO_CYCLE: Final = -1
Window = tuple[int, int, int]
"""A cycle's number, a start and an end. A process responds with the `Excerpt` of that time, or for `NO_CYCLE` with its
`SwarmTrace`."""


class Excerpt(msgspec.Struct, frozen=True):
    """What one of the swarm's processes recorded around a cycle."""

    thread: int
    """The id of the event loop's thread."""
    readings: list[Reading]
    intervals: list[Interval]
    events: list[Event]
    """The events of `PATH_KINDS`, ordered by end."""
    has_schedstat: bool = True
    has_syscall: bool = True
    """Whether the process can use these two files of /proc."""


class ChosenCycle(msgspec.Struct, frozen=True):
    """A cycle that its leader has chosen to be traced, with its start and end on the leader's monotonic clock."""

    cycle: int
    started_ns: int
    """The cycle's start in Unix time."""
    start_ns: Bounded
    end_ns: Bounded
    choice: Choice
    stages: tuple[StageCall, ...]
