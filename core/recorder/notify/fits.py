"""Keeps an alert about a missing model active until the model is ready, and reports that end. No I/O.

Each period begins a new fit, so a strategy that always fails would otherwise raise its alert once per period.
"""

from __future__ import annotations

from collections.abc import Collection

from core.client.alerts import Alert
from core.client.fits.alerts import FitAlert, fit_alerts
from core.client.fits.status import node_fits
from core.model.node_status import FitState
from core.model.records import Severity, SwarmSnapshot
from core.runtime.plain_text import plain


class FitWatch:
    """Follows the alerts about fits from one snapshot to the next."""

    def __init__(self) -> None:
        self._active: dict[str, FitAlert] = {}

    def look(self, snapshot: SwarmSnapshot, raised: Collection[str]) -> tuple[dict[str, Alert], list[Alert]]:
        """Return those of the `raised` kinds that stay active, and an alert for each strategy that trades again."""
        current = {each.kind: each for each in fit_alerts(snapshot)}
        holding = {each.strategy for each in current.values() if each.follower is None}
        states = {(fit.node, fit.strategy): fit.status.state for fit in node_fits(snapshot)}
        ready = {name for (node, name), state in states.items() if node == snapshot.leader and state is FitState.READY}
        kept = {}
        resumed = set()
        for kind, alert in self._active.items():
            if kind not in raised:
                continue
            if alert.follower is None and alert.strategy in ready - holding:
                resumed.add(plain(alert.strategy))
            elif alert.follower is None or states.get((alert.follower, alert.strategy)) not in (None, FitState.READY):
                kept[kind] = alert
        self._active = kept | current
        ended = [
            Alert(Severity.WARNING, f"the model of {name} is now ready", f"model ready: {name}")
            for name in sorted(resumed)
        ]
        return {kind: Alert(each.severity, each.text, kind) for kind, each in kept.items()}, ended
