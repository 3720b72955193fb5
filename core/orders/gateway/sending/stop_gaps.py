"""Decides which stop orders may still be placed during a halt. No I/O.

The swarm's own trading leaves a position without its stop for a moment: after an entry, and from the cancel before a
sale until the next stop rests. A halt that began in such a gap would keep it open, and so amount to a cancel.
"""

from __future__ import annotations

from core.model.orders import STOP_PREFIX
from core.model.orders.ends import Cause, cause_of
from core.model.orders.reports import OrderUpdate
from core.model.records import OrderState
from core.model.state.signed_changes import TradingState


class StopGaps:
    """The positions that have had a fill, or whose stop this gateway has cancelled, since a stop was last accepted."""

    def __init__(self) -> None:
        self._lots: dict[int, int] = {}
        """By instrument, the position's size at that event. Coins that the owner adds during a halt get no stop."""
        self._are_stops_wanted = False
        """False in a process that starts halted, because it may have missed a `kill --cancel-stops`."""

    def follow_trading(self, state: TradingState, *, cancels_stops: bool) -> None:
        """Follow the trading state. `kill --cancel-stops` counts until the halt ends, even if a `kill` follows it."""
        if cancels_stops:
            self._are_stops_wanted = False
        elif state is not TradingState.HALTED:
            self._are_stops_wanted = True

    def reported(self, report: OrderUpdate, held_lots: int) -> None:
        """Follow a report of a fill or of a stop order. `held_lots` is the position once it is booked."""
        at = report.instrument
        if not report.client_order_id.startswith(STOP_PREFIX):
            self._lots[at] = abs(held_lots)
            return
        cause = cause_of(report.reason)
        if report.state is OrderState.ACCEPTED or report.last_quantity or cause is Cause.CANCELLED_BY_OWNER:
            self._lots.pop(at, None)
        elif cause is Cause.CANCELLED_BY_GATEWAY:
            self._lots[at] = abs(held_lots)

    def may_close(self, instrument: int, lots: int) -> bool:
        """Return whether a stop order for `lots` may be placed during a halt, provided that none rests."""
        return self._are_stops_wanted and 0 < lots <= self._lots.get(instrument, 0)

    def clear(self) -> None:
        self._lots.clear()
