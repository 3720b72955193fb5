"""A virtual machine: one clock, one network and a table of processes, all driven by one seed."""

from __future__ import annotations

import itertools
import os
import signal
from collections.abc import Callable
from functools import partial
from random import Random

from tests.support.virtual.network import Network
from tests.support.virtual.processes import Globals, VirtualProcess
from tests.support.virtual.scheduler import BOOTED_S, Scheduler

FIRST_PID = 5_000_000
"""This is above Linux's highest process id, so a signal for a virtual process can never reach a real one."""
START_UNIX_S = 4_000_000_000
"""The date is far ahead, because files keep their real timestamps, and the product ignores some from the future."""
START_UP_S = (1.5, 1.6)
"""The range of the time that a new process takes before it runs, as Python does for its imports."""


class VirtualMachine:
    """The code that creates the machine runs in its first process, which is named `test`."""

    def __init__(self, seed: int) -> None:
        self.seed = seed
        self.test = VirtualProcess("test", os.getpid(), Globals.current())
        self.scheduler = Scheduler(self.test)
        self.network = Network(self.scheduler, Random(f"{seed} network"))
        self.processes: dict[int, VirtualProcess] = {}
        self.suspended_s = 0.0
        self._pids = itertools.count(FIRST_PID)
        self._random = Random(f"{seed} processes")

    @property
    def current(self) -> VirtualProcess:
        return self.scheduler.current.owner

    def unix_ns(self) -> int:
        return START_UNIX_S * 10**9 + round((self.scheduler.now_s - BOOTED_S + self.suspended_s) * 1e9)

    def suspend(self, seconds: float) -> None:
        """Advance the date but not the monotonic clock, as when a computer sleeps. No timer fires for that time."""
        self.suspended_s += seconds

    def start(self, name: str, main: Callable[[], object], own_globals: Globals) -> VirtualProcess:
        process = VirtualProcess(name, next(self._pids), own_globals)
        self.processes[process.pid] = process
        self.scheduler.spawn(process, partial(process.run, main), self._random.uniform(*START_UP_S))
        return process

    def kill(self, pid: int, number: int) -> None:
        """Send a signal to a virtual process, as `os.kill` does."""
        process = self.processes.get(pid)
        if process is None or process.returncode is not None:
            raise ProcessLookupError(pid)
        process.receive_signal(number)
        if number == signal.SIGCONT:
            self.scheduler.resume(process)

    def close(self) -> None:
        for process in (*self.processes.values(), self.test):
            process.exit(-signal.SIGKILL)
        self.scheduler.close()
        self.processes.clear()
