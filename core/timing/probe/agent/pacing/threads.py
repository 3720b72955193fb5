"""Reads the stacks of all threads at a cost that hardly depends on the number of idle ones.

A thread whose processor time has not changed is *still*: it has the same stack as before. Of the still threads with
equal stacks, such as one listener per market, one stands for all. Only Linux reports other threads' processor time.
"""

from __future__ import annotations

import sys
import time
from _thread import get_ident
from itertools import compress
from operator import ne

from ..stacks import Frame, stack_of, thread_ids
from ..watch import ThreadLog, _cpu_ns, clock_of

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Hashable, Iterable


class ThreadStacks:
    def __init__(self, logs: dict[int, ThreadLog]) -> None:
        """`logs` supplies the native ids of the threads that `threading` does not know."""
        self._logs = logs
        self.threads: list[int] = []
        """All threads at the last `read`, including the caller; none while there are subinterpreters."""
        self.native_ids: dict[int, int] = {}
        self.used_ns: dict[int, int] = {}
        """The processor time between the last two reads, where it is known, of the threads that `read` returned."""
        self._clocks: list[int] = []
        self._cpu_ns: list[int] = []
        """Like `_clocks`, this is in the order of `native_ids`. It has -1 for an unknown time."""
        self._without_clock: set[int] = set()
        self._is_outdated = False
        self._moving: dict[int, list[Frame]] = {}
        self._still: dict[Hashable, dict[int, list[Frame]]] = {}
        """The still threads with their stacks, grouped by `_likeness`."""
        self._likenesses: dict[int, Hashable] = {}

    def read(self, wanted: Iterable[int]) -> dict[int, list[Frame]]:
        """Return stacks by thread, outermost frame first. The `wanted` threads are included even if they are still."""
        threads = thread_ids()
        if threads != self.threads or self._is_outdated or any(map(self._native_id, self._without_clock)):
            self._list_threads(threads)
        # The clocks come first, so that a thread which runs on meanwhile is read again next time.
        used_ns = self._read_clocks()
        moving = {*used_ns, *self._without_clock, *filter(self.native_ids.__contains__, wanted)}
        for thread in self._moving.keys() - moving:
            self._add_still(thread, self._moving[thread])
        for thread in moving:
            self._remove_still(thread)
        self._moving = {thread: stack_of(thread)[::-1] for thread in moving}
        stacks = dict(next(iter(group.items())) for group in self._still.values())
        stacks.update(self._moving)
        known = (each for each in stacks if each in self.native_ids and used_ns.get(each, 0) >= 0)
        self.used_ns = {thread: used_ns.get(thread, 0) for thread in known}
        return stacks

    def _native_id(self, thread: int) -> int:
        """Return the id by which a thread's clock is read, or 0. A log may be that of an ended thread."""
        owner = getattr(sys.modules.get("threading"), "_active", {}).get(thread) or self._logs.get(thread)
        native_id = getattr(owner, "native_id", None)
        return native_id if native_id and _cpu_ns(native_id) >= 0 else 0

    def _list_threads(self, threads: list[int]) -> None:
        cpu_by_native_id = dict(zip(self.native_ids.values(), self._cpu_ns))
        others = set(threads) - {get_ident()}
        for ended in set(self.threads) - others:
            self._moving.pop(ended, None)
            self._remove_still(ended)
        self.threads = threads
        self.native_ids = {thread: native_id for thread in others if (native_id := self._native_id(thread))}
        self._without_clock = others - self.native_ids.keys()
        self._clocks = [clock_of(native_id) for native_id in self.native_ids.values()]
        self._cpu_ns = [cpu_by_native_id.get(native_id, -1) for native_id in self.native_ids.values()]
        self._is_outdated = False

    def _read_clocks(self) -> dict[int, int]:
        """Return the processor time that each thread has used, unless it is zero; -1 if it is unknown."""
        before = self._cpu_ns
        try:
            self._cpu_ns = list(map(time.clock_gettime_ns, self._clocks))
        except OSError:  # A thread has ended, and a new one may have taken its id.
            self._cpu_ns = list(map(_cpu_ns, self.native_ids.values()))
            self._is_outdated = True
        changed = compress(zip(self.native_ids, before, self._cpu_ns), map(ne, before, self._cpu_ns))
        return {thread: new - old if 0 <= old < new else -1 for thread, old, new in changed}

    def _add_still(self, thread: int, frames: list[Frame]) -> None:
        likeness = self._likenesses[thread] = _likeness(thread, frames)
        self._still.setdefault(likeness, {})[thread] = frames

    def _remove_still(self, thread: int) -> None:
        likeness = self._likenesses.pop(thread, None)
        if likeness is not None:
            del self._still[likeness][thread]
            if not self._still[likeness]:
                del self._still[likeness]


def _likeness(thread: int, frames: list[Frame]) -> Hashable:
    """Return a key that is equal for threads which can stand for each other. An event loop has tasks of its own."""
    if any(frame.f_globals.get("__package__") == "asyncio" for frame in frames):
        return thread
    return tuple((id(frame.f_code), frame.f_lineno) for frame in frames)
