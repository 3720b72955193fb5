"""Measures what kept a backtest's account uninvested.

Between the whole account and the positions lies a chain of stages: bars with a signal, sizes, the signals' strength,
stops, limits, lots, the no-trade band, cash and fills. Each stage keeps a fraction of what the one before left, and the
main cause is the one that keeps the smallest. Counting cut orders would not do: the band cuts most often, but little.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator
from enum import StrEnum
from typing import Final

import numpy as np
from numpy.typing import NDArray

from core.backtest.outcome import BacktestOutcome
from core.backtest.plan_samples import PlanSample
from core.model.cuts import Cut
from core.model.proposals import STOP_REASONS


class IdleCause(StrEnum):
    """Why a part of the account was not invested. The values appear in the JSON output."""

    NO_SIGNAL = "no signal"
    DEFAULT_SIZES = "default sizes"
    SIZES = "sizes"
    WEAK_SIGNALS = "weak signals"
    NO_PRICE = "no price"
    EXITS = "exits"
    SHORT_SALES = "short sales"
    LIMITS = "limits"
    LOT_SIZE = "lot size"
    BAND = "band"
    CASH = "cash"
    LIMIT_PRICE = "limit price"
    NOT_FILLED = "not filled"
    DRIFT = "drift"


_TARGET_LIMITS: Final = (Cut.POSITION_LIMIT, Cut.EXPOSURE_LIMIT, Cut.LEVERAGE, Cut.VALUE_AT_RISK)
_ORDER_CUTS: Final = {
    Cut.CASH: IdleCause.CASH,
    Cut.ORDER_LIMIT: IdleCause.LIMITS,
    Cut.EXPOSURE_LIMIT: IdleCause.LIMITS,
    Cut.CLOSING_ONLY: IdleCause.LIMITS,
    Cut.BAND: IdleCause.BAND,
    Cut.LOT_SIZE: IdleCause.LOT_SIZE,
}
"""The rules that keep an order short of its target. If several apply, the first is taken as the cause."""


def main_cause(outcome: BacktestOutcome, *, can_sell_short: bool) -> tuple[IdleCause, float]:
    """Return the cause that kept the smallest fraction of the investment, and that fraction."""
    samples = outcome.plans.samples
    if not samples:
        return IdleCause.NO_PRICE if outcome.unlisted_fraction else IdleCause.NO_SIGNAL, 0.0
    signal_fraction = outcome.plans.signal_bars / (len(outcome.period) - 1)
    kept: defaultdict[IdleCause, float] = defaultdict(lambda: 1.0)
    kept[IdleCause.NO_SIGNAL] = signal_fraction
    bars = np.array([sample.bars for sample in samples])
    before = 1.0
    for cause, fractions in _stages(outcome, can_sell_short=can_sell_short):
        after = float(np.average(np.minimum(fractions.sum(axis=1), 1.0), weights=bars))
        if after < before:
            kept[cause] *= after / before
            before = after
    if before and outcome.average_invested:
        kept[IdleCause.DRIFT] *= outcome.average_invested / (before * signal_fraction)
    cause = min(kept, key=kept.__getitem__)
    # Signals for unlisted instruments never reach a plan, so their loss is part of these stages.
    listed = 1.0 - outcome.unlisted_fraction
    if cause in (IdleCause.NO_SIGNAL, IdleCause.SIZES) and listed * listed < kept[cause]:
        return IdleCause.NO_PRICE, listed
    return cause, kept[cause]


def _stages(outcome: BacktestOutcome, *, can_sell_short: bool) -> Iterator[tuple[IdleCause, NDArray[np.float64]]]:
    """Yield each stage with the fractions of equity that remain after it, float64[samples, instruments]."""
    samples = outcome.plans.samples
    signals = np.array([sample.signals for sample in samples])
    sizes = np.array([sample.sizes for sample in samples])
    yield IdleCause.WEAK_SIGNALS, np.abs(np.sign(signals))  # The votes of several agents can cancel out.
    has_default_sizes = any(sample.default_sizes is not None for sample in samples)
    yield IdleCause.DEFAULT_SIZES if has_default_sizes else IdleCause.SIZES, np.where(signals, sizes, 0.0)
    left = sizes * np.abs(signals)
    yield IdleCause.WEAK_SIGNALS, left

    per_lot = np.array([np.divide(sample.books.closes, sample.books.equity) for sample in samples])
    targets = per_lot * np.abs([sample.plan.targets for sample in samples])
    ordered = per_lot * np.abs([_lots_if_filled(sample) for sample in samples])
    held = per_lot * np.abs([sample.lots_after for sample in samples])
    rows = [outcome.period.first + sample.books.step for sample in samples]
    is_absent = False if outcome.data.causes is None else outcome.data.causes[rows] != 0
    is_stopped = np.isin([sample.plan.reasons for sample in samples], list(STOP_REASONS))
    has_no_order = np.array([sample.plan.sides for sample in samples]) == 0
    # A target that is not rebalanced keeps a cut from the bar at which it was set, which may not be in the sample.
    limits = (*_TARGET_LIMITS, Cut.SHORT_LIMIT) if can_sell_short else _TARGET_LIMITS
    was_limited = not outcome.cuts.isdisjoint(limits)
    reductions: list[tuple[IdleCause, NDArray[np.bool_] | bool, NDArray[np.float64]]] = [
        (IdleCause.NO_PRICE, is_absent, held),
        (IdleCause.EXITS, is_stopped, targets),
        (IdleCause.SHORT_SALES, False if can_sell_short else signals < 0, targets),
        (IdleCause.LOT_SIZE, left - targets < per_lot * np.array(outcome.data.spec.order_lots), targets),
        (IdleCause.LIMITS if was_limited else IdleCause.DRIFT, True, targets),
        (IdleCause.LIMIT_PRICE, _is_cut(samples, Cut.LIMIT_PRICE) & has_no_order, ordered),
        *((cause, _is_cut(samples, cut), ordered) for cut, cause in _ORDER_CUTS.items()),
        (IdleCause.DRIFT, True, ordered),
        (IdleCause.NOT_FILLED, True, held),
    ]
    for cause, applies, reduced in reductions:
        left = np.where(applies, np.minimum(left, reduced), left)
        yield cause, left


def _lots_if_filled(sample: PlanSample) -> list[int]:
    lots = list(sample.books.held_lots)
    for _, quantity, _, _, _, at, side, _ in sample.plan.orders:
        lots[at] += side * quantity
    return lots


def _is_cut(samples: list[PlanSample], cut: Cut) -> NDArray[np.bool_]:
    """Return where the rule `cut` reduced an order, bool[samples, instruments]."""
    is_cut = np.zeros((len(samples), samples[0].books.instruments), np.bool_)
    for row, sample in enumerate(samples):
        if instruments := sample.plan.cut_instruments.get(cut):
            is_cut[row, list(instruments)] = True
    return is_cut
