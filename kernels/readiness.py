"""Tracks which kernels fall back to numpy in this process, because they are not compiled yet.

A process that must not wait for the compiler calls `postpone` with their names; each then runs in numpy until `load`
finds its compiled form. By default nothing is postponed: tests and benchmarks compile at first use, as usual with
numba. This set is the only state that the kernels keep.
"""

from __future__ import annotations

import threading
from collections.abc import Callable, Iterable
from typing import Final

TRADING: Final = (
    "dtw_batch", "timeline", "indicators", "market", "weighing", "risk", "nearest", "dtw_topk", "dtw_topk_short",
    "dtw_sliding", "dtw_scalar",
)  # fmt: skip
"""The names in `kernels.warm.KERNELS`, in order of compilation, for callers that must not import numba."""

_postponed: set[str] = set()
_thread = threading.local()


def postpone(names: Iterable[str]) -> None:
    """Make these kernels (names from `kernels.warm`) use their numpy fallback until they are loaded."""
    _postponed.update(names)


def postponed() -> frozenset[str]:
    return frozenset(_postponed)


def is_compiled(name: str) -> bool:
    """Return whether this thread should call the compiled kernel `name` rather than its numpy fallback."""
    return name not in _postponed or getattr(_thread, "loading", None) == name


def load(name: str, call: Callable[[], object]) -> None:
    """Run `call` to compile or load the kernel `name`, then enable the kernel for all threads.

    Call this in a separate thread; the others keep using numpy meanwhile. If `call` raises, the kernel stays postponed.
    """
    _thread.loading = name
    try:
        call()
    finally:
        _thread.loading = None
    _postponed.discard(name)
