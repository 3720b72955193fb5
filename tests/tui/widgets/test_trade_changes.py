"""The monitor shows changed trades with their settings, and says what it leaves out."""

from __future__ import annotations

from dataclasses import replace

import pytest

from core.model.records import ResultsRow
from tests.support.tui.fixtures import FakeSession
from tui.widgets.trade_changes import changes_rows
from tui.widgets.trading import order_rows
from tui.widgets.trading_results import results_rows

SNAPSHOT = FakeSession(seed=5, cycles=30).snapshot()


def lines(rows) -> list[str]:
    return ["".join(part.text for part in row) for row in rows]


@pytest.mark.parametrize("height", range(1, 14))
def test_a_reason_is_shown_with_its_setting_or_announced(height):
    shown = lines(changes_rows(SNAPSHOT, 44, height))
    missing = sum(each.setting not in " ".join(shown) for each in SNAPSHOT.changes)
    assert len(shown) <= height
    assert [line for line in shown if "more:" in line] == ([f"{missing} more: press D"] if missing else [])


def test_figures_of_an_earlier_release_are_marked():
    old = replace(SNAPSHOT, results=ResultsRow(1.0, 2.0, 500.0, 0.05, 0, 0))
    assert "drawdown ≈ -500 (5.00%)" in lines(results_rows(old, 80))[0]
    heading, vetoed, denied = lines(changes_rows(old, 200, 10))
    assert "incomplete" in heading
    assert ("7 vetoed (var budget)" in vetoed, "41 denied (exposure limit)" in denied) == (True, True)


@pytest.mark.parametrize(("width", "start"), [(60, "01:00:00  "), (100, "     3  1970-01-01 01:00:00  ")])
def test_orders_show_the_time_of_an_intraday_bar(width, start):
    snapshot = replace(SNAPSHOT, orders=(replace(SNAPSHOT.orders[0], step=3, market_ns=3_600 * 10**9),))
    assert lines(order_rows(snapshot, width, 10))[1].startswith(start)
