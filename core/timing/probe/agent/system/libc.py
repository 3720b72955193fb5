"""Calls the C library, which unlike the module `os` is possible without releasing the interpreter lock."""

from __future__ import annotations

import sys

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any


def c_function(name: str, keeps_lock: bool = True) -> Any:
    """Return a function of the C library. The package `ctypes` would import modules that the program may hide."""
    ctypes = __import__("_ctypes")
    flags = ctypes.FUNCFLAG_CDECL | (ctypes.FUNCFLAG_PYTHONAPI if keeps_lock else 0)
    kind = type(ctypes.CFuncPtr)(name, (ctypes.CFuncPtr,), {"_flags_": flags})
    return kind(ctypes.dlsym(ctypes.dlopen(None), name))


def _load_harmless_function() -> Any:
    try:
        return c_function("getpid") if sys.platform == "linux" else None
    except Exception:  # Python was built without ctypes, or an audit hook forbids it.
        return None


_harmless_function = _load_harmless_function()


def can_call_libc() -> bool:
    """Return whether Linux's C library can be called now.

    From Python 3.14 on, each call raises an audit event, so a hook that the program adds later can still forbid it.
    """
    global _harmless_function
    function = _harmless_function
    if function is None:
        return False
    try:
        function()
    except Exception:
        try:
            function()
        except Exception:
            _harmless_function = None
            return False
        raise  # The first failure came from a signal handler of the program.
    return True
