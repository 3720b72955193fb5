"""numba's `njit` with a cache that finds our kernels wherever the package is installed.

By itself numba looks up a compiled function by the path of its source (and in earlier versions by its time), so a
second installation would compile everything again.
"""

from __future__ import annotations

import threading
from pathlib import Path
from typing import Any, Final

from numba import njit
from numba.core import event

from kernels import cache
from kernels.numba_version import internals_known

__all__ = ["BORROWING", "njit"]

BORROWING: Final[dict[str, Any]] = {"_nrt": False} if internals_known() else {}
"""`njit` options that turn off reference counting, for an inner function that neither allocates nor returns an array.

Otherwise numba counts the references to each array in each call, atomically and with all vector registers saved.
"""

_HERE: Final = Path(__file__).resolve().parent


class _ChecksumWriter(threading.local, event.Listener):
    """Adds checksums to new cache files when a thread that has compiled releases numba's re-entrant compiler lock.

    numba has no event for saving a file, but saves while it holds that lock. Its events are a public API.
    """

    _depth = 0
    _has_compiled = False

    def on_start(self, started: event.Event) -> None:
        self._depth += 1
        if started.kind == "numba:compile":
            self._has_compiled = True

    def on_end(self, ended: event.Event) -> None:
        self._depth -= 1
        if self._depth <= 0 and self._has_compiled:
            self._has_compiled = False
            cache.add_checksums()


def _protect_cache() -> None:
    cache.remove_damaged()
    writer = _ChecksumWriter()
    for kind in ("numba:compiler_lock", "numba:compile"):
        event.register(kind, writer)  # type: ignore[no-untyped-call]


_protect_cache()

if internals_known():
    from numba.core.caching import Cache, CacheImpl, FunctionCache, UserProvidedCacheLocator
    from numba.core.runtime.nrt import rtsys

    class KernelLocator(UserProvidedCacheLocator):
        """Tells numba where to cache our kernels, so that all installations of the same sources share one cache."""

        @classmethod
        def from_function(cls, py_func: Any, py_file: str) -> Any:
            """Return a locator for a function in `kernels`; otherwise None, so that numba uses its own locators."""
            if _HERE not in Path(py_file).resolve().parents:
                return None
            return super().from_function(py_func, py_file)  # type: ignore[no-untyped-call]

        @classmethod
        def get_suitable_cache_subpath(cls, py_file: str) -> str:
            return "kernels"

        def get_source_stamp(self) -> str:
            return cache.state()

    CacheImpl._locator_classes.insert(0, KernelLocator)

    def _load_overload(self: Any, signature: Any, context: Any) -> Any:
        """Load a kernel of ours without first importing numba's compiler, which takes 0.16 s and 12 MB."""
        if not isinstance(self._impl.locator, KernelLocator):
            return Cache.load_overload(self, signature, context)  # type: ignore[no-untyped-call]
        rtsys.initialize(context)
        with self._guard_against_spurious_io_errors():
            return self._load_overload(signature, context)

    FunctionCache.load_overload = _load_overload  # type: ignore[method-assign]
