"""A stand-in for the exchanges through ccxt other than Binance, in virtual time.

It is the local exchange, reached through ccxt with the `Ways` of such an exchange: no request carries a deadline, and
no stop order rests there.
"""

from __future__ import annotations

from collections.abc import Callable
from urllib.parse import parse_qs

import pytest

from core.exchanges.connectors.ccxt.order_ids import WAYS, Ways
from core.exchanges.local.binance.rest import RestRequest
from core.exchanges.local.faults import Fate
from core.exchanges.local.process import Venue


def without_deadlines(monkeypatch: pytest.MonkeyPatch) -> dict[str, str]:
    """Return the settings with which a swarm of this test meets the local exchange as a venue without deadlines."""
    pytest.importorskip("ccxt.pro", reason="ccxt is not installed here")
    monkeypatch.setitem(WAYS, "binance", Ways(sandbox=True))
    return {"gateway_protocol": "ccxt"}


class OrderPath:
    """Notes each order on its way to a venue, and loses one when told. Create it before the swarm connects."""

    def __init__(self, venue: Venue) -> None:
        self.orders: list[tuple[str, str]] = []
        """The client order id and the symbol of each order, lost or not."""
        self._on_loss: Callable[[], object] | None = None
        self._deliver = venue.rest._answer_or_not
        venue.rest._answer_or_not = self._carry

    def lose_next(self, on_loss: Callable[[], object] = lambda: None) -> None:
        self._on_loss = on_loss

    def _carry(self, request: RestRequest):
        if request.method != "POST" or not request.path.endswith("/order"):
            return self._deliver(request)
        fields = parse_qs(request.body.decode() or request.query)
        self.orders.append((fields["newClientOrderId"][0], fields["symbol"][0]))
        if self._on_loss is None:
            return self._deliver(request)
        self._on_loss()
        self._on_loss = None
        return Fate(acts=False, answers=False)
