"""Slows a demonstration down while nobody is watching it (`core.session.store.attendance`)."""

from __future__ import annotations

import asyncio
import math
from typing import Final

from core.model.node_status import Duty
from core.model.records import Severity
from core.node.events import EventLog
from core.session.store.attendance import UNATTENDED_INTERVAL_S, UNATTENDED_PACE, Attendance

CHECK_INTERVAL_S: Final = 0.25
CAPTION: Final = f"slowed to {UNATTENDED_PACE} without a monitor"
ACTIVITY: Final = f"{Duty.LEADING}, {CAPTION}"


class Slowdown:
    """Decides when the leader pauses between the cycles of an unattended demonstration."""

    def __init__(self, attendance: Attendance, events: EventLog) -> None:
        self._attendance = attendance
        self._events = events
        self._was_unattended = False
        self._next_check_s = -math.inf
        self._paused_until_s: float | None = None
        """The event loop's time at which the next slowed cycle starts; None at full speed."""

    @property
    def captions(self) -> tuple[str, ...]:
        # Followers check too, because monitors take the captions from any node while there is no leader.
        return (CAPTION,) if self._is_unattended() else ()

    def _is_unattended(self) -> bool:
        now_s = asyncio.get_running_loop().time()
        if now_s >= self._next_check_s:
            self._next_check_s = now_s + CHECK_INTERVAL_S
            self._was_unattended = self._attendance.is_unattended()
        return self._was_unattended

    @property
    def is_active(self) -> bool:
        """Whether a pause follows the current cycle."""
        return self._paused_until_s is not None

    def must_pause(self) -> bool:
        if self._paused_until_s is None:
            return False
        return asyncio.get_running_loop().time() < self._paused_until_s and self._is_unattended()

    def plan_next_pause(self) -> None:
        """Decide before a cycle whether a pause follows it, because that cycle must then confirm its own orders."""
        was_slowed = self.is_active
        if self._is_unattended():
            self._paused_until_s = asyncio.get_running_loop().time() + UNATTENDED_INTERVAL_S
            if not was_slowed:
                self._events.add(Severity.INFO, f"the demonstration is {CAPTION}")
        elif was_slowed:
            self._paused_until_s = None
            self._events.add(Severity.INFO, "the demonstration runs at full speed again")
