"""Process-wide set-up: failure handling, garbage collection and CPU scheduling."""

from __future__ import annotations

import asyncio
import atexit
import contextlib
import ctypes
import gc
import os
import sys
import traceback
from collections.abc import Coroutine
from typing import Any, Final, NoReturn

import psutil

from core.market.live.quiet_period import QUIET

EXIT_STOPPED: Final = 79
"""Exit code of a process that an operator stopped with `tradetui stop`; a service manager must not restart it."""
_ARENA_MAX: Final = -8
"""Option of mallopt(3) that limits the number of heaps."""


def essential(work: Coroutine[Any, Any, None]) -> asyncio.Task[None]:
    """Run `work` as a task whose failure ends the process with code 1; its traceback goes to standard error."""
    task = asyncio.get_running_loop().create_task(work)
    task.add_done_callback(_end_process_on_failure)
    return task


def _end_process_on_failure(task: asyncio.Task[None]) -> None:
    if task.cancelled():
        return
    error = task.exception()
    if error is not None:
        end_process(error)


def end_process(error: BaseException) -> NoReturn:
    """Print the traceback and exit with code 1. This works from a task or callback too."""
    traceback.print_exception(error)
    raise SystemExit(1)


def end_at_once() -> NoReturn:
    """Exit with code 0, skipping interpreter shutdown. All work must be done and all files closed.

    A normal exit frees every object, which takes a swarm process half a second of CPU time.
    """
    sys.stdout.flush()
    sys.stderr.flush()
    os._exit(0)


# How often Python's garbage collector runs.
#
# Reference counting frees messages, packets and records at once, so the collector finds almost nothing. With its
# default thresholds it costs a consensus round 4 % of its time, and milliseconds when a full collection falls into the
# round. In the monitor it took a sixth of the time.

SELDOM: Final = (50_000, 20, 50)
"""Collector thresholds for processes that create almost no reference cycles."""

SCREENS: Final = (10_000, 5, 5)
"""Collector thresholds for the monitor, where each change of screen leaves thousands of objects in reference cycles.

With `SELDOM` that garbage grows to 100 MB and takes a second to collect. With these, it stays below 250,000 objects.
"""


def tune_garbage_collection(thresholds: tuple[int, int, int] = SELDOM, *, collect: bool = True) -> None:
    """Exempt all existing objects from garbage collection, and collect less often. Call it once, after the imports.

    `thresholds` are the arguments of `gc.set_threshold`. If `collect`, existing garbage is freed first; after imports
    alone, that takes 0.1 s and frees almost nothing.
    """
    if collect:
        gc.collect()
    gc.freeze()
    # The final collection at exit must see the frozen objects, or duckdb reports them as leaked.
    atexit.register(gc.unfreeze)
    gc.set_threshold(*thresholds)


COLLECT_INTERVAL_S: Final = 0.25
"""A longer interval makes each pause longer. With a shorter one, waking the process costs more than the collection."""
GROWTH_CHECK_STEPS: Final = 40
GROWTH_BLOCKS_MAX: Final = 20_000
"""About 2 MB, which is the most that garbage in reference cycles can take."""


async def collect_in_small_steps() -> None:
    """Collect young objects every `COLLECT_INTERVAL_S`, and all objects once memory has grown by `GROWTH_BLOCKS_MAX`.

    Python starts a collection by the net growth, but examines every object that was created since the last one. Buffers
    that replace their contents hardly grow, so its own collections are rare, and stall a node for 50 to 110 ms.
    """
    blocks = sys.getallocatedblocks()
    while True:
        for _ in range(GROWTH_CHECK_STEPS):
            await QUIET.sleep(COLLECT_INTERVAL_S)
            gc.collect(1)
        if sys.getallocatedblocks() > blocks + GROWTH_BLOCKS_MAX:
            gc.collect()
            blocks = sys.getallocatedblocks()
        release_free_memory()


def release_free_memory() -> None:
    """Return the free pages within the C heap to the system. glibc by itself returns only those at the heap's end."""
    if trim := getattr(ctypes.CDLL(None), "malloc_trim", None):
        trim(0)


def use_one_heap() -> None:
    """Make later threads allocate from the main C heap, because `release_free_memory` cannot shorten any other.

    Threads then wait for each other to allocate, so this suits only a process that is in no hurry.
    """
    if set_option := getattr(ctypes.CDLL(None), "mallopt", None):
        set_option(_ARENA_MAX, 1)


async def release_free_memory_forever() -> None:
    """Release free memory as often as `collect_in_small_steps` does, for a process that does not run that."""
    while True:
        await QUIET.sleep(GROWTH_CHECK_STEPS * COLLECT_INTERVAL_S)
        release_free_memory()


def give_way() -> bool:
    """Stop this process from preempting others. Meant for processes that only observe; call it before starting threads.

    When it wakes, the process waits for an idle core or the scheduler's next tick (a few milliseconds), but keeps its
    share of CPU time. This is Linux's SCHED_BATCH (sched(7)), which needs no privilege and is inherited by threads and
    child processes. Where the policy is missing or refused, the result is False; `tradetui doctor` reports that.
    """
    if not hasattr(os, "SCHED_BATCH"):
        return False
    try:
        os.sched_setscheduler(0, os.SCHED_BATCH, os.sched_param(0))
    except OSError:
        # Sandboxes differ in their error: gVisor returns EINVAL, and seccomp filters EPERM or ENOSYS.
        return False
    return True


def processor_s(pid: int) -> float:
    """Return a process's user and system CPU time, to the nearest 10 ms. Raises OSError if it has exited."""
    try:
        times = psutil.Process(pid).cpu_times()
    except psutil.Error as error:
        raise OSError(str(error)) from None
    return float(times.user + times.system)


def children_processor_s(pid: int) -> float:
    """Return the CPU time of a process's running children; 0 if it has exited."""
    used_s = 0.0
    with contextlib.suppress(psutil.Error):
        for child in psutil.Process(pid).children():
            with contextlib.suppress(OSError):
                used_s += processor_s(child.pid)
    return used_s


def resident_bytes(pid: int | None = None) -> int:
    """Return the resident memory of a process, by default this one. Raises OSError if it has exited."""
    try:
        return int(psutil.Process(pid).memory_info().rss)
    except psutil.Error as error:
        raise OSError(str(error)) from None
