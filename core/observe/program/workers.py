"""Measures the processor time of a profiled program's worker processes, from outside."""

from __future__ import annotations

import contextlib

import psutil

from core.model.program import RunKind, RunPart

SHOWN_MS_MIN = 100.0


class Workers:
    """Sums what the descendants of a process use between calls. A worker's time after the last call is missed."""

    def __init__(self) -> None:
        self._used_s: dict[psutil.Process, float] = {}
        self._pid, self._total_ms = 0, 0.0

    def parts(self, pid: int) -> tuple[RunPart, ...]:
        before, self._used_s = self._used_s, {}
        with contextlib.suppress(psutil.Error):
            for child in psutil.Process(pid).children(recursive=True):
                with contextlib.suppress(psutil.Error):
                    self._used_s[child] = sum(child.cpu_times()[:2])
        if pid == self._pid:
            self._total_ms += 1e3 * sum(used - before.get(child, 0.0) for child, used in self._used_s.items())
        self._pid = pid
        return (RunPart(RunKind.WORKERS, "", 0.0, self._total_ms),) * (self._total_ms >= SHOWN_MS_MIN)
