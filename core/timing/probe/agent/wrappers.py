"""The blocks that time a hooked function, and the wrappers that run in its place to try a replacement.

The end of a stage must not let threads switch; `hooking.atomic` has the rules. They also apply from the moment at which
a call is recorded as open: if a signal handler raised there, as for a timeout, nothing would ever end that call.
"""

from __future__ import annotations

import sys
from _thread import get_ident as thread_id
from contextvars import ContextVar
from itertools import repeat, starmap
from time import thread_time_ns

from .carriers import CARRIERS
from .hooking.atomic import CALL, Entered, as_property, as_subscript, atomic
from .hooks import COROUTINE, VARARGS, Hook
from .lanes import WAIT_WRAPPERS
from .points import NEVER_NS, SKIPPED
from .recording import Recorder
from .spans import FAILED, Call, Cycle, Node, Role, get_call, now_ns
from .watch import NOTABLE_NS

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Mapping
    from types import FrameType
    from typing import Any

    Function = Callable[..., Any]

LONGEST_DECAY = 16
"""`Span.longest_ns` shrinks by one part in this many at each call that checks its lines."""
_TIMES_NS = starmap(now_ns.func, repeat(()))


def wrapper_for(hook: Hook, recorder: Recorder) -> Function:
    """Return the function that runs in place of the hooked one, chosen by the span's role and its `--try` options."""
    span, is_async = hook.span, hook.code.co_flags & COROUTINE
    if span.role is Role.INTERNAL and span.name in WAIT_WRAPPERS:
        return WAIT_WRAPPERS[span.name](hook.clone, recorder.lanes)
    if span.role is Role.INTERNAL:
        return CARRIERS[span.name](hook.clone, recorder)
    cycle, stage = (_async_cycle, _async_stage) if is_async else (_cycle, _stage)
    timed = cycle if span.role is Role.CYCLE else stage
    if not span.trials:
        return timed(hook.clone, hook, recorder)
    return _compared(timed(_switched(hook, recorder), hook, recorder), hook, recorder)


class StageBlock:
    """The block that times the body of a stage. Unlike a wrapper, it adds no frame to the stack."""

    tracer = as_property(sys.gettrace)
    """Recompiled code skips `passed` while this is set, because a debugger would stop there."""

    def __init__(self, hook: Hook, recorder: Recorder) -> None:
        self._hook = hook
        self._span = hook.span
        self._recorder = recorder
        self._points = recorder.points
        self._is_plain = not hook.code.co_flags & COROUTINE
        self.skips_lines = True
        """Whether no sample is expected to fall due during the current call, so that `passed` is not needed."""

    def enter(self, depth: int = 2) -> Entered:
        """Begin a call. `depth` is the number of frames from this one to the function's caller."""
        recorder = self._recorder
        span = self._span
        span.calls += 1
        inside = get_call()
        node = inside.top.children.get(span)
        cycle = inside.cycle
        is_plain = self._is_plain and inside.thread == thread_id()
        entered = _PlainExit()  # Created first, so that this does not count as the stage's time.
        now = now_ns()
        self.skips_lines = now + 2 * span.longest_ns < self._points.due_ns
        if not self.skips_lines or cycle.is_detailed or cycle.folded:
            self._before_call(cycle, node, depth + 1)
            now = now_ns()
        if node is not None and is_plain:
            entered.recorder = recorder
            entered.inside = inside
            entered.node = node
            inside.starts += (now,)
            inside.top = node
            return entered
        call = recorder.enter(self._span)
        if call is not None:
            return _CALL_EXIT[recorder, call]
        if not self._is_plain:
            return untimed_exit(recorder)
        _begin_recursion(self._hook, recorder)
        return Exit((recorder, _end_recursion, self._hook))

    def _before_call(self, cycle: Cycle, node: Node | None, depth: int) -> None:
        """Do the work that only a few calls need."""
        if not self.skips_lines:
            self._span.longest_ns -= self._span.longest_ns // LONGEST_DECAY
            if now_ns() >= self._points.due_ns:
                self._points.take(depth)
        if cycle.is_detailed:
            self._recorder.read_between_stages(cycle)
        if node is not None and node in cycle.folded:
            self._untime_if_brief(*cycle.folded[node])

    def _untime_if_brief(self, count: int, total_ns: int) -> None:
        if count == 1_000 and total_ns < count * 5_000:
            self._recorder.untime(self._span, "its calls are too short and too many to time")

    @atomic
    def passed(self, line: int, depth: int = 1) -> None:
        """Take a sample that fell due during `line`. `depth` is the number of frames from this one to the function."""
        if CALL[now_ns] >= self._points.due_ns:
            self._points.take(depth, line)


class CycleBlock(StageBlock):
    """The block of a function whose call is a cycle."""

    def enter(self, depth: int = 2) -> Entered:
        recorder = self._recorder
        span = self._span
        if span.role is not Role.CYCLE:
            return super().enter(depth + 1)
        frame = sys._getframe(depth - 1)
        frame_id = id(frame)
        if recorder.rest > 0 and self._is_plain and not recorder.resting_thread and not recorder.open:
            SKIPPED.frame_id = frame_id
            span.calls += 1
            self.skips_lines = True
            return _SKIPPED_EXIT[recorder, _begin_skipped(recorder)]
        if recorder.in_cycle():
            return super().enter(depth + 1)
        if now_ns() >= self._points.due_ns:
            self._points.take(depth)
        self.skips_lines = self._points.due_ns == NEVER_NS
        arguments = () if span.has_cycled else _arguments_of(frame)
        call = recorder.begin(span, not self._is_plain, self._hook, arguments)
        call.cycle.frame_id = frame_id
        return _CYCLE_EXIT[recorder, call]


def _arguments_of(frame: FrameType) -> tuple[Any, ...]:
    """Return the arguments of a call that has just begun, with a decorator's `*args` unpacked."""
    variables = frame.f_locals
    code = frame.f_code
    values = [variables[name] for name in code.co_varnames if name in variables]
    if code.co_flags & VARARGS:
        values += values.pop(code.co_argcount + code.co_kwonlyargcount)
    if type(variables) is dict:  # Before Python 3.13 this is a copy, which would keep the arguments alive.
        variables.clear()
    return tuple(values)


class Exit(Entered, tuple):  # type: ignore[type-arg]
    """Ends one call of a `StageBlock`: the recorder, an atomic function to call, and its argument."""

    __slots__ = ()

    @atomic
    def finish(self, has_failed: bool) -> None:
        recorder, leave, argument = self
        leave(argument)
        if CALL[now_ns] >= recorder.points.due_ns:
            recorder.points.take(2)


class _CallExit(Exit):
    """Ends a call that has a `Call` of its own: the recorder and the call."""

    __slots__ = ()

    @atomic
    def finish(self, has_failed: bool) -> None:
        recorder, call = self
        recorder.leave(call, FAILED if has_failed else 0)
        if CALL[now_ns] >= recorder.points.due_ns:
            recorder.points.take(2)


class _PlainExit(Entered):
    """Ends a call that has no `Call` of its own. It has no constructor, which would slow every timed call."""

    __slots__ = ("inside", "node", "recorder")
    inside: Call
    node: Node
    recorder: Recorder

    @atomic
    def finish(self, has_failed: bool) -> None:
        for end in _TIMES_NS:  # noqa: B007
            break
        recorder = self.recorder
        inside = self.inside
        node = self.node
        cycle = inside.cycle
        inside.top = node.parent
        start = inside.starts[-1]
        del inside.starts[-1]
        if end - start > node.span.longest_ns:
            node.span.longest_ns = end - start
        if cycle.calls < cycle.room:
            cycle.calls += 1
            cycle.intervals += (node.index + inside.lane, start, end)
        else:
            recorder.add_up(inside, node, start, end)
        if end >= recorder.points.due_ns:
            recorder.points.take(2)


class _CycleExit(Exit):
    """Ends a cycle: the recorder and the call."""

    __slots__ = ()

    @atomic
    def finish(self, has_failed: bool) -> None:
        recorder, call = self
        call.cycle.failed = 1 if has_failed else 0
        recorder.end(call)


class _SkippedExit(Exit):
    """Ends a cycle between two bursts: the recorder and the start time."""

    __slots__ = ()

    @atomic
    def finish(self, has_failed: bool) -> None:
        SKIPPED.frame_id = 0
        _end_skipped(self[0], self[1])


_CALL_EXIT: Mapping[tuple[Any, ...], Exit] = as_subscript(_CallExit)
_CYCLE_EXIT: Mapping[tuple[Any, ...], Exit] = as_subscript(_CycleExit)
_SKIPPED_EXIT: Mapping[tuple[Any, ...], Exit] = as_subscript(_SkippedExit)


@atomic
def _ignore(argument: object) -> None:
    pass


def untimed_exit(recorder: Recorder) -> Exit:
    """Return the end of a call that is not timed."""
    return Exit((recorder, _ignore, None))


def _begin_skipped(recorder: Recorder) -> int:
    """Begin a cycle between two bursts, which is only counted and measured as a whole. Return its start time."""
    start = now_ns()
    recorder.resting_thread = thread_id()
    recorder.resting_switches = recorder.switches
    recorder.rest -= 1
    recorder.begun += 1
    return start


@atomic
def _end_skipped(recorder: Recorder, start: int) -> None:
    recorder.resting_thread = 0
    wall_ns = now_ns() - start
    recorder.skipped += 1
    recorder.skipped_ns += wall_ns
    if wall_ns > NOTABLE_NS:
        recorder.watch_skipped(recorder.begun, start, start + wall_ns, recorder.resting_switches)


def _stage(function: Function, hook: Hook, recorder: Recorder) -> Function:
    block = StageBlock(hook, recorder)

    def stage(*args: Any, **kwargs: Any) -> Any:
        entered = block.enter()
        try:
            return function(*args, **kwargs)
        finally:
            entered.finish(False)

    return stage


def _async_stage(function: Function, hook: Hook, recorder: Recorder) -> Function:
    block = StageBlock(hook, recorder)

    async def stage(*args: Any, **kwargs: Any) -> Any:
        entered = block.enter()
        try:
            return await function(*args, **kwargs)
        finally:
            entered.finish(False)

    return stage


def _begin_recursion(hook: Hook, recorder: Recorder) -> None:
    # Deeper calls run the original code, or the probe would slow them and bring the recursion limit closer. Calls
    # in other threads go untimed meanwhile, so this is a last resort while other threads work for a cycle.
    span = hook.span
    span.recursion += 1
    if len(recorder.open) + len(recorder.workers) <= 1:
        hook.bypass()
    elif span.recursion > 5:
        hook.bypass()
        recorder.notice(f"{span.name} is recursive and runs in threads, so some of its calls may not be counted")


@atomic
def _end_recursion(hook: Hook) -> None:
    hook.span.recursion -= 1
    hook.resume()


def _cycle(function: Function, hook: Hook, recorder: Recorder) -> Function:
    span, stage, cycle = hook.span, _stage(function, hook, recorder), Role.CYCLE

    def whole_cycle(*args: Any, **kwargs: Any) -> Any:
        if recorder.rest > 0 and not recorder.resting_thread and not recorder.open and span.role is cycle:
            start = _begin_skipped(recorder)
            try:
                return function(*args, **kwargs)
            finally:
                _end_skipped(recorder, start)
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
