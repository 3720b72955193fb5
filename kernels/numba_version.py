"""Decides whether numba's internals may be used, for vectors (`kernels.simd`) and the kernel cache.

The version is read from the package's metadata, because importing numba is slow.
"""

from __future__ import annotations

import functools
import os
from importlib.metadata import version
from typing import Final

KNOWN_NUMBA: Final = ("0.68.0", "0.68.1")
"""numba versions with which the vector operations were verified against numpy. The tests cover the installed
version."""


@functools.cache
def internals_known() -> bool:
    """Return whether the kernels may use numba's private API. If not, they use its public API, which is slower.

    They may if numba's version is in `KNOWN_NUMBA` and the variable TRADETUI_PLAIN_LIBRARIES does not list numba.
    """
    plain = os.environ.get("TRADETUI_PLAIN_LIBRARIES", "").split(",")
    return version("numba") in KNOWN_NUMBA and "numba" not in plain
