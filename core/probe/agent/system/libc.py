"""Calls the C library, which unlike the module `os` is possible without releasing the interpreter lock."""

from __future__ import annotations

TYPE_CHECKING = False
if TYPE_CHECKING:
    from typing import Any


def c_function(name: str, keeps_lock: bool = True) -> Any:
    """Return a function of the C library. The package `ctypes` would import modules that the program may hide."""
    ctypes = __import__("_ctypes")
    flags = ctypes.FUNCFLAG_CDECL | (ctypes.FUNCFLAG_PYTHONAPI if keeps_lock else 0)
    kind = type(ctypes.CFuncPtr)(name, (ctypes.CFuncPtr,), {"_flags_": flags})
    return kind(ctypes.dlsym(ctypes.dlopen(None), name))
