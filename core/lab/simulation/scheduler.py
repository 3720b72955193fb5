"""Virtual time. Each simulated process has an asyncio event loop of its own, which can be frozen or killed."""

from __future__ import annotations

import asyncio
import heapq
import math
from collections.abc import Callable, Coroutine
from typing import Any, Final, cast

START_S: Final = 1_800_000_000
"""Unix time at which every simulation starts."""
EVENTS_MAX: Final = 500_000
"""Limit on the events of one run. A run takes a few thousand, so more than this means a busy loop."""
POLL_S_MAX: Final = 0.5
"""The product's timers of up to this length count as polling, and `PollingProcess` may delay them."""
LATE_S_MAX: Final = 6.0


class Timer:
    """A scheduled callback; stands in for `asyncio.TimerHandle`."""

    __slots__ = ("arguments", "callback", "process")

    def __init__(self, process: Process, callback: Callable[..., object], arguments: tuple[Any, ...]) -> None:
        self.process = process
        self.callback: Callable[..., object] | None = callback
        self.arguments = arguments

    def cancel(self) -> None:
        self.callback = None


class Scheduler:
    """Runs the callbacks of all processes in the order of their times."""

    def __init__(self) -> None:
        self.now_s = 0.0
        self.events = 0
        self._heap: list[tuple[float, int, Timer]] = []
        self._added = 0
        self._processes: list[Process] = []
        self.running = self.world = Process(self, "world")
        """The pseudo-process `world` runs everything outside the simulated processes; its clock is the true time."""

    def add(self, when_s: float, timer: Timer) -> Timer:
        self._added += 1
        heapq.heappush(self._heap, (when_s, self._added, timer))
        return timer

    def register(self, process: Process) -> None:
        self._processes.append(process)

    def monotonic(self) -> float:
        return self.now_s

    def time_ns(self) -> int:
        """Return the Unix time by the running process's clock, which may be wrong."""
        return START_S * 10**9 + round((self.now_s + self.running.clock_error_s) * 1e9)

    def run(self, is_done: Callable[[], bool]) -> None:
        """Run until `is_done` or until nothing is scheduled. Raises what a process's `on_error` raises."""
        heap = self._heap
        asyncio._set_running_loop(self.running.loop)
        try:
            while heap and not is_done():
                when_s, _, timer = heapq.heappop(heap)
                process = timer.process
                if timer.callback is None:
                    continue
                if process.held is not None:
                    process.held.append(timer)
                    continue
                self.now_s = max(self.now_s, when_s)
                self.events += 1
                if self.events > EVENTS_MAX:
                    raise RuntimeError(f"the simulated process {process.name} is in a busy loop at {self.now_s:.3f} s")
                if process is not self.running:
                    self.running = process
                    asyncio._set_running_loop(process.loop)
                try:
                    timer.callback(*timer.arguments)
                except (Exception, SystemExit) as error:
                    process.on_error(error)
        finally:
            asyncio._set_running_loop(None)

    def shut_down(self) -> None:
        """End every task, so that the garbage collector runs no `finally` block during a later simulation."""
        self.events = 0
        for process in self._processes:
            process.on_error = lambda error: None
            process.thaw()
        while tasks := [task for process in self._processes for task in process.tasks if not task.done()]:
            for task in tasks:
                task.cancel()
            until_s = self.now_s
            self.run(lambda: self._heap[0][0] > until_s)  # noqa: B023 (called within this iteration)
        self._heap.clear()


def _reraise(error: BaseException) -> None:
    raise error


class Process:
    """A simulated process. It acts as an event loop for asyncio's tasks, futures and timeouts, but has no sockets."""

    def __init__(self, scheduler: Scheduler, name: str) -> None:
        self.name = name
        self.clock_error_s = 0.0
        self.held: list[Timer] | None = None
        """The callbacks that became due while the process is frozen; None while it runs."""
        self.tasks: dict[asyncio.Task[Any], None] = {}
        """Unfinished tasks, oldest first."""
        self.on_error: Callable[[BaseException], None] = _reraise
        self.loop = cast(asyncio.AbstractEventLoop, self)
        self._scheduler = scheduler
        self._tasks_max = 16
        scheduler.register(self)

    def freeze(self) -> None:
        """Run nothing until `thaw`. A killed process is one that is never thawed."""
        if self.held is None:
            self.held = []

    def thaw(self) -> None:
        held, self.held = self.held or [], None
        for timer in held:
            self._scheduler.add(-math.inf, timer)

    def after(self, delay_s: float, callback: Callable[..., object], *arguments: Any) -> Timer:
        """Schedule one of the simulation's own callbacks in this process."""
        return self._scheduler.add(self._scheduler.now_s + delay_s, Timer(self, callback, arguments))

    def timer_delay_s(self, delay_s: float) -> float:
        """Return the actual delay of a timer that the product sets. Subclasses may lengthen it, as a real loop can."""
        return delay_s

    # asyncio.AbstractEventLoop

    def time(self) -> float:
        return self._scheduler.now_s

    def call_soon(self, callback: Callable[..., object], *arguments: Any, context: object = None) -> Timer:
        return self._scheduler.add(self._scheduler.now_s, Timer(self, callback, arguments))

    call_soon_threadsafe = call_soon

    def call_later(self, delay_s: float, callback: Callable[..., object], *arguments: Any) -> Timer:
        return self.after(self.timer_delay_s(max(delay_s, 0.0)), callback, *arguments)

    def call_at(self, when_s: float, callback: Callable[..., object], *arguments: Any) -> Timer:
        return self.call_later(when_s - self._scheduler.now_s, callback, *arguments)

    def create_future(self) -> asyncio.Future[Any]:
        return asyncio.Future(loop=self.loop)

    def create_task(self, work: Coroutine[Any, Any, Any], **options: Any) -> asyncio.Task[Any]:
        if len(self.tasks) > self._tasks_max:
            self.tasks = {task: None for task in self.tasks if not task.done()}
            self._tasks_max = 2 * len(self.tasks) + 16
        task = asyncio.Task(work, loop=self.loop)
        self.tasks[task] = None
        return task

    def spawn(self, work: Coroutine[Any, Any, Any]) -> asyncio.Task[Any]:
        """Start a task whose failure goes to `on_error`."""
        task = self.create_task(work)
        task.add_done_callback(lambda done: done.cancelled() or done.result())
        return task

    async def create_connection(self, protocol: Callable[[], Any], *address: object, **options: object) -> None:
        """Connect a `core.lab.simulation.venue_link.VenueSocket`, whatever the address."""
        await protocol().connect()

    def get_debug(self) -> bool:
        return False

    def call_exception_handler(self, context: dict[str, Any]) -> None:
        """Ignore the garbage collector's warnings, whose timing would differ between runs."""


class PollingProcess(Process):
    """A simulated process that delays short timers while it is idle, so that polling generates far fewer events."""

    _active_s = 0.0

    def wake(self) -> None:
        """Record activity, which shortens the polling delays again."""
        self._active_s = self.time()

    def timer_delay_s(self, delay_s: float) -> float:
        if delay_s > POLL_S_MAX:
            return delay_s
        return max(delay_s, min(LATE_S_MAX, max(0.4, 0.7 * (self.time() - self._active_s))))
