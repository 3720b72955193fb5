"""Decides which positions have a stop that cannot act, and why, for alerts, the monitor and `tradetui status`."""

from __future__ import annotations

from typing import Final

from core.client.swarm_facts import instruments_out, market_of, waiting_exits
from core.client.trading_verdict import Activity, trading_verdict
from core.model.node_status import PAUSED
from core.model.records import ExitCheck, PositionRow, StopState, SwarmSnapshot
from core.runtime.plain_text import plain
from core.state.signed_changes import FOLDER_LOST

_STOPS_ARE_CHECKED: Final = frozenset(
    {Activity.TRADING, Activity.REDUCING, Activity.STRATEGY_SILENT, Activity.ORDERS_BLOCKED}
)
_SHORT_REASONS: Final = {
    Activity.HALTED: "trading is halted",
    Activity.NO_QUORUM: "no quorum",
    Activity.OUT_OF_REACH: "no quorum is in reach",
    Activity.NO_LEADER: "no leader",
    Activity.NO_PRICES: "no prices",
    Activity.DISK_FULL: "the disk is full",
    Activity.FAILED: "the swarm has failed",
}


def stops_off(snapshot: SwarmSnapshot) -> dict[str, str]:
    """Return a short reason, by symbol, for each position whose stop cannot act now."""
    positions = [row for row in snapshot.positions if row.has_stop]
    if not positions:
        return {}
    verdict = trading_verdict(snapshot)
    if verdict.activity is Activity.DONE and market_of(snapshot) is None:
        return {}  # Recorded prices move only with the cycles.
    if verdict.activity not in _STOPS_ARE_CHECKED:
        reason = plain(_SHORT_REASONS.get(verdict.activity, verdict.reason.removeprefix(f"{PAUSED}: ")))
        if verdict.activity is Activity.HALTED and snapshot.trading_reason != FOLDER_LOST:
            reason += "; `tradetui reduce` lets stops act"
        return {row.instrument: reason for row in positions}

    known = {each.instrument: each.obstacle.text for each in waiting_exits(snapshot) if each.is_notable}
    known |= {each.symbol: f"the symbol is {each.state}" for each in instruments_out(snapshot)}
    found = {}
    for row in positions:
        reason = known.get(row.instrument) or _gateway_obstacle(row, snapshot)
        if not reason and row.stop is StopState.TRIGGERED and verdict.activity is Activity.ORDERS_BLOCKED:
            reason = "its orders are refused"
        if reason:
            found[row.instrument] = plain(reason)
    return found


def _gateway_obstacle(row: PositionRow, snapshot: SwarmSnapshot) -> str:
    check = snapshot.exit_checks.get(row.instrument, ExitCheck())
    if check.obstacle or row.exits is None or row.exits.stop is None:
        return check.obstacle
    price = row.mark_price if row.stop is StopState.TRIGGERED else row.exits.stop
    return "below the venue's minimum value at the stop" if price < check.price_min else ""
