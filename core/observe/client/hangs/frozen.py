"""Finds out from outside why a process has fallen silent: it is stopped, or a thread keeps the interpreter lock."""

from __future__ import annotations

import re
import time
from collections.abc import Mapping, Sequence
from pathlib import Path
from typing import Final, NamedTuple

import psutil

from core.model.loop import span_name
from core.model.text.masking import mask_text
from core.model.traced_cycles import CycleCause
from core.timing.hangs.remote_stacks import RemoteFrame, read_stacks

BUSY_SHARE_MIN: Final = 0.05
"""A thread that waits for the interpreter lock uses less of a processor than this."""
_PROBE: Final = re.compile(r"^<tradetui|_tradetui_probe/|/core/timing/probe/")
_LIBRARY: Final = re.compile(r"^<|-packages/|/lib(64)?/python3")
_OUR_FOLDER: Final = f"{Path(__file__).parents[4]}/"
_OUR_PACKAGES: Final = tuple(f"{_OUR_FOLDER}{name}/" for name in ("core", "net", "kernels", "tui"))


class Freeze(NamedTuple):
    cause: CycleCause
    frames: tuple[RemoteFrame, ...]
    """The stack of the thread that is to blame, innermost frame first; empty if it cannot be read."""

    def places(self, modules: Mapping[str, str]) -> tuple[str, ...]:
        """Return the user's own frames, or else all, as `MODULE:FUNCTION:LINE`. `modules` has known names by file."""
        frames = [each for each in self.frames if not _PROBE.search(each.file)]
        own = [each for each in frames if not _LIBRARY.search(each.file) and not each.file.startswith(_OUR_PACKAGES)]
        names = [f"{modules.get(file) or Path(file).stem}:{function}:{line}" for file, function, line in own or frames]
        return printable_places(names)


def printable_places(places: Sequence[str]) -> tuple[str, ...]:
    """Make places safe to show and to store. Comprehensions and lambdas give way to the function around them."""
    named = [each for each in places if not re.search(r"<(\w+comp|genexpr|lambda)>:\d+$", each)]
    return tuple(mask_text(span_name(each)) for each in named or places)


class SilentProcess:
    """Inspects one process during one silence."""

    def __init__(self, pid: int) -> None:
        self._pid = pid
        self._stacks: dict[int, tuple[RemoteFrame, ...]] | None = None
        self._since_s = 0.0
        self._cpu_s: dict[int, float] = {}

    def look(self, thread: int) -> Freeze | None:
        """Return why `thread`, a native id, makes no progress; None unless all has stood still since the last look."""
        try:
            process = psutil.Process(self._pid)
            status = process.status()
            cpu_s = _cpu_s_by_thread(process)
        except (psutil.Error, OSError):
            return None
        stacks = read_stacks(self._pid)
        if stacks != self._stacks:
            self._stacks = stacks
            self._since_s = time.monotonic()
            self._cpu_s = cpu_s
            return None
        if status in (psutil.STATUS_STOPPED, psutil.STATUS_TRACING_STOP):
            return Freeze(CycleCause.STOPPED, stacks.get(thread, ()))
        used_s = {key: cpu_s[key] - before for key, before in self._cpu_s.items() if key in cpu_s}
        busy_s = BUSY_SHARE_MIN * (time.monotonic() - self._since_s)
        busy = [key for key in used_s if used_s[key] > busy_s and (key in stacks or not stacks)]
        if thread in busy or (busy and thread not in cpu_s):
            return Freeze(CycleCause.COMPUTING, stacks.get(thread, ()))
        if busy:
            return Freeze(CycleCause.GIL, stacks.get(max(busy, key=used_s.__getitem__), ()))
        if status == psutil.STATUS_RUNNING:  # It only waits for a processor, so its line is not to blame.
            return None
        frames = stacks.get(thread, ())
        is_probe_at_exit = bool(frames) and _PROBE.search(frames[-1].file)
        return None if is_probe_at_exit or not frames else Freeze(CycleCause.UNKNOWN, frames)


def _cpu_s_by_thread(process: psutil.Process) -> dict[int, float]:
    try:
        return {each.id: each.user_time + each.system_time for each in process.threads()}
    except psutil.AccessDenied:  # macOS shows only the total.
        times = process.cpu_times()
        return {0: times.user + times.system}
