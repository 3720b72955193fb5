"""Runs the repeat check (`core.strategy.repeat`) on the first steps of a new session."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Final

from core.model.findings import Finding
from core.session.settings import Settings
from core.session.strategy_source import parse_parameters, strategy_sources
from core.strategy.load import with_prefixes
from core.strategy.repeat.check import RepeatCheck
from core.strategy.repeat.messages import Rehearsal, Setup, Subject
from core.strategy.repeat.rehearsal import with_made_up_future
from core.strategy.repeat.wording import Wording
from core.strategy.trial.messages import Inputs, Report

_STARTS_MIN: Final = 3
"""The check begins only if its time suffices for this many starts, which it needs to prove a cause."""


class TrialCheck:
    """The repeat checks of a session's strategies. Call `close` in any case."""

    def __init__(self, settings: Settings, limit_s: float, waiting: Callable[[], None]) -> None:
        self._settings = settings
        self._limit_s = limit_s
        self._sources = strategy_sources(settings.strategy)
        subjects = [Subject(source=each, prefix=prefix) for each, prefix in with_prefixes(self._sources)]
        self._checks = [RepeatCheck(each, waiting=waiting) for each in subjects]
        for check in self._checks:
            check.prepare(rehearses=True)

    def close(self) -> None:
        for check in self._checks:
            check.close()

    def findings(self, inputs: Inputs, report: Report) -> Iterator[Finding]:
        """Check the strategies that the run of `report` has started."""
        is_live = inputs.data.spec.is_live
        data = with_made_up_future(inputs.data) if is_live else inputs.data
        prices = " of made-up prices" if is_live else ""
        for index, sample in inputs.samples.items():
            wording = Wording(
                name=self._sources[index].name,
                when=lambda row: f"at step {row - data.layout.first_trading_row}{prices}",
            )
            if _STARTS_MIN * report.starts_s[index] > self._limit_s:
                yield wording.too_slow(self._limit_s)
                continue
            setup = Setup(
                data=data,
                cash=inputs.cash,
                parameters=parse_parameters(self._settings.strategy_parameters),
                toggles=inputs.toggles,
                switch_keys=report.switch_keys[index],
                fit=sample.fit,
            )
            job = Rehearsal(setup=setup, limit_s=self._limit_s, first_step=sample.step, extras=sample.extras)
            yield from self._checks[index].after_rehearsal(job, wording)
