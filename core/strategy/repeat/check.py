"""Runs the repeat check of one strategy, for a backtest or a trial."""

from __future__ import annotations

import contextlib
import pickle
import sys
import time
from collections.abc import Callable
from pathlib import Path
from tempfile import TemporaryDirectory
from typing import Any, Final

import msgspec

from core.model.findings import Dependence, Finding
from core.session.process.module_command import HASH_SEED_VARIABLE, environment_of, with_user_threads
from core.strategy.child_process import ChildProcess
from core.strategy.repeat.messages import Failure, Rehearsal, Repetition, Retrial, Subject, Unpicklable, Verdict
from core.strategy.repeat.replay import change
from core.strategy.repeat.wording import Wording
from core.strategy.user.trial import IMPORT_MAX_S
from net.bounded import MIB, size_text

_JOB_BYTES_MAX: Final = 512 * MIB


class UncheckedError(Exception):
    """The check cannot go on. The message is a clause that gives the reason."""


def cannot_be_passed(error: object) -> str:
    """Return the reason for not checking a class that cannot be pickled or unpickled."""
    return f"its class cannot be passed to another process ({error}); backtest its file instead"


class RepeatCheck:
    """Checks one strategy in child processes. Call `close` in any case."""

    def __init__(self, subject: Subject, *, waiting: Callable[[], None] = lambda: None) -> None:
        """`waiting` is called repeatedly while a child works, and may raise to cancel the check."""
        self._subject = subject
        self._waiting = waiting
        self._idle: dict[bool, tuple[ChildProcess, TemporaryDirectory[str]]] = {}
        """The children without a job and their folders, keyed by whether they have another hash seed than a node."""

    def prepare(self, *, rehearses: bool = False) -> None:
        """Start the children now, so that their imports run beside the caller's work."""
        with contextlib.suppress(OSError):  # `_result` tries again, and reports it.
            for has_other_hash_seed in (False, True) if rehearses else (True,):
                self._idle[has_other_hash_seed] = self._start(has_other_hash_seed)

    def close(self) -> None:
        while self._idle:
            _, (child, scratch) = self._idle.popitem()
            with scratch:
                child.close()

    def after_rehearsal(self, job: Rehearsal, wording: Wording) -> list[Finding]:
        """Make a sample, and repeat it."""
        try:
            sample = self._result(job)
        except UncheckedError as error:
            return [wording.unchecked(str(error))]
        if sample is None:
            return [wording.too_slow(job.limit_s)]
        if isinstance(sample, Failure):
            return [wording.outside(sample.denied) if sample.denied else wording.unchecked(f"it fails ({sample.text})")]
        return self.of_sample(Repetition(setup=job.setup, limit_s=job.limit_s, calls=sample), wording)

    def of_sample(self, job: Repetition, wording: Wording) -> list[Finding]:
        if not job.calls:
            return [wording.unchecked("it was called at too few steps")]
        try:
            verdict: Verdict = self._result(job)
        except UncheckedError as error:
            return [wording.unchecked(str(error))]
        differences = verdict.differences
        if differences and self._is_due_to_hash_seed(job, verdict):
            differences[0] = msgspec.structs.replace(differences[0], dependence=Dependence.HASH_SEED)
        findings = list(map(wording.finding, differences))
        return findings if verdict.is_complete else [*findings, wording.too_slow(job.limit_s)]

    def _is_due_to_hash_seed(self, job: Repetition, verdict: Verdict) -> bool:
        if verdict.unexplained is None:
            return False
        runs, results = verdict.unexplained
        with contextlib.suppress(UncheckedError):
            if again := self._result(Retrial(setup=job.setup, limit_s=job.limit_s, runs=runs)):
                pairs = (pair for pair in zip(results, again, strict=True) if Failure not in map(type, pair))
                return any(change(one, other, job.setup.data.spec.symbols) for one, other in pairs)
        return False

    def _start(self, has_other_hash_seed: bool) -> tuple[ChildProcess, TemporaryDirectory[str]]:
        scratch = TemporaryDirectory(prefix="tradetui-repeat-", ignore_cleanup_errors=True)
        folder = scratch.name
        Path(folder, "subject").write_bytes(pickle.dumps((list(map(str, sys.path)), self._subject)))
        environment = with_user_threads(environment_of("repeat check")) | {"TMPDIR": folder, "NUMBA_CACHE_DIR": folder}
        if has_other_hash_seed:
            environment[HASH_SEED_VARIABLE] = "2" if environment[HASH_SEED_VARIABLE] == "1" else "1"
        return ChildProcess("core.strategy.repeat.child", folder, environment=environment), scratch

    def _result(self, job: Rehearsal | Repetition | Retrial) -> Any:
        """Let a fresh child do the job, and return its result. Raises UncheckedError."""
        arrays: list[pickle.PickleBuffer] = []
        pickle.dumps(job.setup.data, protocol=5, buffer_callback=arrays.append)
        if sum(each.raw().nbytes for each in arrays) > _JOB_BYTES_MAX:
            raise UncheckedError(f"the market data exceeds {size_text(_JOB_BYTES_MAX)}; use a shorter file")
        has_other_hash_seed = isinstance(job, Repetition)
        try:
            idle = self._idle.pop(has_other_hash_seed, None)
            child, scratch = idle or self._start(has_other_hash_seed)
            with scratch as folder, contextlib.closing(child):
                child.send(job)
                # The child keeps its own limit, except in an import or in native code.
                deadline_s = time.monotonic() + IMPORT_MAX_S + 2 * job.limit_s
                while (exit_code := child.wait()) is None:
                    if time.monotonic() > deadline_s:
                        raise UncheckedError("its process did not respond")
                    self._waiting()
                if not Path(folder, "result").exists():
                    raise UncheckedError(f"its process ended with exit code {exit_code}")
                result = pickle.loads(Path(folder, "result").read_bytes())
        except OSError as error:
            raise UncheckedError(f"its process cannot run: {error.strerror}") from None
        if isinstance(result, Unpicklable):
            raise UncheckedError(cannot_be_passed(result.text))
        return result
