"""Events keep the stored form of earlier releases, in the journal and in the log."""

import pytest
from msgspec.structs import replace

from core.model.orders.reports import BookedByHand, Kept, LateFill, Touch, Transfer
from core.model.records import OrderState
from core.model.state.entries import REPORT_STATES
from core.model.state.reports import log_row
from core.orders.gateway.storage.rows import report_of, report_row


@pytest.mark.parametrize(
    ("event", "name", "state", "price", "fee"),
    [
        (Transfer(2, lots=-5, cash_quanta=30), "transfer", "initialised", -5, -30),
        (Transfer(2, lots=4, cash_quanta=-400, is_trade=True), "transfer", "partially filled", 4, 400),
        (Touch(2, level_ticks=95), "touch", "initialised", 95, 0),
        (Touch(2, level_ticks=120, is_target=True), "touch", "partially filled", 120, 0),
        (Kept(2, lots=500), "kept", "initialised", 500, 0),
        (BookedByHand(2, last_trade_id=77), "booked by hand", "initialised", 77, 0),
        (LateFill(2, step=41), "late fill", "initialised", 41, 0),
    ],
)
def test_an_event_is_stored_in_the_columns_of_an_order(event, name, state, price, fee):
    report = replace(event, sequence=9, ts_ns=55)
    stored = (9, name, state, 0, 0, price, fee, 0, "", 55, 2, 0, 0, 0, 0)
    assert report_row(report) == stored
    assert report_of(stored) == report
    assert log_row(report) == (9, 2, 0, price, fee, name.encode(), REPORT_STATES.index(OrderState(state)))
