"""Monitors on real terminals and in a real browser. They only watch, so they share one swarm."""

from __future__ import annotations

import asyncio
import base64
import contextlib
import os
import signal
import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from tests.released.ports import free_port
from tests.support.paths import REPOSITORY
from tests.support.processes.browser import CHROMIUM, answers, browser_page, start
from tests.support.processes.swarm import RunningSwarm, running_swarm
from tests.support.tui.terminal import Terminal
from tests.support.waiting import until

pytestmark = [pytest.mark.swarm, pytest.mark.xdist_group("watching")]
HERE = {"PYTHONPATH": str(REPOSITORY)}
SETTLE_S = 8.0
EMPTY_BYTES_MAX = 20_000


@pytest.fixture(scope="module")
def runner() -> Iterator[asyncio.Runner]:
    """The event loop of the swarm's client, on which every test must run."""
    with asyncio.Runner() as runner:
        yield runner


@pytest.fixture(scope="module")
def swarm(runner: asyncio.Runner, tmp_path_factory: pytest.TempPathFactory) -> Iterator[RunningSwarm]:
    stack, folder = contextlib.AsyncExitStack(), tmp_path_factory.mktemp("watched")
    yield runner.run(stack.enter_async_context(running_swarm(folder, toggles="optimised", pace="10/s")))
    runner.run(stack.aclose())


def command(name: str, swarm: RunningSwarm) -> list[str]:
    return [sys.executable, "-m", "tui.cli.commands", name, "--session", str(swarm.session.directory)]


def test_one_of_two_monitors_is_killed_and_trading_goes_on(runner: asyncio.Runner, swarm: RunningSwarm) -> None:
    async def sitting() -> None:
        attach = command("attach", swarm)
        with Terminal(attach, 120, 40, HERE) as first, Terminal([*attach, "--read-only"], 80, 24, HERE) as second:

            def drawn() -> bool:
                first.pump(0.05)
                second.pump(0.05)
                return "cycles/s" in first.text() and "READ-ONLY" in second.text() and "trading" in second.text()

            await until(drawn, 60, "both monitors draw")
            second.send(b"b")
            await until(lambda: (second.pump(0.05), "read-only" in second.text())[1], 10, "a key is refused")
            assert swarm.snapshot().toggles.batching
            os.kill(first.pid, signal.SIGKILL)
            assert first.wait(10) == -signal.SIGKILL
            await swarm.cycles(30)
            before = second.text()
            await until(lambda: (second.pump(0.05), second.text() != before)[1], 10, "the other one draws on")
            assert not any(event.startswith("supervisor") and "error" in event for event in swarm.events())
            await until(lambda: all(each.reachable for each in swarm.snapshot().nodes), what="every node is reachable")

    runner.run(sitting())


async def screenshots(profile: Path, url: str, count: int) -> list[bytes]:
    """Return `count` different PNGs of the drawn page at `url`. Raises TimeoutError if it is empty or stands still.

    A monitor that is short of CPU time redraws only every few seconds, so pictures at fixed times may be equal.
    """
    found = []
    async with browser_page(profile) as page:
        await page.ask("Page.enable")
        await page.ask("Page.navigate", url=url)
        async with asyncio.timeout(60):
            while not await page.evaluate("document.body.classList.contains('-first-byte')"):
                await asyncio.sleep(0.2)
        await asyncio.sleep(SETTLE_S)
        async with asyncio.timeout(60):
            while len(found) < count:
                picture = base64.b64decode((await page.ask("Page.captureScreenshot", format="png"))["data"])
                is_loading = not found and len(picture) <= EMPTY_BYTES_MAX
                if not is_loading and picture not in found:
                    found.append(picture)
                await asyncio.sleep(2.0)
    return found


@pytest.mark.skipif(CHROMIUM is None, reason="no Chromium on this machine")
def test_a_browser_shows_moving_figures(runner: asyncio.Runner, swarm: RunningSwarm, tmp_path: Path) -> None:
    async def sitting() -> list[bytes]:
        port = free_port()
        with start([*command("serve", swarm), "--port", str(port), "--no-token"]) as server:
            try:
                url = f"http://127.0.0.1:{port}"
                await until(lambda: answers(url), 30, "the server")
                return await screenshots(tmp_path / "browser", url, 3)
            finally:
                server.terminate()

    pictures = runner.run(sitting())
    keep = os.environ.get("TRADETUI_SCREENSHOT")
    if keep:
        Path(keep).write_bytes(pictures[-1])
    assert all(len(picture) > EMPTY_BYTES_MAX for picture in pictures), "an empty page is a few kilobytes"
    assert len(set(pictures)) == 3, "the figures move"
