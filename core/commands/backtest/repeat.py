"""Runs the repeat check (`core.strategy.repeat`) on the sample of a backtest.

A process remembers its latest findings. They are reused only if the check would repeat the same calls of the same code
on the same data, because other parameters or bars can reach a branch that depends on something else.
"""

from __future__ import annotations

import hashlib
import pickle
import time
from collections.abc import Iterator
from contextlib import suppress
from pathlib import Path
from types import SimpleNamespace
from typing import Final, NamedTuple

from core.commands.backtest.engine import Backtester
from core.commands.backtest.outcome import BacktestOutcome
from core.commands.backtest.period import time_text
from core.model.findings import Dependence, Finding
from core.model.toggles import parse_toggles
from core.session.project.importing import project_modules
from core.strategy.api import Strategy
from core.strategy.load import with_prefixes
from core.strategy.repeat.check import RepeatCheck, cannot_be_passed
from core.strategy.repeat.messages import Repetition, Setup, Subject
from core.strategy.repeat.wording import Wording
from core.strategy.user.stopwatch import Stopwatch

LIMIT_MIN_S: Final = 1.0
LIMIT_SHARE: Final = 0.1
"""The check may take this share of the backtest's time, if that is more than `LIMIT_MIN_S`."""
_CHECKED_MAX: Final = 256


class _Checked(NamedTuple):
    samples: bytes
    """A hash of the calls that were repeated."""
    findings: list[Finding]


_CHECKED: Final[dict[bytes, _Checked]] = {}
"""The finished checks by the hash of their inputs, least recently used first."""


class BacktestCheck:
    """Create it before the backtest runs, and close it in any case."""

    def __init__(self, backtester: Backtester, strategy_class: type[Strategy] | None) -> None:
        """`strategy_class` is the class that the user has passed in place of a file."""
        self._backtester = backtester
        self._checks: list[RepeatCheck] = []
        self._problem = ""
        self._key = b""
        """The key in `_CHECKED`; empty if the findings cannot be kept."""
        try:
            pickled = b"" if strategy_class is None else _pickled(strategy_class)
        except Exception as error:  # Pickling runs the user's code.
            self._problem = cannot_be_passed(error)
        else:
            prefixed = with_prefixes(backtester.sources)
            subjects = [Subject(source=source, prefix=prefix, pickled_class=pickled) for source, prefix in prefixed]
            self._checks = list(map(RepeatCheck, subjects))
            with suppress(OSError):
                self._key = _inputs_digest(backtester, subjects)
        if self._key not in _CHECKED:
            for check in self._checks:
                check.prepare()
        self._watch = Stopwatch()
        self._began_s = time.monotonic()

    def close(self) -> None:
        for check in self._checks:
            check.close()

    def warnings(self, outcome: BacktestOutcome) -> list[str]:
        """Check the sample of the finished backtest."""
        samples = _samples_digest(outcome, self._backtester.settings.toggles)
        checked = _CHECKED.pop(self._key, None)
        if checked is None or checked.samples != samples:
            checked = _Checked(samples, list(self._findings(outcome)))
        if self._key and all(each.dependence is not Dependence.UNCHECKED for each in checked.findings):
            _CHECKED[self._key] = checked
            if len(_CHECKED) > _CHECKED_MAX:
                del _CHECKED[next(iter(_CHECKED))]
        return [finding.text for finding in checked.findings]

    def _findings(self, outcome: BacktestOutcome) -> Iterator[Finding]:
        backtester = self._backtester
        data = outcome.data
        elapsed_s = self._watch.elapsed_s()
        wall_s = time.monotonic() - self._began_s
        running_share = elapsed_s / wall_s if wall_s else 1.0  # On a busy machine, a start seems slower.
        limit_s = max(LIMIT_MIN_S, LIMIT_SHARE * elapsed_s)
        for index, sample in enumerate(outcome.samples):
            wording = Wording(
                name=backtester.sources[index].name if len(outcome.samples) > 1 else backtester.name,
                when=lambda row: f"on {time_text(data, row)}",
            )
            if self._problem:
                yield wording.unchecked(self._problem)
            elif sample.start_s * running_share > limit_s:
                yield wording.too_slow(limit_s)
            else:
                setup = Setup(
                    data=data,
                    cash=backtester.settings.starting_cash,
                    parameters=dict(outcome.parameters),
                    toggles=parse_toggles(backtester.settings.toggles),
                    switch_keys=sample.switch_keys,
                )
                job = Repetition(setup=setup, limit_s=limit_s, calls=sample.calls)
                yield from self._checks[index].of_sample(job, wording)


def _pickled(kind: type[Strategy]) -> bytes:
    from core.strategy.repeat.pickling import pickled_class  # Only a notebook needs cloudpickle.

    return pickled_class(kind)


def _digest(*values: object) -> bytes:
    """Hash picklable values, without copying their arrays."""
    digest = hashlib.sha256()
    pickler = pickle.Pickler(SimpleNamespace(write=digest.update), protocol=5)
    pickler.fast = True  # Without the memo, equal values give equal bytes.
    pickler.dump(values)
    return digest.digest()


def _inputs_digest(backtester: Backtester, subjects: list[Subject]) -> bytes:
    """Hash what is known of a check before the backtest runs. Raises OSError."""
    files = [each.file for each in backtester.sources if each.file is not None and each.file.is_file()]
    files += [Path(each.__file__) for each in project_modules().values() if each.__file__]
    data = backtester.data
    prices = (data.spec.symbols, data.ts_ns, data.events, data.causes, dict(data.columns))
    return _digest(subjects, [each.read_bytes() for each in files], prices, backtester.settings.strategy_parameters)


def _samples_digest(outcome: BacktestOutcome, toggles: str) -> bytes:
    results = [
        (call.row, call.step, call.remembered, [each.tobytes() for each in call.result.values()])
        for sample in outcome.samples
        for call in sample.calls
    ]
    return _digest(outcome.parameters, toggles, results)
