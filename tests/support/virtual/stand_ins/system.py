"""Process ids and signals. Also keeps virtual processes from tuning or measuring the real process that they share."""

from __future__ import annotations

import gc
import os
import signal
import sys
from collections.abc import Callable
from functools import partial
from types import SimpleNamespace
from typing import Any

import psutil
import pytest

from core.timing.causes.flight_recorder import FLIGHT_RECORDER
from tests.support.virtual.machine import FIRST_PID, VirtualMachine

_IGNORED_CALLS = (
    (gc, "collect", 0),
    (gc, "freeze", None),
    (gc, "set_threshold", None),
    (os, "sched_setscheduler", None),
    (signal, "signal", signal.SIG_DFL),
    (signal, "setitimer", (0.0, 0.0)),
    (FLIGHT_RECORDER, "start", None),
)
"""The functions that do nothing in a virtual process, and what they return instead."""


class _ProcessDetails:
    """The part of `psutil.Process` that the product and the tests use."""

    def __init__(self, machine: VirtualMachine, pid: int) -> None:
        if pid not in machine.processes or machine.processes[pid].returncode is not None:
            raise psutil.NoSuchProcess(pid)
        self._process = machine.processes[pid]

    def cmdline(self) -> list[str]:
        return self._process.command

    def status(self) -> str:
        return psutil.STATUS_RUNNING if self._process.may_run else psutil.STATUS_STOPPED

    def cpu_times(self) -> SimpleNamespace:
        return SimpleNamespace(user=self._process.cpu_s, system=0.0)

    def children(self) -> list[_ProcessDetails]:
        return []

    def threads(self) -> list[SimpleNamespace]:
        return [SimpleNamespace(id=self._process.pid, user_time=self._process.cpu_s, system_time=0.0)]


def install(machine: VirtualMachine, patch: pytest.MonkeyPatch) -> None:
    real_getpid = os.getpid
    real_kill = os.kill

    def getpid() -> int:
        # Libraries would take a changed id for a fork.
        is_product = sys._getframe(1).f_globals.get("__name__", "").startswith("core.")
        return machine.current.pid if is_product else real_getpid()

    def kill(pid: int, number: int) -> None:
        if pid >= FIRST_PID:
            machine.kill(pid, number)
        else:
            real_kill(pid, number)

    class Process(psutil.Process):
        def __new__(cls, pid: int | None = None) -> Any:
            if pid is not None and pid >= FIRST_PID:
                return _ProcessDetails(machine, pid)
            return super().__new__(cls)

    def call_only_in_test(real: Callable[..., Any], result: Any, *arguments: Any) -> Any:
        return real(*arguments) if machine.current is machine.test else result

    patch.setattr(os, "getpid", getpid)
    patch.setattr(os, "kill", kill)
    patch.setattr(psutil, "Process", Process)
    for owner, name, result in _IGNORED_CALLS:
        if hasattr(owner, name):
            patch.setattr(owner, name, partial(call_only_in_test, getattr(owner, name), result))
    patch.setattr("core.timing.processor_time._SCHEDULER_STATISTICS", "")
    patch.setattr("core.timing.processor_time._THREAD_STATISTICS", "")
