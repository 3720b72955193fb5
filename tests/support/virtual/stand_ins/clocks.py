"""Replaces the clocks of the module `time`, and the references to them that other modules took at import."""

from __future__ import annotations

import inspect
import sys
import time
from collections.abc import Callable, Iterator
from functools import cache
from types import BuiltinFunctionType, FunctionType, ModuleType
from typing import Any

import aiohttp.connector
import pytest
from textual.notifications import Notification

from tests.support.virtual.machine import VirtualMachine

_PACKAGES = ("core.", "net.", "tui.", "textual.", "ccxt.async_support.base.throttler")

_machine: VirtualMachine | None = None


def _clock_gettime(machine: VirtualMachine, clock: int) -> float:
    includes_sleep = clock == getattr(time, "CLOCK_BOOTTIME", time.CLOCK_MONOTONIC)
    return machine.scheduler.now_s + (machine.suspended_s if includes_sleep else 0.0)


_VIRTUAL: dict[str, Callable[..., Any]] = {
    "monotonic": lambda machine: machine.scheduler.now_s,
    "monotonic_ns": lambda machine: round(machine.scheduler.now_s * 1e9),
    "perf_counter": lambda machine: machine.scheduler.now_s,
    "perf_counter_ns": lambda machine: round(machine.scheduler.now_s * 1e9),
    "time": lambda machine: machine.unix_ns() / 1e9,
    "time_ns": lambda machine: machine.unix_ns(),
    "process_time": lambda machine: machine.current.cpu_s,
    "process_time_ns": lambda machine: round(machine.current.cpu_s * 1e9),
    "thread_time": lambda machine: machine.current.cpu_s,
    "thread_time_ns": lambda machine: round(machine.current.cpu_s * 1e9),
    "clock_gettime": _clock_gettime,
    "sleep": lambda machine, seconds: machine.scheduler.sleep(seconds),
}


def _stand_in(name: str) -> Callable[..., Any]:
    """Return a function that works outside a virtual machine too: a module that is imported inside one keeps it."""
    real = getattr(time, name)
    virtual = _VIRTUAL[name]

    def call(*arguments: Any) -> Any:
        if _machine is not None and _machine.scheduler.has_caller():
            return virtual(_machine, *arguments)
        return real(*arguments)

    return call


_STAND_INS = {getattr(time, name): _stand_in(name) for name in _VIRTUAL}


def install(machine: VirtualMachine, patch: pytest.MonkeyPatch) -> None:
    patch.setitem(globals(), "_machine", machine)
    modules = [module for name, module in sys.modules.items() if name.startswith(_PACKAGES) and _keeps_clock(module)]
    for module in (time, aiohttp.connector, *modules):
        for name, value in list(vars(module).items()):
            if _is_clock(value):
                patch.setattr(module, name, _STAND_INS[value])
        for function in _functions_of(module):
            _replace_default_arguments(function, patch)
    # A dataclass keeps its default factories in the closure of its constructor.
    for cell in Notification.__init__.__closure__ or ():
        if _is_clock(cell.cell_contents):
            patch.setattr(cell, "cell_contents", _STAND_INS[cell.cell_contents])


def _is_clock(value: object) -> bool:
    return type(value) is BuiltinFunctionType and value in _STAND_INS


@cache
def _keeps_clock(module: ModuleType) -> bool:
    """Return whether a global variable or a default argument is a clock. The search is too slow to repeat."""
    values = list(vars(module).values())
    for function in _functions_of(module):
        values += getattr(function, "__defaults__", None) or ()
        values += (getattr(function, "__kwdefaults__", None) or {}).values()
    return any(map(_is_clock, values))


def _functions_of(module: ModuleType) -> Iterator[FunctionType]:
    for value in vars(module).values():
        is_own_class = isinstance(value, type) and value.__module__ == module.__name__
        for member in vars(value).values() if is_own_class else (value,):
            if isinstance(member, FunctionType):
                yield inspect.unwrap(member)


def _replace_default_arguments(function: FunctionType, patch: pytest.MonkeyPatch) -> None:
    positional = getattr(function, "__defaults__", None) or ()
    if any(map(_is_clock, positional)):
        replaced = tuple(_STAND_INS[value] if _is_clock(value) else value for value in positional)
        patch.setattr(function, "__defaults__", replaced)
    keywords = getattr(function, "__kwdefaults__", None) or {}
    for name, value in keywords.items():
        if _is_clock(value):
            patch.setitem(keywords, name, _STAND_INS[value])
