"""Counts a process's function calls on request. `tradetui bench calls` installs this file as `sitecustomize`.

It also runs in other installations, so it uses only the standard library. On SIGURG the process starts counting, if it
has not yet, and writes its totals to `PID.json` in this file's folder. Forked processes inherit the signal handler.
"""

from __future__ import annotations

import cProfile
import json
import os
import signal
import sys
import threading

_profiles: dict[int, cProfile.Profile] = {}
"""One profiler for each thread, keyed by the system's thread id."""


def _count_this_thread(*_: object) -> None:
    _profiles.setdefault(threading.get_native_id(), cProfile.Profile()).enable()


def _report(*_: object) -> None:
    totals = [
        # For a C function, `entry.code` is only its name.
        ["", entry.code, entry.callcount]
        if isinstance(entry.code, str)
        else [entry.code.co_filename, entry.code.co_qualname, entry.callcount]
        for profile in list(_profiles.values())
        for entry in profile.getstats()
    ]
    path = os.path.join(os.path.dirname(__file__), f"{os.getpid()}.json")
    with open(f"{path}.part", "w", encoding="utf-8") as file:
        file.write(json.dumps(totals))
    os.replace(f"{path}.part", path)
    if threading.get_native_id() not in _profiles:
        _count_this_thread()


if __name__ == "sitecustomize":
    signal.signal(signal.SIGURG, _report)
    # From Python 3.12, one profiler covers all threads. Before, each thread has to start its own.
    if sys.version_info < (3, 12):
        threading.setprofile(_count_this_thread)
