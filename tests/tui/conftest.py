"""Every test of the monitor: no key waits for the processor to look idle."""

from __future__ import annotations

import asyncio
from types import SimpleNamespace

import textual.app
import textual.pilot
import textual.timer

from tests.support.event_loop import SteadyLoop

IDLE_S = 0.02
"""What Textual sleeps again and again, until the process used little time in it."""


async def wait_for_idle(min_sleep: float = 0.0, max_sleep: float = 1.0) -> None:
    """As Textual's, by what is due in the loop: a process that a busy machine does not run is not idle."""
    loop = asyncio.get_running_loop()
    assert isinstance(loop, SteadyLoop)
    await loop.pass_time(IDLE_S, max_sleep)


textual.app.wait_for_idle = textual.pilot.wait_for_idle = wait_for_idle
# A repeating timer sleeps by the loop's clock, so it must read that clock too. By the real one, each skipped interval
# would lengthen the next, and a fast machine would repaint a screen under a dialog only after the test had read it.
textual.timer._time = SimpleNamespace(get_time=lambda: asyncio.get_running_loop().time())
