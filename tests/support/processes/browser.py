"""Headless Chromium for tests: started on a free port, spoken to by the DevTools protocol."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import json
import os
import shutil
import subprocess
import urllib.request
from collections.abc import AsyncIterator
from pathlib import Path
from typing import IO, Any

import websockets

from tests.released.ports import free_port
from tests.support.paths import REPOSITORY
from tests.support.waiting import NO_TIMEOUT, until

CHROMIUM = next(
    (path for name in ("chromium", "chromium-browser", "google-chrome") if (path := shutil.which(name))), None
)
OFFLINE_FLAGS = (
    "--disable-background-networking",
    "--disable-component-update",
    "--disable-sync",
    "--no-first-run",
    "--no-proxy-server",
    "--host-resolver-rules=MAP *.test 127.0.0.1, MAP * ~NOTFOUND, EXCLUDE 127.0.0.1",
)
"""The browser can reach only the loopback address, which every name under `.test` resolves to."""


def start(command: list[str], log: IO[bytes] | None = None) -> subprocess.Popen[bytes]:
    environment = os.environ | {"PYTHONPATH": str(REPOSITORY)}
    return subprocess.Popen(command, env=environment, stdout=log, stderr=log or subprocess.DEVNULL)


def answers(url: str) -> Any:
    """The JSON or text at `url`, None while nobody listens."""
    try:
        with urllib.request.urlopen(url, timeout=2) as response:
            return response.read().decode()
    except OSError:
        return None


class Page:
    """One page of a browser. `events` are those that the browser sent, oldest first."""

    def __init__(self, connection: Any) -> None:
        self._connection = connection
        self._numbers = itertools.count(1)
        self.events: list[dict[str, Any]] = []

    async def ask(self, method: str, **values: Any) -> Any:
        """Send a command and return its result."""
        number = next(self._numbers)
        await self._connection.send(json.dumps({"id": number, "method": method, "params": values}))
        while True:
            message = json.loads(await self._connection.recv())
            if message.get("id") == number:
                return message["result"]
            self.events.append(message)

    async def evaluate(self, expression: str) -> Any:
        """Return the value of a JavaScript expression, awaited if it is a promise; None if it throws."""
        with contextlib.suppress(KeyError):  # there is no result while the page navigates
            reply = await self.ask("Runtime.evaluate", expression=expression, awaitPromise=True, returnByValue=True)
            return reply["result"].get("value")
        return None

    async def listen_for(self, words: str) -> None:
        """Collect the browser's events until one contains `words`."""
        listening = asyncio.create_task(self.listen(NO_TIMEOUT))
        try:
            await until(lambda: words in str(self.events), what=f"an event with {words!r}")
        finally:
            listening.cancel()
            await asyncio.wait([listening])

    async def listen(self, seconds: float) -> None:
        """Take what the browser says for so long."""
        with contextlib.suppress(TimeoutError):
            async with asyncio.timeout(seconds):
                while True:
                    self.events.append(json.loads(await self._connection.recv()))


async def _first_page_url(debug_port: int) -> str:
    """Wait for the browser's first page, which opens later than the port, and return its DevTools URL."""
    urls: list[str] = []

    def has_page() -> bool:
        targets = json.loads(answers(f"http://127.0.0.1:{debug_port}/json/list") or "[]")
        urls.extend(each["webSocketDebuggerUrl"] for each in targets if each["type"] == "page")
        return bool(urls)

    await until(has_page, 60, "the browser's first page")
    return urls[0]


@contextlib.asynccontextmanager
async def browser_page(profile: Path, size: str = "1400,900", *flags: str) -> AsyncIterator[Page]:
    """A fresh page of a browser with its own profile folder; both end with the block."""
    debug = free_port()
    command = [
        str(CHROMIUM), "--headless=new", "--disable-gpu", f"--remote-debugging-port={debug}", *OFFLINE_FLAGS,
        f"--user-data-dir={profile}", f"--window-size={size}", *flags, "about:blank",
    ]  # fmt: skip
    if os.geteuid() == 0:
        command.append("--no-sandbox")  # Chromium does not start as root otherwise.
    with start(command) as browser:
        try:
            async with websockets.connect(await _first_page_url(debug), max_size=None) as connection:
                yield Page(connection)
        finally:
            browser.terminate()
