"""Describes how far the clocks of the nodes' machines are from the clock of a live market's exchange."""

from __future__ import annotations

from core.market.live.exchange_clock import skew_text
from core.model.node_status import MarketStatus
from core.model.records import SwarmSnapshot


def worst_skew(snapshot: SwarmSnapshot) -> int:
    """Return the largest skew of a reachable node in milliseconds, positive if its machine is ahead."""
    return max((market.clock_skew_ms for market in _markets(snapshot).values()), key=abs, default=0)


def clock_warning(snapshot: SwarmSnapshot) -> str:
    """Return one sentence about all nodes whose skew is beyond the limit; empty if there is none."""
    markets = _markets(snapshot)
    skewed = [str(node) for node, market in markets.items() if market.is_clock_skewed]
    if not skewed:
        return ""
    whose = "the swarm's clock"
    if len(skewed) < len(markets):
        whose = f"the clock of node{'s' if len(skewed) > 1 else ''} {', '.join(skewed)}"
    return f"{whose} is {skew_text(worst_skew(snapshot))}; trading follows the exchange's clock; check NTP"


def _markets(snapshot: SwarmSnapshot) -> dict[int, MarketStatus]:
    return {node.node: node.market for node in snapshot.nodes if node.reachable and node.market is not None}
