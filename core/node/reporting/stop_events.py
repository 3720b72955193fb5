"""Writes triggered stops and take-profits to the event log, after their orders have left."""

from __future__ import annotations

from collections.abc import Callable
from typing import Final

from core.market.live.quiet_period import QUIET
from core.model.closed_trades import reason_word
from core.model.records import Severity
from core.model.state.entries import Applied
from core.node.context import NodeContext
from core.node.followers import LogFollower
from net.messages import Committed

LIVE_DELAY_S: Final = 0.3
RECORDED_DELAY_S: Final = 5.0
"""A recording can trigger dozens of stops per second, which would displace all other events."""
NAMED_MAX: Final = 5


class StopEvents(LogFollower):
    """Collects the stops that trigger while this node leads, and reports them in one event after a delay."""

    def __init__(self, context: NodeContext, *, leads: Callable[[], bool]) -> None:
        self._state = context.state
        self._leads = leads
        self._tasks = context.tasks
        self._events = context.events
        self._stops = context.state.tracks.latest.stops
        self._triggered: list[tuple[int, int, int | None]] = []
        """The instrument, reason and close of each stop during the delay. The close is None within a bar."""

    def on_entry(self, entry: Committed, applied: Applied, recovered: bool) -> None:
        before = self._stops
        tracks = self._state.tracks.latest
        self._stops = tracks.stops
        if recovered or tracks.stops == before or not self._leads():
            return
        new = {at: reason for at, reason in enumerate(tracks.stops) if reason and not before[at]}
        fired = {each.instrument for _, part in applied.parts for each in part.firings}
        if self._state.spec.is_live:
            # A step finds the touches that nobody watched. Its close may be far from the level by then.
            fired |= {at for at in new if tracks.distances[at].within_bar}
        was_empty = not self._triggered
        for at, reason in new.items():
            self._triggered.append((at, reason, None if at in fired else tracks.closes[at]))
        if was_empty and self._triggered:
            self._tasks.spawn(self._report_later())

    def on_restore(self) -> None:
        self._stops = self._state.tracks.latest.stops

    async def _report_later(self) -> None:
        try:
            await QUIET.sleep(LIVE_DELAY_S if self._state.spec.is_live else RECORDED_DELAY_S)
        finally:  # A node that stops must not lose the event.
            self._report()

    def _report(self) -> None:
        spec = self._state.spec
        texts = []
        for at, reason, close in self._triggered[:NAMED_MAX]:
            where = "within the bar" if close is None else f"at {close * spec.tick_sizes[at]:,.10g}"
            texts.append(f"{spec.symbols[at]} reached its {reason_word(reason)} {where}")
        if len(self._triggered) > NAMED_MAX:
            texts.append(f"and {len(self._triggered) - NAMED_MAX:,} more")
        self._triggered.clear()
        self._events.add(Severity.INFO, "; ".join(texts))
