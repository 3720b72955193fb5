"""Every test of the monitor: no key waits for the processor to look idle."""

from __future__ import annotations

import asyncio

import textual.app
import textual.pilot

from tests.support.event_loop import SteadyLoop

IDLE_S = 0.02
"""What Textual sleeps again and again, until the process used little time in it."""


async def wait_for_idle(min_sleep: float = 0.0, max_sleep: float = 1.0) -> None:
    """As Textual's, by what is due in the loop: a process that a busy machine does not run is not idle."""
    loop = asyncio.get_running_loop()
    assert isinstance(loop, SteadyLoop)
    await loop.pass_time(IDLE_S, max_sleep)


textual.app.wait_for_idle = textual.pilot.wait_for_idle = wait_for_idle
