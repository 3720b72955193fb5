"""Reads the stacks of other threads safely.

Reading a stack allocates frame objects. Before Python 3.12 an allocation can start a garbage collection, whose
finalisers let the other thread run on while the interpreter still points into its stack; that crashes the process.
"""

from __future__ import annotations

import gc
import sys
from functools import partial
from itertools import accumulate, chain, repeat, takewhile
from operator import methodcaller

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable
    from types import FrameType
    from typing import Any

_CALL = methodcaller("__call__")


def _without_collections(read: Callable[[], Any]) -> Any:
    """Return `read()`, which must run only C code and raise nothing, with the garbage collector off meanwhile.

    No bytecode runs from the check of the collector's state to its restoration, so no other thread sees the change.
    """
    if sys.version_info >= (3, 12):
        return read()
    steps = {True: (gc.disable, read, gc.enable), False: (int, read, int)}
    return list(map(_CALL, chain.from_iterable(map(steps.__getitem__, map(_CALL, (gc.isenabled,))))))[1]


def top_frames() -> dict[int, FrameType]:
    """Return the innermost frame of every thread, by thread id; nothing while there are subinterpreters.

    Python would also read their threads, which may run under other locks.
    """
    interpreters = sys.modules.get("_interpreters") or sys.modules.get("_xxsubinterpreters")
    if interpreters and len(interpreters.list_all()) > 1:
        return {}
    tops: dict[int, FrameType] = _without_collections(sys._current_frames)
    return tops


def stack_from(top: FrameType | None) -> list[FrameType]:
    """Return `top` and all its callers, innermost first."""
    names: Any = repeat("f_back")
    frames: list[FrameType] = _without_collections(
        partial(list, takewhile(bool, accumulate(names, getattr, initial=top)) if top else ())
    )
    return frames


def attribute(owner: object, name: str) -> Any:
    """Return an attribute that Python creates on demand, such as `cr_frame` or `f_locals`; None if there is none."""
    return _without_collections(partial(getattr, owner, name, None))


def awaiting_frames(awaited: Any) -> list[FrameType]:
    """Return the frames of a coroutine and of the coroutines and asynchronous generators that it awaits."""
    frames: list[FrameType] = []
    root = awaited
    while True:
        if type(awaited).__name__ == "async_generator_asend":  # It has no attribute for its generator.
            generator = gc.get_referents(awaited)[0]
            frame = attribute(generator, "ag_frame")
            awaited = None if root.cr_running else generator.ag_await
        elif (frame := attribute(awaited, "cr_frame")) is not None:
            awaited = None if awaited.cr_running else awaited.cr_await
        if frame is None:
            return frames
        frames.append(frame)
