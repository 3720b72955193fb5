"""Records when the venue handled each order, for the last part of a cycle's trace."""

from __future__ import annotations

import time
from collections import deque
from typing import Final

ORDERS_KEPT: Final = 1_000


class OrderTimes:
    """The last orders, each from its request to the journal; ns of the machine's monotonic clock.

    The orders of one read from a gateway share a write to the journal, and so end together.
    An order that the exchange refuses has its times too; one that is lost on purpose before the venue acts has none.
    """

    def __init__(self) -> None:
        self._rows: deque[tuple[int, str, int, int]] = deque(maxlen=ORDERS_KEPT)
        self._began_ns = 0
        self._unjournalled: list[tuple[int, str, int]] = []

    def request(self) -> None:
        """A front end takes up a request."""
        self._began_ns = time.perf_counter_ns()

    def order(self, owner: int, client_order_id: str) -> None:
        """The request is this order of `owner`."""
        self._unjournalled.append((owner, client_order_id, self._began_ns))

    def journalled(self) -> None:
        """Note that the requests so far are in the journal; their responses may leave."""
        end_ns = time.perf_counter_ns()
        for order in self._unjournalled:
            self._rows.append((*order, end_ns))
        self._unjournalled.clear()

    def after(self, owner: int, after_ns: int) -> list[tuple[str, int, int]]:
        """(client order id, start, end) of each order of `owner` that ended after `after_ns`, oldest first."""
        return [(name, start, end) for of, name, start, end in self._rows if of == owner and end > after_ns]
