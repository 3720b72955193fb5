"""Pictures of real sessions: `python -m tests.support.tui.screenshots [folder]`, about five minutes on an idle machine.

Writes `tour.gif`, and `{screen}-{80x24,120x40,200x50}.svg` by Textual's export with the same as PNG by resvg in Fira
Code. Without that font it says so and takes the machine's own monospace. `flame`, `span` and `live` have one size.
"""

from __future__ import annotations

import asyncio
import io
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import AsyncIterator
from contextlib import asynccontextmanager, chdir
from pathlib import Path

import resvg_py
from PIL import Image
from textual.pilot import Pilot

from core.model.traced_cycles import slowest
from core.runtime.session import Session
from tests.support.paths import REPOSITORY
from tests.support.processes.swarm import process_ids, running_swarm
from tests.support.venue.exchange_session import running_exchange
from tests.support.waiting import NO_TIMEOUT, until
from tui.app import FRAME_S as TICK_S
from tui.app import MonitorApp
from tui.dialogs.guide import StaircaseScreen
from tui.monitor_base import NOTE_S
from tui.pages.details import open_details
from tui.screens import KEY_OF_SCREEN

SIZE = (120, 40)
SIZES = ((80, 24), (200, 50), SIZE)
FRAME_S, SPEED, CARD_S = 1.0, 2, 8
REQUEST_S = 2.0
"""Time for a screen to receive the data that it requests when it opens."""
GIF_BYTES_MAX = 3_000_000


@asynccontextmanager
async def monitored(name: str, **flags: object) -> AsyncIterator[tuple[MonitorApp, Pilot[bool]]]:
    async with running_swarm(Path(name).absolute(), **flags) as swarm:
        swarm.client.trace_slow_cycles()
        app = MonitorApp(swarm.client, tick_s=TICK_S)
        async with app.run_test(size=SIZE) as pilot:
            yield app, pilot


def picture(app: MonitorApp) -> str:
    return app.export_screenshot(title="tradetui", simplify=True)


async def take_tour() -> list[str]:
    """Return one picture per `FRAME_S` of a whole tour; the last one shows its result."""
    async with monitored("tour") as (app, pilot):
        app.guide.is_new_session = True
        await pilot.press("T")
        frames = []
        while app.guide.is_running:
            await asyncio.sleep(FRAME_S)
            frames.append(picture(app))
        await asyncio.sleep(FRAME_S)
        assert isinstance(app.screen, StaircaseScreen), "the tour ended early"
        return [*frames, picture(app)]


async def show_frozen_gateway(app: MonitorApp, folder: Path) -> None:
    """Freeze the gateway of the swarm in `folder` for a moment, and select the cycle that it delayed most."""
    pid, last = process_ids(Session(folder / "session"))["gateway"], app.shown().snapshot.cycles[-1].cycle
    os.kill(pid, signal.SIGSTOP)
    try:
        await asyncio.sleep(0.12)
    finally:
        os.kill(pid, signal.SIGCONT)
    await asyncio.sleep(4)
    app.action_slowest()
    (delayed,) = slowest((each for each in app.shown().snapshot.traced if each.cycle > last), 1)
    app.front.selection.select(delayed.cycle)
    await asyncio.sleep(NOTE_S)


async def take_screens() -> dict[str, str]:
    """Press b, s and m, run an experiment and take a profile, as the tutorial does; return the pictures by name."""
    pictures = {}

    async def take(mode: str) -> None:
        await pilot.press(KEY_OF_SCREEN[mode])
        await asyncio.sleep(REQUEST_S)
        for columns, rows in SIZES:
            await pilot.resize_terminal(columns, rows)
            await asyncio.sleep(1.0)
            pictures[f"{mode}-{columns}x{rows}"] = picture(app)

    async def until_shown(is_done) -> None:
        await until(is_done, NO_TIMEOUT, every_s=0.5)
        await asyncio.sleep(6)  # the response to the key leaves the last line

    async with monitored("screens") as (app, pilot):
        for key in "bsm":
            await asyncio.sleep(14)
            await pilot.press(key)
        await asyncio.sleep(8)
        # The swarm screen shows the last Byzantine vote above a Raft vote, because m was the last key.
        for mode in ("monitor", "swarm", "orders", "signals"):
            await take(mode)
        await show_frozen_gateway(app, Path("screens").absolute())
        await take("cycle")
        open_details(app, "span", "quic_coordination")
        await asyncio.sleep(1.0)
        pictures["span-120x40"] = picture(app)
        await pilot.press("escape")
        await take("profile")
        await pilot.press("e")  # on the cycle screen, e would not open the flame view
        await until_shown(lambda: app.shown().profile is not None)
        assert app.screen.has_class("-flame"), "the flame view did not open"
        pictures["flame-120x40"] = picture(app)
        app.action_experiment("c")
        await pilot.press("enter")
        await until_shown(lambda: app.shown().results)
        await take("compare")
    return pictures


async def take_live() -> str:
    """Return the monitor after a minute of a live market, which a local exchange plays from recorded trades."""
    async with (
        running_exchange(Path("exchange").absolute(), "--data", "futures-ticks") as (_, address),
        monitored("live", market="binance:ES", market_address=f"http://{address}") as (app, pilot),
    ):
        await asyncio.sleep(25)
        await pilot.press("9")
        await asyncio.sleep(35)
        return picture(app)


def font_files(family: str = "Fira Code") -> list[str]:
    """Paths of the installed faces of a font; empty when it is missing or fontconfig is."""
    if shutil.which("fc-list") is None:
        return []
    listed = subprocess.run(
        ["fc-list", f":family={family}", "file"], capture_output=True, text=True, check=True, encoding="utf-8"
    )
    return sorted(line.rstrip(": ") for line in listed.stdout.splitlines() if line.strip())


def to_png(svg: str, fonts: list[str], zoom: float = 1.0) -> bytes:
    """Render without the network: web fonts are cut out, the family is the installed one."""
    svg = re.sub(r"@font-face\s*\{.*?\}", "", svg, flags=re.DOTALL)
    return resvg_py.svg_to_bytes(
        svg_string=svg,
        font_files=fonts or None,
        monospace_family="Fira Code" if fonts else None,
        font_family="Fira Code" if fonts else None,
        zoom=zoom,
    )


def write_gif(frames: list[str], fonts: list[str], file: Path) -> None:
    """Write the frames with one palette, so that pixels which do not change cost nothing."""
    images = [Image.open(io.BytesIO(bytes(to_png(svg, fonts, 0.8)))).convert("RGB") for svg in frames]
    samples = images[len(images) // 6 :: len(images) // 3] + images[-1:]
    sheet = Image.new("RGB", (images[0].width, images[0].height * len(samples)))
    for at, image in enumerate(samples):
        sheet.paste(image, (0, at * image.height))
    palette = sheet.quantize(96, Image.Quantize.FASTOCTREE)
    first, *rest = (image.quantize(palette=palette, dither=Image.Dither.NONE) for image in images)
    durations_ms = [1e3 * FRAME_S / SPEED] * len(rest) + [1e3 * CARD_S]
    first.save(file, save_all=True, append_images=rest, duration=durations_ms, loop=0, optimize=True)
    assert file.stat().st_size < GIF_BYTES_MAX, f"{file} has {file.stat().st_size:,} bytes"


def main(folder: Path) -> None:
    os.environ["TZ"] = "UTC"  # the same times of day wherever the pictures are made
    time.tzset()
    fonts = font_files()
    if not fonts:
        print("Fira Code is not installed (Debian: fonts-firacode); PNGs use the machine's monospace", file=sys.stderr)
    folder.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory() as name, chdir(name):
        os.environ["TRADETUI_HOME"] = str(Path("home").absolute())
        frames = asyncio.run(take_tour())
        pictures = asyncio.run(take_screens()) | {"live-120x40": asyncio.run(take_live())}
    for stem, svg in pictures.items():
        (folder / f"{stem}.svg").write_text(svg, encoding="utf-8")
        (folder / f"{stem}.png").write_bytes(bytes(to_png(svg, fonts)))
    write_gif(frames, fonts, folder / "tour.gif")
    print(f"{len(pictures)} pictures and tour.gif in {folder}")


if __name__ == "__main__":
    main(Path(sys.argv[1]) if len(sys.argv) > 1 else REPOSITORY / "screenshots")
