"""The command line and environment to start one of our modules as a separate process."""

from __future__ import annotations

import os
import sys
from typing import Final

from core.own_packages import LAUNCHER, needs_launcher, root

KEY_VARIABLE: Final = "TRADETUI_VENUE_API_KEY"
SECRET_VARIABLE: Final = "TRADETUI_VENUE_API_SECRET"
PASSPHRASE_VARIABLE: Final = "TRADETUI_VENUE_API_PASSPHRASE"
KEY_VARIABLES: Final = (KEY_VARIABLE, SECRET_VARIABLE, PASSPHRASE_VARIABLE)
"""A venue's keys: no process but the gateway is given them."""
ONE_THREAD: Final = {"OPENBLAS_NUM_THREADS": "1", "OMP_NUM_THREADS": "1", "MKL_NUM_THREADS": "1"}
"""A node's matrix products are small: threads of several nodes would only take the cores from one another."""


def module_command(module: str, *arguments: str) -> list[str]:
    """The command line that runs `module` in this Python.

    `-P` keeps the current folder off the path: a project with a `core/` of its own would have that run in place of
    ours. A checkout that is not installed is found by the current folder alone, and then it stays on the path.
    """
    if needs_launcher():
        return [sys.executable, "-P", str(LAUNCHER), "-m", module, *arguments]
    safe_path = [] if os.path.samefile(os.curdir, root()) else ["-P"]
    return [sys.executable, *safe_path, "-m", module, *arguments]


def environment_of(name: str) -> dict[str, str]:
    """Return the environment for the swarm process `name`. Only the gateway receives the venue's keys."""
    kept = {k: v for k, v in os.environ.items() if name.startswith("gateway") or k not in KEY_VARIABLES}
    return kept | ONE_THREAD
