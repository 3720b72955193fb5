"""Runs the repeat check (`core.strategy.repeat`) on the first steps of a new session."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from typing import Final

from core.model.findings import Dependence, Finding
from core.runtime.settings import Settings
from core.runtime.strategy_source import parse_parameters, strategy_sources
from core.strategy.load import with_prefixes
from core.strategy.repeat.check import RepeatCheck
from core.strategy.repeat.messages import Rehearsal, Setup, Subject
from core.strategy.repeat.rehearsal import with_made_up_future
from core.strategy.repeat.wording import Wording
from core.strategy.trial.messages import Inputs, Report

_STARTS_MIN: Final = 3
"""The check begins only if its time suffices for this many starts, which it needs to prove a cause."""
_INCONCLUSIVE: Final = (Dependence.CHANCE, Dependence.OUTSIDE, Dependence.UNKNOWN, Dependence.UNCHECKED)
"""After these findings it is unknown whether the order of the symbols matters."""


class TrialCheck:
    """The repeat checks of a session's strategies. Call `close` in any case."""

    def __init__(self, settings: Settings, limit_s: float, waiting: Callable[[], None]) -> None:
        self._settings = settings
        self._limit_s = limit_s
        self._sources = strategy_sources(settings.strategy)
        subjects = [Subject(source=each, prefix=prefix) for each, prefix in with_prefixes(self._sources)]
        self._checks = [RepeatCheck(each, rehearses=True, waiting=waiting) for each in subjects]

    def close(self) -> None:
        for check in self._checks:
            check.close()

    def findings(self, inputs: Inputs, report: Report) -> Iterator[Finding]:
        """Check the strategies that the run of `report` has started."""
        is_live = inputs.data.spec.is_live
        data = with_made_up_future(inputs.data) if is_live else inputs.data
        symbols = data.spec.symbols
        recorded = tuple(sorted(symbols)) if is_live else symbols
        prices = " of made-up prices" if is_live else ""
        for index, sample in inputs.samples.items():
            wording = Wording(
                name=self._sources[index].name,
                when=lambda row: f"at step {row - data.layout.first_trading_row}{prices}",
                order_remedy=_order_remedy(symbols),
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
            yield from self._checks[index].after_rehearsal(job, () if recorded == symbols else recorded, wording)


def order_doubt(inputs: Inputs, findings: list[Finding]) -> str:
    """Return a warning if a live market's symbols are not sorted, and the check could not tell whether that matters."""
    symbols = inputs.data.spec.symbols
    found = {each.dependence for each in findings}
    is_open = Dependence.SYMBOL_ORDER not in found and not found.isdisjoint(_INCONCLUSIVE)
    if not (is_open and inputs.data.spec.is_live) or list(symbols) == sorted(symbols):
        return ""
    return f"it is unknown whether the strategy depends on the order of the symbols. {_order_remedy(symbols)}"


def _order_remedy(symbols: tuple[str, ...]) -> str:
    return (
        f"This session has the order {','.join(symbols)}, but a backtest has {','.join(sorted(symbols))}. To trade as "
        "in a backtest, give --market that order, or address the symbols by name"
    )
