"""The command line and environment to start one of our modules as a separate process."""

from __future__ import annotations

import os
import sys
from collections.abc import Mapping
from typing import Final

from core.own_packages import LAUNCHER, needs_launcher, root

KEY_VARIABLE: Final = "TRADETUI_VENUE_API_KEY"
SECRET_VARIABLE: Final = "TRADETUI_VENUE_API_SECRET"
PASSPHRASE_VARIABLE: Final = "TRADETUI_VENUE_API_PASSPHRASE"
KEY_VARIABLES: Final = (KEY_VARIABLE, SECRET_VARIABLE, PASSPHRASE_VARIABLE)
"""Environment variables with the venue's keys. Only the gateway process receives them."""
ONE_THREAD: Final = {"OPENBLAS_NUM_THREADS": "1", "OMP_NUM_THREADS": "1", "MKL_NUM_THREADS": "1"}
"""Limits BLAS to one thread. A node's matrix products are small, so more threads would only compete for cores."""
_USER_THREADS: Final = "_TRADETUI_USER_THREADS"
"""The variable that keeps the user's own values of the variables in `ONE_THREAD`, separated by colons."""
HASH_SEED_VARIABLE: Final = "PYTHONHASHSEED"


def module_command(module: str, *arguments: str) -> list[str]:
    """Return the command line that runs `module` in this Python interpreter.

    `-P` keeps the current folder off `sys.path`, where another project's `core/` would shadow ours. It is omitted if
    the current folder is our checkout, which may not be installed.
    """
    if needs_launcher():
        return [sys.executable, "-P", str(LAUNCHER), "-m", module, *arguments]
    safe_path = [] if os.path.samefile(os.curdir, root()) else ["-P"]
    return [sys.executable, *safe_path, "-m", module, *arguments]


def environment_of(name: str) -> dict[str, str]:
    """Return the environment for the swarm process `name`."""
    kept = {k: v for k, v in os.environ.items() if k not in KEY_VARIABLES}
    return with_hash_seed(with_one_thread(kept)) | keys_of(name)


def keys_of(name: str) -> dict[str, str]:
    """Return the variables with the venue's keys that the swarm process `name` receives: none, unless a gateway."""
    if not name.startswith("gateway"):
        return {}
    return {k: v for k, v in os.environ.items() if k in KEY_VARIABLES}


def with_hash_seed(environment: Mapping[str, str]) -> dict[str, str]:
    """Fix Python's hash seed, unless the user has chosen one. Sets then have the same order in all processes."""
    return {**environment, HASH_SEED_VARIABLE: environment.get(HASH_SEED_VARIABLE) or "0"}


def saved_threads(environment: Mapping[str, str]) -> dict[str, str]:
    """Return the variable from which `with_user_threads` restores the thread counts. Set it before changing them."""
    counts = ":".join(environment.get(name, "") for name in ONE_THREAD)
    return {_USER_THREADS: environment.get(_USER_THREADS, counts)}


def with_one_thread(environment: Mapping[str, str]) -> dict[str, str]:
    return {**environment, **saved_threads(environment), **ONE_THREAD}


def with_user_threads(environment: Mapping[str, str]) -> dict[str, str]:
    """Undo `with_one_thread`. A fit's rounding depends on the number of threads, and a backtest has the user's."""
    counts = zip(ONE_THREAD, saved_threads(environment)[_USER_THREADS].split(":"), strict=False)
    others = {name: value for name, value in environment.items() if name not in (*ONE_THREAD, _USER_THREADS)}
    return others | {name: count for name, count in counts if count}
