"""Keeps entries from the venue until the nodes know of the owner's trades by hand. No I/O.

The nodes check an entry against the daily loss in their books. A trade by hand reaches those books only after the
gateway has confirmed the balances, and the leader has committed its reports.
"""

from __future__ import annotations

import math
from collections.abc import Callable

from core.exchanges.connectors.connector import HISTORY_LAG_MS_MAX


class EntryPause:
    """Follows trades by hand from the venue's first notice to the log."""

    def __init__(self, clock_s: Callable[[], float], *, has_separate_funds: bool) -> None:
        """With `has_separate_funds`, the owner has cash and coins outside the books, so most trades do not matter."""
        self._clock_s = clock_s
        self._has_separate_funds = has_separate_funds
        self._shown_from_s: float | None = None
        """From when the venue's balances show every known trade; None if the books have them all."""
        self._do_books_differ = False
        self._awaited_report = 0
        """The last report that books such a trade, while the log is not known to have it; otherwise 0."""
        self._logged_s = -math.inf

    @property
    def awaits_comparison(self) -> bool:
        return self._shown_from_s is not None

    def noticed(self) -> None:
        """Record a sign of such a trade that the venue's history may still lack, such as the notice of a fill."""
        self._shown_from_s = self._clock_s() + HISTORY_LAG_MS_MAX / 1e3

    def listed(self) -> None:
        """Record that a reconciliation has found such a trade, which may have been made during an outage."""
        if self._shown_from_s is None:
            self._shown_from_s = -math.inf

    def compared(self, began_s: float, *, do_books_differ: bool) -> None:
        """Record whether a reconciliation has left the books different from the account."""
        self._do_books_differ = do_books_differ and self.awaits_comparison
        if not do_books_differ and self._shown_from_s is not None and began_s >= self._shown_from_s:
            self._shown_from_s = None

    def booked(self, last_report: int) -> None:
        """Record that the reports up to number `last_report` have corrected the books."""
        if self.awaits_comparison:
            self._awaited_report = last_report

    def logged(self, last_report: int) -> None:
        """Record that the log has the reports up to number `last_report`."""
        if 0 < self._awaited_report <= last_report:
            self._awaited_report = 0
            self._logged_s = self._clock_s()

    def applies(self, since_close_s: float) -> bool:
        """Return whether the nodes may have decided a bar that closed this long ago without knowing of a trade."""
        if self.awaits_comparison and (self._do_books_differ or not self._has_separate_funds):
            return True
        return self._awaited_report > 0 or self._clock_s() - since_close_s < self._logged_s
