"""Declares a kernel that has one signature, and that runs in Python until it is compiled."""

from __future__ import annotations

import functools
import threading
from collections.abc import Callable
from typing import Any, Final, TypeVar

import numpy as np
from numba import from_dtype, types
from numba.extending import overload, register_jitable

from kernels.compiled import BORROWING, njit
from kernels.readiness import is_compiled

FLOAT: Final = types.float64
INTEGER: Final = types.int64

_Function = TypeVar("_Function", bound=Callable[..., Any])

_OPTIONS: Final[Any] = {"error_model": "numpy", **BORROWING}
_compiling: Final = threading.Lock()
_compilers: Final[dict[str, list[Callable[[], None]]]] = {}


def helper(function: _Function) -> _Function:
    """Decorator that makes `function` callable from compiled kernels. Called from Python, it runs uncompiled."""
    register: Any = register_jitable
    register(**_OPTIONS)(function)
    return function


def compiled_as(loop: Callable[..., None]) -> Callable[[_Function], _Function]:
    """Return a decorator for a numpy function. Compiled kernels that call the function run `loop` instead.

    The numpy version serves uncompiled callers: in plain Python, a loop over the whole history of a large market would
    take long enough to miss heartbeats.
    """

    def declare(function: _Function) -> _Function:
        overload(function, jit_options=_OPTIONS, strict=False)(lambda *_: loop)
        return function

    return declare


def reads(rank: int, dtype: type[np.generic] = np.float64, *, contiguous: bool = False) -> Any:
    """Return the numba type of a kernel's input array. The type accepts writable arrays too."""
    return types.Array(from_dtype(np.dtype(dtype)), rank, "C" if contiguous else "A", readonly=True)


def fills(rank: int, dtype: type[np.generic] = np.float64, *, contiguous: bool = False) -> Any:
    """Return the numba type of a kernel's output array."""
    return reads(rank, dtype, contiguous=contiguous).copy(readonly=False)


def kernel(group: str, *signature: Any) -> Callable[[Callable[..., None]], Callable[..., None]]:
    """Return a decorator that compiles a function for `signature` only. The kernel's callers must check array shapes.

    `group` is a name in `kernels.warm.KERNELS`. With a fixed signature, numba converts similar arguments instead of
    compiling again while a node trades.
    """

    def declare(function: Callable[..., None]) -> Callable[..., None]:
        compiled = njit(cache=True, **_OPTIONS)(function)

        @functools.cache
        def compile_once() -> None:
            with _compiling:
                if not compiled.signatures:
                    compiled.compile(signature)
                    compiled.disable_compile()

        @functools.wraps(function)
        def call(*arguments: Any) -> None:
            if is_compiled(group):
                compile_once()
                compiled(*arguments)
            else:
                function(*arguments)

        _compilers.setdefault(group, []).append(compile_once)
        return call

    return declare


def compile_group(group: str) -> None:
    """Compile the kernels of `group`, or load them from the cache."""
    for compile_once in _compilers[group]:
        compile_once()
