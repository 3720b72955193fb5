"""The profit panel and the position bars: signs, unknown figures, and one instant on the whole screen."""

from __future__ import annotations

from dataclasses import replace

import numpy as np
import pytest

from core.model.profit_history import ProfitHistory
from core.model.records import PositionRow
from tests.support.tui.fixtures import FakeSession
from tests.support.tui.pilot import EACH_SIZE, SIZES, drive, screen_text, settle
from tui.figures import money
from tui.view import ViewBuilder
from tui.widgets.orders.open_positions import OpenPositionsPanel
from tui.widgets.orders.profit import ProfitPanel, profit_lines
from tui.widgets.orders.summary import ProfitHeadline
from tui.widgets.orders.trading import OrdersPanel, PositionsPanel, profit

SNAPSHOT = FakeSession(seed=5, cycles=30).snapshot()


def lines(rows) -> list[str]:
    return ["".join(part.text for part in row) for row in rows]


def drawn(panel, width: int = 70, height: int = 16, **changes) -> list[str]:
    return lines(panel.rows(ViewBuilder().update(replace(SNAPSHOT, **changes), SNAPSHOT.taken_ns), width, height))


def test_the_profit_of_a_session_leaves_out_what_its_positions_had_gained_before() -> None:
    results = replace(SNAPSHOT.results, inherited_profit=sum(profit(SNAPSHOT)) + 5_000.0)
    assert drawn(ProfitPanel(), results=results)[0].startswith("-5,000")
    assert drawn(ProfitHeadline(), results=results)[0].startswith("Lost 5,000")


def results_with(points, held):
    history = ProfitHistory(1, np.array(points, "<f2").tobytes(), held, 0, 86_400 * 10**9, 1)
    return replace(SNAPSHOT.results, step=len(points) - 1, history=history)


@pytest.mark.parametrize("size", [1e-6, 0.04, 30.0])
@pytest.mark.parametrize(("sign", "style"), [(1, "good"), (-1, "loss")])
def test_a_gain_is_above_the_zero_line_and_a_loss_below(size, sign, style):
    rows = profit_lines(sign * np.linspace(0.0, size, 40), np.full(20, np.nan), 8)
    zero = next(at for at, line in enumerate(lines(rows)) if line.endswith("─ 0"))
    filled = {(np.sign(zero - at), part.style) for at, row in enumerate(rows) for part in row if part.text >= "⠁"}
    assert filled == {(sign, style)}


@pytest.mark.parametrize(("end", "labels"), [(40.0, ["+4,000%", "+0%"]), (-0.6, ["+0%", "-60%"])])
def test_a_distant_benchmark_gets_its_own_scale_and_leaves_the_loss_visible(end, labels):
    benchmark = np.linspace(0.0, end, 20)
    benchmark[7] = np.nan
    shown = lines(profit_lines(np.full(40, -0.05), benchmark, 9))
    assert len(shown) == 9
    assert [shown[0][21:], shown[2][21:]] == labels
    assert [x for x in range(20) if all(line[x] == " " for line in shown[:3])] == [7]
    assert "⣿" * 20 in "".join(shown)


def test_a_near_benchmark_shares_the_scale():
    assert "".join(lines(profit_lines(np.full(40, -0.05), np.linspace(0.0, 0.15, 20), 9))).count("•") == 20


def test_a_low_panel_gives_its_lines_to_the_chart_and_points_to_the_other_figures():
    results = results_with([[0, 0, 0], [-0.05, 0.4, 0.05], [-0.11, 1.4, 0.11]], 1.4)
    account = {"positions": (PositionRow("A", 0, 1.0, 1.0, -11.0, 0.0),), "equity": 89.0, "results": results}
    shown = drawn(ProfitPanel(), 56, 10, **account)
    assert [line[48:] for line in shown[1:8]] == ["+140%", "+1%", "0", "", "", "-12%", "drawdown"]
    assert shown[9].endswith("… Z ")
    assert "turnover" in "".join(drawn(ProfitPanel(), 116, 34, **account))


def test_the_screen_leads_with_the_result():
    positions = (PositionRow("A", 0, 1.0, 1.0, 250.0, 250.0), PositionRow("B", 5, 1.0, 1.0, -1e3, -1.5e3))
    results = replace(results_with([[0, 0, 0]], 0.2), fees=640.0)
    account = {"positions": positions, "equity": 98_000.0}
    sentence = "Lost 2,000 (2.00%) after 640 in fees. Buy and hold gained 20.00%."
    assert drawn(ProfitHeadline(), 78, results=results, **account) == [sentence]
    assert drawn(ProfitHeadline(), results=None, **account) == [
        "Lost 2,000 (2.00%). Best: A +500.00; worst: B -2,500.00."
    ]
    assert drawn(ProfitHeadline(), positions=()) == ["No profit or loss so far, and nothing is held."]
    assert drawn(ProfitHeadline(), positions=(), equity=0.0) == ["The profit is not known yet."]


def test_buy_and_hold_laps_and_missed_steps_are_stated():
    text = "\n".join(drawn(ProfitPanel(), results=results_with([[0, 0, 0], [np.nan] * 3, [0.1, 0.2, 0]], 0.2)))
    assert all(words in text for words in ("buy and hold +20.00%", "pass 2, 1970-01-02", "blank: no data"))


@pytest.mark.parametrize("results", [None, replace(SNAPSHOT.results, history=None)])
def test_what_older_nodes_do_not_report_is_unknown(results):
    text = "\n".join(drawn(ProfitPanel(), results=results))
    assert all(words in text for words in ("buy and hold unknown", "recent steps only", money(sum(profit(SNAPSHOT)))))


@pytest.mark.parametrize("width", [1, 12, 40, 150])
@pytest.mark.parametrize("height", [1, 2, 9, 10, 40])
def test_the_profit_comes_first_at_any_size(width, height):
    shown = drawn(ProfitPanel(), width, height, results=results_with([[0, 0, 0]], 0.0))
    assert shown[0].startswith(money(sum(profit(SNAPSHOT))))
    assert drawn(OpenPositionsPanel(), width, height)


def test_positions_keep_their_order_with_short_left_and_long_right():
    held = tuple(
        PositionRow(name, n, 10.0, 10.0, 0.0, 0.0) for name, n in (("B", 1), ("A", -500), ("C", 0), ("D", 900))
    )
    sides = [line.split("│") for line in drawn(OpenPositionsPanel(), 120, positions=held)[2:5]]
    assert [(left[1], left[-1], right[0]) for left, right in sides] == [
        ("B", " ", "▪"), ("A", "■", " "), ("D", " ", "■"),
    ]  # fmt: skip
    assert drawn(OpenPositionsPanel(), height=5, positions=held)[-1].endswith("1 more  Z ")


@pytest.mark.parametrize("size", [*EACH_SIZE, pytest.param((90, 45), marks=pytest.mark.slow)])
def test_positions_and_prices_come_first_and_tab_reaches_the_rest(size):
    async def body(app, client, pilot):
        await pilot.press("4")
        text = await settle(app, pilot)
        assert all(title in text for title in ("Open positions", "Price of"))
        for _ in range(4):
            await pilot.press("tab")
            text += await settle(app, pilot)
        assert all(title in text for title in ("Profit of", "Round trips", "─ Orders", "Life cycle", "Book of"))

    drive(size, body)


@pytest.mark.slow
def test_the_screen_waits_for_the_polled_prices_but_not_for_ever():
    async def body(app, client, pilot):
        async def after_ticks() -> str:
            app.polling._chart.is_in_flight = app.polling._book.is_in_flight = True  # no response arrives
            for _ in range(10):
                app.tick(at_once=False)
            await pilot.pause()
            return screen_text(app)

        await pilot.press("4")
        await settle(app, pilot)
        before, now_ns = money(sum(profit(client.snapshot()))), client.session.now_ns
        client.session.advance(5)
        client.session.now_ns = now_ns + 10**9
        assert before in await after_ticks()
        client.session.now_ns += 10**9
        text, snapshot = await after_ticks(), client.snapshot()
        assert money(sum(profit(snapshot))) in text
        assert f"]   {snapshot.positions[0].mark_price:,.2f}" in text

    drive(SIZES[1], body)


@pytest.mark.slow
def test_enter_on_a_position_shows_its_prices_in_a_small_window():
    async def body(app, client, pilot):
        await pilot.press("4")
        await settle(app, pilot)
        await pilot.press("down", "down", "enter")
        assert f"Price of {client.snapshot().positions[1].instrument}" in await settle(app, pilot)

    drive(SIZES[0], body)


@pytest.mark.parametrize("panel", [OpenPositionsPanel, PositionsPanel, OrdersPanel])
@pytest.mark.parametrize("width", [32, 50, 90])
def test_a_wide_symbol_leaves_the_other_columns_in_place(panel, width):
    def without_symbol(symbol):
        positions = (replace(SNAPSHOT.positions[0], instrument=symbol),)
        orders = (replace(SNAPSHOT.orders[0], instrument=symbol),)
        text = "\n".join(drawn(panel(), width, positions=positions, orders=orders))
        assert symbol[:3] in text
        return text.replace("币", "  ").replace("#", " ")

    assert without_symbol("币" * 6) == without_symbol("#" * 12)


def test_a_benchmark_that_rounds_to_zero_is_no_loss():
    results = results_with([(0.0, 0.0, 0.0)] * 3, -1e-6)
    assert "Buy and hold broke even." in drawn(ProfitHeadline(), 120, results=results)[0]
    assert "buy and hold +0.00%" in "".join(drawn(ProfitPanel(), results=results))
