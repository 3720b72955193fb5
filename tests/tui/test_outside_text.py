"""Names from a strategy or a recording are never read as Textual markup."""

import asyncio
from dataclasses import replace
from pathlib import Path

import pytest

from core.model.node_status import StrategyStatus
from core.model.toggles import OwnSwitch
from tests.support.tui.fixtures import FakeClient, FakeSession
from tui.app import MonitorApp


@pytest.mark.slow
@pytest.mark.parametrize("key", ["ctrl+p", "a"])
def test_a_switch_name_with_brackets_is_shown_as_it_is(key):
    session = FakeSession(seed=11, cycles=30)
    client = FakeClient(session)
    status = StrategyStatus("[/].py", "ab" * 32, 50, 2, "[/b] odd", 0, (OwnSwitch("t", "[/]x[B]", "[/i]", "on"),))
    snapshot = client.snapshot()
    client.snapshot = lambda: replace(snapshot, nodes=tuple(replace(n, strategies=(status,)) for n in snapshot.nodes))
    app = MonitorApp(client, Path("profiles"), clock_ns=lambda: session.now_ns, tick_s=0.0)

    async def shown() -> None:
        async with app.run_test(size=(120, 40)) as pilot, asyncio.timeout(60):
            await pilot.press(key, *("/]x" if key == "ctrl+p" else ""))
            while app.is_running and not any("[/]x[B]" in each.render_line(y).text for each, y in lines()):
                await pilot.pause(0.05)
            assert app.is_running

    def lines():
        return [(each, y) for each in app.screen.query("CommandList, Static") for y in range(each.size.height)]

    asyncio.run(shown())
