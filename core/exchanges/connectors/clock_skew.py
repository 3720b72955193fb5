"""The measured difference between a venue's clock and ours, and the rule for when it is too large."""

from __future__ import annotations

from typing import Final

from net.frozen import dataclass

SKEW_MS_MAX: Final = 500
"""Largest accepted clock skew to the venue. With more, orders would fail at random (Binance allows 1,000 ms ahead)."""


@dataclass(frozen=True, slots=True)
class ClockSkew:
    ms: float = 0.0
    """The venue's clock minus ours."""
    error_ms: float = 0.0
    """Half the round trip, because the venue may have read its clock at any time during it."""

    @classmethod
    def measured(cls, venue_ms: float, *, sent_ms: float, received_ms: float) -> ClockSkew:
        return cls(venue_ms - (sent_ms + received_ms) / 2, (received_ms - sent_ms) / 2)

    @property
    def is_excessive(self) -> bool:
        return abs(self.ms) - self.error_ms > SKEW_MS_MAX
