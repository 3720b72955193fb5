"""The entry point of a child of the repeat check. Like the trial's, it imports neither the settings nor numba.

Its first argument is a scratch folder with the pickle `subject`. It writes the result of its job there, as the
pickle `result`. The end of its standard input ends it, and it never runs the strategy's `atexit` handlers.
"""

from __future__ import annotations

import contextlib
import os
import pickle
import shutil
import signal
import sys
import threading
from collections.abc import Iterator
from pathlib import Path
from typing import Final

from core.strategy.repeat.clock import Clock
from core.strategy.repeat.confinement import Confinement
from core.strategy.repeat.diagnosis import Diagnosis
from core.strategy.repeat.messages import Rehearsal, Repetition, Retrial, Verdict
from core.strategy.repeat.rehearsal import rehearse
from core.strategy.repeat.replay import Loader, Replayer
from core.strategy.user.import_hook import around_imports
from core.strategy.user.stopwatch import Stopwatch
from kernels.readiness import TRADING, postpone

_TIMER_S: Final = 0.05


class _OutOfTime(BaseException):
    """Ends a job at its time limit. `except Exception` does not catch it."""


@contextlib.contextmanager
def _limited(limit_s: float) -> Iterator[Stopwatch]:
    """End the block after `limit_s`. Imports do not count, because any process needs them once."""
    watch = Stopwatch()

    def end_if_due(*_: object) -> None:
        if watch.elapsed_s() > limit_s:
            raise _OutOfTime

    signal.signal(signal.SIGALRM, end_if_due)
    with contextlib.suppress(_OutOfTime), around_imports(watch.paused):
        try:
            signal.setitimer(signal.ITIMER_REAL, _TIMER_S, _TIMER_S)
            yield watch
        finally:
            signal.signal(signal.SIGALRM, signal.SIG_IGN)


def _result_of(job: Rehearsal | Repetition | Retrial, replayer: Replayer) -> object:
    """Do the job. Return None, or a verdict that is not complete, if its time runs out."""
    verdict = Verdict()
    with _limited(job.limit_s) as watch:
        if isinstance(job, Rehearsal):
            return rehearse(job, replayer, watch)
        if isinstance(job, Retrial):
            return replayer.repeat(job.runs)
        Diagnosis(job, replayer, verdict).run()
    return verdict if isinstance(job, Repetition) else None


def _follow_parent(pipe: int, has_job: threading.Event, folder: Path) -> None:
    while os.read(pipe, 1):
        has_job.set()
    shutil.rmtree(folder, ignore_errors=True)
    os.killpg(0, signal.SIGKILL)


def main() -> None:
    job_file = int(sys.argv.pop())
    folder = Path(sys.argv.pop())
    has_job = threading.Event()
    threading.Thread(target=_follow_parent, args=(os.dup(0), has_job, folder), daemon=True).start()
    os.dup2(os.open(os.devnull, os.O_RDONLY), 0)
    search_path, subject = pickle.loads((folder / "subject").read_bytes())
    sys.path += [each for each in search_path if each not in sys.path]
    sys.dont_write_bytecode = True
    postpone(TRADING)
    clock = Clock()
    confinement = Confinement(str(folder))
    loader = Loader(subject)
    has_job.wait()
    with open(job_file, "rb") as file:
        job = pickle.load(file)
    result = loader.unpicklable or _result_of(job, Replayer(loader, job.setup, confinement, clock))
    (folder / "result").write_bytes(pickle.dumps(result))
    os._exit(0)


if __name__ == "__main__":
    main()
