"""Finds out from samples what the program does outside its cycles: in handlers, other tasks and other threads."""

from __future__ import annotations

from enum import Enum

from .spans import now_ns
from .waits import read_task_file

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

ROWS_MAX = 2_000
ROWS_SENT = 100
RUNNING_SHARE_MIN = 0.25
"""A thread counts as computing from this share of a processor, which leaves room for a busy machine."""
RUNNABLE_SHARE_MIN = 0.6
"""A thread that ran or queued for a processor for this share of the time is starved, and not resting."""
QUEUE_INTERVALS_NS = (50_000_000, 1_000_000_000)
"""First and longest pause between readings of the scheduler's counters. The pause doubles after each reading."""


class Activity(str, Enum):
    HANDLER = "handler"
    """A function in the cycle's thread, which may be another task or greenlet."""
    THREAD = "thread"
    IDLE = "idle"


class Starvation:
    """Tells a thread that gets little processor time on a busy machine from a thread that wants little."""

    def __init__(self) -> None:
        self._native_id = 0
        self._read_ns = 0
        self._interval_ns = QUEUE_INTERVALS_NS[0]
        self._runnable_ns = 0
        self._share = 0.0

    def runnable_share(self, native_id: int, now: int) -> float:
        """Return the share of the recent time in which a thread ran or queued, if that is most of it; otherwise 0."""
        if now - self._read_ns >= self._interval_ns:
            runnable_ns = sum(map(int, read_task_file(native_id, "schedstat").split()[:2]))
            is_same_thread = native_id == self._native_id
            self._share = (runnable_ns - self._runnable_ns) / (now - self._read_ns) if is_same_thread else 0.0
            self._native_id = native_id
            self._read_ns = now
            self._runnable_ns = runnable_ns
            self._interval_ns = min(2 * self._interval_ns, QUEUE_INTERVALS_NS[1])
        return min(self._share, 1.0) if native_id == self._native_id and self._share >= RUNNABLE_SHARE_MIN else 0.0


class Outside:
    def __init__(self, frames: list[list[Any]]) -> None:
        """A stack is a tuple of indices into `frames`, which is `Sampler.rows`."""
        self._frames = frames
        self.loop: set[int] = set()
        """The functions that call the cycle."""
        self._totals: dict[tuple[Activity, str, str], list[float]] = {}
        self._read_ns = 0
        self.shares: dict[int, float] = {}
        self._native_ids: dict[int, int] = {}
        self._starvation = Starvation()

    def start_over(self) -> None:
        self.loop, self._totals = set(), {}

    def note_clocks(self, native_ids: dict[int, int], used_ns: dict[int, int]) -> None:
        """Note the processor time that each thread has used since the last call. Only Linux reports it."""
        start_ns = self._read_ns
        self._read_ns = now_ns()
        self._native_ids = native_ids
        self.shares = {key: min(ns / (self._read_ns - start_ns), 1.0) for key, ns in used_ns.items()}

    def add(self, stacks: dict[int, tuple[int, ...]], thread: int, is_running: bool, in_cycle: bool, ns: int) -> None:
        """Count one sample, with the `stacks` that work for no cycle.

        `thread` runs the cycles, and `is_running` says that it was interrupted while it computed.
        """
        free_ns, stack = 0.0 if in_cycle else ns, stacks.get(thread, ())
        share = self.shares.get(thread, float(is_running))
        if stack and 0 < share < RUNNING_SHARE_MIN and (native_id := self._native_ids.get(thread)):
            share = max(share, self._starvation.runnable_share(native_id, self._read_ns))
        is_own, names = self._names(stack)
        # Without a function of its own, the loop computes only if it was interrupted or is inside a library.
        is_library = bool(stack) and self._frames[stack[-1]][3] in ("library", "framework")
        if is_own or (stack and not in_cycle and share >= RUNNING_SHARE_MIN and (is_running or is_library)):
            self._count(Activity.HANDLER, names, free_ns, ns - free_ns, ns * (is_running or share))
            free_ns = 0
        for other, stack in stacks.items():
            if other != thread and (busy_ns := ns * self.shares.get(other, 0.0)) and not self.loop.issuperset(stack):
                alone_ns = min(busy_ns, free_ns)
                self._count(Activity.THREAD, self._names(stack)[1], alone_ns, busy_ns - alone_ns, busy_ns)
                free_ns -= alone_ns
        self._count(Activity.IDLE, ("", ""), free_ns, 0, 0)

    def _names(self, stack: tuple[int, ...]) -> tuple[bool, tuple[str, str]]:
        """Return whether the user's code runs below the loop, and the outermost and innermost function that matter."""
        rows = [self._frames[index] for index in stack if index not in self.loop]
        own = [row[0] for row in rows if row[3] == "own" and not row[0].endswith(">")]
        others = [row[0] for row in rows if row[3] in ("library", "framework")][:1]
        names = own or others or [self._frames[index][0] for index in stack if index in self.loop][-1:] or ["?"]
        return bool(own), (names[0], names[-1])

    def _count(self, activity: Activity, names: tuple[str, str], *times_ns: float) -> None:
        key = (activity, *names)
        key = key if key in self._totals or len(self._totals) < ROWS_MAX else (activity, "?", "?")
        self._totals[key] = [a + b for a, b in zip(self._totals.get(key, (0, 0, 0)), times_ns)]

    def report(self) -> dict[str, Any]:
        """Return the fields `rows` and `sampled_ns` of `core.observe.program.messages.Run`."""
        largest = sorted(self._totals.items(), key=lambda item: -item[1][0] - item[1][1])[:ROWS_SENT]
        rows = [[*key, *map(int, times_ns)] for key, times_ns in largest]
        return {"rows": rows, "sampled_ns": int(sum(times_ns[0] for times_ns in self._totals.values()))}
