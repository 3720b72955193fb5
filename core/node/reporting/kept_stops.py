"""Writes to the event log when a strategy's looser stop is ignored."""

from __future__ import annotations

from collections.abc import Callable

from core.model.records import Severity
from core.model.state.entries import Applied
from core.model.stops import is_stop_kept
from core.node.context import NodeContext
from core.node.followers import LogFollower
from net.messages import Committed


class KeptStops(LogFollower):
    """Reports each position once while this node leads. On a recording, it reports each instrument once."""

    def __init__(self, context: NodeContext, *, leads: Callable[[], bool]) -> None:
        self._state = context.state
        self._leads = leads
        self._events = context.events
        self._distances = context.state.tracks.latest.distances.copy()
        self._reported: dict[int, int] = {}
        """By instrument, the entry step of the position that was reported last."""

    def on_entry(self, entry: Committed, applied: Applied, recovered: bool) -> None:
        before = self._distances
        distances = self._state.tracks.latest.distances
        if distances == before:
            return
        self._distances = distances.copy()
        for at, own in enumerate(distances):
            if own.kept_ticks and own.stated_stops != before[at].stated_stops:
                self._check(at, is_reported=not recovered and self._leads())

    def on_restore(self) -> None:
        self._distances = self._state.tracks.latest.distances.copy()

    def _check(self, at: int, *, is_reported: bool) -> None:
        state = self._state
        tracks = state.tracks.latest
        side = tracks.sides[at]
        position = tracks.entry_steps[at] if state.spec.is_live else 0
        if not side or self._reported.get(at) == position or state.is_flat(at):
            return
        own = tracks.distances[at]
        if not is_stop_kept(side, state.entry_price(at), tracks.best_close(at, side), own):
            return
        self._reported[at] = position
        if is_reported:
            level = abs(own.kept_ticks) * state.spec.tick_sizes[at]
            text = f"{state.spec.symbols[at]} keeps its stop at {level:,.10g}, although the strategy gave a looser one"
            self._events.add(Severity.INFO, f"{text}; to loosen a stop, return math.inf for it at one bar")
