"""Shows each fit once, although every node reports its own."""

from __future__ import annotations

from typing import Final

from core.model.fit_events import reported_fit
from core.model.records import EventRow

FITS_KEPT: Final = 1_000
"""More fits than a node's own event log holds, which the node repeats to each new subscriber."""


class FitEvents:
    """Remembers the latest fits that were reported."""

    def __init__(self) -> None:
        self._reported: dict[tuple[str, str], None] = {}

    def admit(self, event: EventRow) -> bool:
        """Record `event`, and return False if it reports a fit that an earlier event has reported."""
        fit = reported_fit(event.text)
        if fit is None:
            return True
        if fit in self._reported:
            return False
        self._reported[fit] = None
        if len(self._reported) > FITS_KEPT:
            del self._reported[next(iter(self._reported))]
        return True
