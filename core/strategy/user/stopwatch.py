"""Measures elapsed time without waits for a free CPU, as a node's time limit does."""

from __future__ import annotations

import contextlib
import threading
import time
from collections.abc import Iterator

from core.timing.processor_time import run_queue_s


class Stopwatch:
    """Times the thread that created it."""

    def __init__(self) -> None:
        self._thread = threading.get_native_id()
        self._began_s = self._now_s()
        self._paused_s: float | None = None

    def elapsed_s(self) -> float:
        return (self._now_s() if self._paused_s is None else self._paused_s) - self._began_s

    @contextlib.contextmanager
    def paused(self) -> Iterator[None]:
        self._paused_s = paused_s = self._now_s()
        try:
            yield
        finally:
            self._began_s += self._now_s() - paused_s
            self._paused_s = None

    def _now_s(self) -> float:
        return time.monotonic() - run_queue_s(self._thread)
