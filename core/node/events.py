"""A node's event log, which monitors show and `/events` serves."""

from __future__ import annotations

import time
from collections import deque
from typing import Final

from core.market.live.quiet_period import QUIET
from core.model.fit_events import FitId, FittedText
from core.model.records import EventRow, Severity
from core.model.text.masking import mask_text
from core.session.hosts.systemd import journal

EVENTS_KEPT: Final = 500


class EventLog:
    """Keeps a node's latest events, and writes each to the system's journal."""

    def __init__(self, source: str) -> None:
        self._source = source
        self._count = 0
        self.numbered: deque[tuple[int, EventRow]] = deque(maxlen=EVENTS_KEPT)
        """The latest events with their numbers, oldest first."""
        self.fits: deque[tuple[EventRow, FitId]] = deque(maxlen=EVENTS_KEPT)
        """The events that report a successful fit."""

    def add(self, severity: Severity, text: str) -> None:
        masked = mask_text(str(text))
        journal(severity, masked)
        QUIET.rouse()
        self._count += 1
        row = EventRow(time.time_ns(), severity, self._source, masked)
        self.numbered.append((self._count, row))
        if isinstance(text, FittedText):
            self.fits.append((row, text.fit))

    def rows(self) -> tuple[EventRow, ...]:
        return tuple(row for _, row in self.numbered)
