"""The figures that multiplexing (`x`) and 0-RTT (`z`) change. They come from the nodes' status, not from cycles."""

from __future__ import annotations

from dataclasses import dataclass, replace
from typing import NamedTuple

from core.model.conditions import Condition
from core.model.records import SwarmSnapshot
from core.model.toggles import Toggles


@dataclass(frozen=True, slots=True, kw_only=True)
class LinkFigures:
    """What the nodes reported about their links under one setting of the toggles."""

    streams: int | None = None
    """The most streams in use on one of the leader's links, by its latest status; None if it did not report them."""
    reconnects: int = 0
    resumed: int = 0
    """Number of `reconnects` that used 0-RTT."""
    reconnect_total_ms: float = 0.0


class LinkChange(NamedTuple):
    before: LinkFigures
    after: LinkFigures


class LinkTracker:
    """Collects `LinkFigures` for the latest run under each setting of the toggles.

    Unlike a comparison of cycles, it continues after a fault, because only a fault makes a link reconnect.
    """

    def __init__(self) -> None:
        self._figures: dict[Toggles, LinkFigures] = {}
        self._toggles: Toggles | None = None
        self._condition = Condition.NONE
        self._reconnects: dict[tuple[int, int], int] = {}
        """The last reported number of reconnects, by node and peer."""

    def update(self, snapshot: SwarmSnapshot) -> None:
        if snapshot.condition is not self._condition:
            self._figures.clear()
        if snapshot.toggles != self._toggles:
            self._figures.pop(snapshot.toggles, None)
        self._condition = snapshot.condition
        self._toggles = snapshot.toggles
        figures = self._with_new_reconnects(self._figures.get(snapshot.toggles, LinkFigures()), snapshot)
        leader_links = (link for node in snapshot.nodes if node.node == snapshot.leader for link in node.links)
        streams = max((link.streams for link in leader_links if link.streams), default=figures.streams)
        self._figures[snapshot.toggles] = replace(figures, streams=streams)

    def between(self, before: Toggles, after: Toggles) -> LinkChange:
        return LinkChange(self._figures.get(before, LinkFigures()), self._figures.get(after, LinkFigures()))

    def _with_new_reconnects(self, figures: LinkFigures, snapshot: SwarmSnapshot) -> LinkFigures:
        for node in snapshot.nodes:
            for link in node.links:
                known = self._reconnects.get((node.node, link.peer), link.reconnects)
                self._reconnects[node.node, link.peer] = link.reconnects
                # Only the dialling side times a handshake, so each is counted once.
                if link.reconnects > known and link.connected and link.reconnect_ms:
                    figures = replace(
                        figures,
                        reconnects=figures.reconnects + 1,
                        resumed=figures.resumed + link.resumed,
                        reconnect_total_ms=figures.reconnect_total_ms + link.reconnect_ms,
                    )
        return figures
