"""Remembers this monitor's toggle changes, and takes them back one by one."""

from __future__ import annotations

import asyncio
from collections import deque
from collections.abc import Awaitable, Callable
from typing import Final, NamedTuple

from core.model.toggles import Toggles
from core.observe.client.source import CycleSource

CHANGES_KEPT: Final = 100
REPORT_POLLS: Final = 40


class _Change(NamedTuple):
    before: Toggles
    after: Toggles


class UndoStack:
    """A response does not tell whether a key was applied, so a change is undone only while its result is in force."""

    def __init__(self, source: CycleSource, clock_ns: Callable[[], int], reported_s: float) -> None:
        """`reported_s` is the time within which the snapshots of `source` show a change."""
        self._source = source
        self._clock_ns = clock_ns
        self._reported_s = reported_s
        self._changes: deque[_Change] = deque(maxlen=CHANGES_KEPT)
        self._reported_by_ns = 0

    def expected(self) -> Toggles:
        """Return the present toggles, including a change that snapshots may not show yet."""
        if self._changes and self._clock_ns() < self._reported_by_ns:
            return self._changes[-1].after
        return self._source.snapshot().toggles

    def add(self, before: Toggles, after: Toggles) -> None:
        if before != after:
            self._changes.append(_Change(before, after))
            self._reported_by_ns = self._clock_ns() + int(self._reported_s * 1e9)

    def can_undo(self, present: Toggles) -> bool:
        """Return whether a change by this monitor has led to the toggles `present`."""
        return not self._source.read_only and any(change.after == present for change in self._changes)

    async def undo(self, confirm: Callable[[Toggles], Awaitable[bool]]) -> str:
        """Restore the toggles before the last change if `confirm` agrees, and return a message. Raises SessionError."""
        if self._source.read_only:
            return "cannot undo: read-only monitor"
        if not self._changes:
            return "nothing to undo"
        present = await self._wait_for(self.expected())
        self._reported_by_ns = 0
        while self._changes and self._changes[-1].after != present:
            self._changes.pop()
        if not self._changes:
            return "nothing to undo: the present toggles were not set in this monitor"
        wanted = self._changes[-1].before
        if not await confirm(wanted):
            return "undo cancelled: the toggles are unchanged"
        if self._source.snapshot().toggles != present:
            return "undo cancelled: the toggles have changed meanwhile"
        sentence = await self._source.set_toggles(wanted)
        if await self._wait_for(wanted) == wanted:
            self._changes.pop()
        return f"undo: {sentence}"

    async def _wait_for(self, toggles: Toggles) -> Toggles:
        """Wait until a snapshot shows `toggles` or should have done so, and return the toggles that it shows."""
        for _ in range(REPORT_POLLS):
            if self._source.snapshot().toggles == toggles:
                break
            await asyncio.sleep(self._reported_s / REPORT_POLLS)
        return self._source.snapshot().toggles
