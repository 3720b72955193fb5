"""Times the cycles of a Python program from inside, and sends the times to `tradetui profile`.

This file is complete alone. It needs only the standard library of Python 3.9 or later, and may be copied into a
project. To mark code by hand:

    from tradetui.probe import cycle, span, switch

    fast = switch("vectorised")
    with cycle():
        with span("signals"):       # `cycle()` and `span(name)` are also decorators
            new() if fast else old()

Without `tradetui profile` the marks do nothing and every switch is off.

How it starts. `tradetui profile` copies this file to `sitecustomize.py` in a private folder on `PYTHONPATH`, next to
`probe.json`: {socket, cycles, spans, overrides, tries, tolerance, find, try_calls, limits_delay, trial_file}. The
probe connects to the socket before the program's first line runs. It times a function by exchanging its `__code__`,
which reaches every existing reference. While nobody listens, all code is restored and the probe retries the socket.

What it sends. A frame is two little-endian uint32 lengths, a JSON object, and an array of native int64. Bytes that do
not fit into the socket at exit go to the file `unsent-PID` in the same folder. The object's `type` is one of:

    hello     version, pid, argv, python
    span      id, name, role, state, file, line, reason, known (names to suggest), first_cycle
    nodes     nodes: [parent node, span] for each new position in the call tree; node 0 is the cycle
    switches  names: switch i is bit i of a mask
    cycles    total, skipped, skipped_ns, skipped_max_ns, dropped, clock_ns (Unix time minus the probe's clock).
              The array has for each cycle: number, span, start, end, switches, cpu_ns, run_queue_ns (-1: unknown),
              failed, n, m; then n times (node, start, end), where node -1 is a pause that `--try` caused; then
              m times (node, count, ns) for the calls beyond INTERVALS_MAX
    progress  open: [span, ns so far]; background: [span, count, ns]
    samples   frames: [name, file, line, origin, timeable, shared] for each new frame; ns; count;
              stacks: [inside a cycle, frames from the outermost, count, seen_ns, weight_ns]
    try       index, report
    notice    text
    exit

What it receives: one JSON object per line, whose `type` is `switches` (mask), `sample` (seconds, extend),
`time` (names seen in samples, role) or `untime` (names, reason).
"""

# Every module imported here would hide a module of the same name in the program's folder, so the list is short and
# avoids names such as `signal`, `token` and `queue`. `_thread` keeps the probe out of `threading.enumerate()`.
from __future__ import annotations

import _thread
import atexit
import os
import sys
from collections import deque
from contextvars import ContextVar
from functools import partial, wraps
from time import perf_counter_ns as _now
from time import sleep, thread_time_ns, time_ns
from types import CodeType, FunctionType, MethodType, ModuleType, SimpleNamespace

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Iterator
    from types import FrameType
    from typing import Any, TypeVar

    Function = TypeVar("Function", bound=Callable[..., Any])
    Namespace = dict[str, Any]

__all__ = ["cycle", "span", "switch"]

VERSION = 1
SEND_NS = 50_000_000
RETRY_NS = 500_000_000
"""How often the probe retries the socket, and looks again for functions that it has not found."""
COARSE_SAMPLE_S = 0.025
FINE_SAMPLE_S = 0.0025
FIRST_FINE_NS = 2_000_000_000
FINE_SWITCH_INTERVAL_S = 0.0002
"""With Python's default of 5 ms, the sampler would never see a shorter computation that is followed by a wait."""
FIRST_CYCLES = 3_000
"""Number of initial cycles that are all timed. After them, a loop faster than `TIMED_PER_S` is timed in bursts."""
TIMED_PER_S = 500
BURST_CYCLES = 32
RUN_QUEUE_AGE_NS = 200_000
OFF_CORE_MIN_NS = 20_000
"""Reading the run-queue wait takes microseconds, so it is skipped after a cycle whose thread was off its core for less
than this. For the same reason, a reading is reused for `RUN_QUEUE_AGE_NS`."""
INTERVALS_MAX = 10_000
"""Most calls per cycle whose start and end are recorded. Further calls are only summed."""
QUEUE_CYCLES_MAX = 20_000
UNSENT_BYTES_MAX = 16 << 20
SPANS_MAX = 400
NODES_MAX = 5_000
FRAMES_MAX = 20_000
STACK_DEPTH_MAX = 150
TASKS_MAX = 200
SEEDS_MAX = 24
SWITCHES_MAX = 4
IMPORT_WAIT_NS = (30_000_000_000, 10_000_000_000)
"""How long to wait for a function's module before reporting it missing: from the start, and from the first cycle."""
WATCH_NS = 60_000_000_000

_SHARED_NAME = "_tradetui_probe"
_COROUTINE, _GENERATORS, _VARARGS, _VARKEYWORDS = 0x80, 0x20 | 0x200, 0x04, 0x08
_STDLIB = os.path.dirname(os.__file__) + os.sep
_STDLIB_STAGES = (
    *("copy:", "gzip:", "http.client:", "json:", "multiprocessing.pool:", "shutil:", "smtplib:", "statistics:"),
    *("subprocess:", "urllib.request:", "xmlrpc.client:"),
)
"""The parts of the standard library that can be found as stages. Waits for threads and tasks are not among them:
they would take over the time of the stages that they wait for."""
_FRAME_READERS = (
    *("pandas.core.computation", "pandas.core.frame:DataFrame.query", "pandas.core.frame:DataFrame.eval", "numexpr"),
    *("formulaic", "patsy", "statsmodels.base.model:Model.from_formula"),
    *("icecream", "logbook", "loguru", "rich.console:Console.log", "structlog"),
)
"""Libraries that count frames to reach their caller's variables or name. The probe's frames would mislead them."""
_FRAME_WORDS = ("_getframe", "currentframe", "extract_stack", "format_stack", "print_stack", "stack_info", "stacklevel")
_OWN_GLOBALS = globals()
_ABSENT = object()
_thread_id = _thread.get_ident


# --- Recording: this part runs in the program's threads, for every call ---


class _Span:
    """Something that is timed: a function, or a block that the program marks."""

    def __init__(self, index: int, name: str, role: str) -> None:
        self.index, self.name, self.role = index, name, role
        self.state, self.file, self.line, self.reason, self.first_cycle = "waiting", "", 0, "", 1
        self.known: list[str] = []
        self.trials: list[int] = []
        self.background_count = self.background_ns = self.sent_count = self.sent_ns = 0
        self.recursion = 0
        self.has_cycled = False


class _Node:
    """A position in the call tree: `span`, reached through the spans of `parent`."""

    __slots__ = ("children", "index", "parent", "path", "span")

    def __init__(self, parent: _Node | None, span: _Span) -> None:
        self.index, self.span, self.parent = 0, span, parent or self
        self.path: tuple[_Span, ...] = (*parent.path, span) if parent else ()
        self.children: dict[_Span, _Node] = {}


class _Call:
    """A span or cycle in progress, held in a context variable. `previous` is the enclosing call, None after the end.

    Setting the variable is the largest cost of a span. Plain functions and blocks cannot interleave with other tasks,
    so on this call's thread they get no `_Call`: they move `top` down the tree from `node` and push onto `starts`.
    """

    __slots__ = ("cycle", "node", "previous", "span", "start", "starts", "thread", "top")

    def __init__(self, previous: _Call | None, cycle: _Cycle, node: _Node, span: _Span | None, thread: int) -> None:
        self.previous = previous
        self.cycle = cycle
        self.node = self.top = node
        self.span = span
        self.thread = thread
        self.start = 0  # It stays 0 if the call records no interval.
        self.starts: list[int] = []

    def unfinished(self) -> Iterator[tuple[_Node, int]]:
        """Yield the node and start of this call, and of the plain calls in progress inside it."""
        nodes = [self.top]
        while len(nodes[-1].path) > len(self.node.path):
            nodes.append(nodes[-1].parent)
        return ((node, start) for node, start in zip(reversed(nodes), [self.start, *self.starts]) if start)


class _Cycle:
    """One cycle. `intervals` may grow to the length `room`, which is 0 unless the cycle is open and timed."""

    number = switches = start = end = room = cpu_ns = thread = failed = 0
    cpu_start_ns = run_queue_ns = -1
    is_open = is_timed = is_async = False
    frame: FrameType | None = None
    task: Any = None

    def __init__(self, span: _Span) -> None:
        self.span = span
        self.running: set[_Call] = set()
        self.intervals: list[int] = []
        self.folded: dict[_Node, list[int]] = {}


_NO_SPAN = _Span(-1, "", "internal")
_ROOT = _Node(None, _NO_SPAN)
_NO_CYCLE = _Cycle(_NO_SPAN)
_OUTSIDE = _Call(None, _NO_CYCLE, _ROOT, None, 0)
_current: ContextVar[_Call] = ContextVar("tradetui_probe", default=_OUTSIDE)
_get, _set = _current.get, _current.set


def _position(call: _Call) -> _Node:
    """Return the node of the running code, which is inside `call`."""
    if call.thread == _thread_id():
        return call.top
    handed_over = _probe.workers.get(_thread_id())
    return handed_over.node if handed_over is not None and handed_over.previous is call else call.node


def _enter(span: _Span) -> _Call | None:
    """Begin a call of `span`. Return None if the call is recursive: only the outermost one is timed."""
    previous, thread = _get(), _thread_id()
    above = previous.top if previous.thread == thread else _position(previous)
    node = above.children.get(span) or _probe.node_below(above, span)
    if node is None:
        return None
    call = _Call(previous, previous.cycle, node, span, thread)
    _set(call)
    call.start = _now()
    call.cycle.running.add(call)
    return call


def _leave(call: _Call) -> None:
    end = _now()
    # The garbage collector may close a coroutine in an unrelated context, which must not be changed.
    if _get() is call or call in _open_calls():
        _set(call.previous or _OUTSIDE)
    call.previous = None
    cycle = call.cycle
    cycle.running.discard(call)
    if len(cycle.intervals) < cycle.room:
        cycle.intervals += (call.node.index, call.start, end)
    else:
        _probe.add_up(cycle, call.node, call.start, end)


def _open_calls() -> Iterator[_Call]:
    """Yield the calls that enclose the running code, innermost first."""
    call = _get()
    while call.previous is not None:
        yield call
        call = call.previous


def _task() -> Any:
    asyncio = sys.modules.get("asyncio")
    try:
        return asyncio and asyncio.current_task()
    except (RuntimeError, AttributeError):
        return None


def _in_cycle() -> bool:
    """Return whether this thread or task is running a cycle. A task that a cycle only started may begin its own."""
    cycle = _get().cycle
    if cycle.is_open and cycle.thread == _thread_id():
        return cycle.task is None or cycle.task is _task()
    return _probe.resting_thread == _thread_id()


def _switches() -> int:
    """Return the mask of switches, which is fixed for the length of a cycle."""
    cycle = _get().cycle
    if cycle.is_open:
        return cycle.switches
    return _probe.resting_switches if _probe.resting_thread else _probe.switches


def _run_queue_ns() -> int:
    """Return how long this thread has waited for a core so far, or -1 if the system does not report it."""
    try:
        file = os.open("/proc/thread-self/schedstat", os.O_RDONLY)
        try:
            _, waited, _ = os.read(file, 100).split()
        finally:
            os.close(file)
        return int(waited)
    except (OSError, ValueError):
        return -1


def _hide_frames() -> None:
    """Remove the probe's frames from the exception that is being handled. Python 3.9 and 3.10 keep the first one."""
    _, error, first = sys.exc_info()
    if error is not None and first is not None:
        rest = first.tb_next
        while rest is not None and rest.tb_frame.f_globals is _OWN_GLOBALS:
            rest = rest.tb_next
        first.tb_next = rest
        BaseException.with_traceback(error, rest)


def _carried(function: Callable[..., Any], inside: _Call) -> Callable[..., Any]:
    """Wrap `function` so that, in any thread, its spans are recorded under the current node of the call tree."""
    call = _Call(inside, inside.cycle, _position(inside), None, 0)

    def carried(*args: Any, **kwargs: Any) -> Any:
        previous, cpu_start_ns = _get(), thread_time_ns()
        _set(call)
        _probe.workers[_thread_id()] = call
        try:
            return function(*args, **kwargs)
        except BaseException:
            _hide_frames()
            raise
        finally:
            _probe.workers.pop(_thread_id(), None)
            _set(previous)
            if call.cycle.is_open:
                call.cycle.cpu_ns += thread_time_ns() - cpu_start_ns

    return carried


def _carrying_submit(submit: Callable[..., Any]) -> Callable[..., Any]:
    def carrying(pool: Any, function: Any, /, *args: Any, **kwargs: Any) -> Any:
        call = _get()
        # A pool of interpreters pickles the function.
        if not call.cycle.is_open or type(pool).__name__ == "InterpreterPoolExecutor":
            return submit(pool, function, *args, **kwargs)
        _set(_OUTSIDE)  # A thread that the pool starts now belongs to no cycle.
        try:
            return submit(pool, _carried(function, call), *args, **kwargs)
        finally:
            _set(call)

    return carrying


def _carrying_start(start: Callable[..., Any]) -> Callable[..., Any]:
    def carrying(thread: Any) -> Any:
        call = _get()
        if call.cycle.is_open and "run" not in vars(thread) and thread.ident is None:
            carried = _carried(thread.run, call)

            def run() -> None:
                del thread.run
                try:
                    carried()
                except BaseException:
                    _hide_frames()
                    raise

            thread.run = run
        return start(thread)

    return carrying


_CARRIERS = {
    "concurrent.futures.thread:ThreadPoolExecutor.submit": _carrying_submit,
    "threading:Thread.start": _carrying_start,
}


# --- Exchanging a function's code ---

_STUB = """
def outer({free}):
    {async_}def stub({parameters}):
        try:
            return {await_}"<hook>".call({arguments})
        except:
            "<hook>".hide_frames()
            raise
        ({free})
"""


def _stub_code(code: CodeType, hook: _Hook) -> CodeType:
    """Return code with the signature, free variables and location of `code` that passes each call to `hook.call`."""
    import _ast

    names, count = list(code.co_varnames), code.co_argcount
    keywords = names[count : count + code.co_kwonlyargcount]
    rest = names[count + len(keywords) :]
    star = ["*" + rest.pop(0)] if code.co_flags & _VARARGS else []
    stars = ["**" + rest[0]] if code.co_flags & _VARKEYWORDS else []
    parameters = names[:count] + (star or ["*"] * bool(keywords)) + keywords + stars
    if code.co_posonlyargcount:
        parameters.insert(code.co_posonlyargcount, "/")
    is_async = bool(code.co_flags & _COROUTINE)
    source = _STUB.format(
        free=", ".join(code.co_freevars),
        parameters=", ".join(parameters),
        arguments=", ".join(names[:count] + star + [f"{name}={name}" for name in keywords] + stars),
        async_="async " * is_async,
        await_="await " * is_async,
    )
    # With everything on one line, a stack that shows the stub points at the function's `def`.
    tree: Any = compile(source, "", "exec", _ast.PyCF_ONLY_AST, dont_inherit=True)
    parts = [tree]
    for part in parts:
        if isinstance(part, list):
            parts += part
        elif isinstance(part, _ast.AST):
            parts += [getattr(part, field, None) for field in part._fields]
            vars(part).update(lineno=1, end_lineno=1, col_offset=0, end_col_offset=0)
    stub: Any = compile(tree, code.co_filename, "exec", dont_inherit=True)
    for _ in ("outer", "stub"):
        stub = next(constant for constant in stub.co_consts if isinstance(constant, CodeType))
    changes: dict[str, Any] = {
        name: getattr(code, name) for name in ("co_name", "co_qualname", "co_firstlineno") if hasattr(code, name)
    }
    result: CodeType = stub.replace(co_consts=tuple(hook if c == "<hook>" else c for c in stub.co_consts), **changes)
    return result


class _Hook:
    """Intercepts the calls of one function, by replacing the function's code with `stub`."""

    hide_frames = staticmethod(_hide_frames)

    def __init__(self, function: FunctionType, span: _Span) -> None:
        self.function, self.span, self.code = function, span, function.__code__
        self.clone = FunctionType(
            self.code, function.__globals__, function.__name__, function.__defaults__, function.__closure__
        )
        self.clone.__kwdefaults__, self.clone.__qualname__ = function.__kwdefaults__, function.__qualname__
        self.stub = _stub_code(self.code, self)
        self.build()

    def __reduce__(self) -> tuple[Any, ...]:
        # cloudpickle sends a function's constants to other processes, which then run the original code.
        return partial(SimpleNamespace, call=self.clone, hide_frames=int), ()

    def exchange(self, wanted: bool) -> None:
        now, then = (self.code, self.stub) if wanted else (self.stub, self.code)
        if self.function.__code__ is now:
            self.function.__code__ = then

    def build(self) -> None:
        """Set `call` according to the span's role and tries."""
        span, is_async = self.span, self.code.co_flags & _COROUTINE
        call: Callable[..., Any] = self.clone
        if span.role == "internal":
            call = _CARRIERS[span.name](call)
        else:
            call = self._switched() if span.trials else call
            if span.role == "cycle":
                call = self._async_cycle(call) if is_async else self._cycle(call)
            else:
                call = self._async_stage(call) if is_async else self._stage(call)
            call = self._compared(call) if span.trials else call
        self.call = call

    def _stage(self, function: Callable[..., Any]) -> Callable[..., Any]:
        span = self.span

        def stage(*args: Any, **kwargs: Any) -> Any:
            inside = _get()
            above = inside.top
            node = above.children.get(span)
            if node is None or inside.thread != _thread_id():
                return in_new_context(args, kwargs)
            inside.top = node
            inside.starts.append(_now())
            try:
                return function(*args, **kwargs)
            finally:
                end = _now()
                inside.top = above
                cycle = inside.cycle
                if len(cycle.intervals) < cycle.room:
                    cycle.intervals += (node.index, inside.starts.pop(), end)
                else:
                    _probe.add_up(cycle, node, inside.starts.pop(), end)

        def in_new_context(args: Any, kwargs: Any) -> Any:
            call = _enter(span)
            if call is None:
                return self._recurse(args, kwargs)
            try:
                return function(*args, **kwargs)
            finally:
                _leave(call)

        return stage

    def _async_stage(self, function: Callable[..., Any]) -> Callable[..., Any]:
        span = self.span

        async def stage(*args: Any, **kwargs: Any) -> Any:
            call = _enter(span)
            if call is None:
                return await self.clone(*args, **kwargs)
            try:
                return await function(*args, **kwargs)
            finally:
                _leave(call)

        return stage

    def _recurse(self, args: Any, kwargs: Any) -> Any:
        # Deeper calls run the original code, or the probe would slow them and bring the recursion limit closer. Calls
        # in other threads go untimed meanwhile, so this is a last resort while other threads work for a cycle.
        span = self.span
        span.recursion += 1
        restore = len(_probe.open) + len(_probe.workers) <= 1
        if not restore and span.recursion > 5:
            restore = True
            _probe.notice(f"{span.name} is recursive and runs in threads, so some of its calls may not be counted")
        if restore:
            self.exchange(False)
        try:
            return self.clone(*args, **kwargs)
        finally:
            span.recursion -= 1
            if restore:
                self.exchange(_probe.wants(span))

    def _cycle(self, function: Callable[..., Any]) -> Callable[..., Any]:
        span, probe, stage = self.span, _probe, self._stage(function)

        def whole_cycle(*args: Any, **kwargs: Any) -> Any:
            if probe.rest > 0 and not probe.resting_thread and not probe.open:
                # Between two bursts a cycle is only counted and measured as a whole.
                probe.resting_thread = _thread_id()
                probe.resting_switches = probe.switches
                probe.rest -= 1
                probe.begun += 1
                start = _now()
                try:
                    return function(*args, **kwargs)
                finally:
                    wall_ns = _now() - start
                    probe.resting_thread = 0
                    probe.skipped += 1
                    probe.skipped_ns += wall_ns
                    if wall_ns > probe.skipped_max_ns:
                        probe.skipped_max_ns = wall_ns
            if _in_cycle():
                return stage(*args, **kwargs)
            call = probe.begin(span, False, self, args)
            try:
                return function(*args, **kwargs)
            except BaseException:
                call.cycle.failed = 1
                raise
            finally:
                probe.end(call)

        return whole_cycle

    def _async_cycle(self, function: Callable[..., Any]) -> Callable[..., Any]:
        span, stage = self.span, self._async_stage(function)

        async def whole_cycle(*args: Any, **kwargs: Any) -> Any:
            if _in_cycle():
                return await stage(*args, **kwargs)
            call = _probe.begin(span, True, self, args)
            try:
                return await function(*args, **kwargs)
            except BaseException:
                call.cycle.failed = 1
                raise
            finally:
                _probe.end(call)

        return whole_cycle

    def _switched(self) -> Callable[..., Any]:
        """Return a function that runs the candidate whose switch is on, and otherwise the original."""
        old, indices = self.clone, self.span.trials
        deciding: ContextVar[bool] = ContextVar("tradetui_try", default=False)

        def chosen() -> Any:
            mask = _switches()
            for index in indices:
                # A candidate often calls the original, which must not lead back to the candidate.
                if mask >> index & 1 and not deciding.get():
                    return _probe.trials[index].candidate(old) or old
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

        return async_switched if self.code.co_flags & _COROUTINE else switched

    def _compared(self, function: Callable[..., Any]) -> Callable[..., Any]:
        """Wrap `function` so that sampled calls first fork a copy in which `trial.py` compares original and
        candidate."""
        span, mask = self.span, sum(1 << index for index in self.span.trials)

        def compared(*args: Any, **kwargs: Any) -> Any:
            copies = []
            if not _switches() & mask and _get().top.span is not span:
                for index in span.trials:
                    trial = _probe.trials[index]
                    if trial.due():
                        start, cpu_start_ns, cycle = _now(), thread_time_ns(), _get().cycle
                        copies.append((trial, trial.fork(self.clone, args, kwargs)))
                        if cycle.is_open and cycle.is_timed:
                            cycle.intervals += (-1, start, _now())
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


# --- Finding functions. Only `__dict__` is read, so that none of the program's properties or proxies run. ---


def _vars(owner: Any) -> Any:
    try:
        return (type if issubclass(type(owner), type) else object).__getattribute__(owner, "__dict__")
    except (AttributeError, TypeError):
        return {}


def _member(owner: Any, name: str) -> Any:
    classes = owner.__mro__ if issubclass(type(owner), type) else (owner, *type(owner).__mro__)
    for each in classes:
        members = _vars(each)
        if name in members:
            return members[name]
        if name.startswith("__") and issubclass(type(each), type):
            mangled = "_" + each.__name__.lstrip("_") + name
            if mangled in members:
                return members[mangled]
    return _ABSENT


def _layers(target: Any) -> list[FunctionType]:
    """Return the Python functions that a call of `target` passes through, from the outermost decorator inwards."""
    layers = []
    for _ in range(12):
        kind, members = type(target), _vars(target)
        if issubclass(kind, (staticmethod, classmethod, MethodType)):
            target = target.__func__
        elif issubclass(kind, property):
            target = target.fget
        elif kind is FunctionType:
            layers.append(target)
            inner = members.get("__wrapped__")
            if inner is None and "<locals>" in target.__qualname__:  # a decorator without `functools.wraps`
                inner = next((each for each in _cells(target).values() if type(each) is FunctionType), None)
            target = inner
        elif "py_func" in members:  # numba, which compiles from the function's bytecode
            return []
        elif "__wrapped__" in members:
            target = members["__wrapped__"]
        elif kind.__name__ == "cached_property":
            target = members.get("func")
        else:
            break
    return layers


def _cells(function: FunctionType) -> Namespace:
    cells = {}
    for name, cell in zip(function.__code__.co_freevars, function.__closure__ or ()):
        try:
            cells[name] = cell.cell_contents
        except ValueError:  # noqa: PERF203
            continue
    return cells


def _refusal(target: Any, layers: list[FunctionType]) -> str:
    if issubclass(type(target), type):
        return "it is a class; name one of its methods"
    if not layers:
        kind = "compiled or built in" if callable(target) else f"a {type(target).__name__}, not a function"
        return f"it is {kind}; name a Python function that calls it"
    if any(layer.__code__.co_flags & _GENERATORS for layer in layers):
        return "it is a generator, which runs in pieces; name the function that consumes it"
    return ""


def _module_names(namespace: Namespace) -> list[str]:
    """Return the names by which a module can be referred to. The last is displayed: `bot` for `python bot.py`."""
    names = [str(namespace.get("__name__"))]
    if names == ["__main__"]:
        file = str(namespace.get("__file__"))
        if file.endswith(".py"):
            parts = os.path.abspath(file)[:-3].split(os.sep)
            names += [".".join(parts[-count:]) for count in range(len(parts) - 1, 0, -1)]
        if getattr(namespace.get("__spec__"), "name", None):
            names.append(namespace["__spec__"].name)
        if len(names) > 1:
            _probe.main_names = names
        return _probe.main_names  # Python deletes a script's `__file__` before the exit handlers run.
    return names


def _name_of(function: FunctionType) -> str:
    return f"{_module_names(function.__globals__)[-1]}:{function.__qualname__}"


def _home_of(value: Any) -> str | None:
    """Return the name of the module that defines a class or function."""
    layers = _layers(value)
    return layers[-1].__module__ if layers else _vars(value).get("__module__")


def _members_of(namespace: Namespace, prefix: str = "") -> Iterator[tuple[str, Any]]:
    """Yield a module's members and the members of its classes, with their dotted names."""
    for name, value in list(namespace.items()):
        yield f"{prefix}{name}", value
        if issubclass(type(value), type) and value.__qualname__ == f"{prefix}{name}":
            yield from _members_of(_vars(value), f"{prefix}{name}.")


def _defined_in(code: CodeType, prefix: str = "") -> Iterator[str]:
    """Yield the dotted names of the functions and methods that a module's code defines, without running it."""
    for inner in code.co_consts:
        if isinstance(inner, CodeType) and not inner.co_name.startswith(("<", "__annotate")):
            if inner.co_flags & 1:  # A class body has no fast locals.
                yield prefix + inner.co_name
            else:
                yield from _defined_in(inner, f"{prefix}{inner.co_name}.")


def _names_used(code: CodeType) -> list[str]:
    inner = [name for each in code.co_consts if isinstance(each, CodeType) for name in _names_used(each)]
    return list(dict.fromkeys([*code.co_names, *inner]))


def _reads_frames(layers: list[FunctionType]) -> bool:
    """Return whether a function seems to look at its callers' frames, so that timing it could change what it does."""
    for layer in layers:
        code = _probe.hooks[layer].code if layer in _probe.hooks else layer.__code__
        keywords = [word for each in code.co_consts if type(each) is tuple for word in each if type(word) is str]
        words = {*_names_used(code), *keywords}
        if words.intersection(_FRAME_WORDS) or words >= {"inspect", "stack"} or words >= {"opt", "depth"}:
            return True
    return _name_of(layers[-1]).startswith(_FRAME_READERS)


def _callees(function: FunctionType, arguments: tuple[Any, ...]) -> Iterator[tuple[Any, Any]]:
    """Yield what `function` may call, with its owner, judging by the names in its code and by its arguments."""
    names = _names_used(function.__code__)
    if "numba" in function.__code__.co_consts or {"numba", "njit", "jit", "guvectorize"}.intersection(names):
        return  # It may pass a function to numba, as in `apply(score, engine="numba")`, which cannot compile a stub.
    roots = [function.__globals__.get(name) for name in names] + [*arguments, *_cells(function).values()]
    found: list[tuple[Any, Any, int]] = [(value, None, 0) for value in roots]
    seen: set[int] = set()
    for value, owner, depth in found:
        kind = type(value)
        if id(value) in seen or len(seen) > 300:
            continue
        seen.add(id(value))
        if _layers(value):
            yield value, value.__self__ if kind is MethodType else owner
        elif kind in (list, tuple, dict):
            if len(value) <= 32 and depth < 3:
                found += [(each, None, depth + 1) for each in list(value.values() if kind is dict else value)]
        elif depth < 3 and (kind is ModuleType or kind.__module__ != "builtins" or kind is type):
            members = [_member(value, name) for name in names]
            found += [(each, value, depth + 1) for each in members if each is not _ABSENT]


class _Watcher:
    """Traces a module's top-level lines until its functions are defined, so that their first call is timed too."""

    def __init__(self) -> None:
        self.expected: set[str] = set()
        self.last_lines: dict[FrameType, int] = {}
        self.deadline = _now() + WATCH_NS

    @staticmethod
    def expect(module: str) -> None:
        tracer = sys.gettrace()
        watcher = _Watcher() if tracer is None else getattr(tracer, "__self__", None)
        # A debugger's or coverage's tracer is left in place; polling then finds the functions.
        if isinstance(watcher, _Watcher):
            watcher.expected.add(module)
            sys.settrace(watcher.on_call)

    def on_call(self, frame: FrameType, event: str, argument: Any) -> Any:
        if frame.f_code.co_name != "<module>" or frame.f_globals.get("__name__") not in self.expected:
            if _now() > self.deadline:
                self.stop()
            return None
        self.expected.discard(frame.f_globals["__name__"])
        for span in _probe.spans_in(frame.f_globals):
            span.state = "waiting" if span.state == "missing" else span.state
        heads = {span.name.partition(":")[2].partition(".")[0] for span in _probe.spans_in(frame.f_globals)}
        definitions = [each for each in frame.f_code.co_consts if isinstance(each, CodeType) and each.co_name in heads]
        self.last_lines[frame] = max((each.co_firstlineno for each in definitions), default=0)
        _probe.modules.append(frame.f_globals)
        _probe.loading[id(frame.f_globals)] = frame.f_code
        return self.on_line

    def on_line(self, frame: FrameType, event: str, argument: Any) -> Any:
        if frame not in self.last_lines:
            return None
        if event == "return":
            _probe.loading.pop(id(frame.f_globals), None)
        spans = _probe.spans_in(frame.f_globals)
        for span in spans:
            _probe.guarded(_probe.resolve, span)
        defined = (frame.f_lineno or 0) > self.last_lines[frame] and all(span.state != "waiting" for span in spans)
        if event != "return" and not defined:
            return self.on_line
        del self.last_lines[frame]
        frame.f_trace = None
        if not self.last_lines and not self.expected:
            self.stop()
        return None

    def stop(self) -> None:
        for frame in self.last_lines:
            frame.f_trace = None
        self.last_lines.clear()
        if getattr(sys.gettrace(), "__self__", None) is self:
            sys.settrace(None)


# --- Sampling: this part and the link run in the probe's own thread ---


class _Sampler:
    """Counts the stacks of the program's threads and waiting asyncio tasks."""

    def __init__(self) -> None:
        self.frames: dict[tuple[str, str, int], int] = {}
        self.rows: list[list[Any]] = []
        self.by_code: dict[int, tuple[CodeType, int]] = {}
        self.targets: dict[str, Any] = {}
        """The functions seen so far that can be timed, by name."""
        self.stacks: dict[tuple[bool, tuple[int, ...]], list[int]] = {}
        self.count = self.ns = self.fine_until = 0
        self.last = _now()
        self.switch_interval_s = 0.0

    def pause_s(self, cost_ns: int) -> float:
        """Return how long to sleep until the next sample, with jitter so that sampling does not lock onto the loop."""
        fine = _probe.active and _now() < self.fine_until
        if fine and not self.switch_interval_s:
            self.switch_interval_s = sys.getswitchinterval()
            sys.setswitchinterval(FINE_SWITCH_INTERVAL_S)
        elif not fine:
            self.restore_switch_interval()
        pause_s = max(FINE_SAMPLE_S, 15e-9 * cost_ns) if fine else max(COARSE_SAMPLE_S, 100e-9 * cost_ns)
        return min(pause_s, 0.05) * (0.5 + _probe.random())

    def restore_switch_interval(self) -> None:
        if self.switch_interval_s and abs(sys.getswitchinterval() - FINE_SWITCH_INTERVAL_S) < 2e-6:
            sys.setswitchinterval(self.switch_interval_s + 1e-7)  # Python rounds down to microseconds.
        self.switch_interval_s = 0.0

    def sample(self) -> None:
        now = _now()
        elapsed_ns, self.last = now - self.last, now
        if _probe.begun and not _probe.open and not _probe.resting_thread:
            return
        stacks = [(inside, stack, busy) for inside, stack, busy in self._stacks() if stack]
        has_cycle = any(inside for inside, _, _ in stacks)
        if _probe.begun and not has_cycle:
            return
        self.count += 1
        self.ns += elapsed_ns
        # The weights of one sample add up to its time; a stack that only waits for the others gets none.
        counted = [each for each in stacks if each[0] == has_cycle]
        weighted = [each for each in counted if each[2]] or counted
        for each in stacks:
            if each[0] and now < _probe.seeding_until:
                self._time_first_callee(each[1])
            totals = self.stacks.setdefault(each[:2], [0, 0, 0])
            totals[0] += 1
            totals[1] += elapsed_ns
            totals[2] += elapsed_ns // len(weighted) if each in weighted else 0

    def _time_first_callee(self, stack: tuple[int, ...]) -> None:
        """Time the user's function directly below the cycle, as a short program ends before the finder requests it."""
        rows = (self.rows[index] for index in stack[1:])
        name = next((row[0] for row in rows if row[3] == "own" and row[4]), "")
        if name in self.targets and name not in _probe.shared and not name.endswith("__"):
            roles = [span.role for span in list(_probe.spans.values())]
            if "marked" not in roles and roles.count("found") < SEEDS_MAX:
                _probe.time(self.targets[name], "found")

    def _stacks(self) -> Iterator[tuple[bool, tuple[int, ...], bool]]:
        """Yield for each thread and task: whether it works for a cycle, its stack, and whether it is busy itself."""
        cycles, threads = list(_probe.open), sys._current_frames()
        del threads[_thread_id()]
        marked = {cycle.frame for cycle in cycles}
        loops = {cycle.task.get_loop() for cycle in cycles if cycle.task is not None}
        chains = []
        for thread, top in threads.items():
            frames: list[FrameType] = []
            frame: FrameType | None = top
            while frame is not None:
                frames.append(frame)
                frame = frame.f_back
            frames.reverse()
            chains.append((frames, _probe.workers.get(thread), not top.f_code.co_filename.startswith(_STDLIB)))
            for each in () if _probe.begun else frames[:12]:
                if each.f_globals.get("__package__") == "asyncio" and each.f_code.co_name == "run":
                    loops.add(each.f_locals.get("loop") or getattr(each.f_locals.get("self"), "_loop", None))
        for loop in loops - {None}:
            chains += self._waiting_tasks(loop)
        for frames, call, busy in chains:
            roots = [i for i, each in enumerate(frames) if each in marked or each.f_code.co_name == "whole_cycle"]
            if roots:
                yield True, self._indices(frames[roots[0] :]), busy
            elif call is not None and call.cycle.is_open:
                spans = (call.cycle.span, *call.node.path)
                above = tuple(self._index(span.name, span.file, span.line, "own", True) for span in spans)
                stack = self._indices(frames, below_stdlib=True)
                yield True, stack and tuple(dict.fromkeys(above + stack)), busy
            elif busy or not _probe.begun:
                yield False, self._indices(frames, below_stdlib=True), busy

    def _waiting_tasks(self, loop: Any) -> Iterator[tuple[list[FrameType], _Call | None, bool]]:
        for task in list(sys.modules["asyncio"].all_tasks(loop))[:TASKS_MAX]:
            frames, awaited = [], task.get_coro()
            if getattr(awaited, "cr_running", True):
                continue
            while getattr(awaited, "cr_frame", None) is not None:
                frames.append(awaited.cr_frame)
                awaited = awaited.cr_await
            # Before Python 3.12, a task's context can be reached only through the future that it waits for.
            callbacks = getattr(getattr(task, "_fut_waiter", None), "_callbacks", None) or ()
            contexts = [context for callback, context in callbacks if getattr(callback, "__self__", None) is task]
            context = task.get_context() if hasattr(task, "get_context") else contexts[0] if contexts else {}
            yield frames, context.get(_current), False

    def _indices(self, frames: list[FrameType], below_stdlib: bool = False) -> tuple[int, ...]:
        indices: list[int] = []
        for frame in frames:
            code = frame.f_code
            index = (self.by_code.get(id(code)) or self._describe(code, frame.f_globals))[1]
            if index == -2:
                return ()
            if index >= 0 and (indices or not below_stdlib or self.rows[index][3] != "stdlib"):
                indices.append(index)
        return tuple(indices[:STACK_DEPTH_MAX])

    def _describe(self, code: CodeType, namespace: Namespace) -> tuple[CodeType, int]:
        """Return the code with its index in `rows`: -1 for the probe's own code, -2 for the code of `--try`."""
        if namespace is _OWN_GLOBALS or any(type(each) is _Hook for each in code.co_consts):
            index = -1
        elif str(namespace.get("__name__")).startswith("_tradetui_trial"):
            index = -2
        else:
            origin = _probe.origin(code, namespace)
            plain = f"{_module_names(namespace)[-1]}:{getattr(code, 'co_qualname', code.co_name)}"
            may_be_stage = origin != "stdlib" or plain.startswith(_STDLIB_STAGES)
            name = _probe.names_by_code.get(id(code)) or (may_be_stage and self._timeable(code, namespace))
            index = self._index(name or plain, code.co_filename, code.co_firstlineno, origin, bool(name))
        if len(self.by_code) < 2 * FRAMES_MAX:
            self.by_code[id(code)] = code, index
        return code, index

    def _timeable(self, code: CodeType, namespace: Namespace) -> str:
        """Return the name of the function that has `code`, or "" if it is a closure or cannot be timed."""
        for name, target in () if code.co_name.startswith("<") else _members_of(namespace):
            layers = _layers(target) if name.endswith(code.co_name) else []
            if layers and layers[-1].__code__ is code and not _refusal(target, layers):
                name = _name_of(layers[-1])
                if "<locals>" not in name and not _reads_frames(layers):
                    self.targets[name] = target
                    return name
        return ""

    def _index(self, name: str, file: str, line: int, origin: str, timeable: bool) -> int:
        if (name, file, line) not in self.frames and len(self.rows) < FRAMES_MAX:
            self.frames[name, file, line] = len(self.rows)
            self.rows.append([name, file, line, origin, timeable, name in _probe.shared])
        return self.frames.get((name, file, line), -1)


# --- The link ---


class _Link:
    """A connection to `tradetui profile` that never blocks."""

    def __init__(self, path: str) -> None:
        import _socket
        import json
        from _struct import pack

        # `json.dumps` and `json.loads` may become stages of the program, to which the probe's calls must not add.
        self.dumps, self.loads = json.JSONEncoder(ensure_ascii=False).encode, json.JSONDecoder().decode
        self.pack = pack
        self.flags = getattr(_socket, "MSG_NOSIGNAL", 0)  # The program may have restored SIGPIPE's default.
        self.unsent, self.received = bytearray(), b""
        self.spans: dict[int, tuple[Any, ...]] = {}
        self.nodes, self.frames, self.switches = 1, 0, 0
        self.totals: tuple[int, ...] = ()
        self.was_open = False
        self.socket = _socket.socket(_socket.AF_UNIX, _socket.SOCK_STREAM)
        self.inode = os.fstat(self.socket.fileno()).st_ino
        try:
            self.socket.setblocking(False)
            self.socket.setsockopt(_socket.SOL_SOCKET, _socket.SO_SNDBUF, 1 << 20)
            self.socket.connect(path)
        except OSError:
            self.close()
            raise
        self.put("hello", version=VERSION, pid=os.getpid(), argv=sys.argv, python=sys.version.split()[0])

    def put(self, kind: str, numbers: list[int] | None = None, **fields: Any) -> None:
        # Undecodable file names contain lone surrogates, which strict JSON readers refuse.
        head = self.dumps({"type": kind, **fields}).encode("utf-8", "replace")
        body = self.pack(f"{len(numbers)}q", *numbers) if numbers else b""
        self.unsent += len(head).to_bytes(4, "little") + len(body).to_bytes(4, "little") + head + body

    def is_ours(self) -> bool:
        """Return whether the descriptor is still our socket; the program may have closed it and reused the number."""
        try:
            return os.fstat(self.socket.fileno()).st_ino == self.inode
        except OSError:
            return False

    def exchange(self) -> list[Any]:
        """Send what fits and return the commands that have arrived. Raise OSError if the listener is gone."""
        if not self.is_ours():
            raise ConnectionError
        try:
            while self.unsent:
                del self.unsent[: self.socket.send(self.unsent, self.flags)]
        except BlockingIOError:
            pass
        try:
            data = self.socket.recv(1 << 16)
        except BlockingIOError:
            return []
        if not data:
            raise ConnectionError
        *lines, self.received = (self.received + data).split(b"\n")
        return [self.loads(line.decode()) for line in lines]

    def close(self) -> None:
        if self.is_ours():
            self.socket.close()
        else:
            self.socket.detach()


# --- The probe ---


class _Probe:
    """The state of the one probe in this process."""

    def __init__(self) -> None:
        self.config: dict[str, Any] = {}
        self.folder, self.pid = "", 0
        self.link: _Link | None = None
        self.lock = _thread.allocate_lock()
        """Held while sending. The program's threads take it only at exit."""
        self.active = False
        """Whether the probe is connected to `tradetui profile`."""
        self.timing = False
        """Whether spans are being timed: the probe is connected, and the loop is not between two bursts."""
        self.spans: dict[str, _Span] = {}
        self.requested: list[_Span] = []
        self.hooks: dict[FunctionType, _Hook] = {}
        self.names_by_code: dict[int, str] = {}
        self.shared: set[str] = set()
        self.frameworks: set[str] = set()
        self.modules: deque[Namespace] = deque(maxlen=64)
        self.main_names = ["__main__"]
        self.loading: dict[int, CodeType] = {}
        self.nodes = [_ROOT]
        self.open: set[_Cycle] = set()
        self.finished: deque[_Cycle] = deque()
        self.workers: dict[int, _Call] = {}
        self.notices: dict[str, bool] = {}
        self.switch_names: list[str] = []
        self.trials: list[Any] = []
        self.trial_module: Any = None
        self.sampler = _Sampler()
        self.switches = self.resting_switches = self.resting_thread = 0
        self.begun = self.timed = self.skipped = self.skipped_ns = self.skipped_max_ns = self.dropped = 0
        self.rest = self.rest_began = self.period_began = self.period_first = 0
        self.burst = FIRST_CYCLES
        self.waited = (0, 0, -1)
        """The last reading of the run-queue wait: when, for which thread, and its value."""
        self.patient_until = _now() + IMPORT_WAIT_NS[0]
        self.seeding_until = 0
        self.seed = 1

    def random(self) -> float:
        self.seed = self.seed * 48_271 % 2_147_483_647
        return self.seed / 2_147_483_647

    def notice(self, text: str) -> None:
        if len(self.notices) < 50:
            self.notices.setdefault(text, False)

    def guarded(self, function: Callable[..., Any], *args: Any) -> None:
        """Call `function`, and report an error instead of raising it in the program."""
        try:
            function(*args)
        except Exception as error:
            self.notice(f"the probe failed in {function.__name__}: {type(error).__name__}: {error}"[:300])

    # Cycles

    def begin(self, span: _Span, is_async: bool, hook: _Hook | None = None, args: tuple[Any, ...] = ()) -> _Call:
        if not span.has_cycled:
            span.has_cycled = True
            self.guarded(self.before_first_cycle, hook, args)
        cycle = _Cycle(span)
        self.begun += 1
        cycle.number, cycle.switches, cycle.thread, cycle.is_open = self.begun, self.switches, _thread_id(), True
        cycle.task = _task() if is_async else None
        call = _Call(_get(), cycle, _ROOT, span, cycle.thread)
        cycle.running.add(call)
        _set(call)
        self.open.add(cycle)
        if self.rest > 0 or not self.active:
            self.rest -= 1
        else:
            cycle.is_timed, cycle.room = True, 3 * INTERVALS_MAX
            if not self.timing:
                self.set_timing(True)
            read_at, thread, waited_ns = self.waited
            is_recent = thread == cycle.thread and _now() - read_at < RUN_QUEUE_AGE_NS
            cycle.run_queue_ns = waited_ns if is_recent else self.read_run_queue()
            cycle.is_async, cycle.cpu_start_ns = is_async, thread_time_ns()
        cycle.start = _now()
        return call

    def end(self, call: _Call) -> None:
        cycle = call.cycle
        cycle.end = end = _now()
        cycle.is_open, cycle.room, cycle.frame, cycle.task = False, 0, None, None
        if _get() is call or call in _open_calls():
            _set(call.previous or _OUTSIDE)
        call.previous = None
        cycle.running.discard(call)
        self.open.discard(cycle)
        wall_ns = end - cycle.start
        if not cycle.is_timed:
            self.skipped += 1
            self.skipped_ns += wall_ns
            self.skipped_max_ns = max(self.skipped_max_ns, wall_ns)
            return
        own_cpu_ns = thread_time_ns() - cycle.cpu_start_ns
        # Across an `await`, the thread's CPU time includes other tasks.
        cycle.cpu_ns = -1 if cycle.is_async else max(cycle.cpu_ns + own_cpu_ns, 0)
        if cycle.run_queue_ns >= 0:
            off_core_ns = wall_ns - own_cpu_ns
            waited_ns = self.read_run_queue() - cycle.run_queue_ns if off_core_ns >= OFF_CORE_MIN_NS else 0
            cycle.run_queue_ns = max(min(waited_ns, off_core_ns), 0)
        for running in list(cycle.running):
            for node, start in running.unfinished():
                cycle.intervals += (node.index, start, end)
        self.timed += 1
        if len(self.finished) < QUEUE_CYCLES_MAX:
            self.finished.append(cycle)
        else:
            self.dropped += 1
        self.burst -= 1
        if self.burst <= 0:
            self.plan_rest(end)
        if self.rest > 0 and not any(each.is_timed for each in list(self.open)):
            self.set_timing(False)

    def plan_rest(self, now: int) -> None:
        # The pause between bursts is a number of cycles, not a time. A timed pause would most often end during a slow
        # cycle, so the bursts would miss exactly the slow cycles.
        per_s = (self.begun - self.period_first) * 1e9 / max(now - self.period_began, 1)
        self.rest = int(BURST_CYCLES * (per_s / TIMED_PER_S - 1) * (0.5 + self.random()))
        self.burst, self.period_first, self.period_began, self.rest_began = BURST_CYCLES, self.begun, now, now

    def read_run_queue(self) -> int:
        waited_ns = _run_queue_ns()
        self.waited = (_now(), _thread_id(), waited_ns)
        return waited_ns

    def add_up(self, cycle: _Cycle, node: _Node, start: int, end: int) -> None:
        """Count a call for which its cycle has no room, or which ended outside a cycle."""
        span = node.span
        if cycle.is_open and cycle.is_timed:
            totals = cycle.folded.setdefault(node, [0, 0])
            totals[0] += 1
            totals[1] += end - start
            if span.role == "found" and totals[0] == 1_000 and totals[1] < 1_000 * 5_000:
                self.untime(span, "its calls are too short and too many to time")
        elif self.timing and not cycle.is_open:
            began_inside = start < cycle.end  # If so, the cycle has already counted the first part.
            span.background_count += not began_inside
            span.background_ns += end - (cycle.end if began_inside else start)

    def node_below(self, above: _Node, span: _Span) -> _Node | None:
        for call in (_get(), *_open_calls()):
            plain_calls = _position(call).path[len(call.node.path) :]
            if (call.span is span and call.previous is not None) or span in plain_calls:
                return None
        # A task keeps the context in which it was created, even after those calls have ended.
        parent = _ROOT if span in above.path else above
        if span not in parent.children:
            if len(self.nodes) >= NODES_MAX:
                self.notice(f"stages are nested in over {NODES_MAX:,} ways; further ones count as their caller's time")
                return None
            node = _Node(parent, span)
            self.nodes.append(node)
            node.index = self.nodes.index(node)  # Another thread may have appended meanwhile.
            parent.children[span] = node
        return parent.children[span]

    def before_first_cycle(self, hook: _Hook | None, args: tuple[Any, ...]) -> None:
        self.period_began = self.period_began or _now()
        self.patient_until = _now() + IMPORT_WAIT_NS[1]
        for span in list(self.spans.values()):
            if span.role == "candidate":
                self.untime(span, "a cycle has begun")
        self.resolve_all()
        watcher = getattr(sys.gettrace(), "__self__", None)
        if isinstance(watcher, _Watcher):
            watcher.stop()
        if hook is not None and self.config["find"]:
            self.seeding_until = _now() + FIRST_FINE_NS
            self.sampler.fine_until = max(self.sampler.fine_until, self.seeding_until)
            self.time_callees(hook.function, args)

    # Spans

    def span(self, name: str, role: str) -> _Span | None:
        if name not in self.spans and len(self.spans) >= SPANS_MAX:
            self.notice(f"there are more than {SPANS_MAX} span names; further ones count as their caller's time")
            return None
        return self.spans.setdefault(name, _Span(len(self.spans), name, role))

    def spans_in(self, namespace: Namespace) -> list[_Span]:
        names = _module_names(namespace)
        return [span for span in self.requested if span.name.partition(":")[0] in names]

    def resolve_all(self) -> None:
        for span in self.requested:
            self.resolve(span)
        for name in self.config["overrides"]:
            module, _, path = name.partition(":")
            owner, _, method = path.rpartition(".")
            classes = [_vars(sys.modules.get(module)).get(owner)]
            for each in classes if isinstance(classes[0], type) else ():
                classes += type.__subclasses__(each)
                if each is not classes[0] and _layers(_vars(each).get(method)):
                    self.time(_vars(each)[method], "named")

    def resolve(self, span: _Span) -> None:
        """Install timing on the function that `span` names, wherever it is defined so far, or record why that fails."""
        module, _, path = span.name.partition(":")
        head, *rest = path.split(".")
        places = [*self.modules, _vars(sys.modules.get("__main__"))]
        places = [each for each in places if module in _module_names(each)]
        if module in sys.modules and module != "__main__":
            places.append(_vars(sys.modules[module]))
        settled = bool(places)
        for namespace in places:
            target = namespace.get(head, _ABSENT)
            for name in rest:
                target = target if target is _ABSENT else _member(target, name)
            if target is not _ABSENT and target is not None:
                self.install(span, target)
            code = self.loading.get(id(namespace))
            if code is None:
                settled &= not getattr(namespace.get("__spec__"), "_initializing", False) and "__file__" in namespace
            elif namespace.get(head) is None:
                settled &= head not in code.co_names and ("*",) not in code.co_consts
        if settled and span.state == "waiting":
            self.miss(span, places, f"the module {module} has no such function")

    def miss(self, span: _Span, places: list[Namespace], reason: str) -> None:
        """Mark `span` as missing, with the names that the user may have meant."""
        if "<locals>" in span.name:
            reason = "a function inside another function cannot be named; mark it with tradetui.probe instead"
        known: list[str] = []
        if not places:  # The module's name is wrong, so look for the function in the others.
            path = span.name.partition(":")[2]
            head = path.partition(".")[0]
            others = [_vars(each) for name, each in list(sys.modules.items()) if name != _SHARED_NAME]
            others = [each for each in (*self.modules, *others) if type(each) is dict and head in each]
            homes = [each for each in others if each.get("__name__") == _home_of(each[head])]
            known += [f"{_module_names(each)[-1]}:{path}" for each in homes]
            places = [_vars(sys.modules.get("__main__"))]
        for namespace in places:
            prefix = _module_names(namespace)[-1]
            code = self.loading.get(id(namespace))
            known += [f"{prefix}:{name}" for name in (_defined_in(code) if code else ())]
            known += [f"{prefix}:{name}" for name, value in _members_of(namespace) if _layers(value)]
        span.known, span.reason, span.state = list(dict.fromkeys(known))[:3_000], reason, "missing"

    def give_up_waiting(self, verb: str) -> None:
        for span in self.requested:
            module = span.name.partition(":")[0]
            if (
                span.state == "waiting"
                and span.role != "internal"
                and (verb == "never imported" or module not in sys.modules)
            ):
                self.miss(span, [], f"the program {verb} {module}")

    def tried(self) -> list[str]:
        return [old for old, _ in self.config["tries"]]

    def install(self, span: _Span, target: Any) -> None:
        layers = _layers(target)
        refusal = _refusal(target, layers)
        if refusal:
            if span.state != "timed":
                span.reason, span.state = refusal, "refused"
            return
        # A plain decorator of a coroutine function returns at once, so the time is spent further inside.
        function = next((layer for layer in layers if layer.__code__.co_flags & _COROUTINE), layers[0])
        hook = self.hooks.get(function)
        if hook is None:
            inner = layers[-1].__code__
            hook = self.hooks[function] = _Hook(function, span)
            self.names_by_code[id(inner)] = span.name
            span.file, span.line = inner.co_filename, inner.co_firstlineno
            self.forget_old_hooks(span)
            if span.role == "cycle":
                self.note_framework(span)
        elif hook.span is not span:
            if not set(span.trials) <= set(hook.span.trials):
                hook.span.trials += span.trials
                hook.build()
            span.reason, span.state = f"it is timed as {hook.span.name}", "removed"
            return
        if span.state != "timed":
            span.first_cycle, span.reason, span.known, span.state = self.begun + 1, "", [], "timed"
            hook.exchange(self.wants(span))
        elif not span.recursion:
            hook.exchange(self.wants(span))

    def note_framework(self, cycle: _Span) -> None:
        """Note the package of a cycle as a framework if it is installed, or if a recipe names stages in it."""
        package = cycle.name.partition(":")[0].partition(".")[0]
        named = self.config["spans"] + self.config["overrides"]
        if _is_installed(cycle.file) or any(name.startswith(package + ".") for name in named):
            self.frameworks.add(package)

    def forget_old_hooks(self, span: _Span) -> None:
        """Keep only the span's newest eight hooks, because its module may be reloaded any number of times."""
        for hook in [hook for hook in list(self.hooks.values()) if hook.span is span][:-8]:
            hook.exchange(False)
            self.hooks.pop(hook.function, None)

    def time(self, target: Any, role: str) -> None:
        """Time a function that the user did not name."""
        layers = _layers(target)
        if any(self.hooks[layer].span.state == "timed" for layer in layers if layer in self.hooks):
            return
        span = self.span(_name_of(layers[-1]), role)
        if span is not None and (span.state != "removed" or span.role == "candidate"):
            span.role = role if span.role == "candidate" else span.role
            self.install(span, target)

    def untime(self, span: _Span, reason: str) -> None:
        if span.role in ("found", "candidate") and span.state == "timed":
            span.reason, span.state = reason, "removed"
            self.set_timing(self.timing)

    def time_callees(self, function: FunctionType, args: tuple[Any, ...]) -> None:
        """Time what the cycle function seems to call, so that even its first cycle has stages."""

        def own_callees(caller: Any, arguments: tuple[Any, ...]) -> dict[str, tuple[Any, Any]]:
            inner, found = _layers(caller)[-1], {}
            hook = self.hooks.get(inner)
            for target, owner in _callees(hook.clone if hook else inner, arguments):
                layers = _layers(target)
                last = layers[-1]
                is_own = self.origin(last.__code__, last.__globals__) == "own" and last is not inner
                is_plain = "<" not in last.__qualname__ and not last.__name__.endswith("__")
                if is_own and is_plain and not _refusal(target, layers) and not _reads_frames(layers):
                    found[_name_of(last)] = (target, owner)
            return found

        stages = own_callees(function, args)
        order, direct = list(stages), len(stages)
        below: dict[str, list[str]] = {}
        near = direct
        for name in order:
            if len(below) < 2 * SEEDS_MAX:
                target, owner = stages[name]
                callees = own_callees(target, (owner,))
                below[name] = list(callees)
                order += [each for each in callees if each not in stages]
                stages.update(callees)
                near = len(order) if len(below) <= direct else near
        # A helper shared by several stages, or anything it calls, is not a stage: it would absorb all their time.
        called = [name for callees in below.values() for name in callees]
        helpers = [name for name in order if called.count(name) > 1]
        for name in helpers:
            helpers += [each for each in below.get(name, ()) if each not in helpers]
        self.shared.update(helpers)
        # Beyond the second level, a large program has mostly small helpers; there the samples choose better.
        for name in [each for each in order[: max(near, SEEDS_MAX // 2)] if each not in self.shared][:SEEDS_MAX]:
            self.time(stages[name][0], "found")

    def origin(self, code: CodeType, namespace: Namespace) -> str:
        """Return whose code this is: "own", "framework" (the package that runs the cycle), "library" or "stdlib"."""
        file, module = code.co_filename, str(namespace.get("__name__"))
        if module == "__main__":
            return "own"
        if module.partition(".")[0] in self.frameworks:
            return "framework"
        if "-packages" + os.sep in file or module in ("tradetui.probe", __name__):
            return "library"
        return "stdlib" if file.startswith((_STDLIB, "<")) else "own"

    def wants(self, span: _Span) -> bool:
        """Return whether the span's functions should have the probe's code now."""
        always = span.role in ("cycle", "internal") or bool(span.trials)
        return span.state == "timed" and (self.active if always else self.timing)

    def set_timing(self, timing: bool) -> None:
        self.timing = timing and self.active
        for hook in list(self.hooks.values()):
            hook.exchange(self.wants(hook.span))

    # Start and end

    def start(self, folder: str) -> None:
        import json

        with open(os.path.join(folder, "probe.json"), encoding="utf-8") as file:
            self.config = config = json.load(file)
        self.folder, self.pid = folder, os.getpid()
        paths = [path for path in os.environ.pop("PYTHONPATH", "").split(os.pathsep) if path != folder]
        if paths:
            os.environ["PYTHONPATH"] = os.pathsep.join(paths)
        roles = (("cycle", config["cycles"]), ("named", config["spans"] + self.tried()), ("internal", _CARRIERS))
        for role, names in roles:
            for name in names:
                self.span(name, role)
        self.requested = list(self.spans.values())
        for index, name in enumerate(self.tried()):
            self.spans[name].trials.append(index)
            self.switch_names.append(name)
        if config["tries"]:
            self.trial_module = _load_package("_tradetui_trial", config["trial_file"])
        self.connect()
        self.resolve_all()
        self.watch_imports()
        self.watch_exits()
        _thread.start_new_thread(self.run, ())

    def watch_imports(self) -> None:
        from importlib.machinery import SourceFileLoader

        modules, get_code = {span.name.partition(":")[0] for span in self.requested}, SourceFileLoader.get_code

        # Programs that load files past `sys.meta_path` still come through here. Unlike a wrapper of `exec_module`,
        # this one has returned before the module runs, so it shows in no traceback and misleads no warning.
        def watched_get_code(loader: Any, name: Any) -> Any:
            try:
                code = get_code(loader, name)
            except BaseException:
                _hide_frames()
                raise
            if name in modules and self.pid == os.getpid() and sys._getframe(1).f_globals.get("__name__") != "runpy":
                _Watcher.expect(name)
            return code

        SourceFileLoader.get_code = watched_get_code  # type: ignore[method-assign, assignment]
        _Watcher.expect("__main__")

    def watch_exits(self) -> None:
        exit_now, execve = os._exit, os.execve

        def flushing_exit(status: int) -> None:
            self.finish()
            exit_now(status)

        # Launchers such as `poetry run` replace themselves with the real program, which needs the probe too.
        def probed_execve(path: Any, argv: Any, env: Any) -> None:
            if self.pid == os.getpid() and all(isinstance(name, str) for name in env):
                paths = [self.folder, env["PYTHONPATH"]] if env.get("PYTHONPATH") else [self.folder]
                env = {**env, "PYTHONPATH": os.pathsep.join(paths)}
                with self.lock:
                    self.guarded(self.send)
            execve(path, argv, env)

        os.supports_fd.add(probed_execve)
        vars(os).update(_exit=flushing_exit, execve=probed_execve)
        vars(os).update(execv=lambda path, argv: probed_execve(path, argv, os.environ))
        os.register_at_fork(before=self.before_fork, after_in_child=self.after_fork)
        atexit.register(self.finish)

    def before_fork(self) -> None:
        # Python 3.12 warns of forking with threads, and would count the probe's.
        if sys.version_info >= (3, 12) and self.pid == os.getpid() and _thread._count() <= 1:
            import warnings

            warnings.filterwarnings("ignore", r"This process \(pid=\d+\) is multi-threaded", DeprecationWarning)

    def after_fork(self) -> None:
        self.pid = 0
        self.disconnect()

    def connect(self) -> None:
        try:
            link = _Link(self.config["socket"])
        except OSError:
            return
        options = [self.config[name] for name in ("tolerance", "try_calls", "limits_delay")]
        self.trials = [self.trial_module.Trial(*names, *options) for names in self.config["tries"]]
        self.link, self.active, self.rest, self.sampler.last = link, True, 0, _now()
        self.set_timing(True)

    def disconnect(self) -> None:
        """Restore the program's code and turn all switches off."""
        link, self.link, self.active, self.switches = self.link, None, False, 0
        self.set_timing(False)
        self.sampler.restore_switch_interval()
        if link is not None:
            link.close()

    def finish(self) -> None:
        """Send the last cycles. What the socket does not take goes to a file, so that the exit never waits."""
        if self.pid != os.getpid() or not self.lock.acquire(timeout=1):
            return
        try:
            if self.link is not None:
                self.guarded(self.send_last, self.link)
        except KeyboardInterrupt:
            pass
        finally:
            self.pid = 0
            self.disconnect()
            self.lock.release()

    def send_last(self, link: _Link) -> None:
        if self.trials:
            self.send()
            self.guarded(self.trial_module.finish, self.trials)
        self.loading.clear()
        self.guarded(self.resolve_all)
        self.guarded(self.give_up_waiting, "never imported")
        self.report(link, last=True)
        link.put("exit")
        link.exchange()
        if link.unsent:
            with open(os.path.join(self.folder, f"unsent-{self.pid}"), "wb") as file:
                file.write(link.unsent)

    # The probe's thread

    def run(self) -> None:
        signal = __import__("_signal")
        signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())  # Signals must wake the program's threads.
        sent_at = retried_at = _now()
        pause_s = FINE_SAMPLE_S
        while self.pid:
            sleep(pause_s if self.active else RETRY_NS / 1e9)
            with self.lock:
                now, cpu_start_ns = _now(), thread_time_ns()
                if not self.pid:
                    return
                if self.active:
                    try:  # noqa: SIM105
                        self.sampler.sample()
                    except Exception:  # The program changed the data being read; skip this sample.
                        pass
                cost_ns = thread_time_ns() - cpu_start_ns
                if now - retried_at >= RETRY_NS:
                    retried_at = now
                    self.guarded(self.resolve_waiting if self.active else self.connect)
                if now - sent_at >= SEND_NS:
                    sent_at = now
                    self.guarded(self.send)
                if self.rest > 0 and now - self.rest_began > 3e9 * BURST_CYCLES / TIMED_PER_S:
                    self.rest = 0  # The loop has slowed down.
                pause_s = self.sampler.pause_s(cost_ns)

    def resolve_waiting(self) -> None:
        for span in self.requested:
            if span.state in ("waiting", "missing", "refused"):
                self.resolve(span)
        if _now() > self.patient_until:
            self.give_up_waiting("has not yet imported")

    def send(self) -> None:
        link = self.link
        if link is None:
            return
        self.report(link)
        try:
            commands = link.exchange()
        except OSError:
            self.disconnect()
            self.dropped += len(self.finished)
            self.finished.clear()
            for trial in self.trials:
                trial.close()
            return
        for command in commands:
            self.apply(command)

    def apply(self, command: dict[str, Any]) -> None:
        kind = command["type"]
        if kind == "switches":
            self.switches = int(command["mask"])
        elif kind == "sample":
            earliest = self.sampler.fine_until if command.get("extend") else 0
            self.sampler.fine_until = max(_now() + int(command["seconds"] * 1e9), earliest)
        for name in command.get("names", ()):
            if kind == "untime" and name in self.spans:
                self.untime(self.spans[name], command["reason"])
            elif kind == "time" and name in self.sampler.targets and (command["role"] == "found" or not self.begun):
                self.time(self.sampler.targets[name], command["role"])

    def report(self, link: _Link, last: bool = False) -> None:
        """Queue everything new on `link`. Cycles are collected first, so that their spans and nodes are known."""
        cycles = [self.finished.popleft() for _ in range(len(self.finished))]
        if len(link.unsent) > UNSENT_BYTES_MAX:  # The listener is stopped or slow.
            self.dropped += len(cycles)
            cycles = []
            self.sampler.stacks.clear()
            self.sampler.count = self.sampler.ns = 0
            if not last:
                return
        numbers: list[int] = []
        for cycle in cycles:
            intervals, folded = cycle.intervals[:], list(cycle.folded.items())
            numbers += (cycle.number, cycle.span.index, cycle.start, cycle.end, cycle.switches, cycle.cpu_ns)
            numbers += (cycle.run_queue_ns, cycle.failed, len(intervals) // 3, len(folded))
            numbers += intervals
            for node, (count, ns) in folded:
                numbers += (node.index, count, ns)
        now, running = _now(), [*self.open, _NO_CYCLE]
        opened = [[each.span.index, now - each.start] for each in running[:-1] if each.start]
        calls = [call for each in running for call in list(each.running)[:50]]
        opened += [[node.span.index, now - start] for call in calls for node, start in call.unfinished()]
        nodes = self.nodes[link.nodes :]
        spans = [span for span in list(self.spans.values()) if span.role != "internal"]
        self.report_spans(link, spans)
        if nodes:
            link.nodes += len(nodes)
            link.put("nodes", nodes=[[node.parent.index, node.span.index] for node in nodes])
        if len(self.switch_names) > link.switches:
            link.switches = len(self.switch_names)
            link.put("switches", names=self.switch_names[: link.switches])
        totals = (self.timed, self.skipped, self.dropped)
        if cycles or (totals != link.totals and any(totals)):
            link.totals = totals
            counts = {name: getattr(self, name) for name in ("skipped", "skipped_ns", "skipped_max_ns", "dropped")}
            total = self.timed - len(self.finished) + counts["skipped"]
            link.put("cycles", numbers, total=total, clock_ns=time_ns() - _now(), **counts)
        background = []
        for span in spans:
            count, ns = span.background_count, span.background_ns
            if ns > span.sent_ns:
                background.append([span.index, count - span.sent_count, ns - span.sent_ns])
                span.sent_count, span.sent_ns = count, ns
        if opened or background or link.was_open:
            link.was_open = bool(opened)
            link.put("progress", open=opened[:200], background=background)
        self.report_samples(link)
        for index, trial in enumerate(self.trials):
            for report in trial.poll():
                link.put("try", index=index, report=report)
        for text in [text for text, sent in list(self.notices.items()) if not sent]:
            self.notices[text] = True
            link.put("notice", text=text)

    def report_spans(self, link: _Link, spans: list[_Span]) -> None:
        for span in spans:
            facts = (span.state, span.role, span.line)
            if link.spans.get(span.index) != facts:
                link.spans[span.index] = facts
                names = ("name", "role", "state", "file", "line", "reason", "known", "first_cycle")
                link.put("span", None, id=span.index, **{name: getattr(span, name) for name in names})

    def report_samples(self, link: _Link) -> None:
        sampler = self.sampler
        if sampler.stacks:
            stacks = [[inside, stack, *totals] for (inside, stack), totals in sampler.stacks.items()]
            link.put("samples", frames=sampler.rows[link.frames :], stacks=stacks, count=sampler.count, ns=sampler.ns)
            link.frames, sampler.stacks, sampler.count, sampler.ns = len(sampler.rows), {}, 0, 0


def _is_installed(file: str) -> bool:
    return file.startswith(_STDLIB) or "-packages" + os.sep in file


def _load_package(name: str, path: str) -> Any:
    from importlib.util import module_from_spec, spec_from_file_location

    spec: Any = spec_from_file_location(name, path, submodule_search_locations=[os.path.dirname(path)])
    module = sys.modules[name] = module_from_spec(spec)
    spec.loader.exec_module(module)
    return module


_probe = _Probe()


# --- Marks: the public interface ---


class Mark:
    """What `span` and `cycle` return: a context manager and a decorator. One mark may be in use many times at once."""

    __slots__ = ("_plain_code", "_span")

    def __init__(self, marked: _Span) -> None:
        self._span = marked
        self._plain_code: CodeType | None = None

    def __enter__(self) -> None:
        if not _probe.timing:
            return
        inside, code = _get(), sys._getframe(1).f_code
        node = inside.top.children.get(self._span)
        if code is self._plain_code and node is not None and inside.thread == _thread_id():
            inside.top = node
            inside.starts.append(_now())
        elif self._span is not _NO_SPAN:
            # Another task may run inside the block, unless it is a `with` statement in a plain function.
            if not code.co_flags & (_COROUTINE | _GENERATORS) and "enter" not in code.co_name.split("_"):
                self._plain_code = code
            if _enter(self._span) is None:
                self._enter_again()

    def _enter_again(self) -> None:
        previous = _get()
        _set(_Call(previous, previous.cycle, _position(previous), self._span, _thread_id()))

    def __exit__(self, kind: object, error: object, traceback: object) -> None:
        call = _get()
        while call is not _OUTSIDE:
            node = call.top
            if node.span is self._span and call.starts and call.thread == _thread_id():
                end = _now()
                call.top = node.parent
                cycle = call.cycle
                if len(cycle.intervals) < cycle.room:
                    cycle.intervals += (node.index, call.starts.pop(), end)
                else:
                    _probe.add_up(cycle, node, call.starts.pop(), end)
                return
            previous = call.previous
            if previous is None:
                return
            if call.span is self._span:
                if call.start:
                    _leave(call)
                elif previous.cycle is call.cycle:
                    _set(previous)
                else:
                    call.cycle.failed = int(kind is not None)
                    _probe.end(call)
                return
            call = previous  # The block was not timed, or a generator has left a block of its own open.

    def __call__(self, function: Function) -> Function:
        inner = _layers(function)
        flags = inner[0].__code__.co_flags if inner else 0
        if self._span is _NO_SPAN:
            return function
        if flags & _GENERATORS:
            self._span.reason, self._span.state = _refusal(function, inner), "refused"
            return function

        def marked(*args: Any, **kwargs: Any) -> Any:
            try:
                with self:
                    return function(*args, **kwargs)
            except BaseException:
                _hide_frames()
                raise

        async def async_marked(*args: Any, **kwargs: Any) -> Any:
            try:
                with self:
                    return await function(*args, **kwargs)
            except BaseException:
                _hide_frames()
                raise

        return wraps(function)(async_marked if flags & _COROUTINE else marked)  # type: ignore[return-value]


class _CycleMark(Mark):
    __slots__ = ()

    def __enter__(self) -> None:
        if not _probe.active:
            return
        if _in_cycle():
            self._enter_again()
        else:
            frame = sys._getframe(1)
            _probe.begin(self._span, bool(frame.f_code.co_flags & (_COROUTINE | 0x200))).cycle.frame = frame


class Switch:
    """What `switch` returns: true while its key in the monitor is on. It never changes within a cycle."""

    __slots__ = ("_bit", "name")

    def __init__(self, name: str, bit: int) -> None:
        self.name, self._bit = name, bit

    def __bool__(self) -> bool:
        return bool(_switches() & self._bit)


_NO_MARK = Mark(_NO_SPAN)
_marks: dict[tuple[str, str] | str, Mark] = {}


def _new_mark(name: str, role: str) -> Mark:
    if not isinstance(name, str):
        raise TypeError(f'expected a name, as in @span("signals") or @cycle(), but got {type(name).__name__}')
    marked = _probe.span(name, role) if _probe.pid else None
    if marked is None:
        if len(_marks) < 2 * SPANS_MAX:
            _marks[(name, role) if role == "cycle" else name] = _NO_MARK
        return _NO_MARK
    caller = sys._getframe(2)
    marked.file, marked.line, marked.state = caller.f_code.co_filename, caller.f_lineno, "timed"
    mark = _marks[(name, role) if role == "cycle" else name] = (_CycleMark if role == "cycle" else Mark)(marked)
    return mark


def span(name: str) -> Mark:
    """Time a stage of the cycle: `with span("signals"):`, or `@span("signals")` on a function."""
    return _marks.get(name) or _new_mark(name, "marked")


def cycle(name: str = "cycle") -> Mark:
    """Mark one pass of the loop: `with cycle():`, or `@cycle()` on a function."""
    return _marks.get((name, "cycle")) or _new_mark(name, "cycle")


def switch(name: str) -> Switch:
    """Return a switch that is off until a key (`t` to `w`) or an experiment in the monitor turns it on."""
    names = _probe.switch_names
    if name not in names and len(names) >= SWITCHES_MAX:
        _probe.notice(f"the switch {name} stays off: there are keys for only {SWITCHES_MAX} switches and tries")
        return Switch(name, 0)
    if name not in names:
        names.append(name)
    return Switch(name, 1 << names.index(name))


# --- Entry ---


class _Importer:
    """Supplies `tradetui.probe` to a program in whose environment tradetui is not installed."""

    def find_spec(self, name: str, path: object = None, target: object = None) -> Any:
        from importlib.machinery import ModuleSpec

        return ModuleSpec(name, self, is_package=True) if name in ("tradetui", "tradetui.probe") else None  # type: ignore[arg-type]

    def create_module(self, spec: object) -> None:
        return None

    def exec_module(self, module: ModuleType) -> None:
        if module.__name__ == "tradetui.probe":
            vars(module).update(cycle=cycle, span=span, switch=switch)


def _enter_program() -> None:
    """Start the probe, then run the `sitecustomize` that this file hides, if there is one."""
    folder, this = os.path.dirname(__file__), sys.modules[__name__]
    sys.path[:] = [path for path in sys.path if path != folder]
    sys.modules[_SHARED_NAME] = this
    sys.meta_path.append(_Importer())
    _probe.guarded(_probe.start, folder)
    del sys.modules[__name__]
    try:
        __import__(__name__)
    except ImportError as error:
        if error.name != __name__:
            raise
    finally:
        sys.modules.setdefault(__name__, this)


if __name__ == "sitecustomize":
    _enter_program()
elif _SHARED_NAME in sys.modules:  # A copy of this file forwards its marks to the probe that is running.
    globals().update({name: getattr(sys.modules[_SHARED_NAME], name) for name in __all__})
