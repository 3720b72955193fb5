"""The functions that run in place of a hooked function: they time it, try its replacement, or follow it to a thread."""

from __future__ import annotations

import os
from _thread import get_ident as thread_id
from contextvars import Context, ContextVar
from functools import partial
from time import perf_counter_ns as now_ns
from time import thread_time_ns

from .hooks import COROUTINE, FOLDER, Hook, hide_frames
from .recording import Recorder
from .spans import OUTSIDE, Call, Role, get_call, set_call
from .watch import NOTABLE_NS

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable
    from typing import Any

    Function = Callable[..., Any]

CHILD_VARIABLE = "TRADETUI_PROBE_CHILD"
"""Tells the probe in a child process to stay dormant. The probe removes it."""
_CHILD_ENTRY = f"""
import sys
sys.path.append({FOLDER!r})
try:
    from _tradetui_probe.probe import enter_child
except ImportError:  # The collector has ended, and removed the folder.
    pass
else:
    enter_child()
"""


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
        self._is_plain = not hook.code.co_flags & COROUTINE

    def enter(self) -> _Exit:
        recorder, inside = self._recorder, get_call()
        if now_ns() >= recorder.points.due_ns:
            recorder.points.take(2)
        node = inside.top.children.get(self._span)
        if node is not None and self._is_plain and inside.thread == thread_id():
            inside.top = node
            inside.starts.append(now_ns())
            return _PlainExit((recorder, inside, node))
        call = recorder.enter(self._span)
        if call is not None:
            return _Exit((recorder, recorder.leave, call))
        if not self._is_plain:
            return _Exit((recorder, bool, None))
        _begin_recursion(self._hook, recorder)
        return _Exit((recorder, partial(_end_recursion, self._hook), recorder))


class _Exit(tuple):  # type: ignore[type-arg]
    """Ends one call of a `StageBlock`: the recorder, a function to call, and its argument."""

    __slots__ = ()
    __enter__ = int

    def __exit__(self, kind: object, error: object, traceback: object) -> None:
        recorder, leave, argument = self
        leave(argument)
        if now_ns() >= recorder.points.due_ns:
            recorder.points.take(1)


class _PlainExit(_Exit):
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
    span, stage = hook.span, _stage(function, hook, recorder)

    def whole_cycle(*args: Any, **kwargs: Any) -> Any:
        if recorder.rest > 0 and not recorder.resting_thread and not recorder.open:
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
        if recorder.in_cycle():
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
        if recorder.in_cycle():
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
        mask = recorder.switch_mask()
        for index in indices:
            # A candidate often calls the original, which must not lead back to the candidate.
            if mask >> index & 1 and not deciding.get():
                return recorder.trials[index].candidate(old) or old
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
        if not recorder.switch_mask() & mask and get_call().top.span is not span:
            for index in span.trials:
                trial = recorder.trials[index]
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


def _carried(function: Function, inside: Call, recorder: Recorder) -> Function:
    """Wrap `function` so that, in any thread, its spans are recorded under the current node of the call tree."""
    call = Call(inside, inside.cycle, recorder.position(inside), None, 0)

    def carried(*args: Any, **kwargs: Any) -> Any:
        previous, cpu_start_ns = get_call(), thread_time_ns()
        set_call(call)
        recorder.workers[thread_id()] = call
        start_ns = recorder.watch.begin_job() if call.cycle.is_open else 0
        try:
            return function(*args, **kwargs)
        except BaseException:
            hide_frames()
            raise
        finally:
            recorder.workers.pop(thread_id(), None)
            set_call(previous)
            if call.cycle.is_open:
                call.cycle.cpu_ns += thread_time_ns() - cpu_start_ns
                recorder.watch.end_job(start_ns, call.cycle.number)

    return carried


def _carrying_submit(submit: Function, recorder: Recorder) -> Function:
    def carrying(pool: Any, function: Any, /, *args: Any, **kwargs: Any) -> Any:
        call = get_call()
        # A pool of interpreters pickles the function.
        if not call.cycle.is_open or type(pool).__name__ == "InterpreterPoolExecutor":
            return submit(pool, function, *args, **kwargs)
        set_call(OUTSIDE)  # A thread that the pool starts now belongs to no cycle.
        try:
            return submit(pool, _carried(function, call, recorder), *args, **kwargs)
        finally:
            set_call(call)

    return carrying


def _carrying_start(start: Function, recorder: Recorder) -> Function:
    def carrying(thread: Any) -> Any:
        call = get_call()
        if call.cycle.is_open and "run" not in vars(thread) and thread.ident is None:
            carried = _carried(thread.run, call, recorder)

            def run() -> None:
                del thread.run
                try:
                    carried()
                except BaseException:
                    hide_frames()
                    raise

            thread.run = run
        return start(thread)

    return carrying


def _carrying_popen(execute: Function, recorder: Recorder) -> Function:
    def carrying(popen: Any, args: Any, *rest: Any) -> Any:
        words = list(map(str, args)) if type(args) in (list, tuple) else []
        is_python = words and os.path.basename(words[0]).startswith("python") and not {"-I", "-E", "-S"} & {*words}
        env = os.environ if rest[5] is None else rest[5]
        if is_python and recorder.active and not recorder.begun and all(type(name) is str for name in env):
            rest = (*rest[:5], {**with_probe(env), CHILD_VARIABLE: "1"}, *rest[6:])
        return execute(popen, args, *rest)

    return carrying


def _carrying_spawn(spawn: Function, recorder: Recorder) -> Function:
    def carrying(path: Any, args: Any, descriptors: Any) -> Any:
        starts = ("from multiprocessing.spawn ", "from multiprocessing.forkserver ")
        if recorder.active and not recorder.begun:
            args = [
                f"exec({_CHILD_ENTRY!r}, {{}}); {each}" if any(start in str(each) for start in starts) else each
                for each in args
            ]
        return spawn(path, args, descriptors)

    return carrying


def with_probe(env: Any) -> dict[str, str]:
    """Return a copy of an environment in which Python loads the probe."""
    return {**env, "PYTHONPATH": os.pathsep.join(filter(None, [FOLDER, env.get("PYTHONPATH")]))}


def carry_greenlets(gevent: Any, recorder: Recorder) -> Function:
    """Record the spans of each greenlet that a cycle starts under the current node. Return a function to end that."""

    def on_start(greenlet: Any) -> None:
        inside = get_call()
        if inside.cycle.is_open and greenlet.gr_context is None:  # A greenlet otherwise begins with an empty context.
            context = Context()
            context.run(set_call, Call(inside, inside.cycle, recorder.position(inside), None, 0))
            greenlet.gr_context = context

    gevent.Greenlet.add_spawn_callback(on_start)
    return partial(gevent.Greenlet.remove_spawn_callback, on_start)


PROCESS_CARRIERS = {
    "subprocess:Popen._execute_child": _carrying_popen,
    "multiprocessing.util:spawnv_passfds": _carrying_spawn,
}
CARRIERS = {
    "concurrent.futures.thread:ThreadPoolExecutor.submit": _carrying_submit,
    "threading:Thread.start": _carrying_start,
    **PROCESS_CARRIERS,
}
"""The wrappers for the functions that hand a cycle's work to other threads, or start a process that may run cycles."""
