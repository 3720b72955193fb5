"""The defaults that differ on a live market."""

from __future__ import annotations

from typing import Final

from core.market.intervals import length_ms

LIVE_TOGGLES: Final = "optimised,m=bft"
"""Without the optimisations, orders queue and can expire. Only the Byzantine mode withstands a faulty leader."""
STEP_SHARE: Final = 0.1
"""The part of a bar that a strategy may take. Its orders are priced from the close, so they must not be much later."""
STRATEGY_TIME_MIN_MS: Final = 1_000.0
STRATEGY_TIME_MAX_MS: Final = 30_000.0
"""The exits that act at a close wait this long for a strategy that hangs."""


def live_defaults(step: str) -> dict[str, object]:
    """Return the values that replace the usual defaults on a live market whose bars have the length `step`."""
    strategy_time_ms = min(max(STEP_SHARE * length_ms(step), STRATEGY_TIME_MIN_MS), STRATEGY_TIME_MAX_MS)
    return {"toggles": LIVE_TOGGLES, "strategy_time_max_ms": strategy_time_ms}
