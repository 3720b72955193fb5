"""Takes the manual's pictures of real sessions: `python -m tests.support.tui.screenshots [NAME ...]`.

It needs an idle machine. Without names, it takes every picture that a page uses, except freqtrade's, which
`tests.support.profiling.screenshot` takes. A picture with an unintended warning is not written, and the command fails.
Pictures are rendered by resvg in Fira Code, which must be installed.
"""

from __future__ import annotations

import argparse
import asyncio
import base64
import io
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import AsyncIterator, Callable, Collection, Coroutine
from contextlib import asynccontextmanager, chdir
from pathlib import Path

import resvg_py
from PIL import Image
from textual.pilot import Pilot

from core.model.traced_cycles import slowest
from core.observe.ledger.bot_results import LedgerReader
from core.session.store import Session
from tests.support.pages import SCREENSHOTS, used_screenshots
from tests.support.processes.browser import browser_page
from tests.support.processes.swarm import process_ids, running_swarm
from tests.support.tui.pilot import screen_text
from tests.support.venue.exchange_session import running_exchange
from tests.support.waiting import until
from tui.app import FRAME_S as TICK_S
from tui.app import MonitorApp
from tui.monitor_base import NOTE_S
from tui.pages.details import open_details
from tui.screens import KEY_OF_SCREEN

SIZE = (120, 40)
EXAMPLE = Path(__file__).parents[3] / "docs/examples/moving_averages.py"
FRAME_S, SPEED, CARD_S = 2.0, 4, 8
REQUEST_S = 3.0
"""Time for a screen to receive the data that it requests when it opens."""
GIF_BYTES_MAX = 3_000_000
AFTER_KEYS = "b,s,consensus=raft"
"""The toggles after the tutorial's keys b, s and m."""
RESULT_TIMEOUT_S = 300.0
CYCLE_IS_FASTER = re.compile(r"whole cycle [^│\n]*× faster")
"""The row of the panel “Last key” when the result is plain."""
FIRED = ("stop fired",)
TREND_WITH_STOPS = """\
from tradetui import Strategy, Targets


class Trend(Strategy):
    def signals(self, market):
        rises = market.closes[:, -3:].mean(axis=1) > market.closes[:, -15:].mean(axis=1)
        return Targets(1.0 * rises, sizes=0.05, rebalance=False, stop_loss=0.04, take_profit=0.2)
"""


def file_name(name: str) -> str:
    return {"tour": "tour.gif", "report": "report.png"}.get(name, f"{name}-{SIZE[0]}x{SIZE[1]}.png")


def warnings_on(app: MonitorApp, intended: tuple[str, ...] = ()) -> list[str]:
    """Return the warnings that the monitor shows, except alerts whose kind starts with one of `intended`."""
    found = [alert.text for alert in app.shown().alerts if not alert.kind.startswith(intended)]
    if "overloaded" in screen_text(app):
        found.append("the machine is overloaded")
    return found


class Album:
    """Collects the wanted pictures. They are rendered later, because rendering would slow the swarm."""

    def __init__(self, wanted: Collection[str]) -> None:
        self.wanted = wanted
        self.frames: dict[str, list[str]] = {}
        """The SVG of each picture, by name. Only the tour has several frames."""
        self.pages: dict[str, bytes] = {}
        """The PNG of each picture that a browser took, by name."""
        self.spoiled: dict[str, str] = {}
        """The first unintended warning in each picture that has one."""

    def take(self, name: str, app: MonitorApp, intended: tuple[str, ...] = ()) -> None:
        if warnings := warnings_on(app, intended):
            self.spoiled.setdefault(name, warnings[0])
        self.frames.setdefault(name, []).append(app.export_screenshot(title="tradetui", simplify=True))

    async def visit(self, screen: str, app: MonitorApp, pilot: Pilot[bool]) -> None:
        """Open a screen and take its picture, if that is wanted."""
        if screen in self.wanted:
            await pilot.press(KEY_OF_SCREEN[screen])
            await asyncio.sleep(REQUEST_S)
            self.take(screen, app)

    def write(self, folder: Path, fonts: list[str]) -> None:
        """Write the pictures that show no unintended warning, and report on each picture."""
        for name in (*self.frames, *self.pages):
            if name in self.spoiled:
                print(f"{name} was not written, because it shows a warning: {self.spoiled[name]}", file=sys.stderr)
                continue
            file = folder / file_name(name)
            if name in self.pages:
                file.write_bytes(self.pages[name])
            elif name == "tour":
                write_gif(self.frames[name], fonts, file)
            else:
                file.write_bytes(bytes(to_png(self.frames[name][0], fonts)))
            print(file, flush=True)


@asynccontextmanager
async def monitored(name: str, **flags: object) -> AsyncIterator[tuple[MonitorApp, Pilot[bool]]]:
    async with running_swarm(Path(name).absolute(), **flags) as swarm:
        swarm.client.trace_slow_cycles()
        app = MonitorApp(swarm.client, tick_s=TICK_S, ledger_reader=LedgerReader(swarm.session))
        async with app.run_test(size=SIZE) as pilot:
            yield app, pilot


async def take_tour(album: Album) -> None:
    """Take one frame per `FRAME_S` of a whole tour; the last one shows its result."""
    async with monitored("tour") as (app, pilot):
        await pilot.press("T")
        while app.tuning.is_running:
            await asyncio.sleep(FRAME_S)
            album.take("tour", app)
        await asyncio.sleep(FRAME_S)
        assert app.current_mode == "compare", "the tour ended early"
        album.take("tour", app)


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
    delayed = slowest(each for each in app.shown().snapshot.traced if each.cycle > last)[0]
    app.front.selection.select(delayed.cycle)
    await asyncio.sleep(NOTE_S)


async def until_shown(is_done: Callable[[], object], what: str) -> None:
    await until(is_done, RESULT_TIMEOUT_S, what, every_s=0.5)
    await asyncio.sleep(NOTE_S + 1.0)  # the response to the key leaves the last line


async def take_batching(album: Album) -> None:
    """Take the README's first picture: the first screen, once the gain of b is plain."""
    async with monitored("batching") as (app, pilot):
        await asyncio.sleep(12)
        await pilot.press("b")
        await asyncio.sleep(15)
        await until_shown(lambda: CYCLE_IS_FASTER.search(screen_text(app)), "the gain of b")
        await album.visit("monitor", app, pilot)
        assert CYCLE_IS_FASTER.search(screen_text(app)), "the gain of b has become unclear"


async def take_keys(album: Album) -> None:
    """Press b, s and m as the tutorial does, and take the screens that show their effect."""
    async with monitored("keys") as (app, pilot):
        for key, pause_s in (("b", 8), ("s", 8), ("m", 20)):  # The verdict on m needs many cycles on both sides.
            await asyncio.sleep(pause_s)
            await pilot.press(key)
        await asyncio.sleep(12)
        # The swarm screen shows the last Byzantine vote above a Raft vote, because m was the last key.
        await album.visit("swarm", app, pilot)
        if "span" in album.wanted:
            open_details(app, "span", "quic_coordination")
            await asyncio.sleep(1.0)
            album.take("span", app)


async def take_trading(album: Album) -> None:
    async with monitored("trading", toggles=AFTER_KEYS) as (app, pilot):
        await asyncio.sleep(12)
        for screen in ("signals", "profile"):
            await album.visit(screen, app, pilot)


async def take_orders(album: Album) -> None:
    """Take screen 4 of a strategy with stops, on recorded stocks that a local exchange plays as a live market."""
    strategy = Path("trend.py").absolute()
    strategy.write_text(TREND_WITH_STOPS, encoding="utf-8")
    flags = {"market": "binance:AMD,BBY,HD,JPM,MSFT,UNH", "strategy": str(strategy), "toggles": AFTER_KEYS}
    flags["price_band_bps"] = 1_000  # Each second brings the price move of a whole day.
    async with (
        running_exchange(Path("stocks").absolute(), "--data", "us-stocks", "--bar", "1s") as (venue, address),
        monitored(
            "orders",
            market_address=f"http://{address}",
            venue_address=f"ws://{address}/ws-api/v3",
            venue_keys=str(venue.settings.keys_file),
            **flags,
        ) as (app, pilot),
    ):
        await pilot.press(KEY_OF_SCREEN["orders"])
        await asyncio.sleep(30)

        def shows_stops() -> bool:
            protected = [row.instrument for row in app.shown().snapshot.positions if row.has_stop]
            if protected and app.shown().instrument not in protected:
                app.polling.show_instrument(protected[0])
            text = screen_text(app)
            is_complete = "stop loss" in text and "resting" in text and re.search(r"\d stop", text)
            is_calm = len(app.shown().alerts) <= 1 and not warnings_on(app, FIRED)
            return len(protected) >= 4 and bool(is_complete) and is_calm

        await until(shows_stops, RESULT_TIMEOUT_S, "open positions and a triggered stop", every_s=0.5)
        await asyncio.sleep(REQUEST_S)  # The screen is drawn when the next prices arrive.
        album.take("orders", app, FIRED)


async def take_cycle(album: Album) -> None:
    async with monitored("cycle", toggles=AFTER_KEYS) as (app, pilot):
        await asyncio.sleep(8)
        await show_frozen_gateway(app, Path("cycle").absolute())
        await album.visit("cycle", app, pilot)


async def take_measurements(album: Album) -> None:
    """Press b, s and m, take a profile, and run the tutorial's experiment on c."""
    async with monitored("measurements") as (app, pilot):
        for key in "bsm":
            await asyncio.sleep(10)
            await pilot.press(key)
        await asyncio.sleep(10)
        if "flame" in album.wanted:
            await pilot.press(KEY_OF_SCREEN["profile"], "e")
            await until_shown(lambda: app.shown().profile is not None, "the profile")
            assert app.screen.has_class("-flame"), "the flame view did not open"
            assert "Slowest stage" in screen_text(app), "no cycle was sampled"
            assert "Not sampled" not in screen_text(app), "a member is missing from the profile"
            album.take("flame", app)
        if "compare" in album.wanted:
            app.action_experiment("c")
            await pilot.press("enter")
            await until_shown(lambda: app.shown().results, "the experiment's result")
            await album.visit("compare", app, pilot)


async def take_refusal(album: Album) -> None:
    """Make the leader of an example strategy invent a trade, and take screen 3 once it has been replaced."""
    async with monitored("refusal", strategy=str(EXAMPLE), toggles="b,s", pace="4/s") as (app, pilot):
        await pilot.press(KEY_OF_SCREEN["swarm"])
        await asyncio.sleep(5)
        await pilot.press("f", str(app.shown().snapshot.leader), "i")
        await asyncio.sleep(REQUEST_S)
        await until_shown(lambda: "✓ elected" in screen_text(app), "the next leader")
        album.take("refusal", app, ("plan of node",))


async def take_live(album: Album) -> None:
    """Take the monitor after a minute of a live market, which a local exchange plays from recorded trades."""
    async with (
        running_exchange(Path("exchange").absolute(), "--data", "futures-ticks") as (_, address),
        monitored("live", market="binance:ES", market_address=f"http://{address}") as (app, pilot),
    ):
        await asyncio.sleep(25)
        await pilot.press("9")
        await asyncio.sleep(35)
        album.take("live", app)


async def take_report(album: Album) -> None:
    """Take the README's picture of a report on the tutorial's keys and on all optimisations together."""
    async with monitored("report") as (_, pilot):
        for key in "bsmpc09":
            await asyncio.sleep(10)
            await pilot.press(key)
        await asyncio.sleep(10)
    page = Path("report.html").absolute()
    session = Path("report/session").rename("report/tutorial")  # The page shows "session NAME".
    command = [sys.executable, "-m", "tui.cli.commands", "report", str(session), "--html", str(page)]
    await asyncio.to_thread(subprocess.run, command, check=True)
    if "overloaded" in page.read_text(encoding="utf-8").partition("<details")[0]:
        album.spoiled["report"] = "the machine is overloaded"
    album.pages["report"] = await report_picture(page)


async def report_picture(file: Path) -> bytes:
    """Return a PNG of a report, down to the end of its gains."""
    async with browser_page(file.with_name("browser"), "1040,1400", "--hide-scrollbars") as page:
        await page.ask("Page.enable")
        await page.ask("Page.navigate", url=file.as_uri())
        await page.listen_for("Page.loadEventFired")
        bottom = await page.evaluate("document.querySelector('.gains').parentNode.getBoundingClientRect().bottom")
        clip = {"x": 0, "y": 0, "width": 1040, "height": bottom + 12, "scale": 1}
        return base64.b64decode((await page.ask("Page.captureScreenshot", format="png", clip=clip))["data"])


SCENES: dict[tuple[str, ...], Callable[[Album], Coroutine[None, None, None]]] = {
    ("monitor",): take_batching,
    ("swarm", "span"): take_keys,
    ("signals", "profile"): take_trading,
    ("orders",): take_orders,
    ("cycle",): take_cycle,
    ("flame", "compare"): take_measurements,
    ("refusal",): take_refusal,
    ("live",): take_live,
    ("report",): take_report,
    ("tour",): take_tour,
}
"""The function that takes each group of pictures. Each has a short session of its own, so that a retake is quick, and
the cycle time has little time to drift."""


def used_names() -> list[str]:
    """Return the names of the pictures that this script can take, and that a page uses."""
    used = used_screenshots()
    return [name for names in SCENES for name in names if file_name(name) in used]


def font_files(family: str = "Fira Code") -> list[str]:
    """Paths of the installed faces of a font; empty when it is missing or fontconfig is."""
    if shutil.which("fc-list") is None:
        return []
    listed = subprocess.run(
        ["fc-list", f":family={family}", "file"], capture_output=True, text=True, check=True, encoding="utf-8"
    )
    return sorted(line.rstrip(": ") for line in listed.stdout.splitlines() if line.strip())


def require_font() -> None:
    if not font_files():
        sys.exit("the pictures would have no text: install Fira Code (Debian: fonts-firacode and fontconfig)")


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


def take_all(wanted: Collection[str], folder: Path) -> list[str]:
    """Write the wanted pictures into the absolute path `folder`. Return the names of those that showed a warning."""
    fonts = font_files()
    folder.mkdir(parents=True, exist_ok=True)
    spoiled: list[str] = []
    for names, scene in SCENES.items():
        if any(name in wanted for name in names):
            album = Album(wanted)
            asyncio.run(scene(album))
            album.write(folder, fonts)
            spoiled += album.spoiled
    return spoiled


def main() -> None:
    used = used_names()
    parser = argparse.ArgumentParser(description="Take the manual's pictures. This needs an idle machine.")
    parser.add_argument("names", nargs="*", metavar="NAME", help=f"pictures to take; default: {' '.join(used)}")
    parser.add_argument("--folder", type=Path, default=SCREENSHOTS, help="where to write them")
    arguments = parser.parse_args()
    if unknown := [name for name in arguments.names if name not in used]:
        parser.error(f"cannot take the picture {unknown[0]!r}; choose from {' '.join(used)}")
    require_font()
    folder = arguments.folder.absolute()
    os.environ["TZ"] = "UTC"  # the same times of day wherever the pictures are made
    time.tzset()
    with tempfile.TemporaryDirectory() as name, chdir(name):
        os.environ["TRADETUI_HOME"] = str(Path("home").absolute())
        spoiled = take_all(arguments.names or used, folder)
    if spoiled:
        sys.exit(f'retake them on an idle machine: make screenshots PICTURES="{" ".join(spoiled)}"')


if __name__ == "__main__":
    main()
