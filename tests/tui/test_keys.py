"""Keys of one's own, former keys, and those that do nothing here."""

from __future__ import annotations

import asyncio

import pytest
from textual.binding import Binding

from core.session.settings import ConfigError
from tests.support.tui.fixtures import FakeClient, FakeSession
from tests.support.tui.pilot import SIZES, drive, screen_text, settle
from tests.support.waiting import until
from tui.app import MonitorApp
from tui.dialogs.confirm import AgainScreen
from tui.dialogs.fault import FaultDialog
from tui.dialogs.help import HelpScreen
from tui.keys import BINDINGS, own_keys, parse_keys
from tui.widgets.spans import SpansPanel
from tui.widgets.table_panel import TablePanel


def test_keys_of_ones_own_are_parsed_and_none_has_two_meanings(tmp_path, monkeypatch):
    assert parse_keys("") == {}
    assert parse_keys("inject_fault=F, next_row=down n,help=F5,leave=Ctrl+X") == {
        "flatten": "unbound",
        "inject_fault": "F", "next_row": "down,n", "help": "f5", "leave": "ctrl+x",
    }  # fmt: skip
    assert parse_keys("filter=?,help=/") == {"filter": "question_mark", "help": "slash"}, "two may change places"
    assert parse_keys("help=D") == {"help": "D", "denied": "ctrl+d"}
    for text, said in (
        ("fault=F", "unknown action 'fault'; did you mean halt or inject_fault"),
        ("help=", "help has no key"),
        ("help=F99", "unknown key 'f99'"),
        ("help=b", "b is bound to both help and batching"),
        ("help=G,leave=G", "G is bound to both"),
    ):
        with pytest.raises(ConfigError, match=said):
            parse_keys(text)
    file = tmp_path / "mine.toml"
    file.write_text('keys = "help=f5"\n', encoding="utf-8")
    assert own_keys(None, "help=f6") == {"help": "f6"}
    assert own_keys(file, "help=f6") == {"help": "f5"}
    monkeypatch.setenv("TRADETUI_KEYS", "help=f7")
    assert own_keys(file) == {"help": "f7"}


@pytest.mark.slow
def test_keys_of_ones_own_act_and_stand_on_the_screen():
    async def session():
        swarm = FakeSession(seed=11, cycles=40)
        client = FakeClient(swarm)
        keys = (
            "screen_orders=O,batching=B,next_row=n,experiment=ctrl+a,resume=U,inject_fault=k,row_before=up,save_table=E"
        )
        keymap = parse_keys(keys)
        app = MonitorApp(client, clock_ns=lambda: swarm.now_ns, tick_s=0.0, keymap=keymap)
        async with app.run_test(size=SIZES[1]) as pilot:
            text = await settle(app, pilot)
            assert " B  batching" in text
            assert " ^a  A/B" in text
            assert " 3 swarm  O orders  5 profile" in text.split("\n")[0]
            shown = {command.title: command.help for command in app.get_system_commands(app.screen)}
            assert shown["Screen orders"] == "key O"
            await pilot.press("b")
            assert "b does nothing here" in await settle(app, pilot)
            await pilot.press("B", "n", "n")
            await settle(app, pilot)
            assert client.pressed == ["b"]
            assert app.screen.query_one(SpansPanel).table.cursor.name == "pattern_matching_dtw"
            await pilot.press("Y")
            assert "Y does nothing here" in await settle(app, pilot)
            await pilot.press("K", "K")
            assert "U or `tradetui resume`" in await settle(app, pilot)
            await pilot.press("question_mark")
            await pilot.pause()
            for _ in range(5):  # The keys follow the help on the screen.
                if "B    batching" not in screen_text(app):
                    app.screen.action_scroll(15)
                    await pilot.pause()
            assert "B    batching" in screen_text(app)
            await pilot.press("escape", "k")
            assert isinstance(app.screen, FaultDialog)

    asyncio.run(session())


@pytest.mark.slow
def test_a_key_that_does_nothing_says_so():
    async def body(app, client, pilot):
        await pilot.press("I")
        assert "I does nothing here" in await settle(app, pilot)
        await pilot.press("minus")
        assert "zoom the chart on “orders”" in await settle(app, pilot)
        await pilot.press("left_square_bracket")
        assert "on “orders”, a span on “profile”" in await settle(app, pilot)

    drive(SIZES[1], body)


@pytest.mark.slow
def test_a_key_of_tables_leads_to_a_row_where_none_is_chosen():
    async def body(app, client, pilot):
        await pilot.press("enter")
        assert "a row is now selected: press the key again" in await settle(app, pilot)
        panel = app.screen.focused
        assert panel.table.cursor.name == "market_data_ingestion"
        await pilot.press("escape", "l")
        assert not isinstance(app.screen.focused, TablePanel)
        await pilot.press("Y")
        assert "a row is now selected: press the key again" in await settle(app, pilot)
        assert app.screen.focused is panel

    drive(SIZES[1], body)


@pytest.mark.slow
def test_escape_closes_messages_first():
    async def body(app, client, pilot):
        await pilot.press("down")
        app.notify("tables/spans.csv", title="30 rows saved in")
        assert "30 rows saved in" in await settle(app, pilot)
        await pilot.press("escape")
        assert "30 rows saved in" not in await settle(app, pilot)
        assert app.screen.has_cursor
        await pilot.press("escape")
        assert not app.screen.has_cursor

    drive(SIZES[1], body)


@pytest.mark.slow
def test_the_palette_changes_trading_only_with_a_second_step():
    async def body(app, client, pilot):
        commands = {command.title: command.callback for command in app.get_system_commands(app.screen)}
        for title, key, state in (
            ("Kill switch", "K", "halted"),
            ("Only reduce positions", "y", "reducing"),
            ("Resume", "R", "active"),
        ):
            for answer, expected in (("enter", client.session.trading), (key, state)):
                commands[title]()
                assert f"{key} within 5 s" in await settle(app, pilot)
                await pilot.press(answer)
                await settle(app, pilot)
                assert client.session.trading == expected
                app.clear_notifications()

    drive(SIZES[0], body)


@pytest.mark.slow
def test_only_the_key_that_a_question_names_confirms_it():

    async def body(app, client, pilot):
        for trading, keys in (("active", "RK"), ("active", "FF"), ("halted", "KR"), ("halted", "Ry")):
            client.session.trading = trading
            await pilot.press(*keys)
            assert "within 5 s" not in await settle(app, pilot), keys
            assert (client.session.trading, client.pressed) == (trading, []), keys
        client.session.trading = "active"
        await pilot.press("F")
        app.action_twice("flatten", by_key=False)  # as the palette does
        await settle(app, pilot)
        assert client.pressed == []

    drive(SIZES[0], body)


@pytest.mark.slow
def test_a_question_that_nobody_answers_closes(monkeypatch):
    monkeypatch.setattr("tui.dialogs.confirm.AGAIN_S", 0.01)

    async def body(app, client, pilot):
        app.action_twice("active")
        question = app.screen
        assert isinstance(question, AgainScreen)
        await until(lambda: app.screen is not question)

    drive(SIZES[0], body)


@pytest.mark.slow
def test_after_a_resume_no_message_says_halted():
    async def body(app, client, pilot):
        for key in "KR":
            await pilot.press(key, key)
            await settle(app, pilot)
        assert [each.message for each in app._notifications] == ["committed: trading is active"]

    drive(SIZES[0], body)


def test_a_monitor_that_looks_on_says_why_it_injects_no_fault():
    async def body(app, client, pilot):
        client.read_only = True
        await pilot.press("f")
        assert "no fault injected: read-only monitor" in await settle(app, pilot)

    drive(SIZES[0], body)


@pytest.mark.parametrize("key", ["ctrl+z", "D", "T", "U", "7", "N"])
def test_a_users_binding_wins_over_any_newer_default(key, monkeypatch):
    monkeypatch.setattr("tui.keys.BINDINGS", (*BINDINGS, Binding("N,f12", "new", id="new")))
    keymap = parse_keys(f"help={key}")
    assert [name for name, keys in keymap.items() if key in keys.split(",")] == ["help"]
    assert keymap.get("new") == ("f12" if key == "N" else None)


def test_a_displaced_action_is_shown_without_a_key():
    async def body(app, client, pilot):
        app._bind_own("help=ctrl+z,freeze=D,leave=ctrl+d")
        assert app.own_keys["app.suspend_process"] == app.own_keys["app.denied"] == "(no key)"
        await pilot.press("ctrl+z")
        assert isinstance(app.screen, HelpScreen)

    drive(SIZES[1], body)
