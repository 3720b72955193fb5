"""Records when the venue handled each order, for the last part of a cycle's trace."""

from __future__ import annotations

import base64
import time

from core.timing.causes.flight_recorder import FLIGHT_RECORDER
from core.timing.events import EventKind


class OrderTimes:
    """Times each order from its request until it is journalled.

    Rejected orders are timed too, but not requests that an injected fault drops before the venue acts.
    """

    def __init__(self) -> None:
        self._began_ns = 0
        self._unjournalled: list[tuple[str, int]] = []

    def request(self) -> None:
        """Record that a front end has started to process a request."""
        self._began_ns = time.perf_counter_ns()

    def order(self, client_order_id: str) -> None:
        """Attribute the request that is being timed to the order `client_order_id`."""
        self._unjournalled.append((client_order_id, self._began_ns))

    def journalled(self) -> None:
        """Record that all requests so far are in the journal, which ends their timing."""
        for client_order_id, began_ns in self._unjournalled:
            FLIGHT_RECORDER.add(EventKind.MATCH, began_ns, orders=(client_order_id,))
        self._unjournalled.clear()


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
