"""What a command and the children of its repeat check send each other, as pickles."""

from __future__ import annotations

from typing import Any, TypeAlias

import msgspec

from core.market.events import MarketData
from core.model.findings import Dependence
from core.model.toggles import Toggles
from core.session.strategy_source import StrategySource
from core.strategy.fits.window import FitBars
from core.strategy.repeat.sample import Call


class Subject(msgspec.Struct, frozen=True, kw_only=True):
    """The strategy to check. A child imports it while it waits for its job."""

    source: StrategySource
    prefix: str
    pickled_class: bytes = b""
    """The class, if it was passed to `tradetui.backtest` instead of a file."""


class Setup(msgspec.Struct, frozen=True, kw_only=True):
    """The conditions of the sampled run."""

    data: MarketData
    cash: float
    parameters: dict[str, float]
    toggles: Toggles
    switch_keys: list[str]
    """The toggle keys of the strategy's switches."""
    fit: FitBars | None = None
    """The bars of the one fit that serves all steps, in place of the schedule's."""


class Rehearsal(msgspec.Struct, frozen=True, kw_only=True):
    """The job of trading some steps, and returning their sample."""

    setup: Setup
    limit_s: float
    first_step: int
    extras: dict[str, Any]


class Failure(msgspec.Struct, frozen=True):
    """The result of a call that has raised."""

    text: str
    denied: str
    """What the confinement refused during the call, if anything."""


class Unpicklable(msgspec.Struct, frozen=True):
    """The result of any job if the child cannot load `Subject.pickled_class`, which says nothing about the strategy."""

    text: str


Result: TypeAlias = dict[str, Any] | Failure
Run: TypeAlias = list[Call]
"""The calls that follow one start."""


class Repetition(msgspec.Struct, frozen=True, kw_only=True):
    """The job of repeating a sample, and returning a `Verdict`."""

    setup: Setup
    limit_s: float
    calls: list[Call]


class Retrial(msgspec.Struct, frozen=True, kw_only=True):
    """The job of repeating runs without any variation, and returning their results."""

    setup: Setup
    limit_s: float
    runs: list[Run]


class Difference(msgspec.Struct, frozen=True):
    """The first step at which one cause has changed the result."""

    dependence: Dependence
    row: int
    change: str
    """How the result has changed, as a clause."""
    names: tuple[str, ...] = ()
    """The variables, files or actions that are to blame."""


class Verdict(msgspec.Struct, kw_only=True):
    differences: list[Difference] = []
    is_complete: bool = False
    unexplained: tuple[list[Run], list[Result]] | None = None
    """Runs that differ for no cause that one process can prove, and their results. The first difference is theirs."""
