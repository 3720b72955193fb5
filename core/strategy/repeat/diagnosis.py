"""In a child: finds the steps whose results differ, and then the causes, by changing one condition at a time."""

from __future__ import annotations

import os
import pickle
import random
from collections.abc import Iterator
from typing import Final

import numpy as np

from core.model.findings import Dependence
from core.strategy.repeat.messages import Difference, Failure, Repetition, Result, Run, Verdict
from core.strategy.repeat.replay import VARIATIONS, Replayer, change
from core.strategy.repeat.sample import Call, namespace_of
from core.strategy.user.stopwatch import Stopwatch
from core.strategy.user.variables import set_variables, variables

_STARTS_S: Final = 0.15
_CALLS_S: Final = 0.15
"""The search spreads this much time for calls, and `_STARTS_S` for restarts, over the sample, and skips the rest."""
_CALLS_MIN: Final = 8
_EXAMINED_S: Final = 0.04
"""Further runs that differ are examined while all of them together took less than this."""


class Diagnosis:
    """Updates `verdict` as it goes, because the time limit may end it at any point."""

    def __init__(self, job: Repetition, replayer: Replayer, verdict: Verdict) -> None:
        self._job = job
        self._replayer = replayer
        self._verdict = verdict
        self._symbols = job.setup.data.spec.symbols
        self._runs: list[Run] = []
        """The runs to examine, each of which has a result that differs."""
        self._varied: list[Result] = []
        """Their results under all variations."""

    def run(self) -> None:
        self._search()
        if self._runs:
            self._explain()
        self._verdict.is_complete = True

    @property
    def _calls(self) -> list[Call]:
        return [call for run in self._runs for call in run]

    def _search(self) -> None:
        examined_s = 0.0
        for run, results, took_s in self._varied_runs():
            kept = []
            for call, result in zip(run, results, strict=True):
                if not (isinstance(result, Failure) and result.denied):
                    kept.append((call, result))
                elif not self._verdict.differences:
                    self._verdict.differences = [Difference(Dependence.OUTSIDE, call.row, "", (result.denied,))]
            if not any(change(call.result, result, self._symbols) for call, result in kept):
                continue
            self._runs.append([call for call, _ in kept])
            self._varied += [result for _, result in kept]
            self._verdict.differences = self._first(Dependence.UNKNOWN, self._sampled(), self._varied)
            examined_s += took_s
            if examined_s > _EXAMINED_S:
                return

    def _varied_runs(self) -> Iterator[tuple[Run, list[Result], float]]:
        """Repeat the sample with all variations. Yield the calls after each restart, their results and duration."""
        calls = self._job.calls
        elapsed_s = Stopwatch().elapsed_s
        starts_s = calls_s = began_s = 0.0
        count = 0
        run: Run = []
        results: list[Result] = []
        for index, call in enumerate(calls):
            share = index / len(calls)
            is_needed = count < _CALLS_MIN
            if calls_s > share * _CALLS_S and not is_needed:
                continue
            can_continue = bool(run) and self._replayer.has_same_fit(run[0], call)
            if starts_s <= share * _STARTS_S or (is_needed and not can_continue):
                if run:
                    yield run, results, elapsed_s() - began_s
                run = []
                results = []
                began_s = elapsed_s()
                self._replayer.restart(call, VARIATIONS)
                starts_s += elapsed_s() - began_s
            elif not can_continue or call.row == run[-1].row + 1:  # A gap exposes state without a restart.
                continue
            called_s = elapsed_s()
            run.append(call)
            results.append(self._replayer.call(call))
            calls_s += elapsed_s() - called_s if count else 0.0  # The first call may compile.
            count += 1
        yield run, results, elapsed_s() - began_s

    def _sampled(self) -> list[Result]:
        return [call.result for call in self._calls]

    def _first(
        self, dependence: Dependence, expected: list[Result], found: list[Result], names: tuple[str, ...] = ()
    ) -> list[Difference]:
        """Return the first difference between two lists of the runs' results; empty if there is none."""
        for call, one, other in zip(self._calls, expected, found, strict=True):
            if text := change(one, other, self._symbols):
                return [Difference(dependence, call.row, text, names)]
        return []

    def _explain(self) -> None:
        replayer = self._replayer
        restarted = replayer.repeat(self._runs)
        found: list[Difference] = []
        if self._first(Dependence.UNKNOWN, self._sampled(), restarted):
            if chance := self._first(Dependence.CHANCE, restarted, replayer.repeat(self._runs)):
                self._verdict.differences = chance  # Any variation would now seem to matter.
                return
            found += self._lost_state()
            if not found and self._draws_random_numbers():
                self._verdict.differences = self._first(Dependence.CHANCE, self._sampled(), restarted)
                return
            found = found or self._unexplained(restarted)
            self._verdict.differences = found
        if not self._first(Dependence.UNKNOWN, restarted, self._varied):
            return
        for variation in VARIATIONS:
            results = replayer.repeat(self._runs, (variation,))
            if self._first(variation, restarted, results):
                found += self._first(variation, restarted, results, self._computed_in_start(variation))
                self._verdict.differences = found
                if not self._first(variation, results, self._varied):
                    return

    def _draws_random_numbers(self) -> bool:
        """Return whether a call advances a global generator. With a seed, two restarts would not show that."""
        call = self._runs[0][-1]
        self._replayer.restart(call)
        self._replayer.call(call)
        before = pickle.dumps((random.getstate(), np.random.get_state()))
        self._replayer.call(call)
        return before != pickle.dumps((random.getstate(), np.random.get_state()))

    def _variables(self) -> dict[str, bytes]:
        runner = self._replayer.runner
        return {} if runner.strategy is None else variables(runner.strategy, namespace_of(runner))

    def _computed_in_start(self, variation: Dependence) -> tuple[str, ...]:
        """Return the variables that another account in `start` changes."""
        if variation is not Dependence.START_ACCOUNT:
            return ()
        self._replayer.restart(self._runs[-1][0])
        usual = self._variables()
        self._replayer.restart(self._runs[-1][0], (variation,))
        return tuple(name for name, value in self._variables().items() if usual.get(name) != value)

    def _lost_state(self) -> list[Difference]:
        """Blame the variables whose sampled values a restarted strategy needs in order to give the sampled result."""
        replayer = self._replayer
        first: list[Difference] = []
        blamed: dict[str, None] = {}
        for run in self._runs:
            replayer.restart(run[0])
            for call in run:
                own = self._variables()
                text = change(call.result, replayer.call(call), self._symbols)
                if not text or call.variables is None or replayer.runner.strategy is None:
                    continue
                lost = {name: value for name, value in call.variables.items() if own.get(name) != value}
                # State elsewhere, such as in a file, could make one attempt succeed by chance.
                attempts = (self._is_restored(call, own, each) == bool(each) for each in (lost, {}, lost))
                if lost and all(attempts):
                    first = first or [Difference(Dependence.STATE, call.row, text)]
                    blamed |= dict.fromkeys(self._needed(call, own, lost))
                break
        return [Difference(each.dependence, each.row, each.change, tuple(blamed)) for each in first]

    def _needed(self, call: Call, own: dict[str, bytes], lost: dict[str, bytes]) -> dict[str, bytes]:
        """Return `lost` without the variables, such as a counter for a log, that do not affect the result."""
        groups = [list(lost)]  # A notebook can have hundreds, so they are tried in halves.
        while groups:
            group = groups.pop()
            others = {name: value for name, value in lost.items() if name not in group}
            if others and self._is_restored(call, own, others):
                lost = others
            elif len(group) > 1:
                groups += (group[::2], group[1::2])
        return lost

    def _is_restored(self, call: Call, own: dict[str, bytes], sampled: dict[str, bytes]) -> bool:
        """Return whether the call gives its sampled result with the `sampled` values, and otherwise the `own`."""
        runner = self._replayer.runner
        assert runner.strategy is not None
        current = self._variables()
        wanted = dict.fromkeys(current) | own | sampled
        changes = {name: value for name, value in wanted.items() if current.get(name) != value}
        set_variables(runner.strategy, namespace_of(runner), changes)
        return not change(call.result, self._replayer.call(call), self._symbols)

    def _unexplained(self, restarted: list[Result]) -> list[Difference]:
        """Name the likeliest cause outside the strategy's variables, unless the parent then proves the hash seed."""
        self._verdict.unexplained = self._runs, restarted
        confinement = self._replayer.confinement
        if files := confinement.state_files:
            return self._first(Dependence.FILE, self._sampled(), restarted, tuple(map(os.path.basename, files)))
        if confinement.denied:
            return self._first(Dependence.OUTSIDE, self._sampled(), restarted, (confinement.denied,))
        return self._first(Dependence.UNKNOWN, self._sampled(), restarted)
