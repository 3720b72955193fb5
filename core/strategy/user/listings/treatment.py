"""Chooses how a strategy is shown the instruments that have no price yet, by trying a copy of it on a few bars.

NaN suits a strategy that handles each row alone. It does not suit `argmax`, which picks NaN, or `1 / len(market)`;
such a strategy gets only the listed rows. That in turn would make `closes[2]` another instrument, so rows are omitted
only if moving them changes no result. The trial reads only the recording, so every node makes the same choice.
"""

from __future__ import annotations

import copy
import io
from collections.abc import Iterator, Sequence
from contextlib import redirect_stdout, suppress
from enum import Enum, auto
from typing import Final, NamedTuple, TypeAlias

import numpy as np
from numpy.typing import NDArray

from core.strategy.api import Market, Strategy
from core.strategy.user.answers import checked_answer
from core.strategy.user.listings.views import View
from core.strategy.user.state_watch import StateWatch

TRIAL_BARS: Final = 16


class Treatment(Enum):
    """What a strategy sees of an instrument before its first price."""

    NAN = auto()
    OMITTED = auto()
    FIRST_PRICE = auto()
    """A price from the future: the last resort, which is always reported."""


class _Result(NamedTuple):
    listed: NDArray[np.float64]
    """The signals, sizes and limit prices of the listed instruments."""
    wants_listed: bool
    wants_unlisted: bool


Sample: TypeAlias = tuple[Market, NDArray[np.bool_]]
"""A market, and whether each of its instruments is listed."""


def view_for(treatment: Treatment, symbols: Sequence[str], listed: NDArray[np.bool_]) -> View:
    if treatment is Treatment.OMITTED:
        return View(symbols, listed, np.flatnonzero(listed))
    return View(symbols, listed, blanks=treatment is Treatment.NAN)


def choose_treatment(strategy: Strategy, samples: Sequence[Sample]) -> Treatment:
    """Return the treatment under which unlisted instruments do not change the others' results at the `samples`."""
    trial = _copy_of(strategy)
    watch = StateWatch(trial)

    def results(treatment: Treatment) -> list[_Result | None]:
        return [_result(trial, market, view_for(treatment, market.symbols, listed)) for market, listed in samples]

    with_nan = []
    for market, listed in samples:
        with_nan.append(_result(trial, market, view_for(Treatment.NAN, market.symbols, listed)))
        watch.look()
        if watch.changed:  # Its results cannot be compared, and a NaN in its state may stay there for good.
            keeps_nan = any(mask.any() for mask in _nan_masks(trial))
            return Treatment.FIRST_PRICE if keeps_nan else Treatment.NAN
    omitted = results(Treatment.OMITTED)
    if all(map(_agree, with_nan, omitted)):
        return Treatment.NAN
    filled = results(Treatment.FIRST_PRICE)
    if any(filled):
        orders = [np.argsort(~listed, kind="stable") for _, listed in samples]
        may_omit = any(omitted) and _ignores_order(trial, samples, orders, filled)
    else:  # It fails on a constant price too. Two rows prove nothing, because a pair may be symmetric.
        orders = [np.roll(np.flatnonzero(listed), 1) for _, listed in samples]
        may_omit = max(map(len, orders)) > 2 and _ignores_order(trial, samples, orders, omitted)
    if may_omit:
        return Treatment.OMITTED
    for one, other in zip(with_nan, filled, strict=True):
        if one and one.wants_unlisted and not _agree(one, other):  # NaN wins its ranking
            return Treatment.FIRST_PRICE
    return Treatment.NAN


def _ignores_order(
    strategy: Strategy,
    samples: Sequence[Sample],
    orders: Sequence[NDArray[np.intp]],
    expected: Sequence[_Result | None],
) -> bool:
    """Return whether the strategy wants some position, and gives the `expected` results with its rows in `orders`."""
    moved = (
        _result(strategy, market, View(market.symbols, listed, rows))
        for (market, listed), rows in zip(samples, orders, strict=True)
    )
    is_active = any(each and (each.wants_listed or each.wants_unlisted) for each in expected)
    return is_active and all(map(_agree, expected, moved))


def is_fitted(strategy: Strategy, sample: Sample) -> bool:
    """Return whether `start` has left no attribute all NaN, and the strategy gives a valid result at `sample`."""
    if any(mask.size and mask.all() for mask in _nan_masks(strategy)):
        return False
    market, listed = sample
    return _result(_copy_of(strategy), market, View(market.symbols, listed)) is not None


def _nan_masks(strategy: Strategy) -> Iterator[NDArray[np.bool_]]:
    for value in vars(strategy).values():
        if isinstance(value, float) or (isinstance(value, np.ndarray) and value.dtype.kind == "f"):
            yield np.isnan(np.asarray(value))


def _copy_of(strategy: Strategy) -> Strategy:
    with suppress(Exception):  # it may hold a lock, a module or an open file
        return copy.deepcopy(strategy)
    return copy.copy(strategy)


def _result(strategy: Strategy, market: Market, view: View) -> _Result | None:
    """Call the strategy on a view of `market`. Return None if it fails."""
    try:
        with redirect_stdout(io.StringIO()), np.errstate(all="ignore"):
            result = view.restored(strategy.signals(view.of(market)), strategy.agents)
        wants_unlisted = bool(np.nan_to_num(result[0][view.unlisted]).any())
        result[0][view.unlisted] = 0.0
        answer = checked_answer(result, market.symbols, strategy.agents)
    except (Exception, SystemExit):
        return None
    return _Result(np.column_stack(answer[:3])[view.listed], bool(answer.signals.any()), wants_unlisted)


def _agree(one: _Result | None, other: _Result | None) -> bool:
    if one is None or other is None:
        return one is other
    return np.allclose(one.listed, other.listed, rtol=1e-6, atol=1e-9, equal_nan=True)
