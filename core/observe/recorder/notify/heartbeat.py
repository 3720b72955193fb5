"""Requests `heartbeat_url` at an interval, so that an outside service notices when the requests stop.

The heartbeat and the alerts report each other's failures. A failing heartbeat raises an alert, and alerts that cannot
be delivered stop the heartbeat.
"""

from __future__ import annotations

import asyncio
import math
import time
from collections.abc import Callable
from typing import Final

from core.model.records import Severity
from core.observe.client.alerts import Alert, SenderProblem
from core.observe.recorder.notify.webhooks import DeliveryResult, send_heartbeat
from core.session.process.process_care import essential

HEARTBEAT_S: Final = 30.0
FAILURES_FOR_ALERT: Final = 2
"""Consecutive failures that raise an alert. A single lost request needs nobody's attention."""


class Heartbeat:
    """The heartbeats to one URL. An empty URL gets none."""

    def __init__(self, url: str, fail: Callable[[str], None]) -> None:
        """`fail` is called once for each new failure."""
        self.url = url
        self._fail = fail
        self._request: asyncio.Task[None] | None = None
        self._sent_s = -math.inf
        self._latest = DeliveryResult()
        self._failures = 0
        self._is_withheld = False

    def send_if_due(self, *, are_alerts_failing: bool) -> None:
        """Start a request in the background if one is due. Call this only while the swarm trades."""
        if not self.url or time.monotonic() < self._sent_s + HEARTBEAT_S:
            return
        if not are_alerts_failing:
            self._sent_s = time.monotonic()
            self._request = essential(self._send())
        elif not self._is_withheld:
            self._fail(f"{SenderProblem.HEARTBEAT}: no heartbeat is sent until the waiting alerts can be delivered")
        self._is_withheld = are_alerts_failing

    def alerts(self) -> list[Alert]:
        """Return an alert for as long as the requests keep failing."""
        if self._failures < FAILURES_FOR_ALERT:
            return []
        text = f"the heartbeat fails, so an outage may go unnoticed: {self._latest.explanation}; check heartbeat_url"
        return [Alert(Severity.WARNING, text, "heartbeat")]

    def close(self) -> None:
        if self._request is not None:
            self._request.cancel()

    async def _send(self) -> None:
        outcome = await send_heartbeat(self.url)
        if outcome.failure and outcome.failure != self._latest.failure:
            self._fail(f"{SenderProblem.HEARTBEAT}: the request failed: {outcome.explanation}")
        self._failures = self._failures + 1 if outcome.failure else 0
        self._latest = outcome
