"""Screen 7 on invented signals: steps, the selection, missing data and outside text."""

from __future__ import annotations

import asyncio
import re
from dataclasses import replace
from unittest.mock import AsyncMock

import pytest

from core.model.signals import Missing, News
from core.session.store import SessionError
from tests.support.tui.pilot import SIZES, drive, settle
from tests.support.tui.signals import MATCH
from tui.widgets.signals.selection import STEP_INTERVAL_NS

pytestmark = pytest.mark.slow


async def press(pilot, *keys: str) -> str:
    await pilot.press(*keys)
    return await settle(pilot.app, pilot)


async def later(client, pilot, cycles: int = 1) -> str:
    client.session.advance(cycles)
    client.session.now_ns += STEP_INTERVAL_NS
    return await settle(pilot.app, pilot)


def step_in(text: str) -> int:
    """Return the market step that the text of screen 7 shows."""
    return int(re.search(r"Step ([\d,]+),", text)[1].replace(",", ""))


def test_the_arrows_go_through_kept_steps_and_only_the_open_screen_polls():
    async def body(app, client, pilot):
        client.signals.stride = 5
        assert client.signals.requests == 0
        text = await press(pilot, "7")
        assert "sampled every 1 s" in text
        assert client.signals.requests == 2
        start = step_in(text)
        assert step_in(await press(pilot, "left")) == start - 5
        assert "10 before the latest" in await later(client, pilot, 5)
        assert step_in(await press(pilot, "right")) == start
        assert step_in(await press(pilot, "home")) == 5
        assert "no earlier step is kept" in await press(pilot, "left")
        assert step_in(await press(pilot, "end")) == start + 5
        await press(pilot, "space")
        assert step_in(await later(client, pilot, 5)) == start + 5
        assert step_in(await press(pilot, "escape")) == start + 10
        await press(pilot, "1")
        requests = client.signals.requests
        await later(client, pilot, 5)
        assert client.signals.requests == requests

    drive(SIZES[0], body, cycles=5)


def test_the_orders_screen_shares_the_selected_instrument():
    async def body(app, client, pilot):
        await press(pilot, "7")
        assert "Upper: AMD" in await press(pilot, "down")
        assert "Price of AMD" in await press(pilot, "enter")
        text = await press(pilot, "right_square_bracket", "7")
        assert "BAC: the order to buy 3,000 was vetoed; the position was flat," in text

    drive(SIZES[1], body, cycles=5)


def test_500_instruments_and_outside_text_in_a_small_window_without_colour(monkeypatch):
    monkeypatch.setenv("NO_COLOR", "1")

    async def body(app, client, pilot):
        client.signals.symbols = [*(f"S{at}" for at in range(499)), "[/b]日本\x1b"]
        client.signals.news = News(0.5, "[red]株\x1b[2J\nup")
        client.signals.match = replace(MATCH, source_symbol="[/i]", source_ns=None)
        client.signals.shares = {f"[/u]{at}": 0.05 for at in range(20)}
        text = await press(pilot, "7")
        assert "492 more" in text
        assert "›gross exposure" in text
        assert "›[/b]日本?" in await press(pilot, "left_square_bracket")
        text = await press(pilot, "tab")
        for expected in ("Upper: [/b]日本?", "mined from [/i], date unknown", "“[red]株", "[/u]0", "9 weaker agents"):
            assert expected in text
        assert "\x1b" not in text
        assert "Upper: S498" in await press(pilot, "up")
        await press(pilot, "tab")
        assert "S250: sold" in await press(pilot, "slash", *"s250", "enter")

    drive(SIZES[0], body, cycles=5)


def test_what_is_unused_is_left_out_and_what_is_missing_is_named():
    async def body(app, client, pilot):
        signals = client.signals
        signals.match = Missing.NOT_RECORDED
        assert "│ not recorded" in await press(pilot, "7")
        signals.match = replace(MATCH, age_steps=2)
        text = await later(client, pilot)
        assert f"The last kept match, of step {step_in(text) - 2:,}" in text
        signals.match = signals.news = signals.memory = None
        signals.shares = {"mine": 1.0}
        await later(client, pilot)
        text = await settle(app, pilot)
        assert not re.search("pattern|Parts of|Memory|News", text)
        assert "daily_loss_fraction_max" in text, "the other panels use the space"
        signals.step = AsyncMock(side_effect=SessionError("no node responds"))
        text = await later(client, pilot)
        assert "not updated: no node responds" in text
        assert "AAPL: bought" in text
        signals.step = AsyncMock(return_value=Missing.NOT_YET)
        assert "No step has been decided yet" in await later(client, pilot)
        signals.step = AsyncMock(return_value=Missing.NOT_RECORDED)
        assert "Signals were not recorded" in await later(client, pilot)

    drive(SIZES[1], body, cycles=5)


def test_the_table_does_not_wait_for_a_slow_detail(monkeypatch):
    monkeypatch.setattr("tui.actions.signals.DETAIL_WAIT_S", 0.0)

    async def body(app, client, pilot):
        gate = asyncio.Event()

        async def detail(step, symbol):
            await gate.wait()
            raise ValueError("damaged")

        client.signals.detail = detail
        text = await press(pilot, "7")
        assert "AAPL: bought" in text
        assert "loading…" in text
        gate.set()
        assert "not available: ValueError: damaged" in await settle(app, pilot)

    drive(SIZES[1], body, cycles=5)
