"""An earlier session's open order is booked only once its end is certain."""

from __future__ import annotations

import asyncio
import time
from dataclasses import replace
from unittest import mock

import pytest

from core.exchanges.connectors.connector import VenueTrade, VenueUpdate
from core.model.orders import OrderRequest, TimeInForce
from core.model.records import OrderState
from core.orders.takeover.settling import OrderLookup
from core.session.store import SessionError

pytestmark = [pytest.mark.virtual, pytest.mark.slow]

TRADE = VenueTrade(trade_id=1, quantity_lots=4, price_ticks=100, fee_quanta=0, ts_ns=0)


class VenueWithoutDeadlines:
    """Gives the responses in turn, and then knows no order."""

    def __init__(self, *responses: VenueUpdate | None) -> None:
        self._responses = iter(responses)
        self.connect = mock.AsyncMock()
        self.close = mock.AsyncMock()
        self.cancel = mock.Mock()

    async def query(self, request: OrderRequest) -> VenueUpdate | None:
        return next(self._responses, None)


def update(state: OrderState, *trades: VenueTrade) -> VenueUpdate:
    return VenueUpdate("tt-1", 7, 0, state, cumulative_quantity=4, trades=trades, reason="", ts_ns=0)


def booked(venue: VenueWithoutDeadlines, unjournalled: tuple[str, ...] = ()) -> list[VenueUpdate]:
    place = {"step": 0, "epoch": 1, "index": 1, "position": 0}
    request = OrderRequest("tt-1", 0, 1, 10, 100, TimeInForce.IOC, deadline_ms=int(time.time() * 1e3), **place)
    books = mock.MagicMock(unjournalled=unjournalled, acknowledged={})
    with mock.patch("core.orders.takeover.settling.unchecked_connector", return_value=venue):
        asyncio.run(OrderLookup(books, mock.Mock(), 0.0).settle([request]))
    return [call.args[1] for call in books.end_order.call_args_list]


def test_a_late_order_that_rests_is_cancelled_and_its_lagging_trades_are_awaited() -> None:
    end = update(OrderState.CANCELLED, TRADE)
    venue = VenueWithoutDeadlines(None, update(OrderState.PARTIALLY_FILLED), update(OrderState.CANCELLED), end)
    assert booked(venue) == [end]
    venue.cancel.assert_called_once()


def test_an_unknown_order_in_a_dropped_symbol_prevents_the_start_unless_it_was_never_sent() -> None:
    assert booked(VenueWithoutDeadlines(), unjournalled=("tt-1",)) == []
    with pytest.raises(SessionError, match="tradetui resolve"):
        booked(VenueWithoutDeadlines())


RESTING = replace(update(OrderState.ACCEPTED), cumulative_quantity=0)
EXPIRED = update(OrderState.EXPIRED, TRADE)


@pytest.mark.parametrize(
    ("responses", "ends"),
    [([None, RESTING], []), ([update(OrderState.PARTIALLY_FILLED, TRADE), EXPIRED], [EXPIRED]), ([], [None])],
    ids=["found late", "being filled", "cancelled by the owner"],
)
def test_a_stop_order_is_never_cancelled(responses, ends) -> None:
    venue = VenueWithoutDeadlines(*responses)
    request = OrderRequest("ts-1", 0, -1, 10, 0, TimeInForce.IOC, 0, 1, 1, 0, deadline_ms=1, trigger_ticks=95)
    books = mock.Mock(unjournalled=(), acknowledged={"ts-1": 0})
    with mock.patch("core.orders.takeover.settling.unchecked_connector", return_value=venue):
        asyncio.run(OrderLookup(books, mock.Mock(), 0.0).settle([request]))
    assert [call.args[1] for call in books.end_stop.call_args_list] == ends
    venue.cancel.assert_not_called()


@pytest.mark.parametrize("trigger_ticks", [0, 95], ids=["purchase", "stop order"])
def test_an_unknown_order_passes_on_with_its_symbol(trigger_ticks: int) -> None:
    request = OrderRequest("tt-1", 0, 1, 10, 100, TimeInForce.IOC, 0, 1, 1, 0, trigger_ticks=trigger_ticks)
    books = mock.Mock(unjournalled=(), acknowledged={})
    with mock.patch("core.orders.takeover.settling.unchecked_connector", return_value=VenueWithoutDeadlines()):
        asyncio.run(OrderLookup(books, mock.Mock(), 0.0, passed_on={0}).settle([request]))
    books.leave_in_doubt.assert_called_once_with(request)
