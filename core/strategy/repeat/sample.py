"""Keeps some calls of a strategy's `signals`, with all that another process needs to repeat them."""

from __future__ import annotations

import contextlib
import time
from collections.abc import Callable
from typing import Any, Final, NamedTuple

import msgspec
import numpy as np

from core.strategy.api import Market
from core.strategy.load import signals_method
from core.strategy.runner import StrategyRunner
from core.strategy.user.answers import fields_of, fingerprint
from core.strategy.user.history import HistoryError
from core.strategy.user.variables import variables

_EARLY_STEPS: Final = 16
"""Number of steps that are sampled close together, so that a single fit serves several."""
_SPREAD_STEPS: Final = 96
_VARIABLES_MAX_S: Final = 0.1
"""CPU time after which the variables of further calls are no longer kept."""


class Call(msgspec.Struct, frozen=True, kw_only=True):
    """One call of `signals`."""

    row: int
    step: int
    length: int
    """Number of bars in `market.closes`."""
    clock_ns: int
    equity: float
    inputs: dict[str, Any]
    """The account and the optional inputs, as keyword arguments of `Market`."""
    remembered: bytes
    variables: dict[str, bytes] | None
    """The strategy's variables before the call, if there was time to keep them."""
    result: dict[str, Any]
    """The fields of the `Targets` or `Weights`."""


class Sample(NamedTuple):
    """What a backtest keeps of one strategy."""

    calls: list[Call]
    start_s: float
    """Duration of its last `start`."""
    switch_keys: list[str]


class CallSampler:
    """Samples steps throughout a run, and after each of them the step that follows the next change of the result.

    The latter find state that matters only shortly after a trade.
    """

    def __init__(self, steps: int, first: int) -> None:
        """The run has `steps` steps, and the sample begins at `first`."""
        early = range(first, first + 2 * _EARLY_STEPS, 2)
        spread = np.random.RandomState(0).randint(first, max(steps, first + 1), _SPREAD_STEPS).tolist()
        self._due = sorted({*early, *spread}, reverse=True)
        self._latest: object = None
        """The fingerprint of the last sampled result, while its change is awaited."""
        self._has_changed = False
        self._variables_s = 0.0
        self._unused_globals: set[str] | None = None
        self.calls: list[Call] = []

    def call(self, runner: StrategyRunner, market: Market, signals: Callable[[Market], Any]) -> Any:
        """Return `signals(market)`, and keep the call if it is due."""
        is_due = bool(self._due) and market.step >= self._due[-1]
        # A vectorised backtest also returns to earlier steps.
        if not (is_due or (self._has_changed and market.step > self.calls[-1].step)):
            result = signals(market)
            if self._latest is not None and fingerprint(result) != self._latest:
                self._latest = None
                self._has_changed = True
            return result
        while self._due and self._due[-1] <= market.step:
            self._due.pop()
        self._has_changed = False
        remembered = runner.remembered
        before = self._variables(runner)
        clock_ns = time.time_ns()
        result = signals(market)
        assert market._past is not None
        account = _account(market)
        call = Call(
            row=market._past.available - 1,
            step=market.step,
            length=market.closes.shape[1],
            clock_ns=clock_ns,
            equity=market.equity if account else 0.0,
            inputs=account | _extras(market, runner.needs),
            remembered=remembered,
            variables=before,
            result=fields_of(runner.checked(result, market.symbols)),
        )
        self.calls.append(call)
        self._latest = fingerprint(result) if is_due else None
        return result

    def _variables(self, runner: StrategyRunner) -> dict[str, bytes] | None:
        if self._variables_s > _VARIABLES_MAX_S:
            return None
        assert runner.strategy is not None
        began_s = time.thread_time()
        if self._unused_globals is None:
            self._unused_globals = _unused_globals(runner)
        found = variables(runner.strategy, namespace_of(runner), self._unused_globals)
        earlier = (self.calls[-1].variables if self.calls else None) or {}
        # A model that has not changed is held, and later pickled, only once.
        found |= {name: value for name, value in earlier.items() if found.get(name) == value}
        self._variables_s += time.thread_time() - began_s
        return found


def namespace_of(runner: StrategyRunner) -> dict[str, Any]:
    """Return the globals of the strategy's own code."""
    return getattr(signals_method(runner.kind), "__globals__", {})


def _unused_globals(runner: StrategyRunner) -> set[str]:
    """Return the globals of a notebook, such as its DataFrames, that a child would not get with the class."""
    namespace = namespace_of(runner)
    if namespace.get("__name__") != "__main__":
        return set()
    from core.strategy.repeat.pickling import named_globals  # Only a notebook needs cloudpickle.

    with contextlib.suppress(Exception):  # The check reports a class that cannot be pickled.
        return namespace.keys() - named_globals(runner.kind, namespace)
    return set()


class Held:
    """The facts about the positions, as the function that `Market` takes. Unlike a lambda, it can be pickled."""

    def __init__(self, *facts: Any) -> None:
        self._facts = facts

    def __call__(self) -> tuple[Any, ...]:
        return self._facts


def _account(market: Market) -> dict[str, Any]:
    with contextlib.suppress(HistoryError):  # `all_signals` has no account.
        held = Held(market.entry_prices, market.bars_held, market.best_prices, market.worst_prices)
        exits = {"levels": Held(market.stop_prices, market.target_prices), "last_exits": Held(*market.last_exits)}
        return {"positions": market.positions, "cash": market.cash, "held": held, **exits}
    return {}


def _extras(market: Market, needs: tuple[str, ...]) -> dict[str, Any]:
    extras: dict[str, Any] = {}
    if "patterns" in needs:
        extras["patterns"] = tuple(market.patterns)
    if "news" in needs:
        extras["news"] = market.news
    if "book" in needs:
        with contextlib.suppress(LookupError):
            extras["book"] = [tuple(market.book(at)) for at in range(len(market))].__getitem__
    return extras
