"""Pictures of every screen, the same every time: `python -m tests.support.tui.screenshots [folder]`.

Writes `{screen}-{80x24,120x40,200x50}.svg` by Textual's export and the same as PNG by resvg with Fira Code. Where that
font is not installed it says so and takes the machine's own monospace. Most show a recorded sitting, which
`tests.support.recorded.sitting` regenerates; experiment and traced cycle are of the invented session, and their
caption says so.
The picture of a live market is taken of a swarm that trades for a minute.
"""

from __future__ import annotations

import asyncio
import os
import re
import shutil
import subprocess
import sys
import tempfile
import time
from itertools import product
from pathlib import Path

import resvg_py
from textual.pilot import Pilot

from core.tracing.stacks import flame
from tests.support.paths import REPOSITORY
from tests.support.processes.swarm import running_swarm
from tests.support.recorded.sitting import RecordedClient, load
from tests.support.tui.fixtures import FakeClient, FakeSession
from tests.support.tui.pilot import play
from tests.support.venue.exchange_session import running_exchange
from tui.app import MonitorApp
from tui.pages.details import open_details
from tui.screens import KEY_OF_SCREEN
from tui.view import ProfileShown

SIZES = ((80, 24), (120, 40), (200, 50))


CYCLES_A_TICK = 5
INVENTED = ("compare", "cycle")
LIVE_SYMBOLS, LIVE_SECONDS = "AAPL,AMD,BAC,CVX,GE,HD,JNJ,KO,MSFT,XOM", 60


async def rehearse(app: MonitorApp, client: RecordedClient, pilot: Pilot[bool]) -> None:
    """Play the recorded sitting, a tick now and then, so that history fills and the effect is measured."""
    for cycles in range(CYCLES_A_TICK, client.length + 1, CYCLES_A_TICK):
        client.show(cycles)
        app.tick()
        if cycles == CYCLES_A_TICK:
            await pilot.pause()  # the first nodes change the layout
    client.show(client.length)
    app.tick(at_once=True)


async def take_invented(mode: str, columns: int, rows: int) -> str:
    """SVG of a screen that the recorded sitting has nothing for."""
    session = FakeSession(seed=11, cycles=120)
    session.captions = ("an invented session: no figure here was measured",)
    client = FakeClient(session)
    app = MonitorApp(client, clock_ns=lambda: session.now_ns, tick_s=0.0)
    async with app.run_test(size=(columns, rows)) as pilot:
        await pilot.pause()
        app.tick()
        for keys in (("b", "p"), ("s",), ("b",)):
            play(app, client, keys)
        session.advance(220)
        await pilot.press(KEY_OF_SCREEN[mode])
        for _ in range(3):
            app.tick()
            await pilot.pause()
        return app.export_screenshot(title="tradetui", simplify=True)


async def take(mode: str, columns: int, rows: int) -> str:
    """SVG of a screen at this size."""
    if mode in INVENTED:
        return await take_invented(mode, columns, rows)
    recording, ladder, folded = load()
    client = RecordedClient(recording, ladder)
    client.show(1)
    app = MonitorApp(client, clock_ns=lambda: client.now_ns, tick_s=0.0)
    if folded is not None:
        app._profile = ProfileShown("the leader, two seconds later", flame(folded))
    async with app.run_test(size=(columns, rows)) as pilot:
        await pilot.pause()
        await rehearse(app, client, pilot)
        if mode == "span":
            open_details(app, "span", "quic_coordination")
        else:
            await pilot.press(KEY_OF_SCREEN[mode])
        await pilot.pause()
        app.tick(at_once=True)
        await pilot.pause()
        return app.export_screenshot(title="tradetui", simplify=True)


async def take_live(columns: int, rows: int) -> str:
    """SVG of the monitor after a minute of a live market, which an exchange on this machine plays from a recording."""
    with tempfile.TemporaryDirectory() as name:
        folder = Path(name)
        os.environ["TRADETUI_HOME"] = str(folder / "home")
        async with (
            running_exchange(folder / "exchange", "--bar", "1s") as (_, address),
            running_swarm(
                folder, market=f"binance:{LIVE_SYMBOLS}", market_address=f"http://{address}", toggles="optimised"
            ) as swarm,
        ):
            app = MonitorApp(swarm.client, tick_s=0.0)
            async with app.run_test(size=(columns, rows)) as pilot:
                for _ in range(LIVE_SECONDS):
                    await asyncio.sleep(1.0)
                    app.tick()
                await pilot.pause()
                return app.export_screenshot(title="tradetui", simplify=True)


def font_files(family: str = "Fira Code") -> list[str]:
    """Paths of the installed faces of a font; empty when it is missing or fontconfig is."""
    if shutil.which("fc-list") is None:
        return []
    listed = subprocess.run(
        ["fc-list", f":family={family}", "file"], capture_output=True, text=True, check=True, encoding="utf-8"
    )
    return sorted(line.rstrip(": ") for line in listed.stdout.splitlines() if line.strip())


def to_png(svg: str, fonts: list[str]) -> bytes:
    """Render without the network: web fonts are cut out, the family is the installed one."""
    svg = re.sub(r"@font-face\s*\{.*?\}", "", svg, flags=re.DOTALL)
    return resvg_py.svg_to_bytes(
        svg_string=svg,
        font_files=fonts or None,
        monospace_family="Fira Code" if fonts else None,
        font_family="Fira Code" if fonts else None,
        zoom=1.0,
    )


def main(folder: Path) -> None:
    os.environ["TZ"] = "UTC"  # the same times of day wherever the pictures are made
    time.tzset()
    fonts = font_files()
    if not fonts:
        print("Fira Code is not installed (Debian: fonts-firacode); PNGs use the machine's monospace", file=sys.stderr)
    folder.mkdir(parents=True, exist_ok=True)
    for mode, (columns, rows) in (*product(KEY_OF_SCREEN, SIZES), ("span", (120, 40)), ("live", (120, 40))):
        svg = asyncio.run(take_live(columns, rows) if mode == "live" else take(mode, columns, rows))
        stem = folder / f"{mode}-{columns}x{rows}"
        stem.with_suffix(".svg").write_text(svg, encoding="utf-8")
        stem.with_suffix(".png").write_bytes(bytes(to_png(svg, fonts)))
        print(stem.with_suffix(".svg"), stem.with_suffix(".png"))


if __name__ == "__main__":
    main(Path(sys.argv[1]) if len(sys.argv) > 1 else REPOSITORY / "screenshots")
