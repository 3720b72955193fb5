"""Runs the repeat check of one strategy, for a backtest or a trial."""

from __future__ import annotations

import contextlib
from collections.abc import Callable
from typing import Any

import msgspec

from core.model.findings import Dependence, Finding
from core.strategy.repeat.messages import Failure, Rehearsal, Repetition, Retrial, Subject, Verdict
from core.strategy.repeat.process import ChildProcess, UncheckedError
from core.strategy.repeat.replay import change
from core.strategy.repeat.wording import Wording


class RepeatCheck:
    """Checks one strategy in child processes. Call `close` in any case."""

    def __init__(self, subject: Subject, *, waiting: Callable[[], None] = lambda: None) -> None:
        """`waiting` is called repeatedly while a child works, and may raise to cancel the check."""
        self._subject = subject
        self._waiting = waiting
        self._idle: dict[bool, ChildProcess] = {}
        """The children without a job, keyed by whether they have another hash seed than a node."""

    def prepare(self, *, rehearses: bool = False) -> None:
        """Start the children now, so that their imports run beside the caller's work."""
        with contextlib.suppress(OSError):  # `_result` tries again, and reports it.
            for has_other_hash_seed in (False, True) if rehearses else (True,):
                self._idle[has_other_hash_seed] = ChildProcess(self._subject, has_other_hash_seed=has_other_hash_seed)

    def close(self) -> None:
        while self._idle:
            self._idle.popitem()[1].close()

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

    def _result(self, job: Rehearsal | Repetition | Retrial) -> Any:
        has_other_hash_seed = isinstance(job, Repetition)
        try:
            child = self._idle.pop(has_other_hash_seed, None)
            child = child or ChildProcess(self._subject, has_other_hash_seed=has_other_hash_seed)
            with contextlib.closing(child):
                return child.result(job, self._waiting)
        except OSError as error:
            raise UncheckedError(f"its process cannot run: {error.strerror}") from None
