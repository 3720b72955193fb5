"""Reports that a position was closed, if an earlier alert said that its stop could not act. No I/O."""

from __future__ import annotations

from collections.abc import Iterable, Sequence

from core.client.alerts import Alert
from core.model.records import PositionRow, Severity, StopState
from core.runtime.plain_text import plain


class ClosingWatch:
    """Follows the positions that have a stop."""

    def __init__(self) -> None:
        self._held: set[str] = set()
        self._warned: set[str] = set()
        """The held symbols that an alert has named."""

    def newly_closed(self, positions: Sequence[PositionRow]) -> set[str]:
        """Return the symbols whose position was closed since the last call."""
        flat = {row.instrument for row in positions if not row.quantity or row.stop is StopState.DUST}
        closed = self._held & flat
        self._held |= {row.instrument for row in positions if row.has_stop}
        self._held -= flat
        return closed

    def follow_up(self, sent: Iterable[Alert], closed: set[str]) -> list[Alert]:
        """Record the symbols that the `sent` alerts name, and return an alert if a named symbol is `closed`."""
        self._warned.update(symbol for alert in sent for symbol in alert.symbols)
        symbols = sorted(self._warned & closed)
        self._warned &= self._held
        if not symbols:
            return []
        names = plain(", ".join(symbols))
        subject = f"the position in {names} is" if len(symbols) == 1 else f"the positions in {names} are"
        return [Alert(Severity.WARNING, f"{subject} now closed", f"closed: {names}")]
