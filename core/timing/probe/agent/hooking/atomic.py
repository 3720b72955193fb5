"""Tools for functions during which Python neither switches threads nor runs a signal handler.

Python 3.11 and later do both only when a function starts, after a call of C code, and when a loop jumps back. A program
without locks may rely on that, so a hook at a return or between two statements must do none of the three:

- It is decorated with `atomic`, and calls only functions that are decorated too.
- It reaches C functions through operators, as in `ID[code]`, `CALL[now_ns]` or `items += (item,)`.
- It has no comprehension, and no loop that repeats. `for item in iterator: break` is the fastest atomic `next`.

The end of a cycle follows these rules only until the cycle is closed.
"""

from __future__ import annotations

import operator
import sys
from functools import partial
from itertools import repeat, starmap
from types import FunctionType

from .files import hide_frames

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable
    from typing import Any, TypeVar

    F = TypeVar("F", bound=Callable[..., Any])

_KNOWS_BYTECODE = sys.implementation.name == "cpython" and (3, 11) <= sys.version_info < (3, 15)
"""On any other Python, hooks keep their thread switches, because wrong bytecode could crash the program."""
_RESUME_AT_START = (lambda: None).__code__.co_code[:2]
_AFTER_YIELD_FROM = 2
"""An argument of the instruction RESUME with which it does not check for other threads and signals."""
_call = getattr(operator, "call", operator.methodcaller("__call__"))


def atomic(function: F) -> F:
    """Remove the thread switch at the start of one of the probe's own functions, which must not be a closure."""
    code = function.__code__
    if _KNOWS_BYTECODE and code.co_code.startswith(_RESUME_AT_START):
        resume = bytes((_RESUME_AT_START[0], _AFTER_YIELD_FROM))
        function.__code__ = code.replace(co_code=resume + code.co_code[2:])
    return function


def as_subscript(function: Callable[..., Any]) -> Any:
    """Return an object for which `object[argument]` calls the C function `function`."""
    return type("Subscript", (), {"__getitem__": staticmethod(function)})()


def as_property(function: Callable[[], Any]) -> Any:
    """Return a property whose value is the result of the C function `function`."""
    return property(partial(next, map(_call, repeat(function))))


CALL = as_subscript(_call)
FRAME = as_subscript(sys._getframe)
ID = as_subscript(id)


@atomic
def _exit(kind: object, error: object, traceback: object, entered: Any) -> None:
    try:
        entered.finish(kind is not None)
    except BaseException:  # The end of a cycle is not atomic, so a signal handler may have raised.
        hide_frames()
        raise


_EXIT_CODE = _exit.__code__
_FUNCTIONS = as_subscript(partial(starmap, FunctionType))


class Entered:
    """The context manager of a call that has begun. At the end of the block, it calls `finish(has_failed)`."""

    __slots__ = ()
    __enter__ = int

    def finish(self, has_failed: bool) -> None:
        raise NotImplementedError

    @property
    @atomic
    def __exit__(self) -> Any:
        # A `with` statement calls a bound method as if it were C code, and then lets threads switch.
        arguments = (_EXIT_CODE, _exit.__globals__, None, (self,))
        (function,) = _FUNCTIONS[(arguments,)]
        return function
