"""Writes triggered stops and take-profits to the event log, after their orders have left."""

from __future__ import annotations

from collections.abc import Callable, Coroutine
from typing import Any, Final

from core.market.live.quiet_period import QUIET
from core.model.closed_trades import reason_word
from core.model.records import Severity
from core.node.followers import LogFollower
from core.state.entries import Applied
from core.state.machine import SwarmState
from net.messages import Committed

LIVE_DELAY_S: Final = 0.3
RECORDED_DELAY_S: Final = 5.0
"""A recording can trigger dozens of stops per second, which would displace all other events."""
NAMED_MAX: Final = 5


class StopEvents(LogFollower):
    """Collects the stops that trigger while this node leads, and reports them in one event after a delay."""

    def __init__(
        self,
        state: SwarmState,
        *,
        leads: Callable[[], bool],
        spawn: Callable[[Coroutine[Any, Any, object]], None],
        event: Callable[[Severity, str], None],
    ) -> None:
        self._state = state
        self._leads = leads
        self._spawn = spawn
        self._event = event
        self._stops = state.tracks.latest.stops
        self._changes: list[tuple[list[int], list[int], list[int]]] = []
        """For each change during the delay: the tracks' previous stops, their new stops, and the closes."""

    def on_entry(self, entry: Committed, applied: Applied, recovered: bool) -> None:
        tracks = self._state.tracks.latest
        if tracks.stops != self._stops and not recovered and self._leads():
            if not self._changes:
                self._spawn(self._report_later())
            self._changes.append((self._stops, tracks.stops, tracks.closes))
        self._stops = tracks.stops

    def on_restore(self) -> None:
        self._stops = self._state.tracks.latest.stops

    async def _report_later(self) -> None:
        try:
            await QUIET.sleep(LIVE_DELAY_S if self._state.spec.is_live else RECORDED_DELAY_S)
        finally:  # A node that stops must not lose the event.
            self._report()

    def _report(self) -> None:
        spec = self._state.spec
        triggered = [
            f"{spec.symbols[at]} reached its {reason_word(reason)} at {closes[at] * spec.tick_sizes[at]:,.10g}"
            for before, stops, closes in self._changes
            for at, reason in enumerate(stops)
            if reason and not before[at]
        ]
        self._changes.clear()
        if len(triggered) > NAMED_MAX:
            triggered[NAMED_MAX:] = [f"and {len(triggered) - NAMED_MAX:,} more"]
        if triggered:
            self._event(Severity.INFO, "; ".join(triggered))
