"""What Enter opens: a span with its toggles, an order with its way, a node with its log and links."""

from __future__ import annotations

import asyncio
import re
from dataclasses import replace
from unittest.mock import AsyncMock

import pytest

from core.model.orders.history import DeniedDecision
from core.model.records import EventRow, OrderState, Severity
from core.model.state.signed_changes import TradingState
from core.observe.analysis.stages import plain_name
from tests.support.tui.fixtures import HISTORY, FakeSession
from tests.support.tui.pilot import EACH_SIZE, SIZES, drive, play, screen_text, settle
from tui.dialogs.experiment import ExperimentDialog
from tui.pages.details import DetailsPanel, DetailsScreen, open_details
from tui.pages.order import OrderPage
from tui.view import ViewBuilder
from tui.widgets.orders.life_cycle import LifeCyclePanel
from tui.widgets.orders.trading import told_once


async def opened(app, pilot, kind: str, key: str | int = "") -> str:
    """The words of the page, also of what must be scrolled to; the first are on the screen."""
    open_details(app, kind, key)
    for _ in range(3):
        await pilot.pause()
    if not isinstance(app.screen, DetailsScreen):
        return ""
    lines = ["".join(part.text for part in row).strip() for row in app.screen.query_one(DetailsPanel)._rows]
    assert lines[0] in screen_text(app)
    return " ".join(" ".join(lines).split())


@pytest.mark.slow
@pytest.mark.parametrize("size", EACH_SIZE)
def test_a_span_says_what_it_measures_how_long_it_took_and_which_toggle_was_measured_to_help(size):
    async def body(app, client, pilot):
        client.session.press("p")
        client.session.advance(40)
        app.tick()
        experiment = play(app, client, ("b",))
        app.tick()
        text = await opened(app, pilot, "span", "quic_network_send")
        assert "Handing datagrams to QUIC and the kernel on the leader." in text
        assert "p50 ms p99 ms share own share" in text
        assert text.startswith("Takes ")
        assert "all off but parallel orders on" in text
        assert "b batching off measured, off → on" in text
        assert f"{experiment.result.main.ratio.ratio:.2f}× faster" in text
        assert "x stream multiplexing off not measured yet; “on” could make a cycle" in text
        assert "DTW" not in text, "which saves nothing here"

    drive(size, body)


@pytest.mark.slow
def test_a_toggle_is_switched_from_the_page_that_names_it():
    async def body(app, client, pilot):
        await opened(app, pilot, "span", "order_confirmation")
        await pilot.press("c")
        await pilot.pause()
        assert client.pressed == ["c"]
        app.screen.redraw()
        await pilot.pause()
        assert "async confirmation is on from the next cycle on" in screen_text(app)
        assert isinstance(app.screen, DetailsScreen)
        for key in ("escape", "enter"):
            await pilot.press(key)
            await pilot.pause()
            assert not isinstance(app.screen, DetailsScreen)
            await opened(app, pilot, "span", "order_confirmation")
        client.session.advance(40)
        app.tick()
        await pilot.press("a")
        await pilot.pause()
        assert isinstance(app.screen, ExperimentDialog)
        assert app.screen._chosen == ("p",), "what could bring most there"

    drive(SIZES[1], body)


@pytest.mark.slow
@pytest.mark.parametrize("name", ["trading_cycle_total", "untimed", "own/part"])
def test_the_whole_cycle_what_is_untimed_and_what_never_ran_have_a_page(name):
    async def body(app, client, pilot):
        await opened(app, pilot, "span", name)
        assert f"─ {plain_name(name)} ─" in screen_text(app)

    drive(SIZES[0], body)


@pytest.mark.slow
@pytest.mark.parametrize("size", EACH_SIZE)
def test_an_order_shows_its_way_with_who_refused_it_and_where_it_ended(size):
    async def body(app, client, pilot):
        order = client.session.orders[3] = replace(
            client.session.orders[3], side="buy", state=OrderState.EXPIRED, reason="[b]not[/b] filled at once"
        )
        client.histories[order.client_order_id] = HISTORY
        app.tick()
        text = await opened(app, pilot, "order", order.client_order_id)
        for words in (
            f"buy {order.quantity:g} {order.instrument}",
            "expired: [b]not[/b] filled at once",
            "proposed by node 2, because of momentum; confidence 0.71",
            "node 0 agreed, confidence 0.65",
            "node 1 did not veto, though its own agents say hold",
            "node 3 vetoed it, price band: the limit price was too far from the last price",
            "entry 8,412 of the log, epoch 1",
            "IOC; the venue responded after 0.90 ms",
            "partially filled 15 at 125.67, fee 1.89",
        ):
            assert words in text
        assert "quorum reached" not in text, "all did"
        await pilot.press("escape")
        few = replace(HISTORY.decision, opinions=HISTORY.decision.opinions[:2])
        client.histories[order.client_order_id] = replace(HISTORY, decision=few)
        text = await opened(app, pilot, "order", order.client_order_id)
        assert "quorum reached: did not wait for the other nodes" in text
        await pilot.press("escape")
        client.histories[order.client_order_id] = replace(HISTORY, decision=replace(HISTORY.decision, opinions=()))
        text = await opened(app, pilot, "order", order.client_order_id)
        assert "does not hold the other nodes' opinions yet" in text
        assert "quorum reached" not in text

    drive(size, body)


@pytest.mark.slow
def test_denied_decisions_name_who_refused_them_in_a_table(tmp_path):
    async def body(app, client, pilot):
        app.tables.directory = tmp_path
        await pilot.press("4", "tab")
        assert " D  orders that were not sent" in await settle(app, pilot)
        await pilot.press("D")
        assert "stopped no order since this node started" in await settle(app, pilot)
        await pilot.press("escape")
        refused, limits = HISTORY.decision, replace(HISTORY.decision, opinions=HISTORY.decision.opinions[:1])
        client.denied = [
            DeniedDecision(3_447, "AAPL", "buy", 40.0, 125.67, "price band", refused),
            DeniedDecision(3_446, "PEPE[b]", "buy", 1e6, 0.00001234, "exposure limit", limits),
        ]
        await pilot.press("D")
        text = " ".join((await settle(app, pilot)).split())
        assert "step 3,447 buy 40 AAPL at 125.67 price band: the limit price was too far from the last price" in text
        assert "vetoed by node 3, not by node 0 and node 1" in text
        assert "buy 1,000,000 PEPE[b] at 0.00001234 exposure limit" in text
        assert "denied by the rules of the swarm; node 0" in text
        await pilot.press("slash", *"band", "enter", "Y")
        assert "1 of 2" in await settle(app, pilot)
        for saving in [each for each in app.workers if each.group == "tables"]:
            await saving.wait()
        (saved,) = tmp_path.glob("*.csv")
        assert ",refused by," in saved.read_text(encoding="utf-8"), "the name of the column is released"
        assert saved.read_text(encoding="utf-8").splitlines()[1].startswith("3447,AAPL,buy,40")
        await pilot.press("escape", "escape", "escape")
        assert app.screen is app.front

    drive(SIZES[1], body)


@pytest.mark.slow
def test_enter_in_the_life_cycle_of_orders_opens_the_denied_decisions():
    async def body(app, client, pilot):
        await pilot.press("4", "tab")
        await settle(app, pilot)
        app.screen.set_focus(app.screen.query_one(LifeCyclePanel))
        await pilot.press("enter")
        await pilot.pause()
        assert "Orders not sent" in screen_text(app)

    drive(SIZES[1], body)


@pytest.mark.slow
def test_an_order_that_nobody_can_tell_of_shows_what_the_table_knows_and_why():
    async def body(app, client, pilot):
        order = client.session.orders[0]
        text = await opened(app, pilot, "order", order.client_order_id)
        assert order.instrument in text
        assert "no history: the gateway does not know this order" in text
        await pilot.press("escape")
        await opened(app, pilot, "order", "none of ours")
        assert not isinstance(app.screen, DetailsScreen)

    drive(SIZES[1], body)


@pytest.mark.slow
@pytest.mark.parametrize("size", EACH_SIZE)
def test_a_node_shows_its_place_its_links_and_what_was_said_of_it(size):
    async def body(app, client, pilot):
        client.session.event("node 1", "lost node 3: [red]timeout", Severity.WARNING)
        client.session.event("node 2", "epoch 1: nothing that node 13 did")
        client.session.unreachable = {3}
        app.tick()
        text = await opened(app, pilot, "node", 3)
        assert "The node is unreachable" in text
        assert "lost node 3: [red]timeout" in text
        assert "node 13" not in text
        await pilot.press("escape")
        text = await opened(app, pilot, "node", 2)
        assert "leading and runs the trading cycle" in text
        assert "leader in epoch 1, Byzantine view 4" in text
        assert "node 3 down" in text
        assert "process 4102, 142 MB" in text

    drive(size, body)


@pytest.mark.slow
def test_enter_opens_the_row_that_the_cursor_is_on():
    async def body(app, client, pilot):
        await pilot.press("down", "enter")
        await pilot.pause()
        assert isinstance(app.screen, DetailsScreen)
        assert "─ market data ─" in screen_text(app)
        await pilot.press("escape")
        instrument = client.snapshot().positions[-1].instrument
        app.screen.open_details("instrument", instrument)
        assert f"Price of {instrument}" in await settle(app, pilot)
        app.screen.open_details("stage", "gateway")
        assert "this row has no details" in await settle(app, pilot)
        client.session.event("node 1", "a long [b]text[/b] " * 30)
        app.tick()
        event = client.session.events[-1]
        assert event.text.strip() in await opened(app, pilot, "event", f"{event.time_ns} {event.source} {event.text}")

    drive(SIZES[1], body)


def test_what_several_nodes_tell_alike_is_one_event_of_all_of_them():
    events = [
        EventRow(time_ms * 1_000_000, Severity.INFO, source, text)
        for time_ms, source, text in (
            (0, "node 2", "epoch 2"), (1, "gateway", "epoch 2"), (2, "node 0", "epoch 2"), (3, "node 0", "leads"),
            (400, "node 10", "epoch 2"), (500, "node 0", "epoch 2"), (1_600, "node 2", "epoch 2"),
        )
    ]  # fmt: skip
    assert [(event.time_ns // 1_000_000, event.source) for event in told_once(events)] == [
        (0, "nodes 0, 2, 10"), (1, "gateway"), (3, "node 0"), (500, "node 0"), (1_600, "node 2"),
    ]  # fmt: skip


@pytest.mark.slow
def test_the_settings_of_an_experiment_on_several_toggles_are_told_in_words():
    async def body(app, client, pilot):
        play(app, client, ("b", "p"))
        await pilot.press("2")
        text = await settle(app, pilot)
        assert "Per setting" in text
        assert "batching on, parallel orders on" in text

    drive(SIZES[1], body)


@pytest.mark.slow
def test_a_long_page_fits_below_a_banner_and_scrolls_to_its_end():
    async def body(app, client, pilot):
        client.fixed = replace(client.snapshot(), trading=TradingState.HALTED, trading_reason="a long reason " * 4)
        await opened(app, pilot, "span", "trading_cycle_total")
        await settle(app, pilot)
        app.screen.action_scroll(100)
        text = await settle(app, pilot)
        assert text.index("ends it") < text.index("─ whole cycle ─") < text.index("escape closes")
        assert app.screen.query_one(DetailsPanel).region.bottom == app.size.height - 1

    drive(SIZES[0], body)


@pytest.mark.parametrize(("agent", "cause"), [("none", "the signal is 0"), ("stop loss", "the stop loss was reached")])
def test_an_exit_is_explained_without_confidences_and_other_nodes_signals(agent, cause):
    snapshot = FakeSession(cycles=3).snapshot()
    history = replace(HISTORY, decision=replace(HISTORY.decision, agent=agent, target=0.0))
    page = OrderPage(snapshot.orders[0], AsyncMock(return_value=history))
    asyncio.run(page.follow())
    text = "".join(part.text for row in page(ViewBuilder().update(snapshot, snapshot.taken_ns), 200) for part in row)
    assert f"by node 2, because {cause}; target position 0" in text
    assert text.count("checked it, and did not veto") == 2
    assert "vetoed it, price band" in text


@pytest.mark.slow
def test_a_span_keeps_the_gain_of_an_earlier_key():
    async def body(app, client, pilot):
        for key in "bs":
            client.session.press(key)
            client.session.advance(40)
            await settle(app, pilot)
        text = await opened(app, pilot, "span", "quic_network_send")
        assert re.search(r"switching to “on”: \S+ faster \(\S+\); see screen 2", text), text

    drive((120, 40), body)
