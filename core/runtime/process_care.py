"""Process-wide set-up: failure handling, garbage collection and CPU scheduling."""

from __future__ import annotations

import asyncio
import atexit
import gc
import os
import sys
import traceback
from collections.abc import Coroutine
from typing import Any, Final, NoReturn

import psutil

EXIT_STOPPED: Final = 79
"""Exit code of a process that an operator stopped with `tradetui stop`; a service manager must not restart it."""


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
    """End this process with code 1, from a callback of the loop or a task; the supervisor shows the traceback's end."""
    traceback.print_exception(error)
    raise SystemExit(1)


def end_at_once() -> NoReturn:
    """End this process, whose work is done and whose files are closed, with code 0.

    Python's own end frees every object, one by one: half a second of a core for what a swarm's process has imported.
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
"""For processes that create almost no reference cycles."""

SCREENS: Final = (10_000, 5, 5)
"""For the monitor: each change of the screen leaves thousands of objects in reference cycles. With `SELDOM` they grew
to 100 MB and took a second to collect; with these thresholds at most a quarter of a million wait.
"""


def tune_garbage_collection(thresholds: tuple[int, int, int] = SELDOM, *, collect: bool = True) -> None:
    """Call once, after all imports: existing objects are never examined again, and new ones less often.

    thresholds: as of `gc.set_threshold`: young allocations, young collections, middle collections.
    collect: whether to free the garbage first. After imports alone, that takes 0.1 s and frees next to nothing.
    """
    if collect:
        gc.collect()
    gc.freeze()
    # The last collection, as Python ends, is to see them again: what it misses, duckdb reports as leaked.
    atexit.register(gc.unfreeze)
    gc.set_threshold(*thresholds)


def give_way() -> None:
    """Never interrupt another process from now on. For processes that only watch; call it before threads start.

    The process then waits for an idle core or the scheduler's next tick (some milliseconds), with the same share of a
    core as before (Linux, sched(7): SCHED_BATCH, which needs no privilege). Threads and child processes inherit this.
    Other systems ignore it.
    """
    if not hasattr(os, "SCHED_BATCH"):
        return
    try:
        os.sched_setscheduler(0, os.SCHED_BATCH, os.sched_param(0))
    except PermissionError:
        return  # a sandbox that forbids the call: the monitor works as well, and interrupts


def processor_s(pid: int) -> float:
    """User and system time that a process has used, in steps of 10 ms. Raises OSError where it is gone."""
    try:
        times = psutil.Process(pid).cpu_times()
    except psutil.Error as error:
        raise OSError(str(error)) from None
    return float(times.user + times.system)


def resident_bytes(pid: int | None = None) -> int:
    """Return the resident memory of a process, by default this one. Raises OSError where it is gone."""
    try:
        return int(psutil.Process(pid).memory_info().rss)
    except psutil.Error as error:
        raise OSError(str(error)) from None
