"""Decides whether a supervised gateway, node or recorder hangs.

The member's event loop writes a heartbeat to its standard output, and the supervisor inspects the process only while
heartbeats are missing. Silence is counted in the supervisor's checks and in the member's CPU time, never by a clock. So
time during which the machine is suspended, or the member waits for a core or the disk, does not count.
"""

from __future__ import annotations

import contextlib
import io
import select
from dataclasses import dataclass
from typing import Final, TextIO

import psutil

from core.market.live.quiet_period import QUIET
from core.session.process.process_care import processor_s
from core.session.settings import Settings

HEARTBEAT: Final = b"alive\n"
HEARTBEAT_INTERVAL_S: Final = 4.0
CHECK_INTERVAL_S: Final = 5.0
BLOCKED_MAX_S: Final = 30.0
BUSY_MAX_S: Final = 150.0
"""This exceeds the two minutes that a strategy may take to start or to compile."""
IDLE_CPU_SHARE_MAX: Final = 0.1
"""A blocked process still uses some CPU time, because a thread samples its stack."""
_EXCUSED: Final = (psutil.STATUS_RUNNING, psutil.STATUS_DISK_SLEEP, psutil.STATUS_TRACING_STOP)
"""States of a process that has or awaits a core, waits for the disk, or is held by a debugger."""


def is_watched(name: str) -> bool:
    return name.startswith(("gateway", "node", "recorder"))


def allowance_s(name: str, settings: Settings) -> float:
    """Return the extra silence allowed to a member: a strategy may hold the interpreter lock for its whole step."""
    if name.startswith("node") and settings.strategy:
        return settings.strategy_time_max_ms / 1e3
    return 0.0


async def send_heartbeats(output: TextIO) -> None:
    """Write heartbeats until cancelled, or until the supervisor is gone."""
    with contextlib.suppress(OSError):
        while True:
            if not _is_full(output):  # A frozen supervisor must not block its members.
                output.write(HEARTBEAT.decode())
                output.flush()
            await QUIET.sleep(HEARTBEAT_INTERVAL_S)


def _is_full(output: TextIO) -> bool:
    try:
        _, writable, _ = select.select([], [output], [], 0)
    except io.UnsupportedOperation:
        return False
    return not writable


@dataclass(frozen=True, slots=True)
class ProcessSample:
    cpu_s: float
    status: str
    """One of psutil's `STATUS_` constants."""


def sample_process(pid: int) -> ProcessSample | None:
    """Return the state of a process; None if it cannot be read."""
    try:
        return ProcessSample(processor_s(pid), psutil.Process(pid).status())
    except (OSError, psutil.Error):
        return None


class HangWatch:
    """Follows one process from its start to its end."""

    def __init__(self, pid: int, extra_s: float) -> None:
        """`extra_s` is added to both limits."""
        self._pid = pid
        self._extra_s = extra_s
        self._is_silent = False
        self._last: ProcessSample | None = None
        self._blocked_s = 0.0
        self._busy_s = 0.0

    def reset(self) -> None:
        """Forget the silence so far."""
        self._is_silent = False
        self._last = None
        self._blocked_s = 0.0
        self._busy_s = 0.0

    def check(self, *, is_starting: bool) -> str:
        """Return why the process counts as hung, or an empty string. Call this every `CHECK_INTERVAL_S`.

        A starting process may compute without limit, and be blocked for twice as long.
        """
        was_silent = self._is_silent
        self._is_silent = True
        if not was_silent:
            return ""
        sample = sample_process(self._pid)
        if sample is None:
            return ""
        used_s = sample.cpu_s - (self._last or sample).cpu_s
        self._last = sample
        if not is_starting:
            self._busy_s += used_s
        if used_s > IDLE_CPU_SHARE_MAX * CHECK_INTERVAL_S:
            self._blocked_s = 0.0
        elif sample.status not in _EXCUSED:
            self._blocked_s += CHECK_INTERVAL_S
        blocked_max_s = 2 * BLOCKED_MAX_S if is_starting else BLOCKED_MAX_S
        if self._blocked_s >= blocked_max_s + self._extra_s:
            return f"blocked or frozen for {self._blocked_s:.0f} s"
        if self._busy_s >= BUSY_MAX_S + self._extra_s:
            return f"no response during {self._busy_s:.0f} s of CPU time"
        return ""
