"""Decides what protects each position, and why, for alerts, the monitor and every command."""

from __future__ import annotations

from dataclasses import replace
from typing import Final

from core.model.instrument_state import InstrumentState
from core.model.node_status import PAUSED, ExitObstacle
from core.model.protection import Cover, Protection, StopCause, checked_protection
from core.model.records import ExitCheck, PositionRow, StopState, SwarmSnapshot, VenueState
from core.model.state.signed_changes import FOLDER_LOST
from core.model.text.plain_text import plain
from core.observe.client.swarm_facts import STALE_AFTER_S, instruments_out, market_of, waiting_exits
from core.observe.client.trading_verdict import Activity, trading_verdict

_STOPS_ARE_CHECKED: Final = frozenset(
    {
        Activity.TRADING,
        Activity.REDUCING,
        Activity.STRATEGY_SILENT,
        Activity.ORDERS_BLOCKED,
        Activity.FITTING,
        Activity.NO_MODEL,
    }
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


def protections(snapshot: SwarmSnapshot, now_ns: int = 0) -> dict[str, Protection]:
    """Return, by symbol, what enforces each stop. A triggered stop is left out, unless its exit cannot be sent.

    `now_ns` is the current Unix time, if the snapshot may be old.
    """
    obstacles = _obstacles(snapshot, [row for row in snapshot.positions if row.has_stop])
    doubt = _doubt(snapshot, now_ns)
    untraded = {each.symbol: each.state for each in instruments_out(snapshot) if each.state != InstrumentState.LATE}
    found = {}
    for row in snapshot.positions:
        symbol = row.instrument
        obstacle = obstacles.get(symbol, "")
        check = snapshot.stop_checks.get(symbol)
        if _is_within_bar(row):
            if check is None:
                protection = Protection(Cover.UNCONFIRMED, doubt or "the gateway has not reported it")
            else:
                protection = checked_protection(check, doubt=doubt, obstacle=obstacle)
            if symbol in untraded:  # Not even the venue can sell.
                protection = replace(protection, cover=Cover.OFF, reason=f"the symbol is {untraded[symbol]}")
            found[symbol] = replace(protection, reason=plain(protection.reason))
        elif obstacle and check is not None:  # The order stays until the exit can be sent.
            found[symbol] = replace(checked_protection(check), cover=Cover.OFF, reason=obstacle)
        elif obstacle:
            found[symbol] = Protection(Cover.OFF, obstacle)
        elif row.stop is StopState.SET:
            found[symbol] = Protection(Cover.AT_CLOSE)
    return found


def stops_off(snapshot: SwarmSnapshot) -> dict[str, str]:
    """Return a short reason, by symbol, for each position whose stop cannot act now."""
    return {symbol: each.reason for symbol, each in protections(snapshot).items() if each.cover is Cover.OFF}


def can_take_profit(snapshot: SwarmSnapshot, row: PositionRow, now_ns: int) -> bool:
    """Return whether a position would be closed at its target now. No order rests for it, so that needs the swarm."""
    check = snapshot.stop_checks.get(row.instrument)
    if _doubt(snapshot, now_ns) or (check is not None and check.cause is StopCause.NO_QUOTE):
        return False
    return not _obstacles(snapshot, [replace(row, exits=None)])


def has_stops_within_bar(snapshot: SwarmSnapshot) -> bool:
    return bool(snapshot.stop_checks) or any(map(_is_within_bar, snapshot.positions))


def _is_within_bar(row: PositionRow) -> bool:
    return row.stop is StopState.SET and row.exits is not None and row.exits.within_bar


def _doubt(snapshot: SwarmSnapshot, now_ns: int) -> str:
    """Return why the gateway's last report may be out of date; empty if it is current."""
    if not snapshot.gateway_connected:
        return "the gateway is unreachable"
    if snapshot.venue is VenueState.UNKNOWN:
        return "the gateway has not reached the venue"
    if snapshot.venue is not VenueState.CONNECTED:
        return f"the venue is {snapshot.venue}"
    return "the swarm sends no updates" if now_ns - snapshot.taken_ns > STALE_AFTER_S * 1e9 else ""


def _obstacles(snapshot: SwarmSnapshot, positions: list[PositionRow]) -> dict[str, str]:
    """Return a short reason, by symbol, for each of these positions that the swarm itself could not close now."""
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

    # None of these binds a stop.
    only_for_strategy = (ExitObstacle.LIMIT_PRICE, ExitObstacle.FAR_STOP, ExitObstacle.TARGET_MISSED)
    stuck = (each for each in waiting_exits(snapshot) if each.obstacle not in only_for_strategy)
    known = {each.instrument: each.obstacle.text for each in stuck if each.is_notable}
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
