"""Loads the probe into a child process only once that process may be the bot.

Loading takes several times as long as Python's own start, and most children are brief helpers. So this module imports
only what Python has loaded already. A child may be the bot once it imports the marks or a package that has a cycle or,
if no flag names the cycle, once it has forked or lived for `CHILD_WAIT_S`.
"""

from __future__ import annotations

import atexit
import os
import sys
from _thread import RLock, allocate_lock, get_ident, start_new_thread

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable
    from typing import Any

CHILD_VARIABLE = "TRADETUI_PROBE_CHILD"
"""Tells the probe in a child process to stay dormant. The probe removes it."""
CHILD_WAIT_S = 0.3
HELPERS = {"multiprocessing.pool", "concurrent.futures.process", "subprocess"}
"""A child is not the bot if its stack has one of these modules."""
_INTRUSIVE = {"coverage", "eventlet", "freezegun", "gevent", "time_machine"}
"""The probe must be loaded before these packages, which replace its threads and clocks or would record its files."""
_LOADER = sys.modules["_frozen_importlib_external"].SourceFileLoader


def block_signals() -> None:
    """Keep signals from the calling thread, because they must wake the program's threads."""
    signal = __import__("_signal")
    signal.pthread_sigmask(signal.SIG_BLOCK, signal.valid_signals())


def is_helper(main_thread: int) -> bool | None:
    """Return whether this child process only serves others; None if that does not show yet."""
    from ..stacks import stack_of

    stack = [(each.f_globals.get("__name__"), each.f_code.co_name) for each in stack_of(main_thread)]
    modules = {module for module, _ in stack}
    is_server = ("multiprocessing.forkserver", "main") in stack and ("multiprocessing.spawn", "_main") not in stack
    if is_server or HELPERS & modules:
        return True
    # A spawned process shows only after its imports whether it is a pool's worker.
    is_importing = "multiprocessing.spawn" in modules and "multiprocessing.process" not in modules
    return None if is_importing else False


def needs_probe_at_once(cycle_modules: list[str]) -> bool:
    """Return whether the script has a cycle, or the probe could not be loaded safely later."""
    script = os.path.abspath(sys.argv[0])
    paths = tuple(f"{os.sep}{module.replace('.', os.sep)}.py" for module in cycle_modules)
    if "__main__" in cycle_modules or script.endswith(paths) or not _INTRUSIVE.isdisjoint(sys.modules):
        return True
    try:  # Python is about to put this folder first on the path, where it may hide modules that the probe imports.
        neighbours = {name.removesuffix(".py") for name in os.listdir(os.path.dirname(script))}
    except OSError:
        return False
    return not neighbours.isdisjoint(getattr(sys, "stdlib_module_names", ("resource",)))


class DeferredProbe:
    """Waits for a reason to load the probe. It sees imports as the descriptor of `SourceFileLoader.get_code`."""

    def __init__(self, cycle_modules: list[str], start_probe: Callable[[bool, str], Any]) -> None:
        """`start_probe(is_child, main_module)` imports and starts the probe, and returns it."""
        self._start_probe = start_probe
        self._packages = {module.partition(".")[0] for module in cycle_modules} | _INTRUSIVE
        self._get_code = _LOADER.get_code
        self._probe: Any = None
        self._is_waiting = True
        self._loading = RLock()
        self._until_cancelled = allocate_lock()
        self._until_cancelled.acquire()
        self._timer_running = allocate_lock()

    def install(self, has_timer: bool) -> None:
        _LOADER.get_code = self
        if has_timer:
            os.register_at_fork(before=self._before_fork, after_in_child=self._after_fork)
            atexit.register(self._at_exit)
            self._timer_running.acquire()
            try:
                start_new_thread(self._load_later, (get_ident(),))
            except RuntimeError:  # The system allows no further thread, so the probe could not run either.
                self._timer_running.release()

    def __get__(self, loader: Any, owner: type | None = None) -> Any:
        parts = str(getattr(loader, "name", "")).split(".")
        may_be_script = sys.argv[:1] == ["-m"] and not self._packages.isdisjoint(parts)
        get_code = self._get_code
        if parts[0] in self._packages or may_be_script:
            self.load()
            get_code = _LOADER.get_code
        return get_code.__get__(loader, owner)

    def load(self) -> None:
        """Start a dormant probe, or wait until another thread has done so."""
        with self._loading:
            if not self._stop_waiting():
                return
            try:
                # The first argument stays "-m" until the main module begins.
                self._probe = self._start_probe(True, "__main__" if sys.argv[:1] == ["-m"] else "")
            except Exception:  # The child must run on, even if the collector has ended and removed the probe's folder.
                pass
            finally:
                if vars(_LOADER).get("get_code") is self:
                    _LOADER.get_code = self._get_code

    def _stop_waiting(self) -> bool:
        """Cancel the timer, and return whether this is the first call."""
        with self._loading:
            was_waiting = self._is_waiting
            self._is_waiting = False
            if was_waiting:
                self._until_cancelled.release()
            return was_waiting

    def _load_later(self, main_thread: int) -> None:
        try:
            block_signals()
            verdict = None
            while verdict is None and not self._until_cancelled.acquire(timeout=CHILD_WAIT_S):
                verdict = is_helper(main_thread)
            if verdict is False:
                self.load()
                if self._probe is not None:
                    self._probe.recorder.guarded(self._probe.wake_if_dormant)
        except Exception:  # As in `load`.
            pass
        finally:
            self._timer_running.release()

    def _before_fork(self) -> None:
        """Let the probe follow the fork. A forked child must not inherit the timer's unfinished imports."""
        self.load()
        with self._timer_running:
            probe = self._probe
        if probe is not None:
            probe.before_fork()

    def _after_fork(self) -> None:
        """Replace the locks, which a thread that the child does not have may hold."""
        self._loading = RLock()
        self._timer_running = allocate_lock()

    def _at_exit(self) -> None:
        self._stop_waiting()
        with self._timer_running:
            # Python does not call an exit handler that was registered after the exit had begun.
            if self._probe is not None and self._probe.recorder.pid:
                self._probe.at_exit()
            self._probe = None
