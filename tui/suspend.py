"""Ctrl+Z: stops the monitor's process as a job of the shell."""

from __future__ import annotations

import contextlib
import os
import signal
import termios

from core.model.toggles import BASELINE
from core.observe.client.source import CycleSource


def stop_until_foreground(source: CycleSource) -> None:
    """Print what keeps running, then suspend this job until `fg`. The terminal must be in its normal mode.

    This sends SIGTSTP, which the system discards in a terminal without a shell; Textual's SIGSTOP would hang such a
    terminal. The job's other processes, such as a wrapper script, stop too. A swarm or a profiled program runs in
    another Unix session and is not affected.
    """
    snapshot = source.snapshot()
    switches = ", and its switches stay on" if snapshot.program is not None and snapshot.toggles != BASELINE else ""
    meanwhile = "the replay is paused" if source.seekable else f"the {snapshot.loop.noun} is not suspended{switches}"
    print(f"{meanwhile}; `fg` returns to the monitor", flush=True)
    # With the default handlers, `kill %1` and closing the terminal end the stopped process.
    numbers = (signal.SIGTSTP, signal.SIGCONT, signal.SIGTERM, signal.SIGHUP)
    handlers = {number: signal.signal(number, signal.SIG_DFL) for number in numbers}
    os.killpg(0, signal.SIGTSTP)
    with contextlib.suppress(termios.error):  # after `bg`, this call stops the job again until `fg`
        termios.tcdrain(0)
    for number, handler in handlers.items():
        signal.signal(number, handler)
