"""Tracks one instrument's missing bars, and decides when to request them again. No I/O; times are the exchange's."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

FIRST_RETRY_MS: Final = 600
RETRY_MS_MAX: Final = 30_000
"""Longest back-off between requests. For steps over two minutes, a quarter of the step applies instead."""
PATIENCE_MS: Final = 60_000
"""How long a bar may be missing from the exchange's responses before `Gap.lost_until` gives it up."""


@dataclass(slots=True)
class Gap:
    step_ms: int
    first: int = 0
    """The first step whose bar is missing and may still be fetched."""
    examined: int = 0
    """Before this step, each missing bar was requested without success, or the nodes agreed that it is unknown."""
    complete: int = 0
    """Before this step, every bar has arrived or is covered by `examined`."""
    due_ms: int = 0
    """The earliest time for the next request."""
    stalled_ms: int | None = None
    """The time since which requests have returned no bars; None if they are not stalled."""
    begun: int = -1
    """The latest step in which the stream showed a trade before the bar had closed."""
    _hurried: int = -1
    _retry_ms: int = FIRST_RETRY_MS

    def restart(self, due_ms: int = 0) -> None:
        """End the back-off, because bars have arrived."""
        self.due_ms, self.stalled_ms, self._retry_ms = due_ms, None, FIRST_RETRY_MS

    def hurry(self, step: int) -> None:
        """End the back-off, once per step, if the closed `step` is known to have had a trade."""
        if step == self.begun != self._hurried:
            self._hurried = step
            self.restart()

    def back_off(self, now_ms: int) -> None:
        self.due_ms = now_ms + self._retry_ms
        self._retry_ms = min(3 * self._retry_ms, max(RETRY_MS_MAX, self.step_ms // 4))

    def stall(self, now_ms: int, until: int) -> None:
        """Record that a request for the steps before `until` returned no bars, although the exchange is responding."""
        self.examined = max(self.examined, until)
        if self.stalled_ms is None:
            self.stalled_ms = now_ms

    def lost_until(self, now_ms: int, step_now: int, *, is_halted: bool) -> int:
        """Return the step before which it is not worth waiting for missing bars."""
        patience = max(2, PATIENCE_MS // self.step_ms)
        if self.stalled_ms is None or not (is_halted or now_ms - self.stalled_ms >= patience * self.step_ms):
            return self.first
        return max(self.first, self.examined if is_halted else min(self.examined, step_now - patience))
