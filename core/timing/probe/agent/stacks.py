"""Reads the stacks of other threads safely.

Reading a stack allocates frame objects. Before Python 3.12 an allocation can start a garbage collection, whose
finalisers let the other thread run on while the interpreter still points into its stack; that crashes the process.

A frame that is held while its thread runs on keeps its variables alive after the function has returned, so a file
would be closed late. Frames are therefore copied and released by chains of iterators, during which no bytecode runs.
"""

from __future__ import annotations

import gc
import sys
from collections import namedtuple
from functools import partial
from itertools import accumulate, chain, compress, repeat, takewhile, tee
from operator import add, attrgetter, methodcaller
from types import CodeType, FrameType

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable, Iterable, Iterator
    from typing import Any, TypeVar

    T = TypeVar("T")

Frame = namedtuple("Frame", "f_code f_globals f_lineno id")
"""A copy of a frame, without its variables."""

_CALL = methodcaller("__call__")
_WAIT_WRAPPERS = ("noting_wait", "noting_async_wait")
_FIELDS = attrgetter(*Frame._fields[:3])
_NEW_FRAME = partial(tuple.__new__, Frame)


def _without_collections(read: Callable[[], T]) -> T:
    """Return `read()`, which must run only C code and raise nothing, with the garbage collector off meanwhile.

    No bytecode runs from the check of the collector's state to its restoration, so no other thread sees the change.
    """
    collects_on_allocation = sys.version_info < (3, 12)
    if not collects_on_allocation:
        return read()
    steps = {True: (gc.disable, read, gc.enable), False: (int, read, int)}
    result: T = list(map(_CALL, chain.from_iterable(map(steps.__getitem__, map(_CALL, (gc.isenabled,))))))[1]
    return result


def _tops() -> Iterator[dict[int, FrameType]]:
    """Yield the threads' innermost frames once; never while there are subinterpreters, which have their own locks."""
    return map(_CALL, () if _has_subinterpreters() else (sys._current_frames,))


def _has_subinterpreters() -> bool:
    interpreters = sys.modules.get("_interpreters") or sys.modules.get("_xxsubinterpreters")
    return interpreters is not None and len(interpreters.list_all()) > 1


def _upwards(top: Iterable[Any]) -> Iterator[FrameType]:
    names: Any = repeat("f_back")
    return takewhile(FrameType.__instancecheck__, accumulate(chain(top, names), getattr))


def _copier(frames: Iterable[FrameType]) -> Callable[[], list[Frame]]:
    first, second = tee(frames)
    # The outer `chain` is the only owner of the other iterators, and drops them when they are exhausted.
    return partial(list, chain(map(_NEW_FRAME, map(add, map(_FIELDS, first), zip(map(id, second))))))


def thread_ids() -> list[int]:
    return _without_collections(partial(list, chain.from_iterable(_tops())))


def stack_of(thread: int) -> list[Frame]:
    """Return a thread's stack, innermost frame first."""
    return _unwrapped(_without_collections(_copier(_upwards(map(methodcaller("get", thread), _tops())))))


def _unwrapped(frames: list[Frame]) -> list[Frame]:
    """Remove the wrappers of `lanes`, each with the stub that called it, from a stack with its innermost frame first.

    Waits are recognised by their innermost frames, which the wrappers would push apart.
    """
    wrappers = [at for at, frame in enumerate(frames) if frame.f_code.co_name in _WAIT_WRAPPERS]
    for at in reversed(wrappers):
        del frames[at : at + 2]
    return frames


def code_reader(thread: int) -> Callable[[], CodeType | None]:
    """Return a function that returns the code of a thread's innermost frame, or None if that is unknown.

    It costs much less than `stack_of`, also because its chain of iterators is built only once.
    """
    tops = map(methodcaller("get", thread), iter(sys._current_frames, None))
    read = partial(next, map(getattr, tops, repeat("f_code"), repeat(None)))
    return lambda: None if _has_subinterpreters() else _without_collections(read)


def stack_from(top: FrameType | None) -> list[Frame]:
    """Return `top`, a frame of the calling thread, and all its callers, innermost first."""
    return _copier(_upwards((top,)))()


def variables_of(thread: int, frame: Frame) -> Any:
    """Return the variables of a frame that runs for as long as its thread or event loop does."""

    def finder() -> Callable[[], list[FrameType]]:
        first, second = tee(_upwards(map(methodcaller("get", thread), _tops())))
        return partial(list, chain(compress(first, map(frame.id.__eq__, map(id, second)))))

    found = [each for each in _without_collections(finder()) if each.f_code is frame.f_code]
    return attribute(found[0], "f_locals") if found else {}


def attribute(owner: object, name: str) -> Any:
    """Return an attribute that Python creates on demand, such as `cr_frame` or `f_locals`; None if there is none."""
    return _without_collections(partial(getattr, owner, name, None))


def awaited_by(coroutine: Any) -> dict[Any, str]:
    """Map a coroutine, and the coroutines and generators that it awaits, to the names of their frame attributes."""
    found: dict[Any, str] = {}
    awaited = coroutine
    while True:
        if type(awaited).__name__ == "async_generator_asend":  # It has no attribute for its generator.
            awaited, prefix = gc.get_referents(awaited)[0], "ag"
        elif hasattr(awaited, "cr_running"):
            prefix = "cr"
        else:
            return found
        found[awaited] = f"{prefix}_frame"
        awaited = None if coroutine.cr_running else getattr(awaited, f"{prefix}_await")


def awaiting_frames(coroutine: Any) -> list[Frame]:
    """Return the stack of a suspended coroutine, outermost frame first."""
    owners = awaited_by(coroutine)
    frames = _without_collections(_copier(filter(None, map(getattr, owners, owners.values(), repeat(None)))))
    return _unwrapped(frames[::-1])[::-1]
