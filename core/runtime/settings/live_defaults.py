"""The defaults that differ on a live market."""

from __future__ import annotations

from typing import Final

LIVE_TOGGLES: Final = "optimised,m=bft"
"""Without the optimisations, orders queue and can expire. Only the Byzantine mode withstands a faulty leader."""


def live_defaults(step: str) -> dict[str, object]:
    """Return the values that replace the usual defaults on a live market whose bars have the length `step`."""
    return {"toggles": LIVE_TOGGLES}
