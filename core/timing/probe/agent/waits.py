"""Finds out what a thread or an asyncio task is waiting for, and where in its code it is."""

from __future__ import annotations

import os
import sys
from _stat import S_ISFIFO, S_ISREG, S_ISSOCK
from enum import IntEnum
from itertools import takewhile

from .stacks import Frame, attribute, awaited_by, awaiting_frames
from .system.descriptors import read_file

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator
    from types import CodeType
    from typing import Any

TASKS_MAX = 50
CODES_MAX = 20_000
INSPECTED_MAX = 8
"""Number of descriptors or child processes that one sample inspects."""
_POLL_ENTRY_BYTES = 8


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
    CHILD = 9
    """The thread waited for a child process to end, or on a pipe to that process."""


_CALL_NUMBERS = {
    # kind: (x86-64, AArch64)
    "descriptor": ((0, 1, 17, 18, 19, 20), (63, 64, 65, 66, 67, 68)),  # read, write and their variants
    "select": ((23, 270), (72,)),
    "poll": ((7, 271), (73,)),
    "epoll": ((232, 281, 441), (22, 441)),
    "child": ((61, 247), (95, 260)),  # wait4 and waitid
    "socket": ((42, 43, 44, 45, 46, 47, 288), (202, 203, 206, 207, 211, 212, 242)),
    "sync": ((26, 74, 75, 162), (81, 82, 83, 227)),
    "lock": ((72, 73, 202), (25, 32, 98)),  # fcntl, flock and futex
    "sleep": ((35, 230), (101, 115)),
}
_COLUMN = {"x86_64": 0, "aarch64": 1}.get(os.uname().machine)
_CALLS = {} if _COLUMN is None else {number: kind for kind, row in _CALL_NUMBERS.items() for number in row[_COLUMN]}
_WAIT_OF_CALL = {
    "socket": Wait.NETWORK,
    "sync": Wait.DISK,
    "lock": Wait.LOCK,
    "sleep": Wait.SLEEP,
    "child": Wait.CHILD,
}
_WAIT_OF_MODULE = {
    **dict.fromkeys(("socket", "ssl", "asyncio.selector_events"), Wait.NETWORK),
    **dict.fromkeys(("threading", "queue", "asyncio.locks", "asyncio.queues"), Wait.LOCK),
}
_CHILD_MODULES = frozenset(
    ("subprocess", "asyncio.subprocess", "multiprocessing.popen_fork", "multiprocessing.popen_forkserver")
)
_NETWORK_PACKAGES = ("aiohttp", "httpcore", "websockets")
_ASYNC_PACKAGES = ("asyncio", "anyio", "aiohappyeyeballs", "contextlib", *_NETWORK_PACKAGES)
_CONNECTING = ("getaddrinfo", "getnameinfo", "open_connection", "_create_connection_transport", "start_tls")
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


def read_task_file(native_id: int, name: str, size: int = 200, offset: int = 0) -> bytes:
    """Return a part of a thread's file in Linux's /proc, or no bytes if it cannot be read."""
    try:
        return read_file(f"/proc/self/task/{native_id}/{name}", size, offset)
    except (TimeoutError, InterruptedError):  # These come from a signal handler of the program.
        raise
    except (OSError, OverflowError):
        return b""


def shows_system_calls(native_id: int) -> bool:
    """Return whether `thread_wait` can tell which system call a thread is in."""
    return bool(_CALLS and read_task_file(native_id, "syscall"))


def thread_wait(native_id: int, frames: list[Frame]) -> Wait:
    """Return what a thread is blocked in: from its system call on Linux, and otherwise from its stack."""
    modules = [module_of(frame) for frame in frames[:4]]
    fields = read_task_file(native_id, "syscall").split() if _CALLS else []
    if fields and fields[0] == b"running":
        return Wait.RUNNING
    kind = _CALLS.get(int(fields[0]), "") if fields else ""
    if kind != "lock" and (process_wait := _process_wait(modules)) is not None:
        return process_wait
    stack_wait = _WAIT_OF_MODULE.get(modules[0], Wait.UNKNOWN) if modules else Wait.UNKNOWN
    if not fields or (kind == "poll" and stack_wait is Wait.NETWORK):
        return stack_wait
    wait = _call_wait(native_id, kind, [int(field, 16) for field in fields[1:3]])
    if wait is Wait.UNKNOWN and read_task_file(native_id, "stat").rpartition(b") ")[2].startswith(b"D"):
        return Wait.DISK  # An uninterruptible sleep, such as a page fault or a change to a directory.
    return wait


def _process_wait(modules: list[str]) -> Wait | None:
    """Return the wait of a stack that is blocked on another process, or None for any other stack.

    The system call would mislead here: `Popen.wait` sleeps if it has a timeout, and a `Pipe` is a pair of sockets.
    """
    innermost = next((module for module in modules if module != "selectors"), "")
    if innermost == "multiprocessing.connection":
        has_children = getattr(sys.modules.get("multiprocessing.process"), "_children", None)
        return Wait.CHILD if has_children else Wait.UNKNOWN
    return Wait.CHILD if innermost in _CHILD_MODULES else None


def awaits_worker(frames: list[Frame]) -> bool:
    """Return whether a stack, innermost frame first, waits for a future's result or for the end of a thread."""
    if not frames or module_of(frames[0]) != "threading":
        return False
    joins = any(frame.f_code.co_name == "join" for frame in frames[:2])
    return joins or any(module_of(frame) == "concurrent.futures._base" for frame in frames[:3])


def _call_wait(native_id: int, kind: str, arguments: list[int]) -> Wait:
    """Return what a system call waits for, given its first two arguments."""
    first, second = arguments
    if (kind == "select" and not first) or (kind == "poll" and not second):
        return Wait.SLEEP  # The call has no descriptors. `time.sleep` works like that before Python 3.11.
    if kind == "descriptor":
        descriptors = [first]
    elif kind == "select":
        descriptors = [first - 1]  # The argument is the highest descriptor plus one.
    elif kind == "poll":
        # The call may have returned and freed its array. Unlike a pointer, the file is then still safe to read.
        entries = read_task_file(native_id, "mem", size=_POLL_ENTRY_BYTES * min(second, INSPECTED_MAX), offset=first)
        descriptors = list(memoryview(entries).cast("i")[::2])
    elif kind == "epoll":
        lines = read_task_file(native_id, f"fdinfo/{first}", size=100 * INSPECTED_MAX).split(b"\n")[:-1]
        watched = [int(line.split()[1]) for line in lines if line.startswith(b"tfd:")]
        # An event loop always watches a Unix socket of its own, through which other threads wake it.
        descriptors = [each for each in watched if not _is_unix_socket(each)]
    else:
        return _WAIT_OF_CALL.get(kind, Wait.UNKNOWN)
    waits = {_descriptor_wait(native_id, each) for each in descriptors} - {Wait.UNKNOWN}
    return waits.pop() if len(waits) == 1 else Wait.UNKNOWN


def _is_unix_socket(descriptor: int) -> bool:
    try:
        return sys.platform == "linux" and os.getxattr(descriptor, "system.sockprotoname").startswith(b"UNIX")
    except OSError:
        return False


def _descriptor_wait(native_id: int, descriptor: int) -> Wait:
    try:
        status = os.fstat(descriptor)
        if S_ISSOCK(status.st_mode):
            return Wait.NETWORK
        target = os.readlink(f"/proc/self/fd/{descriptor}")
    except (OSError, OverflowError):
        return Wait.UNKNOWN
    if S_ISFIFO(status.st_mode):
        is_inherited = descriptor <= 2  # Children share the program's standard streams.
        return Wait.CHILD if not is_inherited and target in _streams_of_children(native_id) else Wait.UNKNOWN
    if target == "anon_inode:[pidfd]":
        return Wait.CHILD
    return Wait.DISK if S_ISREG(status.st_mode) and target.startswith("/") else Wait.UNKNOWN


def _streams_of_children(native_id: int) -> Iterator[str]:
    """Yield the standard streams, such as `pipe:[4711]`, of the latest children of a thread and of the main thread."""
    for thread in {native_id, os.getpid()}:
        for child in read_task_file(thread, "children", size=4_096).split()[-INSPECTED_MAX:]:
            for stream in range(3):
                try:
                    yield os.readlink(f"/proc/{int(child)}/fd/{stream}")
                except OSError:  # noqa: PERF203
                    continue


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


def task_wait(frames: list[Frame], task: Any) -> Wait:
    """Return what a suspended task is waiting for. `frames` is its stack, innermost frame first."""
    # A library further out, such as a web server that called the user's handler, says nothing about the wait.
    modules = list(takewhile(lambda module: module.partition(".")[0] in _ASYNC_PACKAGES, map(module_of, frames)))
    if not modules:
        return Wait.UNKNOWN
    function = frames[0].f_code.co_name
    if modules[0] == "asyncio.tasks" and function == "sleep":
        return Wait.SLEEP
    if not _CHILD_MODULES.isdisjoint(modules):
        return Wait.CHILD
    # A network library's own locks and queues wait for its sockets.
    if function in _CONNECTING or any(module.startswith(_NETWORK_PACKAGES) for module in modules):
        return Wait.NETWORK
    if modules[0] == "asyncio.streams":
        return _stream_wait(task)
    return _WAIT_OF_MODULE.get(modules[0], Wait.UNKNOWN)


def _stream_wait(task: Any) -> Wait:
    """Return what is at the other end of the asyncio stream that `task` reads or drains."""
    names = attribute(attribute(*awaited_by(task.get_coro()).popitem()), "f_locals") or {}
    transport = getattr(names.get("self"), "_transport", None)
    owners = (transport, getattr(transport, "_protocol", None))
    if any("Subprocess" in type(owner).__name__ for owner in owners):
        return Wait.CHILD
    is_socket = any(word in type(transport).__name__ for word in ("Socket", "SSL", "TCP"))
    return Wait.NETWORK if is_socket else Wait.UNKNOWN
