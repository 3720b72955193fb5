"""The schedule of the setting `pace`: when the next cycle is due, and how late it starts."""

from __future__ import annotations

from typing import Final

CATCH_UP_MAX_S: Final = 1.0
"""The most time that a leader behind its pace makes up by running cycles without a pause."""


class Pacer:
    """Schedules one cycle every `interval_s`. All times are monotonic.

    Lateness adds up for as long as the leader cannot keep the pace, although it makes up at most `CATCH_UP_MAX_S`. The
    schedule starts again when the leader has time to spare, and after a pause in trading.
    """

    def __init__(self, interval_s: float) -> None:
        self.interval_s = interval_s
        self.due_s = 0.0
        """The time from which the next cycle may start."""
        self._written_off_s = 0.0
        """The lateness that will not be made up."""
        self._is_paused = True

    def pause(self) -> None:
        """Note that trading has paused on purpose or for an outage, so that the next cycle is not late."""
        self._is_paused = True

    def start_cycle(self, ready_s: float, now_s: float) -> float:
        """Return how many seconds late a cycle is that starts at `now_s`. The leader was free from `ready_s`."""
        if self._is_paused or ready_s < self.due_s:
            self._is_paused = False
            self._written_off_s = 0.0
            self.due_s = max(self.due_s, ready_s)
        behind_s = max(0.0, now_s - self.due_s)
        late_s = self._written_off_s + behind_s
        excess_s = max(0.0, behind_s - CATCH_UP_MAX_S)
        self._written_off_s += excess_s
        self.due_s += excess_s + self.interval_s
        return late_s
