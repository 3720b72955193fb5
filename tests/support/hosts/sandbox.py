"""Runs a function in private network, mount and process namespaces.

The kernel removes all that the function starts, mounts or configures when the function's process ends, or when its
caller does, even by SIGKILL. Nothing has a name outside, so any number of sandboxes can run at once.
"""

from __future__ import annotations

import asyncio
import os
import pickle
import shutil
import subprocess
import sys
import tempfile
import traceback
from collections.abc import Callable, Coroutine
from pathlib import Path
from typing import Any, TypeVar

from tests.support.paths import REPOSITORY

T = TypeVar("T")

TOOLS = ("ip", "nft", "mount", "nsenter", "setpriv", "unshare")
UNSHARE = ("unshare", "--net", "--mount", "--uts", "--pid", "--fork", "--kill-child", "--mount-proc")
# The shell stays as process 1, where it reaps orphans.
INIT = 'mount -t tmpfs -o mode=755 none /run && mount -t tmpfs none /dev/shm && "$@"; exit $?'

is_inside = False


def libfaketime() -> Path | None:
    """Return the library that gives a process a clock of its own."""
    patterns = ("lib/*/faketime/libfaketime.so.1", "lib*/faketime/libfaketime.so.1")
    return next((path for pattern in patterns for path in Path("/usr").glob(pattern)), None)


def why_unavailable(*more_tools: str) -> str:
    """Return why this machine cannot run a sandbox with hosts; empty if it can."""
    if sys.platform != "linux" or os.geteuid() != 0:
        return "hosts in network namespaces need root on Linux"
    missing = [tool for tool in (*TOOLS, *more_tools) if shutil.which(tool) is None]
    if missing := missing + ([] if libfaketime() else ["libfaketime"]):
        return f"hosts in network namespaces need {', '.join(missing)}; docs/internals/testing.md lists the packages"
    trial = subprocess.run([*UNSHARE, "true"], capture_output=True, text=True, check=False)
    return f"this machine does not allow namespaces: {trial.stderr.strip()}" if trial.returncode else ""


def in_sandbox(function: Callable[..., Coroutine[Any, Any, T]], *arguments: object) -> T:
    """Run a module's async function in a sandbox and return its result. Raises RuntimeError with its traceback."""
    with tempfile.TemporaryFile() as call, tempfile.TemporaryFile() as result, tempfile.TemporaryFile() as errors:
        pickle.dump((function, arguments), call)
        call.seek(0)
        python = (sys.executable, "-c", f"from {__name__} import serve; serve({result.fileno()})")
        ended = subprocess.run(
            ["setpriv", "--pdeathsig", "KILL", *UNSHARE, "sh", "-c", INIT, "sh", *python],
            stdin=call,
            stderr=errors,
            pass_fds=[result.fileno()],
            cwd=REPOSITORY,
            check=False,
        )
        if ended.returncode:
            errors.seek(0)
            raise RuntimeError(f"the sandbox ended with code {ended.returncode}:\n{errors.read().decode()}")
        result.seek(0)
        return pickle.load(result)


def serve(result_descriptor: int) -> None:
    """Make the call that `in_sandbox` wrote to standard input. Exit at once afterwards: the kernel does the rest."""
    global is_inside
    is_inside = True
    try:
        function, arguments = pickle.load(sys.stdin.buffer)
        result = asyncio.new_event_loop().run_until_complete(function(*arguments))
        with os.fdopen(result_descriptor, "wb") as file:
            pickle.dump(result, file)
    except BaseException:
        traceback.print_exc()
        os._exit(1)
    sys.stdout.flush()
    os._exit(0)
