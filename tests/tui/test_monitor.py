"""The monitor driven by a pilot over the invented session: every key, at three sizes, and every state of the swarm."""

from __future__ import annotations

import asyncio
import re
from dataclasses import replace
from pathlib import Path

import pytest
from rich.color import ColorSystem
from textual.color import Color
from textual.widget import Widget

from core.model.node_status import Accusation, StrategyStatus
from core.model.records import EventRow, Severity, VenueState
from core.model.spans import NAMES
from core.model.toggles import FIELD_OF_KEY, OPTIMISED, SWITCH_OF_KEY, TOGGLE_KEYS, DtwKernel, OwnSwitch, pressed
from tests.support.tui import fixtures
from tests.support.tui.fixtures import FakeClient, FakeSession
from tests.support.tui.pilot import EACH_SIZE, SIZES, drive, monitor, screen_text, settle
from tui.app import MonitorApp
from tui.dialogs.help import HelpScreen
from tui.dialogs.quit import QuitDialog
from tui.dialogs.settings import SettingsScreen
from tui.screens import KEY_OF_SCREEN
from tui.widgets.chrome import KeyBar, StatusLine
from tui.widgets.orders.trading import PanePanel
from tui.widgets.panel import STYLES, Panel
from tui.widgets.spans import SpansPanel

KEYS = tuple(key for key in TOGGLE_KEYS if key not in SWITCH_OF_KEY)


@pytest.mark.slow
@pytest.mark.parametrize("size", EACH_SIZE)
def test_every_toggle_key_reaches_the_swarm_and_shows_its_new_value(size):
    async def body(app, client, pilot):
        await pilot.press("t")
        assert "t is for a switch of your own strategy" in await settle(app, pilot)
        for key in KEYS:
            expected = pressed(client.session.toggles, key)
            await pilot.press(key)
            text = await settle(app, pilot)
            assert client.pressed[-1] == key
            assert client.session.toggles == expected
            assert "from the next cycle on" in text
            assert "switching…" not in text
            client.session.advance(3)
        assert client.pressed == list(KEYS)
        assert client.session.toggles == replace(OPTIMISED, dtw_kernel=DtwKernel.TOPK)

    drive(size, body)


@pytest.mark.parametrize("size", EACH_SIZE)
def test_the_main_screen_shows_what_it_must(size):
    async def body(app, client, pilot):
        text = await settle(app, pilot)
        for word in ("market data", "patterns (DTW)", "orders", "other", "cycles/s", "20 rounds", "2,400"):
            assert word in text
        for word in ("Consensus: Byzantine", "lead", "Optimisations", "batching", "DTW kernel", "all off ✓"):
            assert word in text
        for word in ("simulated order books", "venue latency 0 ms", "trading", "2 compare", "6 cycle"):
            assert word in text
        assert re.search(r"Slowest: consensus, \d\d% of the cycle. Next: press  b  to batch", text)
        assert all(word not in text for word in ("bft", "epoch", " lap "))
        assert ("us-stocks" in text and "step 3,445" in text) or size == SIZES[0]
        assert not any(name in text for name in NAMES), "identifiers appear only when unfolded"
        if size != SIZES[0]:
            await pilot.press("U")
            text = await settle(app, pilot)
        assert size == SIZES[0] or all(name in text for name in NAMES if name != "order_backpressure")

    drive(size, body)


def test_toggles_are_drawn_as_switches_in_their_present_position():
    async def body(app, client, pilot):
        text = await settle(app, pilot)
        assert "batching        ○── off" in text
        assert "consensus       ●○○ Byzantine" in text
        assert "DTW kernel      ●○○○○ SIMD" in text
        await pilot.press("m")
        assert "consensus       ○●○ Raft" in await settle(app, pilot)

    drive(SIZES[1], body)


@pytest.mark.parametrize("size", EACH_SIZE)
def test_a_change_is_counted_and_then_measured(size):
    async def body(app, client, pilot):
        await pilot.press("b")
        await settle(app, pilot)
        client.session.advance(15)
        text = await settle(app, pilot)
        assert "Last key: b, batching off → on" in text
        assert re.search(r"rounds +20 → 1 +95% fewer", text)
        assert re.search(r"bytes +26 kB → 8.9 kB", text)
        assert re.search(r"consensus +[\d.]+ → [\d.]+ ms +[\d.]+× faster", text)
        assert re.search(r"Cycles are [\d.]+× faster", text)
        has_room_for_sizes = size[1] >= 40
        assert ("Mean times of 117 → 12 cycles" in text) == has_room_for_sizes
        assert re.search(r"before b +[\d.]+ ms .* consensus█", text)
        client.session.advance(60)
        text = await settle(app, pilot)
        assert re.search(r"whole cycle +[\d.]+ → [\d.]+ ms +[23]\.\d× faster \([\d.]+–[\d.]+\)", text)
        assert ("Mean times of 117 → 72 cycles" in text) == has_room_for_sizes
        assert "↑b" in text or "b↑" in text

    drive(size, body)


@pytest.mark.slow
def test_no_figure_mixes_two_settings():
    async def body(app, client, pilot):
        await pilot.press("b")
        assert "No cycle under these toggles yet" in await settle(app, pilot)
        client.session.advance(7)
        assert "last 7 cycles" in await settle(app, pilot)
        await pilot.press("b")
        client.session.advance(4)
        assert "last 4 cycles" in await settle(app, pilot), "nor two runs under one setting"

    drive(SIZES[1], body)


@pytest.mark.slow
@pytest.mark.parametrize("size", EACH_SIZE)
def test_space_freezes_the_view_while_data_flows_on(size):
    async def body(app, client, pilot):
        await pilot.press("space")
        before = await settle(app, pilot)
        assert "FROZEN at " in before
        assert "continue" in before
        client.session.advance(200)
        after = await settle(app, pilot)
        assert ("FROZEN at " if size == SIZES[0] else ", 11 s ago") in after
        first, last = before.split("\n"), after.split("\n")
        assert first[2:-2] == last[2:-2], "the frozen figures moved"
        await pilot.press("b")
        assert "batching" in await settle(app, pilot)
        await pilot.press("space")
        client.session.advance(400)  # the response to b leaves the last line
        text = await settle(app, pilot)
        assert "FROZEN" not in text
        assert "freeze" in text

    drive(size, body)


def test_history_has_no_hole_after_a_freeze():
    async def body(app, client, pilot):
        await pilot.press("space")
        client.session.advance(200)
        await settle(app, pilot)
        await pilot.press("space")
        await settle(app, pilot)
        assert sum(second.cycles for second in app.live.seconds) > 280

    drive(SIZES[0], body)


@pytest.mark.slow
@pytest.mark.parametrize("size", SIZES[:2])
def test_tab_and_the_mouse_switch_the_pane(size):
    async def body(app, client, pilot):
        if size == SIZES[0]:
            await pilot.press("tab")  # the effect of the last key has the pane's place at first
        assert "filled" in await settle(app, pilot)
        await pilot.press("tab")
        assert "equity" in await settle(app, pilot)
        await pilot.press("tab")
        text = await settle(app, pilot)
        assert "supervisor" in text
        assert (" effect" if size == SIZES[0] else " orders") in text.split("\n")[-1], (
            "the key bar names what tab shows next"
        )
        row = next(y for y, line in enumerate(text.split("\n")) if " positions  events" in line)
        column = text.split("\n")[row].index("positions")
        await pilot.click(offset=(column + 2, row))
        assert "equity" in await settle(app, pilot)

    drive(size, body)


@pytest.mark.slow
@pytest.mark.parametrize("size", [(100, 24), (120, 32), (200, 24), (200, 36)])
@pytest.mark.ci_cases("size0")
def test_a_low_window_has_orders_positions_and_events_too(size):
    async def body(app, client, pilot):
        if size[1] < 30:
            await pilot.press("tab")
        assert (await settle(app, pilot)).count("filled") >= 3
        await pilot.press("tab")
        text = await settle(app, pilot)
        assert "equity" in text
        held = [row.instrument for row in client.snapshot().positions]
        assert sum(name in text for name in held) >= 3
        await pilot.press("down")
        assert isinstance(app.screen.focused, PanePanel), "the keys act where tab led"
        assert app.screen.focused.table.cursor.kind == "instrument"
        await pilot.press("tab")
        assert "supervisor" in await settle(app, pilot)

    drive(size, body)


@pytest.mark.slow
def test_everything_at_once_needs_no_tab():
    async def body(app, client, pilot):
        text = await settle(app, pilot)
        assert all(word in text for word in ("Orders", "Positions and profit", "Events", "supervisor", "equity"))
        assert " tab " not in text.split("\n")[-1]
        await pilot.press("tab")
        assert "no pane is hidden here" in await settle(app, pilot)

    drive(SIZES[2], body)


@pytest.mark.slow
@pytest.mark.parametrize("size", EACH_SIZE)
def test_a_click_on_a_toggle_presses_it(size):
    async def body(app, client, pilot):
        lines = (await settle(app, pilot)).split("\n")
        row = next(y for y, line in enumerate(lines) if "DTW kernel" in line)
        await pilot.click(offset=(lines[row].index("DTW kernel") + 1, row))
        await settle(app, pilot)
        assert client.pressed == ["d"]

    drive(size, body)


@pytest.mark.slow
@pytest.mark.parametrize("size", SIZES[:1])
def test_help_explains_every_span_and_key(size):
    async def body(app, client, pilot):
        app.animation_level = "none"  # Each page would otherwise be drawn many times.
        await pilot.press("question_mark")
        await pilot.pause()
        assert isinstance(app.screen, HelpScreen)
        seen = screen_text(app)
        pages = 40 if size == SIZES[0] else 10
        for _ in range(pages):
            if all(name in seen for name in (*NAMES, "optimistic execution")):
                break
            await pilot.press("pagedown")
            await pilot.pause()
            seen += screen_text(app)
        for name in NAMES:
            assert name in seen
        assert "optimistic execution" in seen
        await pilot.press("escape")
        assert "cycles/s" in await settle(app, pilot)

    drive(size, body)


@pytest.mark.slow
@pytest.mark.parametrize(
    ("size", "key", "stops"), [(SIZES[0], "k", False), (SIZES[1], "s", True), (SIZES[2], "k", False)]
)
def test_q_asks_whether_trading_goes_on(size, key, stops):
    async def body(app, client, pilot):
        await pilot.press("q")
        await pilot.pause()
        text = screen_text(app)
        assert all(choice in text for choice in ("keep trading", "stop the swarm", "cancel"))
        await pilot.press(key)
        await pilot.pause()

    assert drive(size, body).return_value is stops


@pytest.mark.slow
def test_cancel_goes_back_and_enter_takes_the_harmless_choice():
    async def body(app, client, pilot):
        for key in ("c", "escape", "q"):
            await pilot.press("q")
            await pilot.pause()
            assert isinstance(app.screen, QuitDialog)
            await pilot.press(key)
            assert "cycles/s" in await settle(app, pilot)
        await pilot.press("ctrl+c")
        await pilot.pause()
        assert isinstance(app.screen, QuitDialog)
        await pilot.press("ctrl+q")
        await pilot.press("enter")
        await pilot.pause()

    assert drive(SIZES[0], body).return_value is False


@pytest.mark.slow
def test_an_attached_monitor_offers_to_leave():
    async def body(app, client, pilot):
        assert "leave…" in await settle(app, pilot)
        await pilot.press("q")
        await pilot.pause()
        assert "l  leave" in screen_text(app)
        await pilot.press("l")
        await pilot.pause()

    assert drive(SIZES[0], body, owns_swarm=False).return_value is False


@pytest.mark.slow
def test_leaving_says_what_becomes_of_a_swarm_that_trades_no_more():
    async def body(app, client, pilot):
        client.session.trading = "halted"
        await settle(app, pilot)
        await pilot.press("q")
        await pilot.pause()
        text = screen_text(app)
        assert "trading stays halted" in text
        assert "stop the swarm" in text
        await pilot.press("escape")
        client.fixed = replace(client.session.snapshot(), phase="stopped")
        await settle(app, pilot)
        await pilot.press("q")
        await pilot.pause()
        text = screen_text(app)
        assert "was stopped and is not trading" in text
        assert "trading continues" not in text
        assert "stop the swarm" not in text

    drive(SIZES[0], body)


@pytest.mark.slow
@pytest.mark.parametrize("key", ["question_mark", "q", "ctrl+p"])
def test_no_dialog_hides_that_trading_stopped(key):
    async def body(app, client, pilot):
        await pilot.press(key)
        await pilot.pause()
        client.session.trading, client.session.trading_reason = "halted", "from a shell"
        for _ in range(3):
            client.session.advance(20)  # over a second, as the timer draws
            app.tick(at_once=False)
            await pilot.pause()
        first, second, *_ = screen_text(app).split("\n")
        assert first.rstrip().endswith("halted")
        assert "HALTED, from a shell: no orders are sent" in second
        client.session.trading = "active"
        assert "HALTED" not in await settle(app, pilot)

    drive(SIZES[0], body)


def test_a_monitor_that_only_looks_on_cannot_stop_the_swarm():
    """A page of `tradetui serve` is such a one, and nobody is asked who he is."""

    async def body(app, client, pilot):
        client.read_only, client.may_stop = True, False
        await pilot.press("q")
        await pilot.pause()
        assert "stop the swarm" not in screen_text(app)
        await pilot.press("s")
        await pilot.pause()
        assert isinstance(app.screen, QuitDialog)
        await pilot.press("l")
        await pilot.pause()

    assert drive(SIZES[0], body, owns_swarm=False).return_value is False


@pytest.mark.slow
@pytest.mark.parametrize("size", EACH_SIZE)
def test_trouble_is_unmissable_and_vanishes(size):
    async def body(app, client, pilot):
        calm = await settle(app, pilot)
        session = client.session
        session.venue = VenueState.DOWN
        text = await settle(app, pilot)
        assert "venue is down: trading is paused; it resumes by itself when the venue is back" in text
        assert "paused" in text.split("\n")[0]
        session.venue, session.gateway_connected = VenueState.CONNECTED, False
        assert "gateway is unreachable" in await settle(app, pilot)
        session.gateway_connected, session.unreachable = True, {1}
        assert "node 1 is unreachable: 3 of 4 keep trading (3 needed to agree)" in await settle(app, pilot)
        session.unreachable = {1, 3}
        assert "too few to agree" in await settle(app, pilot)
        session.unreachable, session.leader = set(), None
        assert "no leader" in await settle(app, pilot)
        session.leader = 2
        session.venue = VenueState.RECONCILING
        assert "comparing orders" in await settle(app, pilot)
        session.venue = VenueState.CONNECTED
        after = await settle(app, pilot)
        marked = [line for line, before in zip(after.split("\n"), calm.split("\n"), strict=True) if line != before]
        assert len(marked) == 1, marked
        assert "node 3 down↑" in marked[0], "only the mark on the throughput chart stays"

    drive(size, body)


@pytest.mark.slow
def test_flatten_asks_first_and_reports_what_remains(monkeypatch):
    monkeypatch.setattr("core.observe.client.flatten.WAIT_S", 0.0)
    monkeypatch.setattr("core.observe.client.flatten.STATUS_WAIT_S", 0.0)  # The fixture's log does not advance.

    async def body(app, client, pilot):
        await settle(app, pilot)
        await pilot.press("F")
        await pilot.pause()
        assert "y within 5 s: close all positions" in screen_text(app)
        await pilot.press("n")
        assert client.pressed == []
        await pilot.press("F", "y")
        await settle(app, pilot)
        assert client.pressed == [f"close {len(client.snapshot().positions)}"]
        assert any(each.message.startswith("remains: ") for each in app._notifications)

    drive((120, 40), body)


@pytest.mark.slow
@pytest.mark.parametrize("size", EACH_SIZE)
def test_the_kill_switch_acts_when_pressed_twice_and_stays_unmissable_until_trading_resumes(size):
    async def body(app, client, pilot):
        calm = await settle(app, pilot)
        await pilot.press("K")
        await pilot.pause()
        assert "K again within 5 s: send no orders; only resting stops stay" in screen_text(app)
        await pilot.press("b")
        assert client.session.trading == "active"
        assert client.pressed == [], "any other key only closes it"
        await pilot.press("K", "K")
        text = await settle(app, pilot)
        assert "HALTED, from the monitor: no orders are sent, and stops are off;" in text
        assert "R or `tradetui resume` ends it" in text
        assert text.split("\n")[0].rstrip().endswith("halted")
        assert client.session.trading == "halted"
        app.clear_notifications()
        app.action_trading("reducing")
        assert "entries stay off, exits are allowed" in await settle(app, pilot)
        app.clear_notifications()
        await pilot.press("R", "R")
        await settle(app, pilot)
        app.clear_notifications()
        assert await settle(app, pilot) == calm

    drive(size, body)


REASON = "signed two NOTARIZE votes in view 4 at height 12"


@pytest.mark.slow
@pytest.mark.parametrize("size", EACH_SIZE)
def test_an_equivocation_names_the_culprit_and_stays(size):
    async def body(app, client, pilot):
        session = client.session
        accusation = Accusation(3, REASON, True, 1)
        session.accusations = {0: (accusation,)}
        text = await settle(app, pilot)
        assert "node 3 misbehaved: signed two NOTARIZE votes" in text
        assert "equivocated" not in text, "one node's word alone may be the lie of that node"
        session.accusations = dict.fromkeys((0, 1, 2), (replace(accusation, count=9),))
        text = await settle(app, pilot)
        assert f"node 3 equivocated: {REASON}" in text
        assert any("3 " in line and "equivocated" in line for line in text.split("\n")[3:]), "the nodes panel too"
        session.event("node 1", "something else")
        session.advance(40)
        assert f"node 3 equivocated: {REASON}" in await settle(app, pilot)

    drive(size, body)


@pytest.mark.slow
def test_different_states_are_an_alarm_that_names_the_odd_node():
    async def body(app, client, pilot):
        client.session.disagreements = {0: ((2, 4096),), 1: ((2, 4160),), 2: ((0, 4096), (1, 4160), (3, 4096))}
        text = await settle(app, pilot)
        assert "node 2 and nodes 0, 1, 3 hold different states after entry 4,096" in text

    drive(SIZES[1], body)


@pytest.mark.slow
def test_gossip_tells_of_a_node_that_the_monitor_cannot_reach():
    async def body(app, client, pilot):
        client.session.unreachable = {1}
        assert "unreachable (node 0 sees it)" in await settle(app, pilot)

    drive(SIZES[2], body)


@pytest.mark.slow
def test_strangers_that_the_nodes_turned_away_are_counted_over_all_of_them():
    async def body(app, client, pilot):
        client.session.turned_away = {
            0: (("answered with Retry", 40), ("wrong certificate", 1)),
            3: (("answered with Retry", 2),),
        }
        await pilot.press("3", "tab")
        text = await settle(app, pilot)
        assert "42 routine address checks" in text
        assert "1 wrong certificate" in text

    drive(SIZES[0], body)


def test_silence_of_the_swarm_is_said():
    app, client = monitor()
    app.clock_ns = lambda: client.session.now_ns + 7_000_000_000

    async def session():
        async with app.run_test(size=SIZES[0]) as pilot:
            assert "no update from the swarm for 7 s" in await settle(app, pilot)

    asyncio.run(session())


@pytest.mark.slow
def test_a_swarm_that_was_stopped_is_not_said_to_trade():
    async def session():
        app, client = monitor()
        async with app.run_test(size=SIZES[1]) as pilot:
            assert (await settle(app, pilot)).split("\n")[0].rstrip().endswith("trading")
            client.fixed = replace(client.session.snapshot(), phase="stopped", leader=None, gateway_connected=False)
            text = await settle(app, pilot)
            assert text.split("\n")[0].rstrip().endswith("stopped")
            assert "the swarm was stopped" in text
            assert "gateway is unreachable" not in text
            client.fixed = replace(client.fixed, phase="")
            app.clock_ns = lambda: client.session.now_ns + 7_000_000_000
            assert (await settle(app, pilot)).split("\n")[0].rstrip().endswith("no updates"), "one of another machine"

    asyncio.run(session())


STANDARD = (
    "000000 aa0000 00aa00 aa5500 0000aa aa00aa 00aaaa aaaaaa 555555 ff5555 55ff55 ffff55 5555ff ff55ff 55ffff ffffff"
)
XTERM = (
    "000000 cd0000 00cd00 cdcd00 0000ee cd00cd 00cdcd e5e5e5 7f7f7f ff0000 00ff00 ffff00 5c5cff ff00ff 00ffff ffffff"
)


@pytest.mark.slow
@pytest.mark.parametrize("palette", [STANDARD, XTERM])
def test_with_sixteen_colours_words_can_be_read_and_warnings_be_told_from_remarks(palette):
    colours = [Color.parse(f"#{each}") for each in palette.split()]

    async def body(app, client, pilot):
        panel = app.screen.query_one(SpansPanel)
        pairs = {}
        for name in STYLES:
            style = panel._style(name)
            ink, ground = (c.downgrade(ColorSystem.STANDARD).number for c in (style.color, style.bgcolor))
            # terminals show bold text in the brighter of two colours
            pairs[name] = (ink + 8 if style.bold and ink < 8 else ink, ground)
            if not name.endswith(("-below", "-past")):  # parts of a chart
                light, dark = sorted((_luminance(colours[each]) for each in pairs[name]), reverse=True)
                assert (light + 0.05) / (dark + 0.05) >= 3.0, name
        assert len({pairs[name] for name in ("plain", "muted", "warning", "error", "caution", "alarm")}) == 6

    drive(SIZES[0], body)


def _luminance(colour: Color) -> float:
    """Relative, as WCAG 2 has it for the contrast of text."""
    linear = [c / 12.92 if c <= 0.04045 else ((c + 0.055) / 1.055) ** 2.4 for c in colour.normalized]
    return 0.2126 * linear[0] + 0.7152 * linear[1] + 0.0722 * linear[2]


@pytest.mark.slow
@pytest.mark.parametrize("size", [*SIZES, (20, 5), (1, 1)])
@pytest.mark.ci_cases("size0", "size1")
def test_nothing_to_show_yet(size):
    client = FakeClient()
    app = MonitorApp(client, clock_ns=lambda: 0, tick_s=0.0)

    async def session():
        async with app.run_test(size=size) as pilot:
            text = await settle(app, pilot)
            if size in SIZES:
                assert "starting …" in text
            for key in ("space", "tab", "e"):
                await pilot.press(key)
            await settle(app, pilot)
            assert client.exports == []
            snapshot = FakeSession(seed=1).snapshot()
            nodes = tuple(replace(node, activity="replaying its log", replica=None) for node in snapshot.nodes)
            event = EventRow(0, Severity.ERROR, "node 1", "port 9001 is taken")
            phase = "starting nodes; compiling kernels 3 of 9: risk 1.49 s"
            client.fixed = replace(snapshot, nodes=nodes, events=(event,), leader=None, phase=phase)
            text = await settle(app, pilot)
            if size in SIZES:
                assert "replaying its log" in text
                assert phase in text
                assert "error: port 9001 is taken" in text
            client.fixed = FakeSession(seed=1, cycles=1).snapshot()
            text = await settle(app, pilot)
            if size in SIZES:
                assert "patterns (DTW)" in text

    asyncio.run(session())


PHASE = "failed: node-2 keeps dying (ended with code 1); see logs/node-2.log"


@pytest.mark.slow
@pytest.mark.parametrize("size", EACH_SIZE)
@pytest.mark.parametrize("cycles", [0, 120])
def test_a_swarm_that_failed_says_why_before_its_first_cycle_and_after(size, cycles):
    async def body(app, client, pilot):
        assert "failed" not in await settle(app, pilot)
        client.fixed = replace(client.session.snapshot(), phase=PHASE)
        text = await settle(app, pilot)
        assert f"× {PHASE}" in text
        if not cycles:
            assert "starting" not in text
            assert text.count(PHASE) == 2, "in the list of processes too"
            client.fixed = replace(client.fixed, nodes=())
            assert (await settle(app, pilot)).count(PHASE) == 2

    drive(size, body, cycles=cycles)


def test_a_monitor_that_only_looks_on_writes_no_file_of_settings():
    async def body(app, client, pilot):
        client.read_only = True
        await pilot.press("S")
        assert "cannot edit settings" in await settle(app, pilot)
        assert not isinstance(app.screen, SettingsScreen)

    drive(SIZES[0], body)


@pytest.mark.slow
@pytest.mark.parametrize("web", [True, False])
@pytest.mark.parametrize("read_only", [True, False])
def test_a_page_that_only_looks_on_writes_no_profile_on_the_server(web, read_only, monkeypatch):
    monkeypatch.setattr(MonitorApp, "is_web", web)

    async def body(app, client, pilot):
        client.read_only = read_only
        await pilot.press("e")
        text = await settle(app, pilot)
        assert ("cannot profile from a browser" in text) == (web and read_only)
        assert bool(client.exports) != (web and read_only)
        assert (" e " in text.split("\n")[-1]) != (web and read_only)

    drive(SIZES[1], body)


@pytest.mark.slow
@pytest.mark.parametrize("size", SIZES[:2])
def test_profile_snapshot(size):
    async def body(app, client, pilot):
        client.export_gate = asyncio.Event()
        await pilot.press("e")
        text = await settle(app, pilot)
        assert "profiling 2 s…" in text
        assert " e " not in text.split("\n")[-1], "the key bar offers what cannot be done now"
        await pilot.press("e")
        assert "already" in await settle(app, pilot)
        assert len(client.exports) == 1
        client.export_gate.set()
        text = await settle(app, pilot)
        assert "profiling 2 s" not in text
        assert "profile snapshot written to" in text
        assert next(iter(app._notifications)).message.endswith("profiles/20251115-143000/report.html")

    drive(size, body)


@pytest.mark.slow
def test_a_failed_profile_snapshot_says_why():
    async def body(app, client, pilot):
        client.export_error = OSError("disk is full")
        await pilot.press("e")
        assert "disk is full" in await settle(app, pilot)

    drive(SIZES[1], body)


@pytest.mark.slow
def test_a_refused_key_says_why_and_shows_no_change():
    async def body(app, client, pilot):
        client.refuse = "refused: bft needs 4 nodes"
        await pilot.press("m")
        text = await settle(app, pilot)
        assert "refused: bft needs 4 nodes" in text
        assert "●○○ Byzantine" in text

    drive(SIZES[1], body)


def test_a_broken_link_to_the_swarm_is_told_and_survived():
    async def body(app, client, pilot):
        async def broken(key):
            raise ConnectionResetError("swarm went away")

        client.press = broken
        await pilot.press("b")
        assert "swarm went away" in await settle(app, pilot)

    drive(SIZES[1], body)


def test_keys_are_sent_in_the_order_pressed():
    async def body(app, client, pilot):
        keys = "bsmoxzpcd90bbss"
        await pilot.press(*keys)
        await settle(app, pilot)
        assert "".join(client.pressed) == keys

    drive(SIZES[0], body)


@pytest.mark.slow
def test_the_command_palette_has_everything():
    app, _ = monitor()

    async def session():
        async with app.run_test(size=SIZES[1]) as pilot:
            await settle(app, pilot)
            titles = " | ".join(command.title.lower() for command in app.get_system_commands(app.screen))
            for name in FIELD_OF_KEY.values():
                assert name.replace("_", " ") in titles
            for word in ("baseline", "optimised", "freeze", "help", "profile", "quit", "positions", "events"):
                assert word in titles
            for word in ("csv", "save", "export", "report", "stop the swarm", "bind a key"):
                assert word in titles
            await pilot.press("ctrl+p")
            await pilot.pause(0.3)
            assert "Search" in screen_text(app)

    asyncio.run(session())


@pytest.mark.slow
def test_resizing_through_every_layout_leaves_whole_lines():
    async def body(app, client, pilot):
        for columns, rows in (
            (200, 50),
            (79, 20),
            (120, 40),
            (99, 60),
            (100, 24),
            (169, 45),
            (40, 12),
            (10, 4),
            (80, 24),
        ):
            await pilot.resize_terminal(columns, rows)
            client.session.advance(2)
            text = await settle(app, pilot)
            if columns >= 79 and rows >= 20:
                assert "Slowest: consensus" in text
                assert "finds the best setting" in text
                assert "patterns (DTW)" in text

    drive(SIZES[0], body)


@pytest.mark.slow
def test_text_from_other_processes_cannot_move_the_cursor():
    async def session():
        app, client = monitor()
        async with app.run_test(size=SIZES[1]) as pilot:
            await settle(app, pilot)
            client.session.event("node 1\x1b[2J", "evil \x1b]0;title\x07 text")
            await pilot.press("tab", "tab")
            text = await settle(app, pilot)
            assert "\x1b" not in text
            assert "evil" in text

    asyncio.run(session())


@pytest.mark.slow
def test_text_from_outside_is_no_markup_on_any_screen(monkeypatch):
    """A symbol of a recording reaches panels, their titles and what a key answers."""
    names = [f"{name[:2]}[/b]\x1b[2J" for name in fixtures.PRICES]
    monkeypatch.setattr(fixtures, "PRICES", dict(zip(names, fixtures.PRICES.values(), strict=True)))

    async def body(app, client, pilot):
        client.session.captions = ("[red]caption[/b]\x1b[2J",)
        seen = []
        for screen in KEY_OF_SCREEN.values():
            await pilot.press(screen)
            seen.append(await settle(app, pilot))
        await pilot.press("right_square_bracket")
        seen.append(await settle(app, pilot))
        for text in seen:
            assert "\x1b" not in text
            assert "[red]caption[/b]" in text
        assert sum("[/b]" in text.replace("caption[/b]", "") for text in seen) >= 2, "orders, and the book's title"
        app.push_screen(SettingsScreen(Path("[/b]\x1b[2J.toml"), {}))
        assert "Settings in [/b]" in await settle(app, pilot)

    drive(SIZES[2], body)


@pytest.mark.slow
@pytest.mark.parametrize("theme", ["textual-light", "ansi-dark", "monokai"])
@pytest.mark.ci_cases("ansi-dark")
def test_other_themes_repaint(theme):
    async def body(app, client, pilot):
        before = app.export_screenshot()
        app.theme = theme
        await settle(app, pilot)
        assert app.export_screenshot() != before

    drive(SIZES[0], body)


@pytest.mark.slow
def test_only_panels_that_changed_are_painted(monkeypatch):
    painted: list[type[Widget]] = []
    render_lines = Widget.render_lines
    strips_at = Panel.strips_at
    monkeypatch.setattr(
        Widget, "render_lines", lambda panel, crop: painted.append(type(panel)) or render_lines(panel, crop)
    )
    monkeypatch.setattr(
        Panel, "strips_at", lambda panel, *lines: painted.append(type(panel)) or strips_at(panel, *lines)
    )

    async def body(app, client, pilot):
        client.freeze_snapshot()
        await settle(app, pilot)
        painted.clear()
        for kind in (StatusLine, KeyBar):
            app.screen.query_one(kind).refresh()
        await pilot.pause()
        assert {StatusLine, KeyBar} <= set(painted)
        assert SpansPanel not in painted
        app.theme = "textual-light"
        await settle(app, pilot)
        assert SpansPanel in painted

    drive(SIZES[1], body)


@pytest.mark.slow
def test_the_table_is_drawn_at_every_tick_and_at_once_when_a_key_is_pressed(monkeypatch):
    drawn: list[int] = []
    rows = SpansPanel.rows
    monkeypatch.setattr(
        SpansPanel, "rows", lambda panel, view, *size: drawn.append(view.now_ns) or rows(panel, view, *size)
    )

    async def body(app, client, pilot):
        drawn.clear()
        for _ in range(10):
            app.tick(at_once=False)
        assert len(drawn) == 10
        await pilot.press("space")
        assert len(drawn) == 11

    drive(SIZES[1], body)


@pytest.mark.slow
def test_seven_nodes_fit_and_trouble_comes_first():
    async def body(app, client, pilot):
        snapshot = client.session.snapshot()
        seven = tuple(replace(snapshot.nodes[n % 4], node=n, reachable=n != 6) for n in range(7))
        client.fixed = replace(snapshot, nodes=seven)
        text = await settle(app, pilot)
        assert "○○●○○○× 6 unreachable" in text
        await pilot.resize_terminal(90, 32)
        text = await settle(app, pilot)
        assert "× 6 unreachable" in text
        assert "more, reachable" in text

    drive(SIZES[0], body)


@pytest.mark.parametrize("size", EACH_SIZE)
def test_the_users_own_strategy_has_its_switches_among_the_toggles_and_its_faults_on_top(size):
    switches = (OwnSwitch("t", "vectorised", "loop", "numpy"),)
    status = StrategyStatus("mine.py", "ab" * 32, 50, 2, "mine.py, line 7: ValueError: odd", 0, switches)

    async def body(app, client, pilot):
        plain = client.snapshot

        def snapshot():
            found = plain()
            return replace(found, nodes=tuple(replace(node, strategies=(status,)) for node in found.nodes))

        client.snapshot = snapshot
        text = await settle(app, pilot)
        assert "mine.py, line 7: ValueError: odd" in text
        assert re.search(r"t +vectorised +○── loop", text)
        await pilot.press("t")
        await settle(app, pilot)
        client.session.advance(3)
        assert client.pressed == ["t"]
        assert client.session.toggles.switch_t
        assert re.search(r"t +vectorised +━━● numpy", await settle(app, pilot))

    drive(size, body)
