"""Marks that tell `tradetui profile` where a program's cycle and its stages are.

This file is complete alone. It needs only the standard library of Python 3.9 or later, and may be copied into a
project. To mark code by hand:

    from tradetui.probe import cycle, span, switch

    fast = switch("vectorised")
    with cycle():
        with span("signals"):       # `cycle()` and `span(name)` are also decorators
            new() if fast else old()

Without `tradetui profile` the marks do nothing and every switch is off.
"""

from __future__ import annotations

import sys

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable
    from typing import Any, TypeVar

    Function = TypeVar("Function", bound=Callable[..., Any])

__all__ = ["cycle", "span", "switch"]


class Mark:
    """The context manager and decorator that `span` and `cycle` return. It may be nested and used concurrently."""

    def __enter__(self) -> None:
        pass

    def __exit__(self, kind: object, error: object, traceback: object) -> None:
        pass

    def __call__(self, function: Function) -> Function:
        return function


class Switch:
    """The flag that `switch` returns. It is true while turned on in the monitor, and never changes within a cycle."""

    def __init__(self, name: str) -> None:
        self.name = name

    def __bool__(self) -> bool:
        return False


_MARK = Mark()


def _refuse(name: object) -> Mark:
    raise TypeError(f'expected a name, as in @span("signals") or @cycle(), but got {type(name).__name__}')


def span(name: str) -> Mark:
    """Time a stage of the cycle: `with span("signals"):`, or `@span("signals")` on a function."""
    return _MARK if isinstance(name, str) else _refuse(name)


def cycle(name: str = "cycle") -> Mark:
    """Mark one pass of the loop: `with cycle():`, or `@cycle()` on a function."""
    return _MARK if isinstance(name, str) else _refuse(name)


def switch(name: str) -> Switch:
    """Return a switch that is off until a key (`t` to `w`) or an experiment in the monitor turns it on."""
    return Switch(name)


if "_tradetui_probe" in sys.modules:  # `tradetui profile` has loaded its probe, which has the working marks.
    globals().update({name: getattr(sys.modules["_tradetui_probe"], name) for name in __all__})
