"""Slows a demonstration down while nobody is watching it (`core.runtime.session.attendance`)."""

from __future__ import annotations

import asyncio
import math
from typing import Any, Final

from core.model.node_status import Duty
from core.model.records import Severity
from core.node.leader import Leader
from core.runtime.session.attendance import UNATTENDED_INTERVAL_S, UNATTENDED_PACE, Attendance

CHECK_INTERVAL_S: Final = 0.25
CAPTION: Final = f"slowed to {UNATTENDED_PACE} without a monitor"


class SlowingLeader(Leader):
    """A leader that pauses between the cycles of an unattended demonstration.

    It is a subclass because `Leader` is released, and so takes no further parameters.
    """

    def __init__(self, attendance: Attendance, **leader_arguments: Any) -> None:
        super().__init__(**leader_arguments)
        self._attendance = attendance
        self._was_unattended = False
        self._next_check_s = -math.inf
        self._paused_until_s: float | None = None
        """The event loop's time at which the next slowed cycle starts; None at full speed."""

    @property
    def captions(self) -> tuple[str, ...]:
        # Followers check too, because monitors take the captions from whichever node has the newest state.
        return (CAPTION,) if self._is_unattended() else ()

    def _is_unattended(self) -> bool:
        now_s = asyncio.get_running_loop().time()
        if now_s >= self._next_check_s:
            self._next_check_s = now_s + CHECK_INTERVAL_S
            self._was_unattended = self._attendance.is_unattended()
        return self._was_unattended

    def _goes_straight_on(self) -> bool:
        return self._paused_until_s is None and super()._goes_straight_on()

    async def _between_cycles(self) -> None:
        await super()._between_cycles()
        while self._must_pause():
            self.activity = f"{Duty.LEADING}, {CAPTION}"
            self._cycle.forget_last()
            await asyncio.sleep(CHECK_INTERVAL_S)
            await super()._between_cycles()  # Toggle changes and halts do not wait for the end of the pause.
        self._plan_next_pause()

    def _must_pause(self) -> bool:
        if self._paused_until_s is None:
            return False
        return asyncio.get_running_loop().time() < self._paused_until_s and self._is_unattended()

    def _plan_next_pause(self) -> None:
        """Decide before a cycle whether a pause follows it, because that cycle must then confirm its own orders."""
        was_slowed = self._paused_until_s is not None
        if self._is_unattended():
            self._paused_until_s = asyncio.get_running_loop().time() + UNATTENDED_INTERVAL_S
            self.activity = f"{Duty.LEADING}, {CAPTION}"
            if not was_slowed:
                self._event(Severity.INFO, f"the demonstration is {CAPTION}")
        elif was_slowed:
            self._paused_until_s = None
            self._event(Severity.INFO, "the demonstration runs at full speed again")
