"""Times a candidate as the cycle, in a program that is already running it. It adds no frame above the user's code."""

from __future__ import annotations

import sys
import time
from functools import partial
from operator import getitem

from .candidates import Candidate, Loop
from .hooking.atomic import Entered
from .hooking.files import hide_frames
from .hooks import ASYNC_GENERATOR, COROUTINE, Hook, original_of
from .installer import Installer
from .recording import Recorder
from .spans import Call, Role, Span, State, get_call
from .stacks import Frame, awaiting_frames, stack_of
from .wrappers import CycleBlock, Exit, StageBlock, untimed_exit, wrapper_for

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable
    from types import FrameType
    from typing import Any


class _Passes:
    """Begins and ends the cycles of a loop, in each thread or task that runs it."""

    def __init__(self, loop: Loop, span: Span, recorder: Recorder) -> None:
        # Exchanged code refers to this object, so it must not keep `loop`, which holds the program's globals.
        self.source = loop.source
        self._code = loop.code
        self._stand_in = loop.stand_in
        self._span = span
        self._recorder = recorder
        self.beat_lines = loop.beat[0].lines if loop.beat else range(0)
        self.resuming_lines = loop.source.pause_lines
        """The pauses after which a pass begins. A closing pause is not one of them if an opening one follows it."""

    def line_of(self, frame: Frame | FrameType | None) -> int:
        """Return the line of `frame` if it runs the loop's code and the loop is the cycle; otherwise 0."""
        if frame is None or original_of(frame.f_code) is not self._code or self._span.role is not Role.CYCLE:
            return 0
        return frame.f_lineno if self._recorder.active else 0

    def _open(self, frame_id: int) -> Call | None:
        call = get_call()
        while call.previous is not None and call.span is not self._span:
            call = call.previous
        is_ours = call.span is self._span and (call.cycle.frame_id == frame_id or not call.cycle.is_open)
        return call if is_ours and call.previous is not None else None

    def end(self, frame_id: int) -> None:
        if call := self._open(frame_id):
            self._recorder.end(call)

    def begin(self, frame_id: int) -> None:
        recorder = self._recorder
        if self._span.role is Role.CYCLE and recorder.active and not recorder.in_cycle():
            for left in [each for each in list(recorder.open) if each.frame_id == frame_id]:
                recorder.drop(left)
            cycle = recorder.begin(self._span, bool(self._code.co_flags & COROUTINE)).cycle
            cycle.stand_in, cycle.frame_id = self._stand_in, frame_id

    def beat(self, frame_id: int) -> None:
        """Begin the next pass, unless a pause has already done so."""
        call = self._open(frame_id)
        if call is None or call.cycle.has_beat or not call.cycle.is_open:
            self.end(frame_id)
            self.begin(frame_id)
        if call := self._open(frame_id):
            call.cycle.has_beat = True

    def drop_left(self) -> None:
        """Discard the unfinished cycle after the program exits its loop.

        Nothing marks the end of the loop's last pass, so the duration of that cycle is unknown.
        """
        for cycle in list(self._recorder.open):
            if cycle.span is not self._span or not cycle.frame_id or "gevent" in sys.modules:
                continue
            frames, task = stack_of(cycle.thread), cycle.task
            frames += awaiting_frames(task.get_coro()) if task else []
            lines = (self.line_of(frame) for frame in frames if frame.id == cycle.frame_id)
            # A task that resumes during the search can be missed, so one search is not enough.
            was_missed, cycle.is_missed = cycle.is_missed, not any(line in self.source.lines for line in lines)
            if was_missed and cycle.is_missed:
                self._recorder.drop(cycle)


class _LoopBlock(StageBlock):
    """The block of a function that the loop calls as its beat or as a pause."""

    def __init__(self, passes: _Passes, is_beat: bool, is_own: bool, hook: Hook, recorder: Recorder) -> None:
        super().__init__(hook, recorder)
        self._passes, self._is_beat, self._is_own = passes, is_beat, is_own

    def enter(self, depth: int = 2) -> Entered:
        passes = self._passes
        recorder = self._recorder
        caller = sys._getframe(depth - 1).f_back
        while caller and caller.f_code.co_flags & ASYNC_GENERATOR:
            caller = caller.f_back
        line = passes.line_of(caller)
        if line in passes.source.pause_lines:
            passes.end(id(caller))
            return _PauseExit((passes, id(caller))) if line in passes.resuming_lines else untimed_exit(recorder)
        if self._is_beat and line in passes.beat_lines:
            passes.beat(id(caller))
        # A library's function would absorb the time of the other stages that call it.
        if recorder.timing and self._span.state is State.TIMED and (line or self._is_own):
            return super().enter(depth + 1)
        return untimed_exit(recorder)


class _PauseExit(Exit):
    __slots__ = ()

    def finish(self, has_failed: bool) -> None:
        if not has_failed:
            self[0].begin(self[1])


class _Sleep:
    """Stands in for `time.sleep`, which has no code to exchange, at the pauses of a loop."""

    def __init__(self, passes: _Passes, sleep: Any, namespace: dict[str, Any]) -> None:
        self._passes, self.__wrapped__ = passes, sleep
        self._namespace = namespace

    def _is_pause(self, frame: FrameType | None) -> bool:
        return self._passes.line_of(frame) in self._passes.source.pause_lines

    def __call__(self, *args: Any, **kwargs: Any) -> None:
        frame_id = id(sys._getframe().f_back)
        try:
            if self._is_pause(sys._getframe().f_back):
                self._passes.end(frame_id)
            self.__wrapped__(*args, **kwargs)
        except BaseException:
            hide_frames()
            raise
        if self._passes.line_of(sys._getframe().f_back) in self._passes.resuming_lines:
            self._passes.begin(frame_id)

    def __reduce__(self) -> tuple[Any, ...]:
        return getitem, ((self.__wrapped__,), 0)

    def _of_module(self, name: str) -> Any:
        """Serve as the `__getattr__` of `time`, so that everybody but the loop still gets the real function."""
        if name == "sleep":
            return self if self._is_pause(sys._getframe().f_back) else self.__wrapped__
        if name == "__all__":
            return ["sleep", *(each for each in vars(time) if not each.startswith("_"))]
        raise AttributeError(f"module 'time' has no attribute {name!r}")

    def install(self, path: tuple[str, ...]) -> None:
        if len(path) == 1:
            self._namespace[path[0]] = self
        elif vars(time).setdefault("__getattr__", self._of_module) == self._of_module:
            vars(time).pop("sleep", None)

    def remove(self) -> None:
        namespace = self._namespace
        namespace.update({name: self.__wrapped__ for name, value in list(namespace.items()) if value is self})
        if vars(time).get("__getattr__") == self._of_module:
            vars(time).setdefault("sleep", self.__wrapped__)
            del vars(time)["__getattr__"]


class ChosenCycle:
    def __init__(self, recorder: Recorder, installer: Installer) -> None:
        self._recorder, self._installer = recorder, installer
        self.span: Span | None = None
        self.passes: _Passes | None = None
        self._undo: list[Callable[[], object]] = []

    def choose(self, candidate: Candidate | None, is_only: bool = False) -> None:
        """Make `candidate` the cycle instead of the previous choice and, if `is_only`, of a recipe's cycles."""
        recorder, previous, undo = self._recorder, self.span, self._undo
        self.span, self.passes, self._undo = None, None, []
        for span in list(recorder.spans.values()):
            if span is previous or (is_only and span.role is Role.CYCLE):
                span.role = Role.NAMED
                for cycle in [each for each in list(recorder.open) if each.span is span]:
                    recorder.drop(cycle)
        for each in reversed(undo):
            each()
        recorder.set_timing(candidate is not None)
        if isinstance(candidate, Loop):
            self._promote(self._intercept(candidate))
        elif candidate is not None and (hook := self._pin(candidate.target, CycleBlock)):
            self._promote(hook.span)
            if hook.has_stub:
                hook.use_stub(wrapper_for(hook, recorder))
                hook.exchange(True)

    def _promote(self, span: Span | None) -> None:
        self.span = span
        if span is not None:
            self._undo.append(partial(setattr, span, "role", span.role))
            self._installer.note_framework(span)
            span.has_cycled, span.is_chosen, span.state, span.role = False, True, State.TIMED, Role.CYCLE

    def _pin(self, target: Any, block: Callable[[Hook, Recorder], StageBlock]) -> Hook | None:
        hook = self._installer.pin(target, block)
        if hook is not None:
            self._undo.append(partial(self._installer.unpin, hook.span))
        return hook

    def _intercept(self, loop: Loop) -> Span | None:
        installer, span = self._installer, self._recorder.span(loop.name, Role.NAMED)
        if span is None:
            return None
        span.file, span.line, installer.names_by_code[id(loop.stand_in)] = loop.file, loop.line, loop.name
        passes = self.passes = _Passes(loop, span, self._recorder)
        sleep = _Sleep(passes, time.sleep, loop.namespace)
        self._undo.append(sleep.remove)
        sleeps = [site for site in loop.source.pauses if loop.called_at(site) is time.sleep]
        if opening := [site for site in loop.source.opening_pauses if site in sleeps or loop.function_at(site)]:
            passes.resuming_lines = {line for site in opening for line in site.lines}
        for site in loop.source.pauses:
            if target := loop.function_at(site):
                if paused := self._pin(target, partial(_LoopBlock, passes, False, False)):
                    self._recorder.untime(paused.span, "it is the loop's pause")
            elif site in sleeps:
                sleep.install(site.path)
        if loop.beat:
            self._pin(loop.beat[1], partial(_LoopBlock, passes, True, installer.is_own(loop.beat[1])))
        for target in filter(None, map(loop.function_at, loop.source.calls)):
            if installer.is_own(target) and installer.finds_stages:
                installer.time(target, Role.FOUND)
        return span
