"""A process's side of systemd: readiness and watchdog messages (sd_notify(3)), and events in the journal."""

from __future__ import annotations

import asyncio
import contextlib
import functools
import os
import socket
import subprocess
import sys
from typing import Final

from core.model.records import Severity
from core.model.text.plain_text import one_line

EXIT_NEEDS_REPAIR: Final = 78
"""Exit code for damaged files or bad settings, which a restart cannot fix (EX_CONFIG of sysexits.h)."""
_PRIORITY: Final = {Severity.ERROR: 3, Severity.WARNING: 4, Severity.INFO: 6}


def is_service() -> bool:
    """Return whether a service manager waits for this process's notifications."""
    return bool(os.environ.get("NOTIFY_SOCKET"))


def logout_kills_processes() -> bool:
    """Return whether this process belongs to a login, and logind has `KillUserProcesses` on (logind.conf(5)).
    The default depends on how systemd was built, so logind is asked instead of reading its files."""
    logind = ("org.freedesktop.login1", "/org/freedesktop/login1", "org.freedesktop.login1.Manager")
    if "XDG_SESSION_ID" not in os.environ:
        return False
    try:
        command = ("busctl", "get-property", *logind, "KillUserProcesses")
        response = subprocess.run(command, stdin=subprocess.DEVNULL, capture_output=True, timeout=2, check=False)
    except (OSError, subprocess.TimeoutExpired):
        return False
    return response.stdout.split() == [b"b", b"true"]


def notify(*lines: str) -> None:
    """Send assignments such as `READY=1` to the service manager, if there is one. Never blocks."""
    address = os.environ.get("NOTIFY_SOCKET", "")
    if not address:
        return
    try:
        with socket.socket(socket.AF_UNIX, socket.SOCK_DGRAM) as channel:
            message = "\n".join(map(one_line, lines)).encode()
            channel.sendto(message, socket.MSG_DONTWAIT, f"\0{address[1:]}" if address[0] == "@" else address)
    except OSError as error:
        print(f"cannot notify the service manager at {address}: {error}", file=sys.stderr, flush=True)


def watchdog_interval_s() -> float:
    """Return how often the watchdog must be fed; 0 if no watchdog is set for this process."""
    timeout_us = os.environ.get("WATCHDOG_USEC", "")
    is_ours = os.environ.get("WATCHDOG_PID", str(os.getpid())) == str(os.getpid())
    return int(timeout_us) / 4e6 if is_service() and is_ours and timeout_us.isdecimal() else 0.0


async def feed_watchdog() -> None:
    """Feed the watchdog until cancelled. This runs on the event loop, so a process whose loop hangs is restarted."""
    while interval_s := watchdog_interval_s():
        notify("WATCHDOG=1")
        await asyncio.sleep(interval_s)


def journal(severity: Severity, text: str) -> bool:
    """If standard error goes to the journal, write an event there with its priority and return True."""
    if _writes_to_journal():
        with contextlib.suppress(OSError):
            print(f"<{_PRIORITY[severity]}>{one_line(text)}", file=sys.stderr, flush=True)
    return _writes_to_journal()


@functools.cache
def _writes_to_journal() -> bool:
    """Return whether standard error goes to the systemd journal.
    JOURNAL_STREAM must match the stream, because desktop terminals inherit the variable too (systemd.exec(5))."""
    if "JOURNAL_STREAM" not in os.environ:
        return False
    stream = os.fstat(2)
    return os.environ["JOURNAL_STREAM"] == f"{stream.st_dev}:{stream.st_ino}"
