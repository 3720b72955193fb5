"""The manual's picture of real freqtrade in the monitor: `python -m tests.support.profiling.screenshot [folder]`.

freqtrade trades dry against `tradetui exchange` for about two minutes, in a network namespace that has only loopback.
That needs root on Linux. `tests.support.profiling.known_programs` says how freqtrade is installed.
"""

from __future__ import annotations

import asyncio
import os
import sys
import tempfile
from pathlib import Path

from core.observe.program.collector import Collector
from core.observe.program.monitors.source import ProgramSource
from core.observe.program.plan import Plan
from core.observe.program.session import create_program_session, log_file, log_tail
from tests.support.hosts.sandbox import in_sandbox
from tests.support.paths import REPOSITORY
from tests.support.profiling.known_programs import FREQTRADE, FREQTRADE_TRY, environment_of, freqtrade_market
from tests.support.tui.screenshots import SIZE, file_name, font_files, require_font, to_png, warnings_on
from tui.app import MonitorApp

CYCLES = 16
"""At five seconds each, they include a new candle."""


async def take(folder: Path, programs: Path) -> str:
    """Return the monitor's screen as SVG."""
    async with freqtrade_market(folder, programs):
        old, new = FREQTRADE_TRY.split("=")
        session = create_program_session(" ".join(FREQTRADE), None, 100)
        collector = Collector(Plan(FREQTRADE, tries=((old, new),)), session, 100)
        async with collector.running(os.environ, detached=True):
            following = asyncio.create_task(collector.follow())
            while collector.observation.cycles_total < CYCLES:
                assert not following.done(), log_tail(log_file(session))
                await asyncio.sleep(0.5)
            source = ProgramSource(session, started_here=True)
            await source.connect()
            app = MonitorApp(source, tick_s=0.0)
            async with app.run_test(size=SIZE) as pilot:
                for _ in range(3):
                    await pilot.pause()
                    app.tick()
                await pilot.pause()
                warnings = warnings_on(app)
                svg = app.export_screenshot(title="tradetui profile -- freqtrade trade", simplify=True)
            await source.stop_swarm()
            await source.close()
            await following
    assert not warnings, f"the picture shows a warning: {warnings[0]}"
    return svg


def main(folder: Path) -> None:
    from tests.support.profiling.screenshot import take  # The sandbox cannot import it from `__main__`.

    require_font()
    os.environ["TZ"] = "UTC"
    with tempfile.TemporaryDirectory() as name:
        svg = in_sandbox(take, Path(name) / "work", environment_of("freqtrade", Path(name)))
    file = folder / file_name("freqtrade")
    file.write_bytes(bytes(to_png(svg, font_files())))
    print(file)


if __name__ == "__main__":
    main(Path(sys.argv[1]) if len(sys.argv) > 1 else REPOSITORY / "screenshots")
