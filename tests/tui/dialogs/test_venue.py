"""At an outside venue, no key and no typed text changes the swarm, and each confirmed question does."""

from __future__ import annotations

import asyncio
import json
import string
import sys
from dataclasses import replace

import pytest

from core.model.records import PositionRow
from tests.support.paths import REPOSITORY
from tests.support.tui.outside_venue import OutsideClient, outside_monitor
from tests.support.tui.pilot import SIZES, screen_text
from tests.support.tui.terminal import Terminal
from tests.support.waiting import until
from tui.dialogs.quit import open_positions
from tui.dialogs.venue import CONFIRM_KEY
from tui.keys import bindings

pytestmark = pytest.mark.slow


@pytest.fixture(autouse=True)
def _in_own_folder(monkeypatch, tmp_path):
    monkeypatch.chdir(tmp_path)


def drive(body):
    async def session():
        app, client = outside_monitor()
        async with app.run_test(size=SIZES[0]) as pilot:
            await body(app, client, pilot)

    asyncio.run(session())


async def close_dialogs(app, pilot):
    while app.screen is not app.front:
        await pilot.press("escape")


@pytest.mark.full
@pytest.mark.parametrize("screen", "1234567")
def test_no_single_key_changes_the_swarm(screen):
    async def body(app, client, pilot):
        for key in sorted({CONFIRM_KEY, *string.ascii_letters, *(each.key for each in bindings())}):
            await pilot.press(screen, "up", key)
            await close_dialogs(app, pilot)
            await pilot.press("escape")
            assert (client.changes, app.return_code) == ([], None), key

    drive(body)


@pytest.mark.full
def test_no_entry_of_the_palette_changes_the_swarm():
    async def body(app, client, pilot):
        for command in list(app.get_system_commands(app.screen)):
            app.call_later(command.callback)
            await pilot.pause()
            await close_dialogs(app, pilot)
            assert (client.changes, app.return_code) == ([], None), command.title

    drive(body)


def test_each_change_says_what_will_happen_and_waits_for_the_confirmation():
    steps = (
        ("A", "Start an experiment", "set_toggles"),
        ("a", "Stop the experiment", "set_toggles"),
        ("m", "Switch to consensus Raft? Raft trusts every node.", "press"),
        ("backspace", "Switch to consensus Byzantine?", "set_toggles"),
        ("up home enter", "Switch to batching off?", "set_toggles"),
        ("f g", "Kill the active gateway?", "kill_node"),
        ("C", "Take control?", "take_control"),
        ("e", "Profile the swarm", "export_profile"),
        ("R R", "RESUME?", "change_trading"),
        ("F", "Close all positions", "close_positions"),
    )

    async def body(app, client, pilot):
        for keys, question, request in steps:
            client.changes.clear()
            await pilot.press(*keys.split(), "y")
            assert question in screen_text(app)
            assert client.changes == []
            await pilot.press(CONFIRM_KEY)
            await until(lambda: client.changes, 10, question)
            await pilot.pause()
            assert client.changes[0] == request

    drive(body)


def test_a_confirmed_key_is_not_sent_if_it_would_now_do_something_else():
    async def body(app, client, pilot):
        await pilot.press("m")
        client.session.press("m")
        await pilot.press(CONFIRM_KEY)
        assert client.changes == []
        assert "another change came first" in app.note

    drive(body)


def test_open_positions_are_named_and_unknown_ones_are_not_called_closed():
    rows = (PositionRow("KO", 10, 1, 60, 0, 0), PositionRow("GE", 0, 1, 5, 0, 0), PositionRow("AMD", -9, 1, 100, 0, 0))
    snapshot = replace(OutsideClient().snapshot(), positions=rows)
    assert open_positions(snapshot).startswith("2 positions are open at the venue, worth 1,500")
    assert open_positions(replace(snapshot, cycles_total=0)).startswith("2 positions are open at the venue: ")
    assert open_positions(snapshot).endswith(": AMD and KO.")
    assert open_positions(replace(snapshot, settings={})) == open_positions(replace(snapshot, positions=())) == ""
    assert "may be open" in open_positions(replace(snapshot, positions=(), nodes=()))


def in_kitty(character: str) -> str:
    if character == "\r":
        return "\x1b[13u"
    if character.isupper():
        return f"\x1b[57441;2u\x1b[{ord(character.lower())};2;{ord(character)}u"
    return f"\x1b[{ord(character)};;{ord(character)}u"


def test_text_from_a_real_terminal_changes_nothing(tmp_path):
    report = tmp_path / "changes.json"
    command = [sys.executable, "-m", "tests.support.tui.outside_venue", str(report)]
    with Terminal(command, 120, 30, {"PYTHONPATH": str(REPOSITORY), "TZ": "JST-9"}) as terminal:

        def send(keys: str, then_shown: str) -> None:
            terminal.send(keys.encode())
            assert terminal.pump(60, lambda text: then_shown in text) is not None, terminal.text()

        send("", "cycles/s")
        for encode in (str, in_kitty):
            for character in "fg\rmypy\rls -la\r/sell\r":
                terminal.send(encode(character).encode())
                terminal.pump(0.08)
        while "What each key did" not in terminal.text() or "Change the swarm?" in terminal.text():
            terminal.send(b"\x1b[27u")
            terminal.pump(0.1)
            terminal.send(b"2")
            terminal.pump(0.3)
        assert "UTC" in terminal.text()
        send(in_kitty("z"), "Switch to 0-RTT on?")
        send("\x1b[57442;5u\x1b[121;5u", "zero rtt is on")
        send(in_kitty("K"), "again within")
        send(in_kitty("K"), "trading is halted")
        send("q", "WITHOUT stops")
        send("s", "Stop the swarm?")
        terminal.send(b"\x19")
        assert terminal.wait(60) == 0
    assert json.loads(report.read_text("utf-8")) == [True, ["press", "change_trading"], ["z"]]
