"""The marks `cycle`, `span` and `switch` of a program that is being profiled. `core/timing/probe/probe.py` describes
them."""

from __future__ import annotations

import sys
from _thread import get_ident as thread_id
from functools import wraps
from types import CodeType

from .hooking.files import hide_frames
from .hooks import ASYNC_GENERATOR, COROUTINE, GENERATORS
from .lookup import layers_of, refusal_of
from .recording import SPANS_MAX, SWITCHES_MAX, Recorder
from .spans import FAILED, NO_SPAN, OUTSIDE, Call, Role, Span, State, get_call, now_ns, set_call

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable
    from typing import Any

recorder = Recorder()
"""The process's recorder. It is global because the marks take no recorder argument; other modules are passed it."""
imported: set[str] = set()
"""The marks that the program has imported."""


class Mark:
    __slots__ = ("_plain_code", "_span")

    def __init__(self, marked: Span) -> None:
        self._span = marked
        self._plain_code: CodeType | None = None

    def __enter__(self) -> None:
        if not recorder.timing:
            return
        inside, code = get_call(), sys._getframe(1).f_code
        node = inside.top.children.get(self._span)
        if code is self._plain_code and node is not None and inside.thread == thread_id():
            inside.top = node
            inside.starts.append(now_ns())
        elif self._span is not NO_SPAN:
            # Another task may run inside the block, unless it is a `with` statement in a plain function.
            if not code.co_flags & (COROUTINE | GENERATORS) and "enter" not in code.co_name.split("_"):
                self._plain_code = code
            if recorder.enter(self._span) is None:
                self._enter_again()

    def _enter_again(self) -> None:
        previous = get_call()
        call = Call(previous, previous.cycle, recorder.position(previous), self._span, thread_id())
        call.lane = recorder.lanes.current(previous)
        set_call(call)

    def __exit__(self, kind: object, error: object, traceback: object) -> None:
        call = get_call()
        while call is not OUTSIDE:
            node = call.top
            if node.span is self._span and call.starts and call.thread == thread_id():
                end = now_ns()
                call.top = node.parent
                cycle = call.cycle
                if cycle.calls < cycle.room:
                    cycle.calls += 1
                    cycle.intervals += (node.index + call.lane, call.starts.pop(), end)
                else:
                    recorder.add_up(call, node, call.starts.pop(), end)
                if cycle.is_detailed:
                    recorder.read_between_stages(cycle)
                return
            previous = call.previous
            if previous is None:
                return
            if call.span is self._span:
                if call.start:
                    recorder.leave(call, 0 if kind is None else FAILED)
                    if call.cycle.is_detailed:
                        recorder.read_between_stages(call.cycle)
                elif previous.cycle is call.cycle:
                    set_call(previous)
                else:
                    call.cycle.failed = int(kind is not None)
                    recorder.end(call)
                return
            call = previous  # The block was not timed, or a generator has left a block of its own open.

    def __call__(self, function: Callable[..., Any]) -> Callable[..., Any]:
        inner = layers_of(function)
        flags = inner[0].__code__.co_flags if inner else 0
        if self._span is NO_SPAN:
            return function
        if flags & GENERATORS:
            self._span.reason, self._span.state = refusal_of(function, inner), State.REFUSED
            return function

        def marked(*args: Any, **kwargs: Any) -> Any:
            try:
                with self:
                    return function(*args, **kwargs)
            except BaseException:
                hide_frames()
                raise

        async def async_marked(*args: Any, **kwargs: Any) -> Any:
            try:
                with self:
                    return await function(*args, **kwargs)
            except BaseException:
                hide_frames()
                raise

        return wraps(function)(async_marked if flags & COROUTINE else marked)


class _CycleMark(Mark):
    __slots__ = ()

    def __enter__(self) -> None:
        if not recorder.active and not recorder.is_dormant:
            return
        if recorder.in_cycle() or self._span.role is not Role.CYCLE:
            self._enter_again()
        else:
            frame = sys._getframe(1)
            frame_id = id(frame)  # A signal handler must not run between the cycle's start and the block.
            call = recorder.begin(self._span, bool(frame.f_code.co_flags & (COROUTINE | ASYNC_GENERATOR)))
            call.cycle.frame_id = frame_id


class Switch:
    __slots__ = ("_bit", "name")

    def __init__(self, name: str, bit: int) -> None:
        self.name = name
        self._bit = bit

    def __bool__(self) -> bool:
        return bool(recorder.switch_mask() & self._bit)


_NO_MARK = Mark(NO_SPAN)
_stage_marks: dict[str, Mark] = {}
_cycle_marks: dict[str, Mark] = {}


def _new_mark(name: str, role: Role, marks: dict[str, Mark]) -> Mark:
    if not isinstance(name, str):
        raise TypeError(f'expected a name, as in @span("signals") or @cycle(), but got {type(name).__name__}')
    marked = recorder.span(name, role) if recorder.pid else None
    if marked is None:
        if len(marks) < 2 * SPANS_MAX:
            marks[name] = _NO_MARK
        return _NO_MARK
    caller = sys._getframe(2)
    marked.file, marked.line, marked.state = caller.f_code.co_filename, caller.f_lineno, State.TIMED
    mark = marks[name] = (_CycleMark if role is Role.CYCLE else Mark)(marked)
    return mark


def span(name: str) -> Mark:
    return _stage_marks.get(name) or _new_mark(name, Role.MARKED, _stage_marks)


def cycle(name: str = "cycle") -> Mark:
    return _cycle_marks.get(name) or _new_mark(name, Role.CYCLE, _cycle_marks)


def switch(name: str) -> Switch:
    names = recorder.switch_names
    if name not in names and len(names) >= SWITCHES_MAX:
        recorder.notice(f"the switch {name} stays off: there are keys for only {SWITCHES_MAX} switches and tries")
        return Switch(name, 0)
    if name not in names:
        names.append(name)
    return Switch(name, 1 << names.index(name))
