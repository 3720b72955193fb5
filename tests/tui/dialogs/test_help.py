"""`?` begins with the keys in columns, goes on with the screen that is shown, and finds words."""

from __future__ import annotations

import re

import pytest
from textual import events
from textual.widgets import Input

from core.model.proposals import Veto
from core.model.trade_changes import VETO_MEANINGS
from tests.support.tui.pilot import EACH_SIZE, SIZES, drive, screen_text
from tui.dialogs.help import HelpScreen
from tui.help_texts import GLOSSARY, KEY_GROUPS, SCREENS
from tui.keys import bindings
from tui.screens import KEY_OF_SCREEN


def test_every_screen_has_its_help_and_every_short_text_fits() -> None:
    assert list(SCREENS) == list(KEY_OF_SCREEN)
    assert all(len(key.short) <= 20 for keys in KEY_GROUPS.values() for key in keys)
    named = [name for keys in KEY_GROUPS.values() for key in keys for name in key.names.split()]
    assert sorted(named) == sorted({each.id for each in bindings() if each.id}), "each key is explained once"
    assert list(VETO_MEANINGS) == [veto.name.lower().replace("_", " ") for veto in Veto if veto]
    words = [word.lower() for word, _ in GLOSSARY]
    assert words == sorted(words)


@pytest.mark.slow
@pytest.mark.parametrize("size", EACH_SIZE)
def test_the_screen_that_is_shown_comes_first_and_words_are_found(size):
    async def body(app, client, pilot):
        await pilot.press(KEY_OF_SCREEN["orders"], "question_mark")
        await pilot.pause()
        assert "This screen: orders" in "".join(screen_text(app).split("\n")[:6])
        assert "Open positions" in screen_text(app)
        await pilot.press("slash", *"quorum")
        await pilot.pause()
        text = screen_text(app)
        assert "quorum" in text
        assert "This screen" not in text
        await pilot.press(*"xyz")
        await pilot.pause()
        assert "No matches for “quorumxyz”." in screen_text(app)
        await pilot.press("escape")
        await pilot.pause()
        assert "This screen: orders" in "".join(screen_text(app).split("\n")[:6])
        assert isinstance(app.screen, HelpScreen)
        await pilot.press("escape")
        await pilot.pause()
        assert not isinstance(app.screen, HelpScreen)

    drive(size, body)


@pytest.mark.slow
def test_what_is_typed_right_behind_the_slash_is_searched_and_a_later_slash_too():
    async def body(app, client, pilot):
        await pilot.press("question_mark")
        await pilot.pause()
        for key in ("slash", *"zoom", "slash", "q"):  # as a terminal hands on what came at once
            app.post_message(events.Key(key, "/" if key == "slash" else key))
        await pilot.pause()
        await pilot.pause()
        assert app.screen.query_one(Input).value == "zoom/q"

    drive(SIZES[0], body)


@pytest.mark.slow
def test_the_tour_opens_the_help_that_it_tells_of():
    async def body(app, client, pilot):
        app.action_tour()
        await pilot.pause()
        await pilot.press("question_mark")
        await pilot.pause()
        assert isinstance(app.screen, HelpScreen)

    drive(SIZES[0], body)


@pytest.mark.slow
def test_the_keys_follow_in_columns_and_no_label_is_cut_in_a_small_window():
    async def body(app, client, pilot):
        await pilot.press(KEY_OF_SCREEN["cycle"], "question_mark")
        await pilot.pause()
        text = ""
        for _ in range(5):
            app.screen.action_scroll(15)
            await pilot.pause()
            text += screen_text(app)
        assert [key.short for keys in KEY_GROUPS.values() for key in keys if key.short not in text] == []
        assert re.search(" batching .*screens.*kill switch", text)

    drive((80, 24), body)
