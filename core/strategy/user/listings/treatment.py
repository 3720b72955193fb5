"""Chooses how a strategy is shown the instruments that have no price yet, by trying a copy of it on made-up prices.

NaN suits a strategy that handles each row alone. It does not suit `argmax`, which picks NaN, or `1 / len(market)`;
such a strategy gets only the listed rows. That in turn would make `closes[2]` another instrument, so rows are omitted
only if moving them changes no result. Every choice but `Treatment.NAN` is reported to the user.
"""

from __future__ import annotations

import copy
from collections.abc import Sequence
from contextlib import suppress
from enum import Enum, auto
from functools import partial
from typing import Final, NamedTuple

import numpy as np
from numpy.typing import NDArray

from core.strategy.api import Market, Strategy
from core.strategy.user.answers import checked_answer
from core.strategy.user.listings.trial_markets import Sample
from core.strategy.user.listings.views import View
from core.strategy.user.side_effects import signals_have_effects, silenced
from core.strategy.user.variables import attributes

ROUNDING: Final = 1e-9


class Treatment(Enum):
    """What a strategy sees of an instrument before its first price."""

    NAN = auto()
    """A row of NaN, which did not affect the other instruments in the trial."""
    DOUBTFUL_NAN = auto()
    """A row of NaN, which may affect them."""
    OMITTED = auto()
    FIRST_PRICE = auto()
    """A price from the future: the last resort."""


class _Result(NamedTuple):
    listed: NDArray[np.float64]
    """A row for each listed instrument: its signals, size and limit price."""
    wants_listed: bool
    wants_unlisted: bool


def view_for(treatment: Treatment, symbols: Sequence[str], listed: NDArray[np.bool_]) -> View:
    if treatment is Treatment.OMITTED:
        return View(symbols, listed, np.flatnonzero(listed))
    return View(symbols, listed, blanks=treatment is not Treatment.FIRST_PRICE)


def choose_treatment(strategy: Strategy, samples: Sequence[Sample], rounding: float) -> Treatment:
    """Return the treatment under which unlisted instruments do not change the others' results at the `samples`.

    Results that differ by no more than `rounding` count as equal.
    """
    # A NaN may stay in a strategy's state for good, and the state may have an entry for each row.
    if signals_have_effects(strategy):
        return Treatment.FIRST_PRICE
    trial = _copy_of(strategy)
    before = attributes(trial)
    with silenced():
        treatment = _tried(trial, samples, rounding)
    return treatment if attributes(trial) == before else Treatment.FIRST_PRICE


def _tried(trial: Strategy, samples: Sequence[Sample], rounding: float) -> Treatment:
    def results(treatment: Treatment) -> list[_Result | None]:
        return [_result(trial, market, view_for(treatment, market.symbols, listed)) for market, listed in samples]

    agree = partial(_agree, rounding)
    with_nan = results(Treatment.NAN)
    omitted = results(Treatment.OMITTED)
    is_active = any(each and each.wants_listed for each in with_nan)
    if is_active and all(with_nan) and all(map(agree, with_nan, omitted)):
        return Treatment.NAN
    filled = results(Treatment.FIRST_PRICE)
    if any(filled):
        orders = [np.argsort(~listed, kind="stable") for _, listed in samples]
        may_omit = _ignores_order(trial, samples, orders, expected=filled, rounding=rounding)
    else:  # It fails on a constant price too. Two rows prove nothing, because a pair may be symmetric.
        orders = [np.roll(np.flatnonzero(listed), 1) for _, listed in samples]
        may_omit = max(map(len, orders)) > 2 and _ignores_order(
            trial, samples, orders, expected=omitted, rounding=rounding
        )
    if may_omit and any(one and not agree(one, other) for one, other in zip(omitted, with_nan, strict=True)):
        return Treatment.OMITTED
    if all(map(agree, with_nan, filled)):
        return Treatment.NAN if is_active else Treatment.DOUBTFUL_NAN
    for one, other in zip(with_nan, filled, strict=True):
        if one and one.wants_unlisted and not agree(one, other):  # NaN wins its ranking
            return Treatment.FIRST_PRICE
    return Treatment.DOUBTFUL_NAN if is_active else Treatment.FIRST_PRICE


def _ignores_order(
    strategy: Strategy,
    samples: Sequence[Sample],
    orders: Sequence[NDArray[np.intp]],
    *,
    expected: Sequence[_Result | None],
    rounding: float,
) -> bool:
    """Return whether the strategy wants some position, and gives the `expected` results with its rows in `orders`."""
    moved = (
        _result(strategy, market, View(market.symbols, listed, rows))
        for (market, listed), rows in zip(samples, orders, strict=True)
    )
    is_active = any(each and (each.wants_listed or each.wants_unlisted) for each in expected)
    return is_active and all(map(partial(_agree, rounding), expected, moved))


def _copy_of(strategy: Strategy) -> Strategy:
    trial = copy.copy(strategy)
    for name, value in vars(strategy).items():
        with suppress(Exception):  # a lock, a module or an open file stays shared
            vars(trial)[name] = copy.deepcopy(value)
    return trial


def _result(strategy: Strategy, market: Market, view: View) -> _Result | None:
    """Call the strategy on a view of `market`. Return None if it fails."""
    try:
        result = view.restored(strategy.signals(view.of(market)), strategy.agents)
        wants_unlisted = bool(np.count_nonzero(np.abs(result[0][view.unlisted]) > 0.0))
        result[0][view.unlisted] = 0.0
        answer = checked_answer(result, market.symbols, strategy.agents)
    except (Exception, SystemExit):
        return None
    return _Result(np.column_stack(answer[:3])[view.listed], bool(answer.signals.any()), wants_unlisted)


def _agree(rounding: float, one: _Result | None, other: _Result | None) -> bool:
    if one is None or other is None:
        return one is other
    is_identical = one.listed.tobytes() == other.listed.tobytes()
    return is_identical or np.allclose(one.listed, other.listed, rtol=1e-6, atol=rounding, equal_nan=True)
