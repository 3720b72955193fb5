"""Creates and runs the monitor's app, for a swarm or a profiled program. Import it late: it loads Textual."""

from __future__ import annotations

import asyncio
import signal
from collections.abc import Coroutine
from typing import Any

from core.client.source import CycleSource
from core.runtime.session import sessions_root
from tui.app import FRAME_S, MonitorApp
from tui.textual_mends import leave_terminal


def new_app(source: CycleSource, **options: Any) -> MonitorApp:
    """Create a monitor with the user's theme. `options` are further arguments of `MonitorApp`."""
    return MonitorApp(source, tick_s=FRAME_S, theme_file=sessions_root().parent / "theme", **options)


async def run_app(app: MonitorApp, *background: Coroutine[Any, Any, object]) -> bool:
    """Run the monitor, with the `background` coroutines until it exits. Return whether to stop the swarm or program."""
    tasks = [asyncio.create_task(each) for each in background]
    for number in (signal.SIGHUP, signal.SIGTERM):  # These close only the monitor: trading continues.
        asyncio.get_running_loop().add_signal_handler(number, app.exit, False)
    try:
        return bool(await app.run_async())
    finally:
        leave_terminal()
        for task in tasks:
            task.cancel()
