"""Ctrl+Z: stops the monitor's process as a job of the shell."""

from __future__ import annotations

import contextlib
import os
import signal
import termios

from core.client.source import CycleSource
from core.model.toggles import BASELINE


def stop_until_foreground(source: CycleSource) -> None:
    """Say what goes on meanwhile, and stop this job. Call it while the terminal is in its normal mode.

    Textual's own way is SIGSTOP, which would hang a terminal without a shell; the system discards SIGTSTP there.
    The job's other processes, such as a wrapper script, stop too. A swarm or a program is in another session.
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
