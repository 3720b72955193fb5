"""Limits the gateway to one order per instrument and step, in whatever order the log's entries reach it."""

from __future__ import annotations

from bisect import insort
from collections.abc import Iterable
from typing import Final

from core.model.orders import OrderRequest

STEPS_KEPT: Final = 64
"""Number of steps that are remembered per instrument. Once that many are known, every older step counts as sent."""
ALREADY_SENT: Final = "duplicate: another order of this instrument and step may have been sent"


class SentSteps:
    """The latest steps at which each instrument had an order journalled for sending. Exits between bars do not count.

    The gateway cannot tell which of two orders the swarm accepted. It therefore denies the second instead of refusing
    the request: the denial's report closes the decision if it is the accepted one.
    """

    def __init__(self) -> None:
        self._steps: dict[int, list[int]] = {}
        """By instrument, in ascending order."""

    def add(self, requests: Iterable[OrderRequest]) -> None:
        for request in requests:
            if not self._is_sent(request):
                steps = self._steps.setdefault(request.instrument, [])
                insort(steps, request.step)
                del steps[:-STEPS_KEPT]

    def denials(self, requests: Iterable[OrderRequest]) -> dict[str, str]:
        """Return {client order id: reason} for those new orders whose step already has one."""
        return {request.client_order_id: ALREADY_SENT for request in requests if self._is_sent(request)}

    def _is_sent(self, request: OrderRequest) -> bool:
        steps = self._steps.get(request.instrument)
        if not steps or request.step > steps[-1]:
            return False
        is_forgotten = len(steps) == STEPS_KEPT and request.step < steps[0]
        return is_forgotten or request.step in steps
