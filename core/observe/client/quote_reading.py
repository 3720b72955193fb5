"""A forecast of the next price move from successive best quotes."""

from __future__ import annotations

from dataclasses import dataclass
from typing import Final

import numpy as np

from core.model.book_ladder import BookLadder
from kernels.quotes import FlowImbalance, microprice

LOOKS: Final = 60
"""Number of successive quote changes over which the order flow is summed."""


@dataclass(frozen=True, slots=True)
class QuoteReading:
    """Microprice and order flow of one instrument.

    `microprice` is in the quote currency. `flow` is the net quantity that joined the bid or left the ask over the last
    `looks` quote changes.
    """

    microprice: float
    flow: float
    looks: int


class QuoteReader:
    """Computes a `QuoteReading` from each successive order book of one instrument."""

    def __init__(self) -> None:
        self._flow = FlowImbalance(1, LOOKS)

    def read(self, ladder: BookLadder) -> QuoteReading | None:
        """Return the reading after `ladder`, or None if one side is empty or the book is crossed.

        It can be crossed because our own orders in flight are overlaid on the levels that they are about to take.
        """
        if not ladder.bids or not ladder.asks:
            return None
        bid, ask = ladder.bids[0], ladder.asks[0]
        if bid.price > ask.price:
            return None
        quotes = [np.array([value]) for value in (bid.price, bid.quantity, ask.price, ask.quantity)]
        flow = self._flow.step(*quotes)
        price = microprice(*(each[None] for each in quotes))
        return QuoteReading(float(price[0, 0]), float(flow[0]), self._flow.steps)
