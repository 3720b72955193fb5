"""Back-pressure: keeps a leader with asynchronous confirmation from deciding faster than the gateway can send.

The leader estimates when the gateway will have a free slot, and starts the next cycle so that its orders arrive just
then. The venue is thus kept busy, and no decision grows old in the gateway's queue.
"""

from __future__ import annotations

import time
from collections import Counter
from collections.abc import Iterable
from math import inf
from typing import Final

import numpy as np
from numpy.typing import NDArray

from core.model.state.entries import OpenDecision
from core.model.state.portfolio import Portfolio
from core.node.wakeup import Wakeup
from core.strategy.plan.books import Account

TIMER_RESOLUTION_S: Final = 0.001
"""Added to each wait, because a shorter timer may fire at once."""


class Backlog:
    """The orders that the leader has sent to the gateway, and that the venue has not responded to."""

    def __init__(self) -> None:
        self._instruments: dict[str, int] = {}
        """The instrument of each order, by client order id."""
        self._slots = 1
        self._round_trip_s = inf
        """The time that the venue takes for one order. Until it is known, any queue counts as too long."""
        self._progress_s = 0.0
        """The monotonic time of the last response, or of the first order after an idle period."""
        self._changed = Wakeup()

    def add(self, decisions: Iterable[OpenDecision], slots: int) -> None:
        """Add orders that the gateway will send with at most `slots` in flight."""
        if not self._instruments:
            self._progress_s = time.monotonic()
        self._slots = slots
        for decision in decisions:
            self._instruments[decision.client_order_id] = decision.instrument

    def remove(self, names: Iterable[str]) -> None:
        for name in names:
            self._instruments.pop(name, None)
        self._progress_s = time.monotonic()
        self._changed.set()

    def clear(self) -> None:
        self._instruments.clear()
        self._changed.set()

    def set_round_trip(self, round_trip_s: float) -> None:
        self._round_trip_s = round_trip_s

    def excess_s(self, allowed_s: float) -> float:
        """Return how much longer than `allowed_s` a new order is expected to wait for a free slot; 0 if no longer."""
        if not self._instruments:
            return 0.0
        silence_s = time.monotonic() - self._progress_s
        round_trip_s = max(self._round_trip_s, silence_s)  # the venue may have become slower
        round_trips = len(self._instruments) // self._slots
        instruments = self._instruments.values()
        if len(set(instruments)) < len(instruments):
            # The gateway has only one order per instrument in flight.
            round_trips = max(round_trips, max(Counter(instruments).values()) - 1)
        if not round_trips:
            return 0.0
        return max(0.0, round_trips * round_trip_s - silence_s - allowed_s)

    async def wait_for_room(self, lead_s: float, patience_s: float) -> None:
        """Wait until orders that arrive `lead_s` later are expected to find a free slot.

        Orders are forgotten after `patience_s` without any response. The gateway reports them as expired or in doubt.
        """
        while excess_s := self.excess_s(lead_s):
            left_s = self._progress_s + patience_s - time.monotonic()
            if left_s <= 0.0:
                self.clear()
                return
            self._changed.clear()
            await self._changed.sleep(min(excess_s, left_s) + TIMER_RESOLUTION_S)


def hold_entries(proposals: NDArray[np.void], portfolio: Portfolio | Account) -> tuple[NDArray[np.void], list[int]]:
    """Turn each order that opens or enlarges a position into a HOLD that keeps its target.

    Return the new proposals, PROPOSAL_DTYPE[k], and the instruments whose orders were held.
    """
    sides = proposals["side"]
    is_entry = sides != 0
    expected = portfolio.positions + portfolio.reserved_buy - portfolio.reserved_sell
    for positions in (portfolio.positions, expected):  # an order that undoes a queued entry is an exit too
        is_entry &= np.sign(positions[proposals["instrument"]]) * sides >= 0
    held = proposals.copy()
    for name in ("side", "quantity", "reason", "confidence"):
        held[name][is_entry] = 0
    return held, proposals["instrument"][is_entry].tolist()
