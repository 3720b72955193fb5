"""The monitor ends promptly, whether it is closed at an awkward moment or crashes."""

import asyncio

import pytest
from rich.console import Console

from tests.support.tui.fixtures import FakeClient, FakeSession
from tests.support.tui.pilot import monitor
from tui.app import FRAME_S, MonitorApp
from tui.cli.running import print_conclusion
from tui.screens import SCREENS


@pytest.mark.slow
@pytest.mark.parametrize("mode", SCREENS)
@pytest.mark.ci_cases("monitor", "profile")
def test_an_exit_while_a_screen_is_being_built_is_not_a_crash(mode, monkeypatch):
    client = FakeClient(FakeSession(seed=11, cycles=40))
    app = MonitorApp(client, clock_ns=lambda: client.session.now_ns, tick_s=FRAME_S)
    panels = SCREENS[mode].panels

    def exit_and_build(screen):
        app.exit()
        return panels(screen)

    monkeypatch.setattr(SCREENS[mode], "panels", exit_and_build)
    asyncio.run(app.run_async(headless=True))
    assert app.return_code == 0


def test_a_monitor_that_is_closed_before_its_first_frame_still_has_results():
    app, client = monitor()

    async def close_at_once():
        asyncio.get_running_loop().call_soon(app.exit, False)
        assert await app.run_async(headless=True) is False
        await print_conclusion(app, Console())

    asyncio.run(close_at_once())
    assert app.live.snapshot.cycles == client.snapshot().cycles


@pytest.mark.slow
def test_no_frame_is_drawn_while_the_screens_are_removed(monkeypatch):
    app, _ = monitor()
    close_all = app._close_all
    frames = []

    async def tick_and_close():
        monkeypatch.setattr(app, "_draw", lambda *arguments, **_: frames.append(arguments))
        app.tick()
        await close_all()

    async def session():
        async with app.run_test():
            monkeypatch.setattr(app, "_close_all", tick_and_close)

    asyncio.run(session())
    assert frames == []


@pytest.mark.slow
def test_a_traceback_shows_no_local_variables(monkeypatch, capsys):
    def fail(*_, **__):
        key = "secret".upper()
        raise ZeroDivisionError(len(key))

    app, _ = monitor()
    monkeypatch.setattr(app, "tick", fail)
    asyncio.run(app.run_async(headless=True))
    printed = capsys.readouterr().err
    assert app.return_code == 1
    assert "ZeroDivisionError: 6" in printed
    assert "SECRET" not in printed
