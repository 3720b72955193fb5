"""Reports where the program's long cycles are. The message also shows the collector that the probe still runs."""

from __future__ import annotations

import sys
from _thread import get_ident
from collections import namedtuple

from ..hooks import is_probe_code
from ..installer import Installer
from ..lookup import module_name
from ..recording import Recorder
from ..spans import CURRENT_CALL, OUTSIDE, Cycle, Role, State, now_ns
from ..stacks import Frame, stack_of, thread_ids, variables_of
from ..waits import TASKS_MAX, Wait, awaited_tasks, awaits_worker, callers, module_of, task_wait
from .threads import LOOK_NS, ThreadWaits, is_on_pipe
from .untimed import Work, is_asleep, is_in_while_loop, work_of

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Iterator
    from typing import Any

CYCLES_MAX = 4
THREADS_MAX = 32
PLACES_MAX = 40
PAUSE_LOOK_NS = 4_000_000_000
"""The interval between two looks at a pause. It is long, because some bots pause nearly all the time."""
EARLY_NS = 3_000_000_000
"""For this long after a guessed cycle has begun, the real loop may turn out to be stuck in its first pass."""

_Stack = namedtuple("_Stack", "thread frames task")
"""The frames of a thread, or of a suspended task of that thread, innermost first."""
_Suspect = namedtuple("_Suspect", "work key loop stack")


class Lookout:
    """Keeps no frame or task between two looks, because they would keep the program's objects alive."""

    def __init__(self, recorder: Recorder, installer: Installer) -> None:
        self._recorder = recorder
        self._installer = installer
        self._waits = ThreadWaits()
        self._due_ns = now_ns() + LOOK_NS
        self._begun = 0
        self._begun_ns = 0
        """When `_begun` was first seen."""
        self._suspects: dict[tuple[int, ...], int] = {}
        """Since when each untimed call has been seen."""
        self._calls: dict[str, tuple[int, int]] = {}
        """For the stages seen inside a loop, the cycle and their number of calls then."""
        self._active_ns = 0
        """When a cycle was last seen to begin or run."""
        self._pause_look_ns = 0
        self._pause_row: dict[str, Any] = {}

    def report(self, is_guess: bool) -> dict[str, Any] | None:
        """Return the fields of `core.observe.program.messages.Sightings` if due. If `is_guess`, nobody named the
        cycle."""
        now = now_ns()
        if now < self._due_ns:
            return None
        self._due_ns = now + LOOK_NS
        if self._recorder.begun != self._begun:
            self._begun = self._recorder.begun
            self._begun_ns = now
        try:
            rows = [*self._cycle_rows(now), *self._untimed_rows(now, is_guess)]
            if self._begun_ns == now or any("cycle" in row for row in rows):
                self._active_ns = now
            elif self._begun and not rows:
                rows = list(self._pause_rows(now))
        except Exception:  # The program changed the data being read; the collector tolerates one gap.
            rows = []
        return {"rows": rows, "thread": self._native_id(self._recorder.watched.last_thread)}

    # Timed cycles

    def _cycle_rows(self, now: int) -> Iterator[dict[str, Any]]:
        recorder = self._recorder
        old = [each for each in list(recorder.open) if 0 < each.start < now - LOOK_NS and not each.is_paused]
        for cycle in sorted(old, key=lambda each: each.start)[:CYCLES_MAX]:
            row = self._cycle_row(cycle)
            if cycle.is_open:
                yield {"cycle": cycle.number, "age_ns": now - cycle.start, **row}
        thread = recorder.resting_thread
        if thread and self._begun_ns < now:  # A cycle between two bursts has no record of its start.
            row = self._row(_Stack(thread, callers(stack_of(thread)), None))
            yield {"cycle": self._begun, "age_ns": now - self._begun_ns, **row}

    def _cycle_row(self, cycle: Cycle) -> dict[str, Any]:
        stack = _Stack(cycle.thread, callers(stack_of(cycle.thread), cycle.frame_id), None)
        task = cycle.task
        if task is not None:
            tasks = awaited_tasks(task)
            if sys.modules["asyncio"].current_task(task.get_loop()) not in tasks:
                if self._own(stack.frames):
                    return {**self._row(stack), "is_other_task": True}
                task, frames = tasks.popitem()
                if hidden := _hidden_task(cycle, task, frames):
                    task, inner_frames = awaited_tasks(hidden).popitem()
                    frames = inner_frames + frames
                stack = _Stack(cycle.thread, frames, task)
        workers = [thread for thread, call in list(self._recorder.workers.items()) if call.cycle is cycle]
        if workers and _awaits_thread(stack):
            stack = _Stack(workers[-1], stack_of(workers[-1]) + stack.frames, None)
        elif _awaits_thread(stack) and any(call.span and call.span.role is Role.JOB for call in list(cycle.running)):
            return {**self._row(stack), "wait": Wait.CHILD}
        return self._row(stack)

    # Calls outside timed cycles

    def _untimed_rows(self, now: int, is_guess: bool) -> Iterator[dict[str, Any]]:
        found = [each for stack in self._untimed_stacks(now, is_guess) if (each := self._suspect(stack))]
        is_loop_known = self._begun or any(each.work is Work.PAUSE for each in found)
        suspects = [each for each in found if each.work >= (Work.CALLBACK if is_loop_known else Work.CALL)]
        self._suspects = {each.key: self._suspects.get(each.key, now) for each in suspects}
        if not suspects:
            return
        best = max(suspects, key=lambda each: (each.work, -self._suspects[each.key], len(each.stack.frames)))
        stack = best.stack
        workers = [each.stack for each in found if each.work is Work.CALL and each.stack.thread != stack.thread]
        if len(workers) == 1 and _awaits_thread(stack):
            stack = workers[0]._replace(frames=workers[0].frames + stack.frames)
        since_ns = self._suspects[best.key]
        if since_ns < now:
            is_between = bool(self._begun) and self._begun_ns <= since_ns and not self._recorder.open
            row = self._row(stack)
            yield {"call": since_ns, "age_ns": now - since_ns, "loop": best.loop, "is_between": is_between, **row}

    def _untimed_stacks(self, now: int, is_guess: bool) -> Iterator[_Stack]:
        recorder = self._recorder
        is_early = is_guess and (bool(self._suspects) or now < recorder.clock.first_cycle_ns + EARLY_NS)
        if not self._begun or is_early:
            timed = {cycle.frame_id for cycle in list(recorder.open)}
            for thread in _oldest_threads():
                for stack in _stacks_in(thread):
                    if timed.isdisjoint(frame.id for frame in stack.frames):
                        yield stack
        elif self._begun_ns < now and not recorder.open and not recorder.resting_thread:
            thread = recorder.watched.last_thread
            frames = stack_of(thread)
            if callers(frames) and not is_asleep(frames[0]):
                yield _Stack(thread, frames, None)

    def _suspect(self, stack: _Stack) -> _Suspect | None:
        frames = callers(stack.frames)
        own = self._own(frames)
        if not own or any(each.f_code.co_name == "_find_and_load" for each in frames[: frames.index(own[0])]):
            return None
        work, frame, loop_line = work_of(own, blocks_event_loop=len(frames) < len(stack.frames))
        loop = f"{_function_name(frame)}@{loop_line}" if loop_line else ""
        return _Suspect(work, (stack.thread, frame.id, frame.f_lineno), loop, stack._replace(frames=frames))

    # Pauses between cycles

    def _pause_rows(self, now: int) -> Iterator[dict[str, Any]]:
        age_ns = now - self._active_ns
        if age_ns < PAUSE_LOOK_NS:
            return
        if now - self._pause_look_ns >= PAUSE_LOOK_NS:
            self._pause_row = self._waiting_row()
            self._pause_look_ns = now
        yield {"call": self._active_ns, "age_ns": age_ns, "is_pause": True, **self._pause_row}

    def _waiting_row(self) -> dict[str, Any]:
        """Describe the last cycle's thread or, if that has ended or is an idle worker, the oldest other thread."""
        for thread in (self._recorder.watched.last_thread, *_oldest_threads()):
            if rows := [row for row in map(self._row, _stacks_in(thread)) if row["stack"]]:
                # Among tasks, one that sleeps is more likely a heartbeat than the feed.
                return max(rows, key=lambda row: (row["wait"] is Wait.NETWORK, row["wait"] is not Wait.SLEEP))
        return {"wait": Wait.UNKNOWN, "stack": []}

    # Describing a stack

    def _row(self, stack: _Stack) -> dict[str, Any]:
        if stack.task is None:
            wait = self._waits.of(self._native_id(stack.thread), stack.frames)
        else:
            wait = task_wait(stack.frames, stack.task)
        frames = self._own(stack.frames) or self._from(("library", "framework"), stack.frames)
        if wait is Wait.RUNNING:
            frames = self._without_helpers(frames[:PLACES_MAX])
        places = [f"{_function_name(each)}:{each.f_lineno or each.f_code.co_firstlineno}" for each in frames]
        has_pipe = wait is Wait.UNKNOWN and stack.task is None and is_on_pipe(self._native_id(stack.thread))
        return {"wait": wait, "stack": places[:PLACES_MAX], "is_on_pipe": has_pipe}

    def _without_helpers(self, frames: list[Frame]) -> list[Frame]:
        """Drop the frames below the innermost `while` loop if they keep returning, because then the loop is stuck."""
        depth = next((index for index, each in enumerate(self._own(frames)[:-1]) if is_in_while_loop(each)), 0)
        helper = self._recorder.spans.get(_function_name(frames[depth - 1])) if depth else None
        if helper is None:
            return frames
        cycle, calls = self._calls.get(helper.name, (-1, 0))
        self._calls[helper.name] = self._begun, helper.calls
        is_too_brief_to_time = helper.state is State.REMOVED
        has_returned = cycle == self._begun and helper.calls > calls
        return frames[depth:] if has_returned or is_too_brief_to_time else frames

    def _own(self, frames: list[Frame]) -> list[Frame]:
        return self._from(("own",), frames)

    def _from(self, origins: tuple[str, ...], frames: list[Frame]) -> list[Frame]:
        frames = [each for each in frames if not is_probe_code(each.f_code)]
        return [each for each in frames if self._installer.origin(each.f_code.co_filename, each.f_globals) in origins]

    def _native_id(self, thread: int) -> int:
        known = _known_threads().get(thread) or self._recorder.watch.threads.get(thread)
        return getattr(known, "native_id", None) or 0


def _function_name(frame: Frame) -> str:
    code = frame.f_code
    return f"{module_name(frame.f_globals, code)}:{getattr(code, 'co_qualname', code.co_name)}"


def _known_threads() -> dict[int, Any]:
    return getattr(sys.modules.get("threading"), "_active", {})


def _oldest_threads() -> list[int]:
    threads = dict.fromkeys([*_known_threads(), *thread_ids()])
    return [each for each in threads if each != get_ident()][:THREADS_MAX]


def _awaits_thread(stack: _Stack) -> bool:
    if stack.task is None:
        return awaits_worker(stack.frames)
    return task_wait(stack.frames, stack.task) in (Wait.UNKNOWN, Wait.WORKER)


def _hidden_task(cycle: Cycle, task: Any, frames: list[Frame]) -> Any:
    """Return another task of `cycle` if `task` waits in `shield` or `as_completed`, which hide what they await."""
    functions = [each.f_code.co_name for each in frames[:2]]
    functions += [getattr(callback, "__name__", "") for callback, _ in _wake_up_callbacks(task)]
    if "_wait_for_one" not in functions and "_outer_done_callback" not in functions:
        return None
    for other in sys.modules["asyncio"].all_tasks(task.get_loop()).difference(awaited_tasks(cycle.task)):
        if any(context.get(CURRENT_CALL, OUTSIDE).cycle is cycle for _, context in _wake_up_callbacks(other)):
            return other
    return None


def _wake_up_callbacks(task: Any) -> list[Any]:
    """Return the callbacks of the future that `task` awaits, each with its context."""
    return list(getattr(getattr(task, "_fut_waiter", None), "_callbacks", None) or ())


def _stacks_in(thread: int) -> Iterator[_Stack]:
    """Yield a thread's stack or, if its event loop is idle, the stacks of that loop's tasks."""
    frames = stack_of(thread)
    if callers(frames):
        yield _Stack(thread, frames, None)
        return
    for frame in frames:
        name = frame.f_code.co_name
        if name in ("run", "run_forever") and module_of(frame).startswith("asyncio."):
            variables = variables_of(thread, frame)
            owner = variables.get("self")
            loop = owner if name == "run_forever" else variables.get("loop") or owner._loop
            for task in list(sys.modules["asyncio"].all_tasks(loop))[:TASKS_MAX]:
                innermost, awaiting = awaited_tasks(task).popitem()
                yield _Stack(thread, awaiting, innermost)
            return
