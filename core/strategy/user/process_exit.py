"""Ends a process that has run the user's code with Python's normal shutdown, and closes two gaps of that shutdown.

Python can lose the buffer of a file that is part of a reference cycle, or that a running thread refers to. Such files
are flushed after the user's `atexit` handlers. Python also waits for threads and handlers without a time limit, which a
process of a swarm cannot afford.
"""

from __future__ import annotations

import atexit
import contextlib
import gc
import io
import signal
import sys
import threading
import time
import traceback
from collections.abc import Callable, Iterator
from types import FrameType
from typing import Final

THREADS_MAX_S: Final = 3.0
"""How long an ending process waits for threads. It leaves time for the handlers before the supervisor's SIGKILL."""
HANDLERS_MAX_S: Final = 15.0
"""Further time after which a running `atexit` handler is interrupted."""
_FILE_TYPE: Final = io.IOBase.__mro__[1]
"""The native base class of all files. A check against the abstract `IOBase` would be many times slower."""

_has_run_user_code = False
_report: Callable[[str], object] | None = None


class ExitTimeout(BaseException):
    """Interrupts one wait of the shutdown. As after Ctrl+C, Python prints it and continues with the next part."""


def note_user_code() -> None:
    """Record that this process is about to run the user's code, whose `atexit` handlers then precede our flush."""
    global _has_run_user_code
    if not _has_run_user_code:
        _has_run_user_code = True
        atexit.register(_flush_open_files)


def has_run_user_code() -> bool:
    return _has_run_user_code


def report_exit_problem(problem: str) -> None:
    """Write `problem` to standard error, and pass it to the `report` of the enclosing `limited_exit`."""
    with contextlib.suppress(OSError):
        if _report is not None:
            _report(problem)
        print(problem, file=sys.stderr)


@contextlib.contextmanager
def limited_exit(report: Callable[[str], object] | None = None) -> Iterator[None]:
    """Limit how long the user's code can delay the exit after this block, which must be the main thread's last work.

    Whatever is cut short is named on standard error, and passed to `report`.
    """
    global _report
    _report = report
    try:
        yield
    finally:
        _report = None
        if _has_run_user_code:
            _start_time_limits(report)


def _start_time_limits(report: Callable[[str], object] | None) -> None:
    handlers_end_s = time.monotonic() + THREADS_MAX_S + HANDLERS_MAX_S

    def interrupt(_: int, frame: FrameType | None) -> None:
        if names := _awaited_threads(frame):
            problem = (
                f"the strategy's threads ({', '.join(names):.200}) still ran after {THREADS_MAX_S:g} s and were ended;"
                " start them with daemon=True, and finish their work in an atexit handler"
            )
        elif time.monotonic() >= handlers_end_s:
            problem = f"an atexit handler still ran after {HANDLERS_MAX_S:g} s and was interrupted"
        else:
            _flush_open_files()  # The supervisor may kill this process before the slow handler returns.
            return
        if report is not None:
            with contextlib.suppress(OSError):
                report(problem)
        raise ExitTimeout(problem)

    signal.signal(signal.SIGALRM, interrupt)
    # Unlike a system timer, a daemon thread stops before Python removes the signal's handler.
    threading.Thread(target=_send_alarms, args=(threading.get_ident(),), name="exit limit", daemon=True).start()


def _send_alarms(thread_id: int) -> None:
    time.sleep(THREADS_MAX_S)
    while True:
        signal.pthread_kill(thread_id, signal.SIGALRM)
        time.sleep(HANDLERS_MAX_S)


def _awaited_threads(frame: FrameType | None) -> list[str]:
    """Return the names of the threads that the shutdown is waiting for, given the main thread's current `frame`."""
    frames = [each for each, _ in traceback.walk_stack(frame)]
    if not frames or frames[-1].f_globals is not vars(threading) or frames[-1].f_code.co_name != "_shutdown":
        return []
    others = [each for each in threading.enumerate() if each is not threading.main_thread()]
    # Python also waits for the workers of a thread pool, which can be daemons.
    return [each.name for each in others if not each.daemon] or ["a thread pool"]


def _flush_open_files() -> None:
    gc.unfreeze()  # `get_objects` leaves out frozen objects.
    standard_streams = (sys.stdout, sys.stderr)  # Python flushes these, and reports their failures.
    standard_ids = {id(each) for stream in standard_streams for each in (stream, getattr(stream, "buffer", None))}
    for each in gc.get_objects():
        if not issubclass(type(each), _FILE_TYPE) or id(each) in standard_ids:
            continue
        with contextlib.suppress(Exception):  # The file is closed, detached or only partly constructed.
            try:
                if each.writable():
                    each.flush()
            except OSError as error:
                print(f"cannot flush {getattr(each, 'name', 'a file')} at exit: {error}", file=sys.stderr)
