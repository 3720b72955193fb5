"""An order that has ended with a part of its quantity reads as partly filled, and not as expired."""

from dataclasses import replace

import pytest

from core.model.orders.ends import LACKS_CASH, sent_in_part, shown_reason
from core.model.records import OrderState
from tests.support.tui.fixtures import FakeSession
from tui.view import ViewBuilder
from tui.widgets.orders.life_cycle import LifeCyclePanel
from tui.widgets.orders.trading import order_rows


def text_of(rows) -> str:
    return "\n".join("".join(part.text for part in row) for row in rows)


@pytest.fixture
def snapshot():
    snapshot = FakeSession(cycles=3).snapshot()
    order = replace(
        snapshot.orders[0],
        quantity=1.5765,
        filled_quantity=1.5011,
        state=OrderState.EXPIRED,
        reason=shown_reason(sent_in_part(1_501_100, LACKS_CASH)),
    )
    return replace(snapshot, orders=(order,))


@pytest.mark.parametrize("width", [90, 120])
def test_the_table_shows_the_quantities_and_the_cause(snapshot, width):
    text = text_of(order_rows(snapshot, width, 10))
    assert "partly filled: 1.5011 of 1.5765" in text
    assert text.endswith(" too little cash")
    assert "lots" not in text
    assert max(map(len, text.splitlines())) <= width


def test_the_life_cycle_counts_no_expired_order(snapshot):
    text = text_of(LifeCyclePanel().rows(ViewBuilder().update(snapshot, snapshot.taken_ns), 60, 12))
    assert text.startswith("partly filled")
    assert "expired" not in text
