"""Two ways to learn which files Python code opens. Both report in the form of Python's audit events."""

from __future__ import annotations

import builtins
import contextlib
import functools
import io
import os
import sys
from collections.abc import Callable, Iterator
from types import FrameType
from typing import Any, Final, TypeAlias

Listener: TypeAlias = Callable[[str, tuple[Any, ...], FrameType | None], None]
"""Receives an event's name, its arguments, and the frame that caused it."""

_EVENTS: Final = frozenset(("open", "sqlite3.connect", "ctypes.dlopen", "os.listdir", "os.scandir", "os.chdir"))


@contextlib.contextmanager
def audit_events(listener: Listener) -> Iterator[None]:
    """Report every file event of the block.

    Use this only in a short-lived process. Python cannot remove an audit hook, which slows down calls such as `id`,
    and runs bytecode where `core.timing.probe.agent.stacks` expects none.
    """
    is_active = True

    def audit(event: str, arguments: tuple[Any, ...]) -> None:
        if is_active and event in _EVENTS:
            listener(event, arguments, sys._getframe().f_back)

    sys.addaudithook(audit)
    try:
        yield
    finally:
        is_active = False


@contextlib.contextmanager
def open_calls(listener: Listener) -> Iterator[None]:
    """Report only the block's calls of `open`, and leave nothing behind in the process, which may be a notebook's."""
    is_active = True

    def reporting(original: Callable[..., Any], /, file: Any, mode: Any = "r", *rest: Any, **options: Any) -> Any:
        if is_active:
            flags = os.O_RDONLY if "r" in str(mode) else os.O_WRONLY
            listener("open", (file, mode, flags), sys._getframe().f_back)
        return original(file, mode, *rest, **options)

    wrappers = {module: functools.partial(reporting, module.open) for module in (builtins, io)}
    for module, wrapper in wrappers.items():
        vars(module)["open"] = functools.update_wrapper(wrapper, module.open)
    try:
        yield
    finally:
        is_active = False  # A module that was imported meanwhile may keep the wrapper.
        for module, wrapper in wrappers.items():
            if module.open is wrapper:
                vars(module)["open"] = wrapper.args[0]
