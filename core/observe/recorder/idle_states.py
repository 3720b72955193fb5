"""Leaves out the states that only repeat each other between long bars.

One state per second would fill the recording within a day. A replay shows the last recorded state until the next one.
"""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from core.market.live.quiet_period import LONG_STEP_MS
from core.model.node_status import NodeStatus
from core.model.records import SwarmSnapshot

REPEAT_NS: Final = 600 * 10**9
"""An unchanged state is recorded this often, which shows that the swarm was running."""


def repeat_ns(snapshot: SwarmSnapshot) -> int:
    """Return for how long states that repeat `snapshot` are left out; 0 unless the bars are long."""
    has_long_bars = any(node.market and node.market.step_ms >= LONG_STEP_MS for node in snapshot.nodes)
    return REPEAT_NS if has_long_bars else 0


class IdleStates:
    """Compares each snapshot with the last one that was recorded."""

    def __init__(self) -> None:
        self._recorded: SwarmSnapshot | None = None
        self._recorded_ns = 0

    def is_repeat(self, snapshot: SwarmSnapshot) -> bool:
        if self._recorded is None or not 0 <= snapshot.taken_ns - self._recorded_ns < REPEAT_NS:
            return False
        return _without_gauges(snapshot) == self._recorded

    def note_recorded(self, snapshot: SwarmSnapshot) -> None:
        self._recorded = _without_gauges(snapshot) if repeat_ns(snapshot) else None
        self._recorded_ns = snapshot.taken_ns


def _without_gauges(snapshot: SwarmSnapshot) -> SwarmSnapshot:
    """Blank the rows that have their own tables, and the values that change although nothing happens."""
    nodes = tuple(map(_node_without_gauges, snapshot.nodes))
    return replace(snapshot, taken_ns=0, cycles=(), events=(), orders=(), nodes=nodes, quotes={})


def _node_without_gauges(node: NodeStatus) -> NodeStatus:
    return replace(
        node,
        links=tuple(replace(link, round_trip_ms=0.0, shed=0, streams=None) for link in node.links),
        replica=node.replica and replace(node.replica, messages_sent=0, messages_received=0),
        market=node.market and replace(node.market, age_ms=0.0, clock_skew_ms=0),
        news=(),
        turned_away=(),
    )
