"""Keys from a terminal that reports all keys, with the bytes of the kitty keyboard protocol."""

from __future__ import annotations

import pytest
from textual._xterm_parser import XTermParser

from tests.support.tui.pilot import drive, settle
from tui.dialogs.tour import TourScreen
from tui.key_reports import as_typed, unbound_note
from tui.keys import parse_keys

pytestmark = pytest.mark.slow

SHIFT = "\x1b[57441;2u"
RIGHT_SHIFT = "\x1b[57447;2u"
CONTROL = "\x1b[57442;5u"
ALT_GR = "\x1b[57453u"
CAPS_LOCK = "\x1b[57358;65u"
SHIFTED_NUM_LOCK = "\x1b[57360;130u"
MODIFIERS = SHIFT + RIGHT_SHIFT + CONTROL + ALT_GR + CAPS_LOCK + SHIFTED_NUM_LOCK


async def send(app, pilot, reports: str) -> str:
    for event in XTermParser().feed(reports):
        app.post_message(event)
        await pilot.pause()
    return await settle(app, pilot)


@pytest.mark.parametrize(
    ("capital_k", "capital_r"),
    [
        pytest.param(f"{SHIFT}\x1b[107;2;75u", f"{RIGHT_SHIFT}\x1b[114;2;82u", id="with text"),
        pytest.param(f"{SHIFT}\x1b[107;2u", f"{RIGHT_SHIFT}\x1b[114;2u", id="without text"),
    ],
)
def test_shift_may_be_released_between_the_two_presses(capital_k, capital_r):
    async def body(app, client, pilot):
        assert "K again" in await send(app, pilot, capital_k)
        assert client.session.trading == "active"
        await send(app, pilot, capital_k)
        assert client.session.trading == "halted"
        await send(app, pilot, capital_r * 2)
        assert client.session.trading == "active"

    drive((80, 24), body)


def test_a_key_that_the_user_bound_with_shift_keeps_its_name():
    (event,) = XTermParser().feed("\x1b[106;2u")
    assert as_typed(event, {}).key == "J"
    assert as_typed(event, parse_keys("help=shift+j")).key == "shift+j"


def test_a_modifier_alone_is_not_reported_and_closes_no_dialog():
    async def body(app, client, pilot):
        assert "does nothing here" not in await send(app, pilot, MODIFIERS)
        await app.push_screen(TourScreen())
        await send(app, pilot, MODIFIERS)
        assert isinstance(app.screen, TourScreen)
        await send(app, pilot, "\x1b[120;;120u")
        assert not isinstance(app.screen, TourScreen)

    drive((80, 24), body)


@pytest.mark.parametrize("report", ["\x1b[57412u", "\x1b[57412;129;45u"])
def test_the_keypads_minus_is_the_ordinary_one(report):
    (event,) = XTermParser().feed(report)
    typed = as_typed(event, {})
    assert (typed.key, typed.character) == ("minus", "-")


@pytest.mark.parametrize(
    ("report", "note"),
    [
        ("\x1b[1080;;1080u", "и does nothing here: switch to a Latin keyboard layout"),
        ("é", "é does nothing here: ? lists the keys"),
        ("_", "_ does nothing here: ? lists the keys"),
        ("\x1b[91;5u", "ctrl+[ does nothing here: ? lists the keys"),
        ("\x1b[57361u", "print screen does nothing here: ? lists the keys"),
        ("\x1b[58000u", "this key does nothing here: ? lists the keys"),
    ],
)
def test_an_unbound_key_is_named_as_on_the_keyboard(report, note):
    (event,) = XTermParser().feed(report)
    assert unbound_note(event) == note
