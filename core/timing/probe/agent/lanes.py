"""Records who waits for whom in a cycle, so that the collector can replay the cycle with a stage shortened.

A *lane* is a task, a thread, a greenlet or a pool's job: code that runs in sequence. Every timed call names its lane,
and a cycle's *links* say where lanes begin, end and wait. `core.observe.program.replay` reads them.
"""

from __future__ import annotations

import sys
from _thread import get_ident as thread_id
from contextvars import ContextVar
from enum import IntEnum
from functools import partial
from itertools import count

from .hooking.atomic import CALL, atomic
from .hooks import COROUTINE
from .spans import LANE_UNIT, Call, Cycle, get_call, now_ns

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable
    from typing import Any

    Function = Callable[..., Any]

LINK_FIELDS = 5
"""A link is its kind, its lane, its time, a subject and a size."""
LINKS_MAX = 5_000
"""Most links per cycle. A cycle that reaches this number is not replayed."""
CALLS_PER_S_MAX = 4_000
"""A program that waits more often loses several per cent of a core to the wrappers, so they are removed."""


class Link(IntEnum):
    """What a lane did. Unless stated otherwise, the subject is the id of the queue, lock, pool or thread."""

    TASK = 0
    """The lane began on an event loop. The subject is the lane that started it, and the size the depth of calls."""
    THREAD = 1
    """Like `TASK`, for a lane in another thread or process."""
    HANDLE = 2
    """The subject is the thread through which others wait for this lane."""
    ENDED = 3
    """The size is the lane's CPU time in ns."""
    WAITS = 4
    """The lane began a call that may block. One of the next six kinds ends that call."""
    GAVE_UP = 5
    WOKEN = 6
    JOINED = 7
    PUT = 8
    """The size is the queue's capacity, or 0 without a limit."""
    GOT = 9
    TOOK = 10
    """The lane got a lock, or a place in a semaphore or pool. The size is the number of places, or 0 if unknown."""
    FREED = 11
    CALLED = 12
    """A lane outside the cycle ended a timed call. The subject is the span, and the size the duration in ns."""
    UNSEEN = 13
    """The probe no longer sees waits."""


_LANE: ContextVar[tuple[int, int]] = ContextVar("tradetui_lane", default=(0, 0))
"""The id of a task or thread, and its lane. A new task inherits the value of the task that created it."""


def _running_loop() -> Any:
    # asyncio may be only partly imported.
    get_loop = getattr(sys.modules.get("asyncio"), "_get_running_loop", None)
    return get_loop and get_loop()


def current_task() -> Any:
    try:
        return _running_loop() and sys.modules["asyncio"].current_task()
    except (RuntimeError, AttributeError):
        return None


def link(cycle: Cycle, kind: Link, lane: int, subject: int = 0, *, size: int = 0, time_ns: int = 0) -> None:
    if lane and cycle.room and len(cycle.links) < LINKS_MAX * LINK_FIELDS:
        cycle.links += (kind, lane, time_ns or now_ns(), subject, size)


class Lanes:
    def __init__(self, open_cycles: set[Cycle], workers: dict[int, Call]) -> None:
        self._open = open_cycles
        self._workers = workers
        self.numbers = count(LANE_UNIT, LANE_UNIT)
        self.sees_waits = True
        self._calls = 0
        self._counted_from_ns = now_ns()

    def is_too_costly(self) -> bool:
        """Return whether the wrappers have lately run too often to keep them."""
        elapsed_s = (now_ns() - self._counted_from_ns) / 1e9
        is_costly = self._calls > CALLS_PER_S_MAX * max(1.0, elapsed_s)
        if elapsed_s > 1.0:
            self._calls = 0
            self._counted_from_ns = now_ns()
        return is_costly

    def links_of(self, cycle: Cycle) -> list[int]:
        """Return a copy of the cycle's links or, if they may lack waits, one link that says so."""
        return cycle.links[:] if self.sees_waits else [Link.UNSEEN, cycle.lane, cycle.start, 0, 0]

    def current(self, call: Call) -> int:
        """Return the lane of the running code. `call` is the enclosing call."""
        task = current_task()
        job = self._workers.get(thread_id())
        if task is None and job is not None and job.lane:
            return job.lane
        runner = thread_id() if task is None else id(task)
        owner, lane = _LANE.get()
        if owner != runner:
            creator = lane if job is None or call is not job else job.lane
            lane = next(self.numbers)
            _LANE.set((runner, lane))
            if task is not None:
                link(call.cycle, Link.TASK, lane, creator, size=len(call.top.path))
        return lane

    def start(self, kind: Link, inside: Call, depth: int) -> int:
        """Return a new lane that the running code starts."""
        creator = self.current(inside)
        lane = next(self.numbers)
        link(inside.cycle, kind, lane, creator, size=depth)
        return lane

    def adopt(self, lane: int) -> None:
        """Make `lane` that of the current context, which belongs to a greenlet of this thread."""
        _LANE.set((thread_id(), lane))

    def waiter(self) -> int:
        """Return the lane of code that calls a wrapped function, or 0 if it has none."""
        self._calls += 1
        call = get_call()
        lane = self.current(call)
        if lane != call.cycle.lane and _running_loop() and current_task() is None:
            return 0  # A callback only passes on what a task or the network has done.
        return lane

    @atomic
    def note(self, kind: Link, lane: int, subject: int, size: int) -> None:
        """Link the running code to its cycle. Code outside a cycle may feed the open one, so it is linked to that.

        This is atomic, because a signal handler that raised here would lose the item that a queue has just given up.
        """
        cycle = CALL[get_call].cycle
        if not cycle.is_open:
            for cycle in self._open:  # noqa: B007
                break
        if lane and cycle.room and not cycle.links[LINKS_MAX * LINK_FIELDS - 1 :]:
            cycle.links += (kind, lane, CALL[now_ns], subject, size)


def _capacity(queue: Any) -> int:
    size = getattr(queue, "maxsize", 0)
    return size if type(size) is int and 0 < size < LANE_UNIT else 0


def _waiting(kind: Link, wait: Function, lanes: Lanes) -> Function:
    """Wrap a function that may block, and that returns False or raises if it gives up.

    `stacks` knows the wrappers by their names.
    """

    gave_up = Link.GAVE_UP
    has_capacity = kind is Link.PUT
    may_return_false = kind in (Link.GOT, Link.JOINED)

    def noting_wait(*args: Any, **kwargs: Any) -> Any:
        subject = id(args[0]) if args else 0
        size = _capacity(args[0]) if has_capacity and args else 0
        end = gave_up
        lane = lanes.waiter()
        lanes.note(Link.WAITS, lane, subject, 0)
        try:
            result = wait(*args, **kwargs)
            if may_return_false or result is not False:
                end = kind
            return result
        finally:
            lanes.note(end, lane, subject, size)

    async def noting_async_wait(*args: Any, **kwargs: Any) -> Any:
        subject = id(args[0]) if args else 0
        size = _capacity(args[0]) if has_capacity and args else 0
        end = gave_up
        lane = lanes.waiter()
        lanes.note(Link.WAITS, lane, subject, 0)
        try:
            result = await wait(*args, **kwargs)
            end = kind
            return result
        finally:
            lanes.note(end, lane, subject, size)

    return noting_async_wait if wait.__code__.co_flags & COROUTINE else noting_wait


def _freeing(release: Function, lanes: Lanes) -> Function:
    def freeing(subject: Any, *args: Any, **kwargs: Any) -> Any:
        lanes.note(Link.FREED, lanes.waiter(), id(subject), 0)
        return release(subject, *args, **kwargs)

    return freeing


def _creating(create: Function, lanes: Lanes) -> Function:
    def creating(*args: Any, **kwargs: Any) -> Any:
        lanes.waiter()  # The new task inherits its creator's lane, so that must exist.
        return create(*args, **kwargs)

    return creating


_WAITS = {
    Link.WOKEN: (
        "threading:Condition.wait",
        "asyncio.locks:Event.wait",
        "queue:Queue.join",
        "asyncio.queues:Queue.join",
        "aiohttp.connector:BaseConnector._wait_for_available_connection",
    ),
    Link.JOINED: (
        "threading:Thread.join",
        "asyncio.tasks:gather",
        "asyncio.taskgroups:TaskGroup.__aexit__",
    ),
    Link.PUT: ("queue:Queue.put", "asyncio.queues:Queue.put", "asyncio.queues:Queue.put_nowait"),
    Link.GOT: ("queue:Queue.get", "asyncio.queues:Queue.get", "asyncio.queues:Queue.get_nowait"),
    Link.TOOK: ("threading:Semaphore.acquire", "asyncio.locks:Semaphore.acquire", "asyncio.locks:Lock.acquire"),
}
_RELEASES = (
    "threading:Semaphore.release",
    "threading:BoundedSemaphore.release",
    "asyncio.locks:Semaphore.release",
    "asyncio.locks:Lock.release",
)
WAIT_WRAPPERS: dict[str, Callable[[Function, Lanes], Function]] = {
    **{name: partial(_waiting, kind) for kind, names in _WAITS.items() for name in names},
    **dict.fromkeys(_RELEASES, _freeing),
    **dict.fromkeys(("asyncio.tasks:create_task", "asyncio.taskgroups:TaskGroup.create_task"), _creating),
}
"""The wrappers for the library functions in which one lane waits for another."""
