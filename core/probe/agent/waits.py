"""Finds out what a thread or an asyncio task is waiting for, and where in its code it is."""

from __future__ import annotations

import os
import sys
from _stat import S_ISREG, S_ISSOCK
from enum import IntEnum

from .stacks import Frame, attribute, awaited_by, awaiting_frames

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator
    from types import CodeType
    from typing import Any

TASKS_MAX = 50
CODES_MAX = 20_000


class Wait(IntEnum):
    """What a thread was waiting for when it was sampled."""

    NOT_SAMPLED = 0
    """The thread read its own counters, so it was running."""
    RUNNING = 1
    IDLE = 2
    """The thread's event loop had nothing to do."""
    LOCK = 3
    """The thread waited for a lock, which may be the interpreter lock."""
    SLEEP = 4
    NETWORK = 5
    DISK = 6
    WORKER = 7
    """The thread waited for the result of another thread."""
    UNKNOWN = 8


_CALL_NUMBERS = {
    # kind: (x86-64, AArch64)
    "descriptor": ((0, 1, 17, 18, 19, 20), (63, 64, 65, 66, 67, 68)),  # read, write and their variants
    "select": ((23, 270), (72,)),
    "poll": ((7, 232, 271, 281, 441), (22, 73, 441)),
    "socket": ((42, 43, 44, 45, 46, 47, 288), (202, 203, 206, 207, 211, 212, 242)),
    "sync": ((26, 74, 75, 162), (81, 82, 83, 227)),
    "lock": ((72, 73, 202), (25, 32, 98)),  # fcntl, flock and futex
    "sleep": ((35, 230), (101, 115)),
}
_COLUMN = {"x86_64": 0, "aarch64": 1}.get(os.uname().machine)
_CALLS = {} if _COLUMN is None else {number: kind for kind, row in _CALL_NUMBERS.items() for number in row[_COLUMN]}
_WAIT_OF_CALL = {"socket": Wait.NETWORK, "sync": Wait.DISK, "lock": Wait.LOCK, "sleep": Wait.SLEEP}
_WAIT_OF_MODULE = {
    **dict.fromkeys(("socket", "ssl", "asyncio.streams", "asyncio.selector_events"), Wait.NETWORK),
    **dict.fromkeys(("asyncio.base_events", "aiohttp", "httpcore", "websockets"), Wait.NETWORK),
    **dict.fromkeys(("threading", "queue", "asyncio.locks", "asyncio.queues"), Wait.LOCK),
}
_EVENT_LOOPS = ("asyncio.events", "asyncio.runners", "uvloop")
_LOOP_FUNCTIONS = ("_run_once", "run_forever", "run_until_complete")


def module_of(frame: Frame) -> str:
    return str(frame.f_globals.get("__name__"))


def callers(stack: list[Frame], outermost_id: int = 0) -> list[Frame]:
    """Return the innermost frames of `stack`, as far as the cycle's function or the event loop's callback.

    The list ends with the frame of `outermost_id` if that comes first. It is empty for an idle event loop.
    """
    frames: list[Frame] = []
    for frame in stack:
        module, name = module_of(frame), frame.f_code.co_name
        if module == "asyncio.base_events" and name in _LOOP_FUNCTIONS:
            return []  # The loop is waiting for events: a callback's stack ends earlier, at `asyncio.events`.
        if module in _EVENT_LOOPS or name == "whole_cycle":
            break
        frames.append(frame)
        if frame.id == outermost_id:
            break
    return frames


class Places:
    """Names the most telling frame of a stack as `MODULE:FUNCTION:LINE`."""

    def __init__(self, describe: Callable[[Frame], tuple[int, str]]) -> None:
        """`describe(frame)` returns a rank and the module's name. The innermost frame of the highest rank is named."""
        self._describe = describe
        self._known: dict[int, tuple[int, str, CodeType]] = {}
        """Rank and `MODULE:FUNCTION` by the id of a code object, which the entry keeps alive."""

    def name(self, frames: Iterable[Frame]) -> str:
        """Return the place of a stack, innermost frame first; empty if every frame has a negative rank."""
        best_rank, place = -1, ""
        for frame in frames:
            code = frame.f_code
            known = self._known.get(id(code))
            if known is None:
                if len(self._known) >= CODES_MAX:
                    self._known.clear()
                rank, module = self._describe(frame)
                known = self._known[id(code)] = rank, f"{module}:{getattr(code, 'co_qualname', code.co_name)}", code
            if known[0] > best_rank:
                best_rank, place = known[0], f"{known[1]}:{frame.f_lineno or code.co_firstlineno}"
        return place


def read_task_file(native_id: int, name: str) -> bytes:
    """Return the start of a thread's file in Linux's /proc, or no bytes if it cannot be read."""
    try:
        file = os.open(f"/proc/self/task/{native_id}/{name}", os.O_RDONLY)
        try:
            return os.read(file, 200)
        finally:
            os.close(file)
    except OSError:
        return b""


def shows_system_calls(native_id: int) -> bool:
    """Return whether `thread_wait` can tell which system call a thread is in."""
    return bool(_CALLS and read_task_file(native_id, "syscall"))


def thread_wait(native_id: int, frames: list[Frame]) -> Wait:
    """Return what a thread is blocked in: from its system call on Linux, and otherwise from its stack."""
    modules = [module_of(frame) for frame in frames[:3]]
    fields = read_task_file(native_id, "syscall").split() if _CALLS else []
    if not fields:
        wait = _WAIT_OF_MODULE.get(modules[0], Wait.UNKNOWN) if modules else Wait.UNKNOWN
    elif fields[0] == b"running":
        return Wait.RUNNING
    else:
        wait = _call_wait(_CALLS.get(int(fields[0]), ""), int(fields[1], 16), modules)
        if wait is Wait.UNKNOWN and read_task_file(native_id, "stat").rpartition(b") ")[2].startswith(b"D"):
            return Wait.DISK  # An uninterruptible sleep, such as a page fault or a change to a directory.
    return wait


def awaits_worker(frames: list[Frame]) -> bool:
    """Return whether a stack, innermost frame first, waits for a future's result or for the end of a thread."""
    if not frames or module_of(frames[0]) != "threading":
        return False
    joins = any(frame.f_code.co_name == "join" for frame in frames[:2])
    return joins or any(module_of(frame) == "concurrent.futures._base" for frame in frames[:3])


def _call_wait(kind: str, first_argument: int, modules: list[str]) -> Wait:
    if kind == "poll":  # These modules poll pipes; the descriptors themselves are not visible.
        is_pipe = any(module.startswith(("subprocess", "multiprocessing")) for module in modules)
        return Wait.UNKNOWN if is_pipe else Wait.NETWORK
    if kind == "select" and not first_argument:  # Before Python 3.11, `time.sleep` selects on no descriptors.
        return Wait.SLEEP
    if kind not in ("descriptor", "select"):
        return _WAIT_OF_CALL.get(kind, Wait.UNKNOWN)
    try:  # The first argument of `select` is the highest descriptor plus one.
        mode = os.fstat(first_argument - (kind == "select")).st_mode
    except (OSError, OverflowError):
        return Wait.UNKNOWN
    return Wait.NETWORK if S_ISSOCK(mode) else Wait.DISK if S_ISREG(mode) else Wait.UNKNOWN


def awaited_tasks(task: Any) -> dict[Any, list[Frame]]:
    """Return `task` and the tasks that it awaits, directly or not, with their stacks, innermost frame first.

    A task's stack continues with that of the task which awaits it. The last entry awaits no other task.
    """
    found: dict[Any, list[Frame]] = {}
    pending: list[tuple[Any, list[Frame]]] = [(task, [])]
    while pending and len(found) < TASKS_MAX:
        task, above = pending.pop()
        frames = awaiting_frames(task.get_coro())
        found[task] = frames[::-1] + above
        pending += [(child, found[task]) for child in _children(task, frames) if child not in found]
    return found


def _children(task: Any, frames: list[Frame]) -> Iterator[Any]:
    waiter = getattr(task, "_fut_waiter", None)
    candidates = [waiter, *getattr(waiter, "_children", ())]
    if waiter is not None and frames and module_of(frames[-1]) in ("asyncio.tasks", "asyncio.taskgroups"):
        # `wait`, `wait_for` and task groups await a future of their own.
        names = attribute(attribute(*awaited_by(task.get_coro()).popitem()), "f_locals") or {}
        candidates += [names.get("fut"), *names.get("fs", ()), *getattr(names.get("self"), "_tasks", ())]
    return (each for each in candidates if isinstance(each, sys.modules["asyncio"].Task) and not each.done())


def task_wait(frames: list[Frame]) -> Wait:
    """Return what a suspended task is waiting for, from its stack, innermost frame first."""
    if frames and module_of(frames[0]) == "asyncio.tasks" and frames[0].f_code.co_name == "sleep":
        return Wait.SLEEP
    modules = [module_of(frame) for frame in frames[:6]]
    # A network library's own locks and queues wait for the network, so its package takes precedence.
    names = [module.partition(".")[0] for module in modules] + modules[:1]
    return next((_WAIT_OF_MODULE[name] for name in names if name in _WAIT_OF_MODULE), Wait.UNKNOWN)
