"""Lists the versions of aioquic, numba and Textual whose private APIs tradetui may use for speed.

With a known version, connections, kernels and screens take a fast path through private APIs. With any other version
they take a plain path, with the same results. TRADETUI_PLAIN_LIBRARIES=aioquic,numba,textual forces the plain path for
the libraries that it names.

Only speed may depend on `fast_path`. The fix for a library's bug applies to every version that pyproject.toml allows.
"""

from __future__ import annotations

import os
from importlib.metadata import version
from typing import Final

from kernels.numba_version import KNOWN_NUMBA
from net.transport.connection import SUPPORTED_AIOQUIC
from net.transport.fast_path import PLAIN_LIBRARIES

KNOWN_VERSIONS: Final = {
    "aioquic": SUPPORTED_AIOQUIC,
    "numba": KNOWN_NUMBA,
    "textual": ("8.2.8",),
}


def fast_path(library: str) -> bool:
    """Return whether the speed-ups for `library`, a key of `KNOWN_VERSIONS`, are used."""
    return version(library) in KNOWN_VERSIONS[library] and not _asked_plain(library)


def _asked_plain(library: str) -> bool:
    return library in os.environ.get(PLAIN_LIBRARIES, "").split(",")


def path_taken(library: str) -> str:
    """Describe a library's installed version and whether the fast path, which uses its private APIs, is on.
    If the fast path is off, the text says why."""
    installed, known = version(library), ", ".join(KNOWN_VERSIONS[library])
    if fast_path(library):
        return f"{installed}, fast path"
    if _asked_plain(library):
        return f"{installed}, plain path, since {PLAIN_LIBRARIES} names {library}"
    return f"{installed}, plain path (slower), as this version is not known; for the fast path install one of {known}"
