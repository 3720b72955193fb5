"""The monitor opens on the positions for a trader at an exchange, and on the stages for everyone else."""

from __future__ import annotations

import asyncio

import pytest

from core.session.settings import load_settings
from tests.support.tui.outside_venue import OutsideClient
from tests.support.tui.pilot import settle
from tui.app import MonitorApp
from tui.screens import first_mode

EXCHANGE = "ws://127.0.0.1:9"


@pytest.mark.parametrize(
    ("given", "mode"),
    [
        ({}, "monitor"),
        ({"strategy": "mine.py"}, "monitor"),
        ({"strategy": "built-in", "venue_address": EXCHANGE}, "monitor"),
        ({"strategy": "mine.py", "venue_address": EXCHANGE}, "orders"),
    ],
)
def test_only_a_users_strategy_at_an_exchange_opens_on_the_positions(given, mode):
    assert first_mode(load_settings(**given).model_dump()) == mode


def test_a_monitor_that_opens_on_the_positions_reaches_the_stages():
    async def session() -> None:
        client = OutsideClient()
        app = MonitorApp(client, clock_ns=lambda: client.session.now_ns, tick_s=0.0, mode="orders")
        async with app.run_test(size=(120, 40)) as pilot:
            assert "positions" in (await settle(app, pilot)).lower()
            assert app.current_mode == "orders"
            await pilot.press("1")
            await settle(app, pilot)
            assert app.monitor is not None

    asyncio.run(session())
