"""Reports conditions that can recur in every cycle, without flooding the event log."""

from __future__ import annotations

import math
import time
from typing import Final

from core.model.records import Severity
from core.node.events import EventLog

REPEAT_AFTER_S: Final = 60.0


class Notices:
    """Logs each text at most once per `REPEAT_AFTER_S`. The texts must come from a small, fixed set."""

    def __init__(self, events: EventLog) -> None:
        self._events = events
        self._reported_s: dict[str, float] = {}

    def report(self, severity: Severity, step: int, text: str) -> None:
        now_s = time.monotonic()
        if now_s >= self._reported_s.get(text, -math.inf) + REPEAT_AFTER_S:
            self._reported_s[text] = now_s
            self._events.add(severity, f"step {step}: {text}")
