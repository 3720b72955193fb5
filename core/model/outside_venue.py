"""Determines from a snapshot whether a swarm's orders may involve real money."""

from __future__ import annotations

from core.model.records import SwarmSnapshot


def may_trade_outside(snapshot: SwarmSnapshot) -> bool:
    """Return whether orders may go to an outside venue. Of several hosts, only a gateway's is sure to know."""
    return bool(snapshot.settings.get("venue_address") or snapshot.hosts)
