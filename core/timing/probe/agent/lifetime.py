"""Ends the probe's threads, fork handlers and other references, so that the program exits as usual.

At exit, Python flushes a file or calls `__del__` only if the object has become unreachable. A thread that still runs
keeps everything that its frames refer to, and so does a fork handler.
"""

from __future__ import annotations

import os
import sys
from _thread import LockType, allocate_lock, start_new_thread  # Bound now: gevent replaces them.
from _weakref import proxy
from functools import partial
from operator import methodcaller
from types import ModuleType

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable
    from typing import Any

END_WAIT_S = 1.0


def _held_lock() -> LockType:
    lock = allocate_lock()
    lock.acquire()
    return lock


class OwnThreads:
    """The probe's threads in one process."""

    def __init__(self) -> None:
        self._until_end = _held_lock()
        self._running: list[LockType] = []

    def register(self) -> Callable[[], None]:
        """Count one more thread, and return the function that this thread must call last."""
        running = _held_lock()
        self._running.append(running)
        return running.release

    def start(self, function: Callable[[], None]) -> None:
        """Call `function` in a new thread. If it raises, Python prints the error, and `end` returns False."""
        # Only C code runs after `function`, so the thread has no frame left when it reports its end.
        steps = map(methodcaller("__call__"), (function, self.register()))
        start_new_thread(list, (steps,))

    def pause(self, seconds: float) -> None:
        """Sleep for `seconds`, or until `end` is called."""
        if self._until_end.acquire(timeout=seconds):
            self._until_end.release()

    def end(self) -> bool:
        """Interrupt all pauses, wait for the threads, and return whether they have ended. Call this only once."""
        self._until_end.release()
        try:
            return all(running.acquire(timeout=END_WAIT_S) for running in self._running)
        except KeyboardInterrupt:
            return False


def watch_forks(before: Callable[[], None], after_in_child: Callable[[], None]) -> Callable[[], None]:
    """Register fork handlers, and return a function that disables them."""
    handlers: dict[str, Any] = {"before": partial(before), "after_in_child": partial(after_in_child)}
    os.register_at_fork(**handlers)

    def disable() -> None:
        for handler in handlers.values():  # Python cannot remove a fork handler, so each becomes a call of `int`.
            handler.__setstate__((int, (), None, None))

    return disable


def has_child() -> bool:
    """Return whether this process is known to have a child that it has not waited for. No child is reaped."""
    try:
        os.waitid(os.P_ALL, 0, os.WEXITED | os.WNOHANG | os.WNOWAIT)
    except (OSError, AttributeError):  # macOS has `waitid` only from Python 3.13 on.
        return False
    return True


def weaken_imports() -> None:
    """Stop the probe's modules, which a leftover frame may keep alive, from holding libraries that lead to the program.

    Programs patch `json`, and `re` leads through `copyreg` to the classes in the caches of `typing`.
    """
    for name, module in list(sys.modules.items()):
        if str(name).startswith(f"{__package__}."):
            namespace = vars(module)
            for library in ("json", "re"):
                if type(namespace.get(library)) is ModuleType:
                    namespace[library] = proxy(namespace[library])


class _Sweeper:
    def __init__(self, namespaces: list[dict[str, Any]]) -> None:
        self._namespaces = namespaces

    def __del__(self) -> None:
        for namespace in self._namespaces:
            # The newest go first and imports stay, because a finaliser may need what was defined before its object.
            for name in reversed(list(namespace)):
                if not str(name).startswith("__") and type(namespace.get(name)) is not ModuleType:
                    namespace.pop(name, None)


def empty_at_shutdown(namespaces: list[dict[str, Any]]) -> None:
    """Delete these globals when Python unloads its modules, by which time no daemon thread can use them any more."""
    holder = ModuleType("_tradetui_sweeper")
    vars(holder)["sweeper"] = _Sweeper(namespaces)
    sys.modules[holder.__name__] = holder
