"""The orders screen of an account of 0.05 BTC."""

from dataclasses import replace

import pytest

from tests.support.tui.fixtures import FakeSession
from tui.view import ViewBuilder
from tui.widgets.orders.open_positions import OpenPositionsPanel
from tui.widgets.orders.profit import ProfitPanel
from tui.widgets.orders.summary import ProfitHeadline
from tui.widgets.orders.trading import PositionsPanel


@pytest.mark.parametrize("panel", [ProfitHeadline, ProfitPanel, OpenPositionsPanel, PositionsPanel])
def test_every_panel_shows_the_digits_of_a_small_profit(panel):
    snapshot = FakeSession(cycles=3).snapshot()
    position = replace(snapshot.positions[0], quantity=0.2, mark_price=0.034, realised=0.0, unrealised=0.000123)
    snapshot = replace(snapshot, positions=(position,), equity=0.050123, cash=0.043323)
    rows = panel().rows(ViewBuilder().update(snapshot, snapshot.taken_ns), 60, 12)
    assert "0.000123" in "".join(part.text for row in rows for part in row)
