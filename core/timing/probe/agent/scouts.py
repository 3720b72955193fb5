"""Makes the user's functions take the samples that are due when they begin and end; `points` explains why."""

from __future__ import annotations

from time import thread_time_ns
from types import FunctionType

from .hooking.atomic import CALL, Entered, atomic
from .hooks import GENERATORS, Tap
from .installer import Installer
from .lookup import layers_of, members_of, timed_layer
from .points import Points
from .recording import Recorder
from .spans import State, now_ns

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any

SCOUTS_MAX = 1_000
SEARCH_NS = (50_000_000, 5_000_000_000)
"""First and longest pause between two searches for new functions."""
COST_SHARE = 0.02
"""The share of the time that searching and compiling may take. The share of up to `SAVED_NS` can be saved up."""
SAVED_NS = 1_000_000_000
CALLS_COUNTED = 256
CALLS_MIN_NS = 50_000_000
"""A function stops taking samples if `CALLS_COUNTED` calls take less than this, because it would become slower."""
_PLAIN_KINDS = (FunctionType, staticmethod, classmethod, property)
"""Other objects are not searched, because looking into a lazy proxy could run the program's code."""


class _Scout(Entered):
    """The block in a function that is not timed."""

    def __init__(self, function: FunctionType, points: Points) -> None:
        self._points = points
        self.calls = self._counted_from_ns = 0
        self.tap = Tap(function)
        self.has_block = self.tap.prepare_block(has_lines=False)
        self._is_retired = not self.has_block
        if self.has_block:
            self.tap.use_block(self)

    def enter(self, depth: int = 2) -> _Scout:
        now = now_ns()
        if now >= self._points.due_ns:
            self._points.take(depth)
        self.calls += 1
        if self.calls % CALLS_COUNTED == 1:
            if now - self._counted_from_ns < CALLS_MIN_NS:
                self.exchange(False)
                self._is_retired = True
            self._counted_from_ns = now
        return self

    @atomic
    def finish(self, has_failed: bool) -> None:
        if CALL[now_ns] >= self._points.due_ns:
            self._points.take(2)

    def exchange(self, wanted: bool) -> None:
        if not wanted or (not self._is_retired and self.tap.is_free):
            self.tap.exchange(wanted)


class Scouts:
    def __init__(self, recorder: Recorder, installer: Installer) -> None:
        self._recorder = recorder
        self._installer = installer
        self.is_own = installer.is_own
        self._scouts: dict[FunctionType, _Scout] = {}
        self._waiting: list[FunctionType] = []
        self._search_at_ns = self._free_at_ns = 0
        self._pause_ns = SEARCH_NS[0]

    def search_soon(self) -> None:
        self._search_at_ns = 0

    def advance(self) -> None:
        """Do as much of the search and the compiling as `COST_SHARE` allows at the moment."""
        self._free_at_ns = max(self._free_at_ns, now_ns() - SAVED_NS)
        while (start := now_ns()) > self._free_at_ns and len(self._scouts) < SCOUTS_MAX:
            cpu_start_ns = thread_time_ns()
            if self._waiting:
                self._add(self._waiting.pop())
            elif start > self._search_at_ns:
                self._search_at_ns, self._pause_ns = start + self._pause_ns, min(2 * self._pause_ns, SEARCH_NS[1])
                self._search()
            else:
                return
            self._free_at_ns += int((thread_time_ns() - cpu_start_ns) / COST_SHARE)

    def _add(self, function: FunctionType) -> None:
        if function not in self._scouts:
            self._scouts[function] = scout = _Scout(function, self._recorder.points)
            self._install(scout)

    def calls_of(self, target: Any, may_add: bool) -> int | None:
        """Return a lower bound of a function's calls; None if they are not counted. `may_add` starts the count."""
        function = timed_layer(layers_of(target))
        if may_add and self._installer.may_rewrite and len(self._scouts) < 2 * SCOUTS_MAX:
            self._add(function)
        scout, hook = self._scouts.get(function), self._recorder.hooks.get(function)
        if hook is None:
            return scout.calls if scout and scout.has_block else None
        return hook.span.calls + (scout.calls if scout else 0)

    def _search(self) -> None:
        found = []
        for namespace in self._installer.own_namespaces():
            members = (member for _, member in members_of(namespace) if type(member) in _PLAIN_KINDS)
            layers = (layer for member in members for layer in layers_of(member))
            found += [each for each in layers if each.__globals__ is namespace and each not in self._scouts]
        self._waiting = [each for each in dict.fromkeys(found) if not each.__code__.co_flags & GENERATORS][::-1]
        for scout in self._scouts.values():  # A function loses its scout while it is timed.
            self._install(scout)

    def _install(self, scout: _Scout) -> None:
        hook = self._recorder.hooks.get(scout.tap.function)
        if hook is None or hook.span.state is not State.TIMED:
            scout.exchange(True)

    def remove(self) -> None:
        for scout in list(self._scouts.values()):
            scout.exchange(False)

    def release(self) -> None:
        """Drop all references to the program's functions, for the reason given in `Tap.release`."""
        for scout in list(self._scouts.values()):
            scout.tap.release()
        self._scouts = {}
        self._waiting = []
