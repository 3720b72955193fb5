"""Records when the venue handled each order, for the last part of a cycle's trace."""

from __future__ import annotations

import base64
import time
from collections import deque
from typing import Final

from core.timing.causes.flight_recorder import FLIGHT_RECORDER

ORDERS_KEPT: Final = 1_000


class OrderTimes:
    """Times each recent order from its request until it is journalled, in ns of the machine's monotonic clock.

    The orders in one read from a gateway share a journal write, and so have the same end time. Rejected orders are
    timed too, but not requests that an injected fault drops before the venue acts.
    """

    def __init__(self) -> None:
        self._rows: deque[tuple[int, str, int, int]] = deque(maxlen=ORDERS_KEPT)
        self._began_ns = 0
        self._unjournalled: list[tuple[int, str, int]] = []

    def request(self) -> None:
        """Record that a front end has started to process a request."""
        self._began_ns = time.perf_counter_ns()

    def order(self, owner: int, client_order_id: str) -> None:
        """Attribute the request that is being timed to the order `client_order_id` of `owner`."""
        self._unjournalled.append((owner, client_order_id, self._began_ns))

    def journalled(self) -> None:
        """Record that all requests so far are in the journal, which ends their timing."""
        end_ns = time.perf_counter_ns()
        for order in self._unjournalled:
            self._rows.append((*order, end_ns))
            FLIGHT_RECORDER.served(order[2], order[1])
        self._unjournalled.clear()

    def after(self, owner: int, after_ns: int) -> list[tuple[str, int, int]]:
        """Return (client order id, start, end) for each order of `owner` that ended after `after_ns`, oldest first."""
        return [(name, start, end) for of, name, start, end in self._rows if of == owner and end > after_ns]


def excerpts_as_text(windows: str) -> list[str]:
    """Return `FlightRecorder.excerpts` in Base64; none if the request is malformed.

    `windows` has the cycle, start and end of each window, all joined by underscores.
    """
    try:
        numbers = [int(each) for each in windows.split("_")]
        excerpts = FLIGHT_RECORDER.excerpts(numbers[at : at + 3] for at in range(0, len(numbers), 3))
    except ValueError:
        return []
    return [base64.b64encode(each).decode() for each in excerpts]
