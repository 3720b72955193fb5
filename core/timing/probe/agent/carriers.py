"""Wrappers for the library functions that hand a cycle's work to other threads, greenlets or processes."""

from __future__ import annotations

import os
import re
from _thread import get_ident as thread_id
from contextvars import Context, copy_context
from functools import partial
from itertools import repeat
from time import thread_time_ns
from types import MethodType

from .children.deferred import CHILD_VARIABLE
from .hooking.files import hide_frames
from .hooks import FOLDER
from .lanes import Link, link
from .lookup import layers_of, name_of
from .recording import Recorder
from .spans import OUTSIDE, Call, Role, State, get_call, now_ns, set_call

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Iterator
    from typing import Any

    Function = Callable[..., Any]

_JOB_ENDS = "_tradetui_jobs"
_CHILD_ENTRY = f"""
import sys
sys.path.append({FOLDER!r})
try:
    from _tradetui_probe.entering.start import enter_child
except ImportError:  # The collector has ended, and removed the folder.
    pass
else:
    enter_child()
"""


def _carried(function: Function, inside: Call, recorder: Recorder, lanes: Iterator[int], pool_id: int = 0) -> Function:
    """Wrap `function` so that, in any thread, its spans are recorded under the current node of the call tree.

    Each call runs in the next of `lanes`, or in none if that is 0. With `pool_id`, it has waited for a worker from now.
    """
    cycle = inside.cycle
    node = recorder.position(inside)
    creator = recorder.lanes.current(inside)
    handed_over_ns = now_ns()

    def carried(*args: Any, **kwargs: Any) -> Any:
        previous, cpu_start_ns = get_call(), thread_time_ns()
        call = Call(inside, cycle, node, None, 0)
        call.lane = lane = next(lanes)
        set_call(call)
        recorder.workers[thread_id()] = call
        start_ns = recorder.watch.begin_job() if cycle.is_open else 0
        link(cycle, Link.THREAD, lane, creator, size=len(node.path), time_ns=handed_over_ns)
        if pool_id:
            link(cycle, Link.WAITS, lane, pool_id, time_ns=handed_over_ns)
            link(cycle, Link.TOOK, lane, pool_id)
        try:
            return function(*args, **kwargs)
        except BaseException:
            hide_frames()
            raise
        finally:
            recorder.workers.pop(thread_id(), None)
            set_call(previous)
            if cycle.is_open:
                cpu_ns = thread_time_ns() - cpu_start_ns
                cycle.cpu_ns += cpu_ns
                recorder.watch.end_job(start_ns, cycle.number)
                if pool_id:
                    link(cycle, Link.FREED, lane, pool_id)
                link(cycle, Link.ENDED, lane, size=cpu_ns)

    return carried


def _carrying_submit(submit: Function, recorder: Recorder) -> Function:
    def carrying(pool: Any, function: Any, /, *args: Any, **kwargs: Any) -> Any:
        call = get_call()
        # A pool of interpreters pickles the function.
        if not call.cycle.is_open or type(pool).__name__ == "InterpreterPoolExecutor":
            return submit(pool, function, *args, **kwargs)
        carried = _carried(function, call, recorder, recorder.lanes.numbers, id(pool))
        set_call(OUTSIDE)  # A thread that the pool starts now belongs to no cycle.
        try:
            return submit(pool, carried, *args, **kwargs)
        finally:
            set_call(call)

    return carrying


def _carry_run(thread: Any, call: Call, recorder: Recorder) -> Callable[[], None]:
    """Make the next `thread.run()` work for `call`. Return a function that restores the thread."""
    members = vars(thread)
    previous = members.get("run")  # Error reporters such as Sentry put their own wrapper there.
    lane = next(recorder.lanes.numbers)
    link(call.cycle, Link.HANDLE, lane, id(thread))
    carried = _carried(thread.run, call, recorder, repeat(lane))

    def restore() -> None:
        # Comparing with `run` itself would form a reference cycle, which keeps the thread's attributes alive.
        current = getattr(members.get("run"), "__func__", None)
        if getattr(current, "__globals__", None) is not globals():
            return
        if previous is None:
            members.pop("run", None)
        else:
            members["run"] = previous

    def run(_thread: Any) -> None:
        restore()
        try:
            carried()
        except BaseException:
            hide_frames()
            raise

    members["run"] = MethodType(run, thread)  # Other wrappers expect a method, and may call its `__func__`.
    return restore


def _carrying_start(start: Function, recorder: Recorder) -> Function:
    def carrying(thread: Any) -> Any:
        call = get_call()
        if not call.cycle.is_open or thread.ident is not None:
            return start(thread)
        restore = _carry_run(thread, call, recorder)
        try:
            return start(thread)
        except Exception:
            restore()
            raise

    return carrying


def _carrying_callback(add: Function, recorder: Recorder) -> Function:
    def carrying(future: Any, function: Any) -> Any:
        call, thread = get_call(), thread_id()
        if not call.cycle.is_open:
            return add(future, function)
        carried = _carried(function, call, recorder, repeat(0))

        def callback(done: Any) -> None:
            try:
                (function if thread_id() == thread else carried)(done)
            except BaseException:
                hide_frames()
                raise

        return add(future, callback)

    return carrying


def _begin_job(function: Any, pool: Any, recorder: Recorder) -> Function | None:
    """Begin to time a job that the cycle gives to a worker process. Return the function to call with its result."""
    if not get_call().cycle.is_open or not recorder.timing:
        return None
    while type(function) is partial:  # `ProcessPoolExecutor.map` wraps the function in one that takes a chunk.
        is_chunk = getattr(function.func, "__name__", "") == "_process_chunk"
        function = function.args[0] if is_chunk else function.func
    layers = layers_of(function)
    span = recorder.span(name_of(layers[-1]) if layers else "worker processes", Role.JOB)
    if span is not None and span.role in (Role.JOB, Role.FOUND):
        if layers:
            span.file, span.line = layers[-1].__code__.co_filename, layers[-1].__code__.co_firstlineno
        span.role, span.state = Role.JOB, State.TIMED
    call = None if span is None else copy_context().run(recorder.enter, span)
    if call is None:
        return None
    call.lane = recorder.lanes.start(Link.THREAD, get_call(), len(call.node.path) - 1)
    pool_id = id(pool)
    workers = getattr(pool, "_max_workers", None) or getattr(pool, "_processes", 0)
    link(call.cycle, Link.TOOK, call.lane, pool_id, size=workers if type(workers) is int else 0)
    call.start = now_ns()

    def end(*_: object) -> None:
        recorder.leave(call)
        link(call.cycle, Link.FREED, call.lane, pool_id)

    return end


def _timing_submit(submit: Function, recorder: Recorder) -> Function:
    def timing(pool: Any, function: Any, /, *args: Any, **kwargs: Any) -> Any:
        call, end = get_call(), _begin_job(function, pool, recorder)
        set_call(OUTSIDE)  # The thread that manages the pool belongs to no cycle.
        try:
            future = submit(pool, function, *args, **kwargs)
            if end:
                future.add_done_callback(end)
            return future
        finally:
            set_call(call)

    return timing


def _timing_pool(send: Function, recorder: Recorder) -> Function:
    def timing(pool: Any, function: Any, *args: Any) -> Any:
        if type(pool).__name__ == "ThreadPool" and get_call().cycle.is_open:
            return send(pool, _carried(function, get_call(), recorder, recorder.lanes.numbers, id(pool)), *args)
        end = _begin_job(function, pool, recorder)
        result = send(pool, function, *args)
        if end:  # A job is in the pool's cache until it is done, and the newest one is last.
            cache, ends = pool._cache, vars(pool._cache).setdefault(_JOB_ENDS, {})
            job = getattr(result, "_job", None)
            job = max(cache, default=None) if job is None else job
            ends[job] = end
            if job not in cache:
                ends.pop(job, int)()
        return result

    return timing


def _ending_job(remove: Function, recorder: Recorder) -> Function:
    def ending(cache: Any, job: int) -> None:
        remove(cache, job)
        vars(cache).get(_JOB_ENDS, {}).pop(job, int)()

    return ending


def _carrying_popen(execute: Function, recorder: Recorder) -> Function:
    def carrying(popen: Any, args: Any, *rest: Any) -> Any:
        words = list(map(str, args)) if type(args) in (list, tuple) else []
        is_python = bool(words and re.match(r"python(?!2|3\.[0-8]$)", os.path.basename(words[0])))
        is_python = is_python and not any(re.match("-[A-Za-z]*[IES]", word) for word in words)
        env = os.environ if rest[5] is None else rest[5]
        if is_python and recorder.active and recorder.follows_children() and all(type(name) is str for name in env):
            rest = (*rest[:5], {**with_probe(env), CHILD_VARIABLE: "1"}, *rest[6:])
        return execute(popen, args, *rest)

    return carrying


def _carrying_spawn(spawn: Function, recorder: Recorder) -> Function:
    def carrying(path: Any, args: Any, descriptors: Any) -> Any:
        starts = ("from multiprocessing.spawn ", "from multiprocessing.forkserver ")
        if recorder.active and recorder.follows_children():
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
            call = Call(inside, inside.cycle, recorder.position(inside), None, 0)
            call.lane = recorder.lanes.start(Link.TASK, inside, len(call.node.path))
            context.run(set_call, call)
            context.run(recorder.lanes.adopt, call.lane)
            greenlet.gr_context = context

    gevent.Greenlet.add_spawn_callback(on_start)
    return partial(gevent.Greenlet.remove_spawn_callback, on_start)


PROCESS_CARRIERS = {
    **{
        f"multiprocessing.pool:Pool.{each}": _timing_pool
        for each in ("apply_async", "_map_async", "imap", "imap_unordered")
    },
    "multiprocessing.pool:_PoolCache.__delitem__": _ending_job,
    "subprocess:Popen._execute_child": _carrying_popen,
    "multiprocessing.util:spawnv_passfds": _carrying_spawn,
}
CARRIERS = {
    "concurrent.futures.thread:ThreadPoolExecutor.submit": _carrying_submit,
    "threading:Thread.start": _carrying_start,
    "concurrent.futures._base:Future.add_done_callback": _carrying_callback,
    "concurrent.futures.process:ProcessPoolExecutor.submit": _timing_submit,
    **PROCESS_CARRIERS,
}
"""The wrappers for the functions that hand a cycle's work to other threads, or start a process that may run cycles."""
