"""Shows each fit once, although every node reports its own."""

from __future__ import annotations

from typing import Final

from core.model.fit_events import FitId

FITS_KEPT: Final = 1_000
"""More fits than a node's own event log holds, which the node repeats to each new subscriber."""


class FitEvents:
    """Remembers the latest fits that were reported."""

    def __init__(self) -> None:
        self._reported: dict[int, None] = {}
        """The hashes of the fits, because a faulty node could send names of any length."""

    def admit(self, fit: FitId | None) -> bool:
        """Record the fit that an event reports, if any. Return False if an earlier event has reported it."""
        if fit is None:
            return True
        key = hash(fit)
        if key in self._reported:
            return False
        self._reported[key] = None
        if len(self._reported) > FITS_KEPT:
            del self._reported[next(iter(self._reported))]
        return True
