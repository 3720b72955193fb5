"""The deadline of a decision: the time after which the venue must not accept its order.

The leader sets it by its own clock, and peers sign it with their opinions. A peer vetoes a deadline that is too far
ahead, because an order in doubt blocks its instrument until then. It also vetoes one that has passed, so that a leader
whose clock is behind resigns instead of deciding orders that expire unsent. Voting and applying read no clock.
"""

from __future__ import annotations

from dataclasses import dataclass


@dataclass(frozen=True, slots=True)
class Deadlines:
    """Sets and checks the deadlines of decisions. Deadlines and `now_ms` are Unix times in milliseconds."""

    lifetime_ms: int
    skew_ms: int
    """How far the clocks of two nodes may differ."""

    def at(self, now_ms: int) -> int:
        return now_ms + self.lifetime_ms

    def is_acceptable(self, deadline_ms: int, now_ms: int) -> bool:
        return deadline_ms > now_ms and not self.is_too_far(deadline_ms, now_ms)

    def is_too_far(self, deadline_ms: int, now_ms: int) -> bool:
        """Return whether this deadline is further ahead than a leader with a correct clock would set it."""
        return deadline_ms > now_ms + self.lifetime_ms + self.skew_ms

    def is_half_over(self, deadline_ms: int, now_ms: int) -> bool:
        return 2 * (deadline_ms - now_ms) < self.lifetime_ms
