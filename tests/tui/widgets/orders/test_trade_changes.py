"""The monitor shows changed trades with their settings, and says what it leaves out."""

from __future__ import annotations

from dataclasses import replace

import pytest

from core.model.orders.ends import classify_end
from core.model.records import OrderState, ResultsRow
from core.model.trade_changes import ChangeCount
from tests.support.tui.fixtures import FakeSession
from tui.view import ViewBuilder
from tui.widgets.orders.life_cycle import LifeCyclePanel, changes_rows
from tui.widgets.orders.profit import ProfitPanel
from tui.widgets.orders.trading import OrdersPanel, PanePanel, order_rows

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
    view = ViewBuilder().update(old, old.taken_ns)
    assert "drawdown ≈ -500 (5.00%)" in "".join(lines(ProfitPanel().rows(view, 80, 20)))
    heading, vetoed, denied = lines(changes_rows(old, 200, 10))
    assert "incomplete" in heading
    assert ("7 vetoed (var budget)" in vetoed, "41 denied (exposure limit)" in denied) == (True, True)


@pytest.mark.parametrize(("width", "start"), [(60, "01:00:00  "), (100, "     3  1970-01-01 01:00:00  ")])
def test_orders_show_the_time_of_an_intraday_bar(width, start):
    snapshot = replace(SNAPSHOT, orders=(replace(SNAPSHOT.orders[0], step=3, market_ns=3_600 * 10**9),))
    assert lines(order_rows(snapshot, width, 10))[1].startswith(start)


@pytest.mark.parametrize("width", [46, 68, 140])
def test_the_reason_of_a_denied_order_is_not_cut_off(width):
    reason = "its price is too far from the venue's quote"
    order = replace(SNAPSHOT.orders[0], state=OrderState.DENIED, reason=f"{reason} (120 basis points, XOM)")
    shown = lines(order_rows(replace(SNAPSHOT, orders=(order,) * 9), width, 7))
    assert sum(reason in line for line in shown) == sum("denied" in line for line in shown) > 0
    assert (max(map(len, shown)) <= width, len(shown) <= 7) == (True, True)


@pytest.mark.parametrize(("width", "end"), [(55, "759 sent  15 not sent"), (80, "759 sent  15 not sent  · cuts  D ")])
def test_the_pane_says_what_happened_to_orders(width, end):
    changes = (ChangeCount("cut", "lot size", 139), ChangeCount("vetoed", "memory", 15))
    snapshot = replace(SNAPSHOT, orders_sent_total=759, results=replace(SNAPSHOT.results, changes=changes))
    assert lines(PanePanel().rows(ViewBuilder().update(snapshot, snapshot.taken_ns), width, 6))[0].endswith(end)


@pytest.mark.parametrize(
    ("state", "reason", "word", "total"),
    [
        (OrderState.DENIED, "no fresh quote", "denied", "not sent"),
        (OrderState.DENIED, "decided on old prices", "expired", "not sent"),
        (OrderState.EXPIRED, "never reached the venue", "expired", "not sent"),
        (OrderState.REJECTED, "Market is closed.", "rejected", "rejected"),
    ],
)
def test_every_panel_has_the_same_word_for_an_order(state, reason, word, total):
    order = replace(SNAPSHOT.orders[0], state=state, reason=reason)
    change = ChangeCount(*classify_end(state, reason, has_fills=False), 1)
    snapshot = replace(SNAPSHOT, orders=(order,), results=replace(SNAPSHOT.results, changes=(change,)))
    view = ViewBuilder().update(snapshot, snapshot.taken_ns)
    totals, row = lines(PanePanel().rows(view, 140, 4))
    assert totals.endswith(f" sent  1 {total}")
    assert word in row
    assert lines(LifeCyclePanel().rows(view, 80, 9))[0].startswith(word)
    assert lines(changes_rows(snapshot, 200, 9))[1].startswith(f"1 {word} (")
    assert change.sentence().startswith(f"1 {word} (")
    kind = "unfilled" if state is OrderState.EXPIRED else "denied"
    assert change.to_dict()["kind"] == kind, "the value in JSON is released"


def test_an_order_that_was_vetoed_after_its_commit_is_not_called_denied():
    order = replace(SNAPSHOT.orders[0], state=OrderState.DENIED, reason="vetoed after the commit: memory")
    view = ViewBuilder().update(replace(SNAPSHOT, orders=(order,)), SNAPSHOT.taken_ns)
    assert lines(LifeCyclePanel().rows(view, 80, 9))[0].startswith("vetoed")


def test_the_totals_of_orders_add_up():
    changes = (
        ChangeCount("denied", "venue: balance", 3),
        ChangeCount("unfilled", "no fill", 4),
        ChangeCount("unfilled", "not delivered", 2),
    )
    totals = {"orders_sent_total": 39, "orders_filled_total": 30, "orders_rejected_total": 9}
    snapshot = replace(SNAPSHOT, results=replace(SNAPSHOT.results, changes=changes), **totals)
    shown = lines(OrdersPanel().rows(ViewBuilder().update(snapshot, snapshot.taken_ns), 80, 6))
    assert shown[0] == "37 sent  30 filled  4 unfilled  3 rejected  2 not sent"
