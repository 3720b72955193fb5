"""Uses every monitor of an installed tradetui as a person would, in a pseudo-terminal outside the checkout."""

from __future__ import annotations

import asyncio
import contextlib
import re
import subprocess
from collections.abc import Iterator
from pathlib import Path

import aiohttp

from tests.released.ports import free_port
from tests.support.tiers import sized
from tests.support.tui.terminal import Terminal

TIMEOUT_S = 180
"""A new installation compiles its kernels while it trades."""
SWARM_SCREENS = ("2 compare", "3 swarm", "4 orders", "5 profile", "6 cycle", "7 signals", "1 monitor")
PROGRAM_SCREENS = ("2 compare", "5 profile", "6 cycle", "1 monitor")
CYCLES_SHOWN = r"[1-9][\d,]* (cycles so far|timed cycles)"
NOTIFICATION_LINE = r"▌ (\S[^│\n]*)"
KITTY_CAPITAL_K = "\x1b[57441;2u\x1b[107;2;75u"
"""Shift, and then k with it, as the kitty keyboard protocol reports them."""
BOT = """import time

def signals():
    return sum(range(50_000))

def step():
    signals()

for _ in range(20_000):
    step()
    time.sleep(0.02)
"""


def use_every_monitor(tradetui: Path, folder: Path) -> None:
    """Run `tradetui`, `serve`, `attach`, `replay`, `tour` and `profile` in the empty `folder`."""
    with _working_in(folder, tradetui):
        _trade(tradetui, quit_key="k")
        _serve(tradetui)
        _attach(tradetui)
        _replay(tradetui)
        _tour(tradetui)
        _profile(tradetui)


def use_main_monitors(tradetui: Path, folder: Path) -> None:
    """Run `tradetui` and `profile` in the empty `folder`."""
    with _working_in(folder, tradetui):
        _trade(tradetui, quit_key="s")
        _profile(tradetui)


@contextlib.contextmanager
def _working_in(folder: Path, tradetui: Path) -> Iterator[None]:
    with contextlib.chdir(folder):
        try:
            yield
        except BaseException:  # Otherwise the monitors have stopped their sessions.
            for session in folder.glob("home/sessions/*"):
                subprocess.run([tradetui, "stop", session], capture_output=True, timeout=TIMEOUT_S)
            raise


def _open(tradetui: Path, *words: str) -> Terminal:
    return Terminal([str(tradetui), *words], env={"PYTHONPATH": "", "TRADETUI_HOME": str(Path("home").resolve())})


def _expect(terminal: Terminal, pattern: str, *, is_shown: bool = True) -> None:
    """Wait until `pattern` appears or disappears. A failure lists the notices, which expire long before the timeout."""
    notices: dict[str, str] = {}

    def is_as_expected(text: str) -> bool:
        for notice in _notices_in(text):
            notices.setdefault(re.sub(r"[\d\s]+", "", notice), notice)  # A changed figure is not a new notice.
        return bool(re.search(pattern, text)) == is_shown

    if terminal.pump(TIMEOUT_S, is_as_expected) is None:
        problem = "never showed" if is_shown else "kept showing"
        lines = [f"the screen {problem} {pattern!r}:", terminal.text(), "Notices meanwhile:", *notices.values()]
        raise AssertionError("\n".join(lines))


def _notices_in(screen: str) -> list[str]:
    """Return the lines of notifications, and the top and bottom lines, which hold alerts and responses to keys."""
    lines = screen.splitlines()
    notifications = re.findall(NOTIFICATION_LINE, screen)
    return [line.strip() for line in (*lines[:2], *notifications, *lines[-2:])]


def _press(terminal: Terminal, key: str, pattern: str) -> None:
    terminal.send(key.encode())
    _expect(terminal, pattern)


def _visit(terminal: Terminal, screens: tuple[str, ...]) -> None:
    for screen in screens:
        _press(terminal, screen[0], re.escape(f"[{screen}]"))


def _exit_with(terminal: Terminal, key: str) -> None:
    terminal.send(key.encode())
    assert terminal.wait(TIMEOUT_S) == 0, terminal.text()
    terminal.pump(0.1)
    assert not re.search(rb"Traceback|\wWarning: ", terminal.recent_output), terminal.text()


def _trade(tradetui: Path, quit_key: str) -> None:
    with _open(tradetui, *sized(["--pace", "2/s"], full=[])) as terminal:
        _expect(terminal, CYCLES_SHOWN)
        _press(terminal, "b", "batching +━━● on")
        _press(terminal, "s", "serialization +○●○ Cap'n Proto")
        _press(terminal, "m", "Consensus: Raft")
        _press(terminal, "e", r"\[5 profile\]")
        (profile,) = Path("profiles").glob("*/profile.html")
        assert "pyinstrument" in profile.read_text(encoding="utf-8")
        _visit(terminal, SWARM_SCREENS)
        _press(terminal, "4", r"(buy|sell) .* filled")
        capital_k = KITTY_CAPITAL_K if terminal.reports_all_keys else "K"
        _press(terminal, capital_k * 2, "HALTED")
        terminal.send(b"RR")
        _expect(terminal, "HALTED", is_shown=False)
        _press(terminal, "q", "keep trading")
        _exit_with(terminal, quit_key)


def _serve(tradetui: Path) -> None:
    port = free_port()
    with _open(tradetui, "serve", "--port", str(port)) as terminal:
        _expect(terminal, rf"127.0.0.1:{port}/\?token=\S+ shows")
        (token,) = re.findall(r"token=(\S+)", terminal.text())
        asyncio.run(_read_page(port, token))


async def _read_page(port: int, token: str) -> None:
    """Connect as the web page does, and read until the monitor has drawn cycles."""
    async with asyncio.timeout(TIMEOUT_S), aiohttp.ClientSession() as client:
        page = None
        while page is None:
            try:
                page = await client.ws_connect(f"http://127.0.0.1:{port}/ws?width=120&height=40&token={token}")
            except aiohttp.ClientConnectorError:
                await asyncio.sleep(0.1)
        async with page:
            async for message in page:
                if message.type is aiohttp.WSMsgType.BINARY and b"cycles so far" in message.data:
                    return
    raise AssertionError("the page's monitor ended before it showed a cycle")


def _attach(tradetui: Path) -> None:
    with _open(tradetui, "attach") as terminal:
        _expect(terminal, CYCLES_SHOWN)
        _press(terminal, "q", "stop the swarm")
        _exit_with(terminal, "s")


def _replay(tradetui: Path) -> None:
    with _open(tradetui, "replay", "--speed", "10") as terminal:
        _expect(terminal, CYCLES_SHOWN)
        _visit(terminal, SWARM_SCREENS)
        _exit_with(terminal, "q")


def _tour(tradetui: Path) -> None:
    with _open(tradetui, "tour") as terminal:
        _expect(terminal, r"batching +━━● on")
        _press(terminal, "q", "stop the swarm")
        _exit_with(terminal, "s")


def _profile(tradetui: Path) -> None:
    Path("bot.py").write_text(BOT, encoding="utf-8")
    python = str(tradetui.with_name("python"))
    with _open(tradetui, "profile", "--cycle", "bot:step", "--", python, "bot.py") as terminal:
        _expect(terminal, CYCLES_SHOWN)
        _visit(terminal, PROGRAM_SCREENS)
        _press(terminal, "q", "stop the program")
        _exit_with(terminal, "s")
