"""The functions that run in place of a hooked function: they time it, or try its replacement."""

from __future__ import annotations

from _thread import get_ident as thread_id
from contextvars import ContextVar
from functools import partial
from time import thread_time_ns

from .carriers import CARRIERS
from .hooks import COROUTINE, Hook
from .recording import Recorder
from .spans import Role, get_call, now_ns
from .watch import NOTABLE_NS

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable
    from typing import Any

    Function = Callable[..., Any]


def wrapper_for(hook: Hook, recorder: Recorder) -> Function:
    """Return the function that runs in place of the hooked one, chosen by the span's role and its `--try` options."""
    span, is_async = hook.span, hook.code.co_flags & COROUTINE
    if span.role is Role.INTERNAL:
        return CARRIERS[span.name](hook.clone, recorder)
    cycle, stage = (_async_cycle, _async_stage) if is_async else (_cycle, _stage)
    timed = cycle if span.role is Role.CYCLE else stage
    if not span.trials:
        return timed(hook.clone, hook, recorder)
    return _compared(timed(_switched(hook, recorder), hook, recorder), hook, recorder)


class StageBlock:
    """The block that times the body of a stage. Unlike a wrapper, it adds no frame to the stack."""

    def __init__(self, hook: Hook, recorder: Recorder) -> None:
        self._hook = hook
        self._span = hook.span
        self._recorder = recorder
        self._points = recorder.points
        self._is_plain = not hook.code.co_flags & COROUTINE

    def enter(self, depth: int = 2) -> Exit:
        """Begin a call. `depth` is the number of frames from this one to the function's caller."""
        recorder, inside = self._recorder, get_call()
        self._span.calls += 1
        if now_ns() >= recorder.points.due_ns:
            recorder.points.take(depth)
        node = inside.top.children.get(self._span)
        if node is not None and self._is_plain and inside.thread == thread_id():
            inside.top = node
            inside.starts.append(now_ns())
            return _PlainExit((recorder, inside, node))
        call = recorder.enter(self._span)
        if call is not None:
            return Exit((recorder, recorder.leave, call))
        if not self._is_plain:
            return Exit((recorder, bool, None))
        _begin_recursion(self._hook, recorder)
        return Exit((recorder, partial(_end_recursion, self._hook), recorder))

    def passed(self, value: Any = None) -> Any:
        """Take a sample that fell due during the statement that has just ended, and return that statement's `value`."""
        if now_ns() >= self._points.due_ns:
            self._points.take(1, knows_line=True)
        return value


class Exit(tuple):  # type: ignore[type-arg]
    """Ends one call of a `StageBlock`: the recorder, a function to call, and its argument."""

    __slots__ = ()
    __enter__ = int

    def __exit__(self, kind: object, error: object, traceback: object) -> None:
        recorder, leave, argument = self
        leave(argument)
        if now_ns() >= recorder.points.due_ns:
            recorder.points.take(1)


class _PlainExit(Exit):
    """Ends a call that has no `Call` of its own: the recorder, the enclosing call, and the node."""

    __slots__ = ()

    def __exit__(self, kind: object, error: object, traceback: object) -> None:
        end = now_ns()
        recorder, inside, node = self
        inside.top, cycle = node.parent, inside.cycle
        if len(cycle.intervals) < cycle.room:
            cycle.intervals += (node.index, inside.starts.pop(), end)
        else:
            recorder.add_up(cycle, node, inside.starts.pop(), end)
        if end >= recorder.points.due_ns:
            recorder.points.take(1)


def _stage(function: Function, hook: Hook, recorder: Recorder) -> Function:
    block = StageBlock(hook, recorder)

    def stage(*args: Any, **kwargs: Any) -> Any:
        with block.enter():
            return function(*args, **kwargs)

    return stage


def _async_stage(function: Function, hook: Hook, recorder: Recorder) -> Function:
    block = StageBlock(hook, recorder)

    async def stage(*args: Any, **kwargs: Any) -> Any:
        with block.enter():
            return await function(*args, **kwargs)

    return stage


def _begin_recursion(hook: Hook, recorder: Recorder) -> None:
    # Deeper calls run the original code, or the probe would slow them and bring the recursion limit closer. Calls
    # in other threads go untimed meanwhile, so this is a last resort while other threads work for a cycle.
    span = hook.span
    span.recursion += 1
    if len(recorder.open) + len(recorder.workers) <= 1:
        hook.exchange(False)
    elif span.recursion > 5:
        hook.exchange(False)
        recorder.notice(f"{span.name} is recursive and runs in threads, so some of its calls may not be counted")


def _end_recursion(hook: Hook, recorder: Recorder) -> None:
    hook.span.recursion -= 1
    hook.exchange(recorder.wants(hook.span))


def _cycle(function: Function, hook: Hook, recorder: Recorder) -> Function:
    span, stage, cycle = hook.span, _stage(function, hook, recorder), Role.CYCLE

    def whole_cycle(*args: Any, **kwargs: Any) -> Any:
        if recorder.rest > 0 and not recorder.resting_thread and not recorder.open and span.role is cycle:
            # Between two bursts a cycle is only counted and measured as a whole.
            recorder.resting_thread = thread_id()
            recorder.resting_switches = recorder.switches
            recorder.rest -= 1
            recorder.begun += 1
            start = now_ns()
            try:
                return function(*args, **kwargs)
            finally:
                wall_ns = now_ns() - start
                recorder.resting_thread = 0
                recorder.skipped += 1
                recorder.skipped_ns += wall_ns
                if wall_ns > recorder.skipped_max_ns:
                    recorder.skipped_max_ns = wall_ns
                if wall_ns > NOTABLE_NS:
                    recorder.watch_skipped(recorder.begun, start, start + wall_ns, recorder.resting_switches)
        if recorder.in_cycle() or span.role is not cycle:
            return stage(*args, **kwargs)
        call = recorder.begin(span, False, hook, args)
        try:
            return function(*args, **kwargs)
        except BaseException:
            call.cycle.failed = 1
            raise
        finally:
            recorder.end(call)

    return whole_cycle


def _async_cycle(function: Function, hook: Hook, recorder: Recorder) -> Function:
    span, stage = hook.span, _async_stage(function, hook, recorder)

    async def whole_cycle(*args: Any, **kwargs: Any) -> Any:
        if recorder.in_cycle() or span.role is not Role.CYCLE:
            return await stage(*args, **kwargs)
        call = recorder.begin(span, True, hook, args)
        try:
            return await function(*args, **kwargs)
        except BaseException:
            call.cycle.failed = 1
            raise
        finally:
            recorder.end(call)

    return whole_cycle


def _switched(hook: Hook, recorder: Recorder) -> Function:
    """Return a function that calls a `--try` replacement if its switch is on, and the original otherwise."""
    old, indices = hook.clone, hook.span.trials
    deciding: ContextVar[bool] = ContextVar("tradetui_try", default=False)

    def chosen() -> Any:
        trials = recorder.trials  # Empty after the exit handler, which a daemon thread may outlast.
        mask = recorder.switch_mask() if trials else 0
        for index in indices:
            # A candidate often calls the original, which must not lead back to the candidate.
            if mask >> index & 1 and not deciding.get():
                return trials[index].candidate(old) or old
        return old

    def switched(*args: Any, **kwargs: Any) -> Any:
        function = chosen()
        if function is old:
            return old(*args, **kwargs)
        deciding.set(True)
        try:
            return function(*args, **kwargs)
        finally:
            deciding.set(False)

    async def async_switched(*args: Any, **kwargs: Any) -> Any:
        function = chosen()
        if function is old:
            return await old(*args, **kwargs)
        deciding.set(True)
        try:
            return await function(*args, **kwargs)
        finally:
            deciding.set(False)

    return async_switched if hook.code.co_flags & COROUTINE else switched


def _compared(function: Function, hook: Hook, recorder: Recorder) -> Function:
    """Wrap `function` so that sampled calls fork the process. The fork compares it with its `--try` replacement."""
    span, mask = hook.span, sum(1 << index for index in hook.span.trials)

    def compared(*args: Any, **kwargs: Any) -> Any:
        copies = []
        trials = recorder.trials
        if trials and not recorder.switch_mask() & mask and get_call().top.span is not span:
            for index in span.trials:
                trial = trials[index]
                if trial.due():
                    start, cpu_start_ns, cycle = now_ns(), thread_time_ns(), get_call().cycle
                    copies.append((trial, trial.fork(hook.clone, args, kwargs)))
                    if cycle.is_open and cycle.is_timed:
                        cycle.intervals += (-1, start, now_ns())
                        cycle.is_paused = True
                        cycle.cpu_ns -= thread_time_ns() - cpu_start_ns
        raised = True
        try:
            result = function(*args, **kwargs)
            raised = False
            return result
        finally:
            for trial, copy in copies:
                trial.returned(copy, raised)

    return compared
