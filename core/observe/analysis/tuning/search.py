"""Chooses the settings that a tuning compares, and keeps the best one for each consensus mode.

Predictions only order the trials. Every key that could matter is tried, alone and then with the others that did not
pay alone, so a wrong or missing prediction costs time but no gain. The consensus changes last, so that one search
also finds the best setting that keeps the first setting's safety.
"""

from __future__ import annotations

from collections.abc import Generator, Mapping, Sequence
from dataclasses import dataclass, replace
from enum import Enum, auto
from functools import reduce
from itertools import combinations
from math import prod
from typing import Final, Protocol

from core.model.toggles import BASELINE, Consensus, DtwKernel, Serialization, Toggles, changed_keys, pressed
from core.observe.analysis.bootstrap import PairedRatio

GAIN_MIN: Final = 1.03
"""The smallest measured gain for which a key matters."""
PROMISING_GAIN_MIN: Final = 1.07
"""An estimate of this size deserves more measuring if it is not significant."""
MARGINAL_GAIN_MAX: Final = 1.15
RETRY_GAIN_MIN: Final = 1.15
"""A key that did not pay is tried again from another setting, if at least this gain is predicted there."""


class Purpose(Enum):
    KEY = auto()
    GROUP = auto()
    """Tries several keys together."""
    NECESSITY = auto()
    """Finds out whether a key of a group, or one with a marginal gain, is needed."""
    CONSENSUS = auto()
    TOTAL = auto()
    """Measures the first setting against an answer."""


@dataclass(frozen=True, slots=True, kw_only=True)
class Trial:
    before: Toggles
    after: Toggles
    purpose: Purpose
    predicted_gain: float = 1.0
    trials_reserved: int = 0
    """The number of more important trials that follow. This one is skipped if they would lack time."""


@dataclass(frozen=True, slots=True)
class Outcome:
    gain: PairedRatio
    loses_orders: bool = False

    @property
    def pays(self) -> bool:
        return self.gain.low > 1.0 and self.gain.ratio >= GAIN_MIN and not self.loses_orders

    @property
    def is_marginal(self) -> bool:
        """Whether luck could explain a small gain. Among many trials, one will be lucky."""
        return self.gain.low < GAIN_MIN and self.gain.ratio < MARGINAL_GAIN_MAX

    @property
    def is_promising(self) -> bool:
        return not self.pays and self.gain.ratio >= PROMISING_GAIN_MIN and not self.loses_orders

    @property
    def harms(self) -> bool:
        return self.gain.high < 1.0 or self.loses_orders


class Predictor(Protocol):
    def predicted_gains(self, toggles: Toggles) -> Mapping[str, float]:
        """Return the predicted gain of each key under `toggles`. Keys may be missing."""


Trials = Generator[Trial, Outcome | None, None]
"""Yields each trial, and is sent its outcome, or None if there was no time for it."""


def switched(toggles: Toggles, key: str) -> Toggles:
    """Return `toggles` with the other value of `key`. Of several values, only the two fastest are worth a trial."""
    if key == "s":
        is_off = toggles.serialization is Serialization.MSGPACK
        return replace(toggles, serialization=Serialization.CAPNP if is_off else Serialization.MSGPACK)
    if key == "d":
        is_batch = toggles.dtw_kernel is DtwKernel.BATCH
        return replace(toggles, dtw_kernel=DtwKernel.TOPK if is_batch else DtwKernel.BATCH)
    return pressed(toggles, key)


def _has_baseline_value(toggles: Toggles, key: str) -> bool:
    return key not in changed_keys(BASELINE, toggles)


class Search:
    """One search from the setting `first`, over the toggles `keys`, of which `switches` belong to the strategy."""

    def __init__(self, first: Toggles, *, keys: Sequence[str], switches: Sequence[str], predictor: Predictor) -> None:
        self._first = first
        self._keys = keys
        self._switches = switches
        self._predictor = predictor
        self.best: dict[Consensus, Toggles] = {first.consensus: first}
        """The best setting so far in the first setting's mode, in Byzantine mode, and in Raft if that may pay."""
        self._tried_from: dict[str, Toggles] = {}
        self._harmful: set[str] = set()
        self._marginal: list[str] = []
        """The keys that were kept for a marginal gain, and have not been checked again."""

    def trials(self) -> Trials:
        home = self._first.consensus
        other_modes = [mode for mode in (Consensus.RAFT, Consensus.BFT) if mode is not home]
        yield from self._improve(home, trials_reserved=len(other_modes))
        before = self.best[home]
        for mode in other_modes:
            after = replace(before, consensus=mode)
            outcome = yield Trial(before=before, after=after, purpose=Purpose.CONSENSUS)
            # The final measurement compares the modes again, so it can decide a doubtful or untried case.
            may_pay = outcome is None or outcome.pays or outcome.is_promising
            if mode is Consensus.BFT or may_pay:
                self.best[mode] = after
        for mode in other_modes:
            if mode not in self.best:
                continue
            if self.best[mode].optimistic_execution:
                # This key changes the protocol, so it can pay in one mode and harm in another, as on a narrow link.
                yield from self._check_need(mode, "o", 1.0, trials_reserved=0)
            yield from self._improve(mode, trials_reserved=0)

    def _improve(self, mode: Consensus, trials_reserved: int) -> Trials:
        yield from self._try_each_key(mode, trials_reserved + 1)
        harmless = [key for key in self._unused(mode) if key not in self._harmful]
        yield from self._try_together(mode, harmless, trials_reserved)
        if mode is self._first.consensus:
            # Two switches may pay together although each harms alone, or although a third one spoils the group.
            for pair in combinations(self._switches, 2):
                if set(pair) <= set(self._unused(mode)):
                    yield from self._try_together(mode, pair, trials_reserved)
        while self._marginal:
            yield from self._check_need(mode, self._marginal.pop(), 1.0, trials_reserved)

    def _try_each_key(self, mode: Consensus, trials_reserved: int) -> Trials:
        while True:
            before = self.best[mode]
            gains = self._predictor.predicted_gains(before)
            due = [key for key in self._keys if self._is_due(key, before, gains.get(key, 1.0))]
            if not due:
                return
            key = max(due, key=lambda each: (gains.get(each, 1.0), _has_baseline_value(before, each)))
            after = switched(before, key)
            outcome = yield Trial(
                before=before,
                after=after,
                purpose=Purpose.KEY,
                predicted_gain=gains.get(key, 1.0),
                trials_reserved=trials_reserved,
            )
            if outcome is None:
                return
            self._tried_from[key] = before
            self._harmful.discard(key)
            if outcome.harms:
                self._harmful.add(key)
            elif outcome.pays:
                self.best[mode] = after
                if outcome.is_marginal:
                    self._marginal.append(key)

    def _is_due(self, key: str, toggles: Toggles, predicted_gain: float) -> bool:
        if key in changed_keys(self._first, toggles):
            return False
        if key not in self._tried_from:
            return True
        is_promising = _has_baseline_value(toggles, key) and predicted_gain >= RETRY_GAIN_MIN
        return is_promising and self._tried_from[key] != toggles

    def _unused(self, mode: Consensus) -> list[str]:
        """Return the keys that are off, unless switching them off is what paid."""
        toggles = self.best[mode]
        on_or_kept = {*changed_keys(BASELINE, toggles), *changed_keys(self._first, toggles)}
        return [key for key in self._keys if key not in on_or_kept]

    def _try_together(self, mode: Consensus, keys: Sequence[str], trials_reserved: int) -> Trials:
        """Try `keys` at once. If that pays, take back each key without which the group is as fast."""
        before = self.best[mode]
        if not keys or (len(keys) == 1 and self._tried_from.get(keys[0]) == before):
            return
        gains = self._predictor.predicted_gains(before)
        outcome = yield Trial(
            before=before,
            after=reduce(switched, keys, before),
            purpose=Purpose.GROUP,
            predicted_gain=prod(gains.get(key, 1.0) for key in keys),
            trials_reserved=trials_reserved,
        )
        if outcome is None or not outcome.pays:
            return
        self.best[mode] = reduce(switched, keys, before)
        for key in sorted(keys, key=lambda each: gains.get(each, 1.0)):
            is_last_of_group = switched(self.best[mode], key) == before
            if not is_last_of_group or outcome.is_marginal:
                yield from self._check_need(mode, key, gains.get(key, 1.0), trials_reserved)

    def _check_need(self, mode: Consensus, key: str, predicted_gain: float, trials_reserved: int) -> Trials:
        """Take `key` back if the setting is as fast without it."""
        without = switched(self.best[mode], key)
        outcome = yield Trial(
            before=without,
            after=self.best[mode],
            purpose=Purpose.NECESSITY,
            predicted_gain=predicted_gain,
            trials_reserved=trials_reserved,
        )
        # Small gains add up, so the estimate decides here, although it may not be significant.
        if outcome is not None and outcome.gain.ratio < GAIN_MIN:
            self.best[mode] = without
            self._tried_from[key] = without
