"""Prints what protects the positions after a halt."""

from __future__ import annotations

import contextlib
from dataclasses import replace
from typing import Final

from rich.console import Console

from core.model.orders import FINAL
from core.model.protection import left_behind
from core.model.records import SwarmSnapshot, VenueState
from core.model.state.signed_changes import TradingState
from core.model.text.plain_text import plain
from core.observe.client.client import linked
from core.observe.client.positions.protection import has_stops_within_bar, protections
from core.session.process.waiting import wait_until
from core.session.store import Session, SessionError

REPORTS_S: Final = 3.0
_REMEDY: Final = "`tradetui reduce` lets them act again"
_UNKNOWN: Final = f"stops are off too, unless they rest at the venue; {_REMEDY}"
_CANCEL_UNCONFIRMED: Final = "the venue has not confirmed that every stop order is cancelled; check at the exchange"


async def print_stops_after_halt(session: Session, console: Console, *, cancelled: bool = False) -> None:
    """List the stops that rest, and those that are off. Wait briefly for the placements and cancels under way."""
    lines = [_CANCEL_UNCONFIRMED if cancelled else _UNKNOWN]
    with contextlib.suppress(SessionError, OSError):  # The halt has succeeded, whatever happens here.
        async with linked(session, past_cycles=False) as client:

            def is_known() -> bool:
                now = client.snapshot()
                if cancelled:
                    return _are_cancelled(now)
                if any(check.is_due for check in now.stop_checks.values()):
                    return False
                return bool(now.positions) and (bool(now.stop_checks) or not has_stops_within_bar(now))

            await wait_until(is_known, REPORTS_S)
            describe = stops_after_cancel if cancelled else stops_after_halt
            lines = describe(client.snapshot())
    for line in lines:
        console.print(plain(line))


def _are_cancelled(snapshot: SwarmSnapshot) -> bool:
    """Return whether a gateway that reaches the venue knows of no open stop order."""
    if not (snapshot.positions and snapshot.gateway_connected and snapshot.venue is VenueState.CONNECTED):
        return False
    # A check omits an order as soon as its cancel is sent, so only the order's own state proves the result.
    is_open = any(order.trigger_price and order.state not in FINAL for order in snapshot.orders)
    is_listed = any(check.quantity for check in snapshot.stop_checks.values())
    return not (is_open or is_listed or any(each.may_rest for each in protections(snapshot).values()))


def stops_after_cancel(snapshot: SwarmSnapshot) -> list[str]:
    if _are_cancelled(snapshot):
        return ["no stop order rests any more, and all stops are off; `tradetui resume` restores them"]
    remaining = {symbol: each for symbol, each in protections(snapshot).items() if each.may_rest}
    return [*left_behind(remaining), _CANCEL_UNCONFIRMED]


def stops_after_halt(snapshot: SwarmSnapshot) -> list[str]:
    if not snapshot.positions:
        return [_UNKNOWN]
    found = protections(replace(snapshot, trading=TradingState.HALTED))
    lines = left_behind({symbol: each for symbol, each in found.items() if each.may_rest})
    if not lines:
        return [f"stops are off too; {_REMEDY}"]
    if off := [symbol for symbol, each in found.items() if not each.may_rest]:
        lines.append(f"stops are off for {', '.join(off)}; {_REMEDY}")
    return [*lines, "stop orders are not moved during a halt; `tradetui kill --cancel-stops` cancels them"]
