"""Compare the old and the new function on one call, in a forked copy of the program.

The copy runs neither function itself. It forks a worker for each, so both start from exactly the program's state, and
it ends a worker that hangs. Each worker sends a description of its outcome (`outcomes.py`).

These first calls are not timed: they pay for page faults, imports and compilation. The new function's worker goes on to
time both functions alternately, and restores the state before each call (`checkpoint.py`). If a repeated call has
another result, the state could not be restored; then two more workers take their page faults first and time one call.

If the outcomes differ, another worker runs the old function again. Whatever differs between its two runs, such as a
time stamp, is not a difference between the functions.
"""

from __future__ import annotations

import contextlib
import inspect
import marshal
import os
import random
import select
import signal
import struct
from collections.abc import Callable, Iterator
from time import monotonic
from typing import Any, NamedTuple, NoReturn

from . import memory, outcomes, timing
from .candidate import CandidateError, keep_numba_from_writing, load_in_copy, parameter_notes
from .checkpoint import Checkpoint
from .isolation import WRITES_FILE, Isolation
from .outcomes import CallOutcome
from .values import without_addresses

OVERHEAD_LIMIT_S = 60.0
"""The time limit for importing the new function, and for describing an outcome."""
TEXT_MAX = 500
NICENESS = 10
KEEPS_STATE = (
    "the new function keeps state, such as a cache, but ran without its earlier calls; "
    "a stale result would not show, and only an experiment measures the gain"
)

_LENGTH = struct.Struct("=Q")
_TICK_S = 0.1


class Call(NamedTuple):
    old: Callable[..., Any]
    old_name: str
    new_name: str
    args: tuple[Any, ...]
    kwargs: dict[str, Any]
    tolerance: float


class Turn(NamedTuple):
    """The message that the program sends to a waiting forked copy of itself to start the comparison."""

    limit_s: float
    real_call_raised: bool
    is_urgent: bool
    """Whether the copy keeps the program's priority."""
    check_name: bool
    """Whether to load the new function, to check its name, even if the old function cannot be compared."""
    is_timed: bool


class _Stop(Exception):
    """Ends the comparison with a report."""

    def __init__(self, **report: Any) -> None:
        self.report = report


def compare_and_exit(call: Call, isolation: Isolation, random_state: Any, turn_fd: int, report_fd: int) -> NoReturn:
    """Compare the old and the new function in this forked copy of the program, and then end the copy.

    The copy first waits until the program lets it start, by sending a `Turn` on `turn_fd`. It writes the report to
    `report_fd`, and exits without running the program's exit handlers.
    """
    try:
        try:
            if isolation.failure:
                raise _Stop(not_compared=f"the copy could not be isolated: {isolation.failure}")
            isolation.detach()
            turn = Turn(*marshal.loads(os.read(turn_fd, 4096)))  # This raises if the program has closed the pipe.
            if not turn.is_urgent:
                with contextlib.suppress(OSError):  # A sandbox may refuse it.
                    os.nice(NICENESS)
            isolation.restrict()
            report = _Comparison(call, isolation, random_state, turn, turn_fd, report_fd).run()
        except _Stop as stop:
            report = stop.report
        except Exception as error:
            report = {"not_compared": f"the comparison failed: {_exception_text(error)}"}
        _write(report_fd, marshal.dumps({key: _shortened(value) for key, value in report.items()}))
    finally:
        os._exit(0)


class _Comparison:
    def __init__(
        self, call: Call, isolation: Isolation, random_state: Any, turn: Turn, turn_fd: int, report_fd: int
    ) -> None:
        self.call, self.isolation, self.random_state, self.turn = call, isolation, random_state, turn
        self.turn_fd, self.report_fd = turn_fd, report_fd

    def run(self) -> dict[str, Any]:
        tolerance = self.call.tolerance
        old = self._checked_old_outcome()
        with self._worker("new", _Worker.compare_and_time if self.turn.is_timed else _Worker.compare) as worker:
            new = worker.outcome()
            found = outcomes.compare(old, new, tolerance)
            can_be_timed = self.turn.is_timed and not (old.exception or new.exception or outcomes.is_lazy(found))
            repeated = worker.repeated() if can_be_timed else None
        drift = set() if repeated is None else outcomes.drift((old, new), repeated[1], tolerance)
        in_globals = outcomes.compare_globals(old, new, tolerance)
        unstable: set[str] = set()
        if outcomes.paths(found) or drift or in_globals:
            # The second run of the old function comes last, so a clock that has advanced between the first two
            # runs also shows here.
            again = self._outcome("old")
            unstable = outcomes.paths(outcomes.compare(old, again, tolerance))
            unstable |= outcomes.paths(outcomes.compare_globals(old, again, tolerance))
        globals_count = False
        if in_globals and not outcomes.paths(outcomes.compare(old, self._outcome("empty"), tolerance)):
            # The old function returns None and leaves its arguments alone, so the globals are its only result.
            found, in_globals, globals_count = found + in_globals, [], True
        report = outcomes.verdict(found, in_globals, unstable)
        if "difference" in report and outcomes.is_rounding(old, new, globals_count, unstable):
            report["difference"] += f"; this call is equal with --tolerance {outcomes.ROUNDING}"
        if "equal" in report:
            report["notes"] += new.notes
        if repeated is not None and unstable >= drift:
            report["old_ns"], report["new_ns"] = repeated[0]
            if repeated[2] and "equal" in report:
                report["notes"].append(KEEPS_STATE)
        elif can_be_timed:
            self._time_first_calls(report)
        return report

    def _checked_old_outcome(self) -> CallOutcome:
        try:
            if inspect.iscoroutinefunction(self.call.old):
                raise _Stop(not_compared="a coroutine function can be switched, but not compared")
            outcome = self._outcome("old")
            if bool(outcome.exception) != self.turn.real_call_raised:
                what = f"raised {outcome.exception.partition(':')[0]}" if outcome.exception else "returned"
                raise _Stop(not_compared=f"the old function {what} in the copy, but not in the program")
        except _Stop:
            if self.turn.check_name:
                with self._worker("new", lambda _: None):
                    pass
            raise
        return outcome

    def _outcome(self, form: str) -> CallOutcome:
        with self._worker(form, _Worker.compare) as worker:
            return worker.outcome()

    def _time_first_calls(self, report: dict[str, Any]) -> None:
        times = {}
        with contextlib.suppress(_Stop):
            for form in ("old", "new") if os.urandom(1)[0] & 1 else ("new", "old"):
                with self._worker(form, _Worker.time_once) as worker:
                    times[f"{form}_ns"] = worker.receive(self.turn.limit_s + OVERHEAD_LIMIT_S)
        if len(times) == 2 and all(times.values()):
            report.update(times)
            report["notes"].append("timed once and without a warm-up, because the call cannot be repeated")
        else:
            report["notes"].append("not timed, because the call cannot be repeated")

    @contextlib.contextmanager
    def _worker(self, form: str, job: Callable[[_Worker], None]) -> Iterator[_Supervised]:
        """Run `job` in a forked worker process, and yield a handle on the worker. Leaving the block kills the worker.

        `form` selects the function that the worker calls: "old", "new", or "empty" for a function that does nothing,
        whose outcome shows the arguments as they were before the call.
        """
        read_fd, write_fd = os.pipe()
        pid = self.isolation.fork()
        if pid == 0:
            try:
                for descriptor in (read_fd, self.turn_fd, self.report_fd):
                    os.close(descriptor)
                _Worker(self, write_fd).run(form, job)
            finally:
                os._exit(0)
        os.close(write_fd)
        supervised = _Supervised(self, form, pid, read_fd)
        try:
            supervised.wait_until_ready()
            yield supervised
        finally:
            supervised.end()


class _Worker:
    """The forked process that runs the user's functions, and sends (kind, value) messages to its parent."""

    def __init__(self, comparison: _Comparison, descriptor: int) -> None:
        self._comparison, self._descriptor = comparison, descriptor
        self._call, self._isolation = comparison.call, comparison.isolation
        self._function = self._call.old
        self._notes: list[str] = []

    def run(self, form: str, job: Callable[[_Worker], None]) -> None:
        # A fallback timeout, in case the copy is killed and cannot end this process.
        signal.alarm(int(10 * (self._comparison.turn.limit_s + OVERHEAD_LIMIT_S)))
        try:
            # A fork reseeds the global generator.
            random.setstate(self._comparison.random_state)
            self._isolation.guard_objects()
            keep_numba_from_writing()
            if form == "new":
                self._function = load_in_copy(self._call.new_name, self._call.old_name, self._call.old)
                self._notes = parameter_notes(self._call.old, self._function)
            elif form == "empty":
                self._function = lambda *_, **__: None
            self._isolation.before_call()
            # Set only now: during an import a refusal must merely raise, because libraries test what they may do.
            self._isolation.on_refusal = self._refused
            self._send("value", None)
            job(self)
        except CandidateError as error:
            self._send("error", str(error))
        except BaseException as error:
            self._send("failed", _exception_text(error))

    def compare(self) -> None:
        exception, result = "", None
        try:
            result = self._function(*self._call.args, **self._call.kwargs)
        except BaseException as error:
            exception = _exception_text(error)
        self._isolation.after_call()
        self._send("value", None)
        outcome = outcomes.outcome_of(self._call.old, _named_arguments(self._call), result, exception)
        self._send("value", tuple(outcome._replace(notes=tuple(self._notes))))

    def compare_and_time(self) -> None:
        call = self._call
        checkpoint = self._checkpoint()
        self.compare()
        if any(hasattr(type(value), "__next__") for _, value in _named_arguments(call)):
            self._send("value", None)
            return

        def restore() -> None:
            checkpoint.restore_again()
            self._isolation.rewind()

        watch = timing.Stopwatch(call.args, call.kwargs)
        changed_by_new = checkpoint.restore()
        self._isolation.rewind()
        watch.time(call.old)
        changed_by_old = checkpoint.restore()
        has_read = self._isolation.rewind()
        is_pure = not (changed_by_new or changed_by_old or has_read)
        timing.forget_specialisation(checkpoint.functions)
        times, results = timing.time_both(watch, (call.old, self._function), restore, outcomes.describe_result, is_pure)
        self._send("value", (times, results, bool(changed_by_new - changed_by_old)))

    def time_once(self) -> None:
        timing.forget_specialisation(self._checkpoint().functions)
        watch = timing.Stopwatch(self._call.args, self._call.kwargs)
        self._send("value", watch.time(self._function)[0] if memory.prefault() else None)

    def _checkpoint(self) -> Checkpoint:
        return Checkpoint([*self._call.args, *self._call.kwargs.values(), self._call.old, self._function])

    def _refused(self, action: str) -> NoReturn:
        # Exit at once: the function might catch an exception and continue.
        self._send("refused", action)
        os._exit(0)

    def _send(self, kind: str, value: Any) -> None:
        data = marshal.dumps((kind, value))
        _write(self._descriptor, _LENGTH.pack(len(data)) + data)


class _Supervised:
    """The parent's handle on a worker process. Its methods raise `_Stop` if the worker fails in any way."""

    def __init__(self, comparison: _Comparison, form: str, pid: int, descriptor: int) -> None:
        self._comparison, self._isolation = comparison, comparison.isolation
        self._subject = f"the {form} function"
        self._pid, self._descriptor = pid, descriptor
        self._is_ready = self._has_ended = self._is_in_first_call = False
        self._form = form
        self._poll = select.poll()
        for each in (descriptor, comparison.turn_fd):
            self._poll.register(each, select.POLLIN)

    def wait_until_ready(self) -> None:
        subject, self._subject = self._subject, f"loading {self._subject}"
        self.receive(OVERHEAD_LIMIT_S)
        self._subject, self._is_ready = subject, True
        for each in self._isolation.traps:
            self._poll.register(each, select.POLLIN)

    def outcome(self) -> CallOutcome:
        self._is_in_first_call = True
        self.receive(self._comparison.turn.limit_s)
        self._is_in_first_call = False
        return CallOutcome(*self.receive(OVERHEAD_LIMIT_S))

    def repeated(self) -> Any:
        """Wait for the worker to repeat the calls for timing, or return None if it fails.

        Return the calls' times, their results, and whether the new function keeps state between calls.
        """
        with contextlib.suppress(_Stop):
            return self.receive(4 * self._comparison.turn.limit_s)
        return None

    def receive(self, limit_s: float) -> Any:
        clock = _WorkerClock(self._pid)
        (size,) = _LENGTH.unpack(self._read(_LENGTH.size, clock, limit_s))
        kind, value = marshal.loads(self._read(size, clock, limit_s))
        if kind == "error":
            raise _Stop(error=value)
        if kind == "refused":
            raise _Stop(not_compared=f"{self._subject} {value}")
        if kind == "failed":
            raise _Stop(not_compared=f"the comparison failed: {value}")
        self._check_traps()
        return value

    def end(self) -> int:
        """Kill the worker if it is alive, and return its exit code, which is negative for a signal."""
        if self._has_ended:
            return 0
        self._has_ended = True
        self._isolation.kill(self._pid)
        os.close(self._descriptor)
        return os.waitstatus_to_exitcode(os.waitpid(self._pid, 0)[1])

    def _read(self, size: int, clock: _WorkerClock, limit_s: float) -> bytearray:
        data = bytearray()
        while len(data) < size:
            ready = dict(self._poll.poll(1000 * _TICK_S))
            if self._comparison.turn_fd in ready:  # The program has ended, or no longer wants the result.
                self.end()
                os._exit(0)
            if self._descriptor in ready:
                chunk = os.read(self._descriptor, min(size - len(data), 1 << 20))
                if not chunk:
                    raise self._crash()
                data += chunk
            elif ready:
                self._check_traps()
            elif clock.elapsed_s() > limit_s:
                raise _Stop(not_compared=f"{self._subject} hung in the copy and was ended", hung=True)
        return data

    def _check_traps(self) -> None:
        if self._is_ready and (action := self._isolation.trapped()):
            raise _Stop(not_compared=f"{self._subject} {action}")

    def _crash(self) -> _Stop:
        self._check_traps()
        code = self.end()
        if code == -signal.SIGXFSZ:
            return _Stop(not_compared=f"{self._subject} {WRITES_FILE}")
        if code in (-signal.SIGSEGV, -signal.SIGBUS) and self._isolation.has_shared_memory:
            return _Stop(not_compared=f"{self._subject} crashed, probably by writing to shared memory")
        text = f"{self._subject} ended the process ({signal.strsignal(-code) if code < 0 else f'exit code {code}'})"
        is_difference = self._form == "new" and self._is_in_first_call and code != -signal.SIGKILL
        return _Stop(difference=text) if is_difference else _Stop(not_compared=text)


class _WorkerClock:
    """Counts the time in which a worker runs or sleeps. Waiting for a processor on a busy machine is not a hang."""

    def __init__(self, pid: int) -> None:
        self._pid, self._read_at = pid, monotonic()
        self._cpu_s: float | None = None
        self._elapsed_s = 0.0

    def elapsed_s(self) -> float:
        now = monotonic()
        step_s, self._read_at = now - self._read_at, now
        with contextlib.suppress(OSError), open(f"/proc/{self._pid}/stat", "rb") as file:
            fields = file.read().rpartition(b")")[2].split()
            cpu_s = (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")
            if fields[0] == b"R" and self._cpu_s is not None:
                step_s = min(step_s, cpu_s - self._cpu_s)
            self._cpu_s = cpu_s
        self._elapsed_s += step_s
        return self._elapsed_s


def _named_arguments(call: Call) -> list[tuple[str, Any]]:
    code = call.old.__code__
    names = code.co_varnames[: code.co_argcount]
    positional = [(names[i] if i < len(names) else str(i + 1), value) for i, value in enumerate(call.args)]
    return [*positional, *call.kwargs.items()]


def _exception_text(error: BaseException) -> str:
    try:
        message = without_addresses(str(error))
    except Exception:
        message = ""
    return f"{type(error).__qualname__}: {message}" if message else type(error).__qualname__


def _shortened(value: Any) -> Any:
    return value[:TEXT_MAX] + "…" if isinstance(value, str) and len(value) > TEXT_MAX else value


def _write(descriptor: int, data: bytes) -> None:
    view = memoryview(data)
    while view:
        view = view[os.write(descriptor, view) :]
