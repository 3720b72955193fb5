"""Runs the repeat check (`core.strategy.repeat`) on the sample of a backtest."""

from __future__ import annotations

import time
from collections.abc import Iterator
from typing import Final

from core.backtest.engine import Backtester
from core.backtest.outcome import BacktestOutcome
from core.backtest.period import time_text
from core.model.findings import Finding
from core.model.toggles import parse_toggles
from core.strategy.api import Strategy
from core.strategy.load import with_prefixes
from core.strategy.repeat.check import RepeatCheck
from core.strategy.repeat.messages import Repetition, Setup, Subject
from core.strategy.repeat.wording import Wording
from core.strategy.user.stopwatch import Stopwatch

LIMIT_MIN_S: Final = 1.0
LIMIT_SHARE: Final = 0.1
"""The check may take this share of the backtest's time, if that is more than `LIMIT_MIN_S`."""


class BacktestCheck:
    """Create it before the backtest runs, and close it in any case."""

    def __init__(self, backtester: Backtester, strategy_class: type[Strategy] | None) -> None:
        """`strategy_class` is the class that the user has passed in place of a file."""
        self._backtester = backtester
        self._checks: list[RepeatCheck] = []
        self._problem = ""
        try:
            pickled = b"" if strategy_class is None else _pickled(strategy_class)
        except Exception as error:  # Pickling runs the user's code.
            self._problem = f"its class cannot be passed to another process ({error}); backtest its file instead"
        else:
            for source, prefix in with_prefixes(backtester.sources):
                self._checks.append(RepeatCheck(Subject(source=source, prefix=prefix, pickled_class=pickled)))
        self._watch = Stopwatch()
        self._began_s = time.monotonic()

    def close(self) -> None:
        for check in self._checks:
            check.close()

    def warnings(self, outcome: BacktestOutcome) -> list[str]:
        """Check the sample of the finished backtest."""
        return [finding.text for finding in self._findings(outcome)]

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
    """Pickle a class with its code and the globals that it uses, because a child cannot import a notebook."""
    import cloudpickle

    pickled: bytes = cloudpickle.dumps(kind)
    return pickled
