"""Controls one child of the repeat check."""

from __future__ import annotations

import contextlib
import os
import pickle
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, Final

from core.runtime.module_command import HASH_SEED_VARIABLE, environment_of, module_command, with_user_threads
from core.strategy.repeat.messages import Rehearsal, Repetition, Retrial, Subject, Unpicklable
from core.strategy.user.trial import IMPORT_MAX_S
from net.bounded import MIB, size_text

_POLL_S: Final = 0.01
_JOB_BYTES_MAX: Final = 512 * MIB


class UncheckedError(Exception):
    """The check cannot go on. The message is a clause that gives the reason."""


def cannot_be_passed(error: object) -> str:
    """Return the reason for not checking a class that cannot be pickled or unpickled."""
    return f"its class cannot be passed to another process ({error}); backtest its file instead"


class ChildProcess:
    """A child that imports the strategy at once, and then does one job. Every method may raise OSError."""

    def __init__(self, subject: Subject, *, has_other_hash_seed: bool) -> None:
        environment = with_user_threads(environment_of("repeat check"))
        if has_other_hash_seed:
            environment[HASH_SEED_VARIABLE] = "2" if environment[HASH_SEED_VARIABLE] == "1" else "1"
        with contextlib.ExitStack() as resources:
            scratch = tempfile.TemporaryDirectory(prefix="tradetui-repeat-", ignore_cleanup_errors=True)
            folder = resources.enter_context(scratch)
            self._folder = Path(folder)
            (self._folder / "subject").write_bytes(pickle.dumps((list(map(str, sys.path)), subject)))
            self._child = subprocess.Popen(
                module_command("core.strategy.repeat.child", folder),
                bufsize=0,
                stdin=subprocess.PIPE,
                stdout=subprocess.DEVNULL,
                stderr=subprocess.DEVNULL,
                start_new_session=True,
                env=environment | {"TMPDIR": folder, "NUMBA_CACHE_DIR": folder},
            )
            resources.enter_context(self._child)
            resources.callback(self._kill)
            self._resources = resources.pop_all()

    def result(self, job: Rehearsal | Repetition | Retrial, waiting: Callable[[], None]) -> Any:
        """Send the job, and return its result. `waiting` is called meanwhile. Raises UncheckedError."""
        arrays: list[pickle.PickleBuffer] = []
        pickle.dumps(job.setup.data, protocol=5, buffer_callback=arrays.append)
        if sum(each.raw().nbytes for each in arrays) > _JOB_BYTES_MAX:
            raise UncheckedError(f"the market data exceeds {size_text(_JOB_BYTES_MAX)}; use a shorter file")
        with (self._folder / "job").open("wb") as file:
            pickle.dump(job, file, protocol=5)
        assert self._child.stdin is not None
        with contextlib.suppress(BrokenPipeError):
            self._child.stdin.write(b"\n")
        # The child keeps its own limit, except in an import or in native code.
        deadline_s = time.monotonic() + IMPORT_MAX_S + 2 * job.limit_s
        while self._child.poll() is None:
            if time.monotonic() > deadline_s:
                raise UncheckedError("its process did not respond")
            waiting()
            time.sleep(_POLL_S)
        if not (self._folder / "result").exists():
            raise UncheckedError(f"its process ended with exit code {self._child.returncode}")
        result = pickle.loads((self._folder / "result").read_bytes())
        if isinstance(result, Unpicklable):
            raise UncheckedError(cannot_be_passed(result.text))
        return result

    def close(self) -> None:
        self._resources.close()

    def _kill(self) -> None:
        with contextlib.suppress(OSError):  # The group includes the workers that the strategy has started.
            os.killpg(self._child.pid, signal.SIGKILL)
