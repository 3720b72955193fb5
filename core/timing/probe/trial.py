"""The side of `tradetui profile --try OLD=NEW` that runs in the user's program.

Standard library only, Python 3.9 and later. The probe loads this file by path, as a package.

Before a sampled call of the old function, the program forks a copy of itself and continues. The copy waits until the
real call has returned and the previous copy has ended, compares the two functions (`forked/comparison.py`), writes one
report to a pipe and exits. It is forked twice, so that it is not the program's child, and it ends as soon as its pipe
from the program closes.

Calls are sampled, so that the program is barely delayed. A trial can also compare each of the first calls; the program
then waits whenever too many copies are queued.

A report is a dictionary with one of these fields:

    equal: True         results, exceptions and changed arguments were equal
    difference: str     the first difference
    not_compared: str   why the call was not compared
    error: str          why the new function cannot be loaded

It may also have `old_ns` and `new_ns`, the time of one call of each function, and `notes`, a list of limitations.
"""

from __future__ import annotations

import contextlib
import inspect
import marshal
import math
import os
import random
import resource
import signal
import sys
import threading
import warnings
from collections import deque
from collections.abc import Callable, Sequence
from functools import partial
from os import fork, waitpid  # Bound now: the program may replace them, as gevent does.
from time import monotonic, monotonic_ns, sleep, thread_time_ns
from typing import Any

from .forked.candidate import CandidateError, load_candidate
from .forked.comparison import Call, Turn, compare_and_exit
from .forked.isolation import Isolation

Report = dict[str, Any]

ALLOWANCE_NS = 1_000_000_000
"""Initial budget for delaying the program with forks, so that even a short run gets a verdict."""
OVERDRAFT_CALLS = 10
"""Number of initial forks that may exceed the time budget, by up to `ALLOWANCE_NS`. Large programs fork slowly."""
BURST_NS = 250_000_000
"""Maximum unused time budget that can accumulate, for programs that call the function in bursts."""
SHARE = 0.05
"""The share of the program's time that forks may take before `SETTLED_CALLS` or `SETTLED_FAILURES` is reached."""
SETTLED_SHARE = 0.01
SETTLED_CALLS = 1000
SETTLED_FAILURES = 20
COPIES_MAX = 20
LOCK_WAIT_S = 2.0
"""How long one of the first calls waits for the fork of another thread."""
TIMED_CALLS = 50
TIMED_SHARE = 0.1
"""Share of the first calls beyond `TIMED_CALLS` that is timed as well as compared. Timing doubles the cost."""
HANG_S = 5.0
"""How long a function may run in the copy, in addition to ten times the duration of the real call."""
HANG_MAX_S = 60.0
FINISH_S = 10.0
"""How long the program waits at exit for its remaining copies."""
FINISH_MAX_S = 30.0
"""Replaces `FINISH_S` while there are too few results for a confidence interval."""
VERDICT_CALLS = 3
FORK_HANDLERS_S = 10
"""The time limit for the handlers that the program has registered with `os.register_at_fork`."""

_POLL_S = 0.002
_FORK_WARNING: Any = ("ignore", None, DeprecationWarning, None, 0)


class Sampler:
    """Chooses the calls to compare, at random and within a share of the program's time. It does no I/O.

    The gaps between samples are geometric, and their mean adapts until most samples can be afforded. Taking the first
    call that can be afforded would always pick the same calls of a periodic loop.
    """

    def __init__(self, now_ns: int, seed: int | None = None) -> None:
        self.countdown: float = 1
        self.share = SHARE
        self._random = random.Random(seed)
        self._mean_gap = 1.0
        self._taken = 0
        self._credit_ns = float(ALLOWANCE_NS)
        self._credited_at_ns = self._drawn_at_ns = now_ns
        self._drawn = self.countdown

    def take(self, now_ns: int, has_room: bool) -> bool:
        """Return whether to compare the current call, and restart `countdown`. Call it when `countdown` reaches 0."""
        self._earn(now_ns)
        taken = has_room and self._credit_ns > (-ALLOWANCE_NS if self._taken < OVERDRAFT_CALLS else 0)
        self._taken += taken
        # Steer the credit towards half of `BURST_NS`, so that a burst's last calls are as affordable as its first.
        self._draw(now_ns, 1.5 if not taken else 0.9 if self._credit_ns > BURST_NS / 2 else 1.1)
        return taken

    def charge(self, time_ns: float) -> None:
        self._credit_ns -= time_ns

    def tick(self, now_ns: int) -> None:
        """Redraw `countdown` if it has been running for over a second, which means that calls have become rarer."""
        if now_ns - self._drawn_at_ns > 1e9 and self.countdown < self._drawn:
            self._earn(now_ns)
            self._draw(now_ns, 0.5 if self._credit_ns >= BURST_NS else 1.0)

    def _earn(self, now_ns: int) -> None:
        if self._credit_ns < BURST_NS:
            self._credit_ns = min(self._credit_ns + self.share * (now_ns - self._credited_at_ns), BURST_NS)
        self._credited_at_ns = now_ns

    def _draw(self, now_ns: int, factor: float) -> None:
        self._mean_gap = max(1.0, self._mean_gap * factor)
        skipped = self._random.expovariate(-math.log1p(-1 / self._mean_gap)) if self._mean_gap > 1 else 0
        self.countdown = self._drawn = 1 + int(skipped)
        self._drawn_at_ns = now_ns


class Copy:
    """The program's handle on one forked copy of itself: a pipe to start the comparison, and a pipe for the report."""

    def __init__(self, turn_read: int, turn_write: int, report_read: int) -> None:
        # The read end stays open here too: writing to a dead copy must not raise SIGPIPE in the program.
        self._descriptors = [turn_read, turn_write, report_read]
        self._received = b""
        self.forked_ns = monotonic_ns()
        self.real_call: tuple[float, bool] | None = None
        """The duration in seconds of the program's own call and whether it raised, once it has ended."""
        self.started_ns: int | None = None
        os.set_blocking(report_read, False)

    def start(self, turn: Turn) -> None:
        self.started_ns = monotonic_ns()
        with contextlib.suppress(OSError):
            os.write(self._descriptors[1], marshal.dumps(tuple(turn)))

    def report(self) -> Report | None:
        """Return the copy's report, or None while the copy is running."""
        try:
            while chunk := os.read(self._descriptors[2], 65536):
                self._received += chunk
            return dict(marshal.loads(self._received))
        except BlockingIOError:
            return None
        except (OSError, EOFError, ValueError, TypeError):
            return {"not_compared": "the copy ended without a result"}

    def close(self) -> None:
        """Close the pipes, which ends the copy."""
        while self._descriptors:
            with contextlib.suppress(OSError):
                os.close(self._descriptors.pop())


class Trial:
    """Compares a function with its replacement, for one `--try OLD=NEW` option.

    The probe calls `due`, `fork` and `returned` around each call of the old function, and calls `poll` regularly.
    """

    def __init__(self, old_name: str, new_name: str, tolerance: float = 0.0, first_calls: int = 0) -> None:
        """The trial compares each of the first `first_calls` calls, and a sample of the later calls."""
        self.old_name, self.new_name, self.tolerance = old_name, new_name, tolerance
        self._first_calls = first_calls
        self._sampler = Sampler(monotonic_ns())
        self._lock = threading.RLock()
        self._copies: list[Copy] = []
        self._running: Copy | None = None
        self._reports: deque[Report] = deque(maxlen=4096)
        self._results = self._compared = self._failures_in_a_row = self._hangs = 0
        self._candidate: Callable[..., Any] | None = None
        self._candidate_failed = self._stopped = self._finishing = self._forking = False
        _trials.append(self)

    def due(self) -> bool:
        """Count a call of the old function, and return whether it is sampled. If so, the caller must call `fork`."""
        sampler = self._sampler
        sampler.countdown -= 1
        return sampler.countdown <= 0

    def fork(self, old: Callable[..., Any], args: Sequence[Any], kwargs: dict[str, Any]) -> Copy | None:
        """Fork a copy that will compare this call, if the time budget allows. Pass the result to `returned`."""
        if self._stopped:
            self._sampler.countdown = math.inf
            return None
        # The wait is limited because this thread may hold a lock that another thread's fork handlers need.
        if not self._lock.acquire(timeout=LOCK_WAIT_S if self._first_calls else 0):
            return None
        if self._forking:  # A signal handler or a fork handler has called the old function.
            self._lock.release()
            return None
        self._forking = True
        try:
            self._advance()
            began_ns, cpu_ns = monotonic_ns(), thread_time_ns()
            is_first_call = self._wait_for_room()
            if not is_first_call and not self._sampler.take(began_ns, len(self._copies) < _copies_max()):
                return None
            # One copy is enough to check the name of a coroutine's replacement.
            self._stopped = inspect.iscoroutinefunction(old)
            copy = self._fork(Call(old, self.old_name, self.new_name, tuple(args), kwargs, self.tolerance))
            if not is_first_call:
                stall_ns = monotonic_ns() - began_ns
                # After a fork, the program pays about the same processor time again in page faults.
                self._sampler.charge(stall_ns + thread_time_ns() - cpu_ns)
            return copy
        finally:
            self._forking = False
            self._lock.release()

    def returned(self, copy: Copy | None, raised: bool = False) -> None:
        """Record that the real call of the old function has ended, so that the forked `copy` may start comparing."""
        if copy is not None:
            copy.real_call = ((monotonic_ns() - copy.forked_ns) / 1e9, raised)

    def candidate(self, old: Callable[..., Any]) -> Callable[..., Any] | None:
        """Return the new function, or None if it cannot be loaded. Only this method imports it into the program."""
        if self._candidate is None and not self._candidate_failed:
            # Set first: the candidate's module may call the old function while it is imported.
            self._candidate_failed = True
            try:
                self._candidate = load_candidate(self.new_name, self.old_name, old)
            except CandidateError as error:
                self._reports.append({"error": f"{error}; the old function stays in use"})
        return self._candidate

    def poll(self) -> list[Report]:
        """Start the next copy if possible, and return the reports that have arrived. It never blocks."""
        if self._lock.acquire(blocking=False):
            try:
                self._advance()
                if not self._stopped:
                    self._sampler.tick(monotonic_ns())
            finally:
                self._lock.release()
        reports = []
        with contextlib.suppress(IndexError):
            while True:
                reports.append(self._reports.popleft())
        return reports

    def close(self, reason: str = "the monitor went away before the comparison had finished") -> None:
        """End all forked copies, and report their calls as not compared. The trial keeps sampling later calls."""
        with self._lock:
            for copy in self._copies:
                copy.close()
                self._reports.append({"not_compared": reason})
            self._copies, self._running = [], None

    def _wait_for_room(self) -> bool:
        """Wait until another copy may be forked, if this is one of the first calls, which are all compared.

        Return False if the call is a later one, or if the wait was given up.
        """
        while self._results + len(self._copies) < self._first_calls:
            if len(self._copies) < _copies_max():
                return True
            if self._running is None:  # Every copy waits for a call that is still running in another thread.
                return False
            sleep(_POLL_S)
            self._advance()
        self._first_calls = 0
        return False

    def _advance(self) -> None:
        running = self._running
        if running is not None:
            report = running.report()
            if report is None:
                return
            running.close()
            self._copies.remove(running)
            self._running = None
            if not self._first_calls:
                # The copy runs on another core, but it is not free.
                self._sampler.charge((monotonic_ns() - (running.started_ns or 0)) * SHARE / 2)
            self._count(report)
        for copy in self._copies:
            if copy.real_call is not None:
                duration_s, raised = copy.real_call
                # The limit grows after a hang, because a candidate may be compiling itself.
                limit_s = min(HANG_S * 2 ** min(self._hangs, 8), HANG_MAX_S) + 10 * duration_s
                is_urgent = self._finishing or self._results < max(COPIES_MAX, self._first_calls)
                is_timed = not TIMED_CALLS <= self._results < self._first_calls or os.urandom(1)[0] < 256 * TIMED_SHARE
                self._running = copy
                copy.start(Turn(limit_s, raised, is_urgent, check_name=not self._results, is_timed=is_timed))
                return

    def _count(self, report: Report) -> None:
        is_compared = "equal" in report or "difference" in report
        self._results += 1
        self._compared += is_compared
        self._hangs += report.pop("hung", False)
        self._failures_in_a_row = 0 if is_compared else self._failures_in_a_row + 1
        is_settled = self._compared >= SETTLED_CALLS or self._failures_in_a_row >= SETTLED_FAILURES
        self._sampler.share = SETTLED_SHARE if is_settled else SHARE
        if self._failures_in_a_row >= SETTLED_FAILURES or self._hangs or "difference" in report:
            self._first_calls = 0  # Further calls would not change the verdict.
        self._reports.append(report)

    def _is_worth_waiting(self, waited_s: float) -> bool:
        self._finishing = self._stopped = True
        with self._lock:
            self._advance()
        if self._hangs and not self._compared:
            return False
        limit_s = FINISH_MAX_S if self._results < VERDICT_CALLS else FINISH_S
        return self._running is not None and waited_s < limit_s

    def _fork(self, call: Call) -> Copy | None:
        program = os.getpid()
        descriptors: list[int] = []
        copy = None
        # With signals blocked, no handler of the program can run in the copy.
        mask = signal.pthread_sigmask(signal.SIG_BLOCK, _ALL_SIGNALS)
        try:
            try:
                descriptors += os.pipe()
                descriptors += os.pipe()
                turn_read, turn_write, report_read, report_write = descriptors
                isolation = Isolation(keep=(turn_read, report_write))
                random_state = random.getstate()
                child = _fork_quietly(isolation)
                if child == 0:
                    if isolation.fork() == 0:
                        compare_and_exit(call, isolation, random_state, turn_read, report_write)
                    os._exit(0)
            except (OSError, RuntimeError) as error:
                self._count({"not_compared": f"the program could not be forked: {error}"})
                return None
            descriptors = [report_write]
            copy = Copy(turn_read, turn_write, report_read)
            self._copies.append(copy)
            _reap(child)
            copy.forked_ns = monotonic_ns()
            return copy
        finally:
            if os.getpid() != program:
                os._exit(1)
            for descriptor in descriptors:
                os.close(descriptor)
            signal.pthread_sigmask(signal.SIG_SETMASK, mask)


def finish(trials: Sequence[Trial]) -> None:
    """Wait a limited time for the copies that remain when the program exits, then end them."""
    began = monotonic()
    with contextlib.suppress(KeyboardInterrupt):
        while sum(trial._is_worth_waiting(monotonic() - began) for trial in trials):
            sleep(_POLL_S)
    for trial in trials:
        trial.close("the program ended before the comparison had finished")


def release() -> None:
    """Drop the new functions and the fork handler at exit, because Python finalises nothing that they refer to."""
    _trials.clear()
    _fork_handler.__setstate__((int, (), None, None))  # Python cannot remove a fork handler.


def _copies_max() -> int:
    """Return how many forked copies may exist at once, assuming that each grows to the size of the program."""
    size_bytes = resource.getrusage(resource.RUSAGE_SELF).ru_maxrss * (1 if sys.platform == "darwin" else 1024)
    return max(1, min(COPIES_MAX, _MEMORY_BYTES // 4 // max(size_bytes, 1)))


def _memory_bytes() -> int:
    """Return the size of the machine's memory, or the container's limit if that is smaller."""
    physical = os.sysconf("SC_PHYS_PAGES") * os.sysconf("SC_PAGE_SIZE")
    for name in ("memory.max", "memory/memory.limit_in_bytes"):  # cgroup v2 and v1
        with contextlib.suppress(OSError, ValueError), open(f"/sys/fs/cgroup/{name}", "rb") as file:
            return min(physical, int(file.read()))
    return physical


def _fork_quietly(isolation: Isolation) -> int:
    """Fork without Python's warning about threads. The child is isolated before the program's fork handlers run."""
    _entering[threading.get_ident()] = isolation
    # `warnings.catch_warnings` is not thread-safe, and would make the program repeat its own warnings.
    filters: Any = warnings.filters
    filters.insert(0, _FORK_WARNING)
    try:
        return fork()
    finally:
        _entering.pop(threading.get_ident(), None)
        with contextlib.suppress(ValueError):
            filters.remove(_FORK_WARNING)


def _reap(child: int) -> None:
    """Reap the short-lived process `child` without triggering the program's SIGCHLD handler."""
    with contextlib.suppress(ChildProcessError):
        waitpid(child, 0)
    if sys.platform == "linux" and callable(signal.getsignal(signal.SIGCHLD)):
        received = signal.sigtimedwait([signal.SIGCHLD], 0)
        # Pending signals merge, so this one may also stand for a child of the program.
        with contextlib.suppress(ChildProcessError):
            if received and (received.si_pid != child or os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT)):
                os.kill(os.getpid(), signal.SIGCHLD)


def _after_fork_in_child() -> None:
    """Stop all trials in any forked child, and isolate the child if it is a copy."""
    isolation = _entering.pop(threading.get_ident(), None)
    _entering.clear()
    for trial in _trials:
        trial._stopped, trial._sampler.countdown, trial._lock = True, math.inf, threading.RLock()
        if isolation is None:
            # A child that kept these pipes open would keep the copies alive after the program's death.
            for copy in trial._copies:
                copy.close()
        trial._copies, trial._running = [], None
    if isolation is not None:
        _isolations.append(isolation)
        isolation.enter()
    if _isolations:
        signal.alarm(FORK_HANDLERS_S)


def _uncover_the_programs_modules() -> None:
    """Unload the modules imported by this file whose names the program also uses, such as for its own `signal.py`."""
    names = list(sys.modules)
    folder = os.path.dirname(os.path.realpath(sys.argv[0])) if os.path.isfile(sys.argv[0]) else os.getcwd()
    for name in names[names.index(__name__) + 1 :]:
        path = os.path.join(folder, name)
        if os.path.isfile(f"{path}.py") or os.path.isfile(os.path.join(path, "__init__.py")):
            del sys.modules[name]


if __package__ == __name__:  # The probe is loading this file.
    _uncover_the_programs_modules()

_ALL_SIGNALS = signal.valid_signals()
_MEMORY_BYTES = _memory_bytes()
_trials: list[Trial] = []
_entering: dict[int, Isolation] = {}
"""The isolation for the child that each thread is forking."""
_isolations: list[Isolation] = []
"""Empty in the program; in a copy and its workers, the isolation that is in force."""
_fork_handler: Any = partial(_after_fork_in_child)
os.register_at_fork(after_in_child=_fork_handler)
