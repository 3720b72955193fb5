"""Runs each `threading.Thread` as a virtual thread, so the clock stands still while a strategy or an executor works.

Plain locks stay real. That is safe as long as no thread sleeps or waits while it holds one.
"""

from __future__ import annotations

import math
import queue
import threading
import traceback

import pytest

from tests.support.virtual.machine import VirtualMachine
from tests.support.virtual.scheduler import Scheduler


class _Waiter:
    """The lock on which one thread blocks in `Condition.wait`. Events, queues and futures all wait there."""

    def __init__(self, scheduler: Scheduler) -> None:
        self._scheduler = scheduler
        self._thread = scheduler.current
        self._is_locked = False

    def acquire(self, blocking: bool = True, timeout_s: float = math.inf) -> bool:
        deadline_s = self._scheduler.now_s + timeout_s
        while self._is_locked:
            if not blocking or self._scheduler.now_s >= deadline_s:
                return False
            self._scheduler.wait(deadline_s - self._scheduler.now_s)
        self._is_locked = True
        return True

    def release(self) -> None:
        self._is_locked = False
        self._scheduler.wake(self._thread)


def install(machine: VirtualMachine, patch: pytest.MonkeyPatch) -> None:
    scheduler = machine.scheduler
    real_start = threading.Thread.start

    def allocate_waiter() -> object:
        return _Waiter(scheduler) if scheduler.has_caller() else threading.Lock()

    def start(thread: threading.Thread) -> None:
        if not scheduler.has_caller():
            real_start(thread)
            return
        ended = threading.Event()

        def run() -> None:
            try:
                thread.run()
            except Exception:
                traceback.print_exc()
            ended.set()

        thread.is_alive = lambda: not ended.is_set()
        thread.join = ended.wait
        machine.current.at_exit(ended.set)
        scheduler.spawn(machine.current, run)

    patch.setattr(threading, "_allocate_lock", allocate_waiter)
    patch.setattr(threading.Thread, "start", start)
    patch.setattr(queue, "SimpleQueue", queue._PySimpleQueue)
    # A virtual thread has no CPU clock, which the product accepts because macOS has none either.
    patch.delattr("time.pthread_getcpuclockid", raising=False)
