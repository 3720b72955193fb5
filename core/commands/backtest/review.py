"""Reviews a finished backtest for whatever could make its result misleading, and words the warnings."""

from __future__ import annotations

from collections.abc import Iterator
from dataclasses import replace
from typing import Final

import numpy as np

from core.commands.backtest.outcome import ORDER_STATES, VALUES_AT_ONCE, BacktestOutcome, Credit, Passed
from core.commands.backtest.period import time_text
from core.commands.backtest.positions import Positions
from core.market.files.calendars import named
from core.model.proposals import Reason
from core.model.records import OrderState
from core.model.state.portfolio import Portfolio
from core.model.stops import level_ticks
from core.model.text.formats import format_amount
from core.model.trade_changes import CUT, UNFILLED

_ROUTINE: Final = ((CUT, "band"), (UNFILLED, "stop fired"))
"""Changes that are part of what the strategy asked for."""
_SIZE_LIMITS: Final = {
    "cash": "the account's cash",
    "leverage": "the limit on their total",
    "value at risk": "the limit on their risk",
}
_CUT_SHARE_MIN: Final = 0.02
"""A rule that makes orders smaller is mentioned if it applied this often per order."""


def reviewed(outcome: BacktestOutcome, start: Portfolio, remarks: list[str]) -> BacktestOutcome:
    """Return the outcome with all its warnings, followed by `remarks`. `start` is the account before the first bar."""
    if outcome.has_opens:
        has_exits = outcome.levels.has_exits
        counts = [
            (*(_passed_exits(outcome, at) if has_exits else (0, 0)), _passed_limits(outcome, at))
            for at in range(start.instruments)
        ]
        outcome = replace(outcome, passed=Passed(*np.sum(counts, axis=0).tolist()))
    found = (
        *_delisted_positions(outcome),
        *_open_positions(outcome),
        *_passed_levels(outcome.passed),
        *_wide_spread(outcome),
    )
    return replace(outcome, warnings=(*outcome.warnings, *found, *remarks), credit=_credit_used(outcome))


def material_changes(outcome: BacktestOutcome) -> Iterator[str]:
    """Yield a sentence for each rule that blocked an order or often reduced one. The JSON counts all changes."""
    changes = [each for each in outcome.changes if (each.kind, each.reason) not in _ROUTINE]
    cuts = {each.reason: each for each in changes if each.kind == CUT}
    cuts = {reason: each for reason, each in cuts.items() if each.count >= _CUT_SHARE_MIN * len(outcome.orders)}
    if "cash" in cuts and outcome.account == "spot":
        cuts.pop("leverage", None)  # Without credit, the cash is the tighter limit on the total.
    unset = ("cash",) if outcome.has_own_limits else _SIZE_LIMITS  # A limit that the user set is named below.
    if limits := [_SIZE_LIMITS[reason] for reason in unset if cuts.pop(reason, None)]:
        yield (
            f"positions were smaller than the strategy asked for, to fit {' and '.join(limits)}; to choose them"
            " yourself, return `sizes` or `Weights` that fit"
        )
    for each in (*(each for each in changes if each.kind != CUT), *cuts.values()):
        what = "left unfilled" if each.word == UNFILLED else each.word
        subject = "1 order was" if each.count == 1 else f"{each.count:,} orders were"
        if each.kind == CUT:
            subject = "orders were"
            what = "reduced once" if each.count == 1 else f"reduced {each.count:,} times"
        yield f"{subject} {what}: {each.meaning or each.reason}" + (f"; see {each.setting}" if each.setting else "")


def _credit_used(outcome: BacktestOutcome) -> Credit | None:
    if outcome.account == "spot":
        return None
    if any(Positions(outcome, at).lots.min() < 0 for at in range(len(outcome.data.spec.instruments))):
        return Credit.SHORT
    return Credit.BORROWED if (outcome.curve.exposure > outcome.curve.equity).any() else None


def _passed_exits(outcome: BacktestOutcome, at: int) -> tuple[int, int]:
    """Count an instrument's positions in which a high or low reached the stop, and the target, of the bar before."""
    positions, bars = Positions(outcome, at), len(outcome.period)
    entries, carried = positions.entry_ticks(), 0j
    stopped, reached = np.zeros((2, positions.numbers[-1] + 1), np.bool_)
    for first in range(1, bars, VALUES_AT_ONCE):
        steps = np.arange(first, min(first + VALUES_AT_ONCE, bars))
        fills = np.searchsorted(positions.fills["step"], steps) - 1
        is_held = (positions.lots[fills] != 0) & outcome.has_bar(steps, at)
        steps, fills = steps[is_held], fills[is_held]
        side, entry, numbers = np.sign(positions.lots[fills]), entries[fills], positions.numbers[fills]
        _, high, low, close = outcome.prices(steps, at)
        worst, best = np.where(side > 0, (low, high), (high, low))
        # Complex numbers compare by their real part first, so this running maximum restarts with each position.
        peaks = np.maximum.accumulate(np.append(carried, numbers + 1j * side * close))
        peaks, carried = peaks[:-1], peaks[-1]
        peak = side * np.maximum(side * entry, np.where(peaks.real == numbers, peaks.imag, -np.inf))
        loss, profit, trail = outcome.levels.exits_at(steps - 1, at)
        stop = np.fmax(side * level_ticks(-side, entry, loss), side * level_ticks(-side, peak, trail))
        stopped[numbers[side * worst <= stop]] = True
        reached[numbers[side * best >= side * level_ticks(side, entry, profit)]] = True
    return int(stopped.sum()), int(reached.sum())


def _passed_limits(outcome: BacktestOutcome, at: int) -> int:
    """Count an instrument's unfilled or withheld limit orders whose price the next bar reached."""
    orders = outcome.orders
    is_unfilled = (orders["state"] == ORDER_STATES.index(OrderState.EXPIRED)) & (orders["limit_ticks"] > 0)
    orders = orders[is_unfilled & (orders["instrument"] == at)]
    steps, prices = outcome.levels.withheld(at)
    limits = np.round(prices / outcome.data.spec.tick_sizes[at], 4)
    is_buy = np.append(limits < outcome.prices(steps, at)[3], orders["side"] > 0)
    steps, limits = np.append(steps, orders["step"]) + 1, np.append(limits, orders["limit_ticks"])
    _, high, low, _ = outcome.prices(steps, at)
    return int((np.where(is_buy, low <= limits, high >= limits) & outcome.has_bar(steps, at)).sum())


def _passed_levels(passed: Passed) -> Iterator[str]:
    if count := passed.limits:
        yield (
            f"a bar's high or low passed the price of {count:,} unfilled limit order{'s' * (count > 1)}; orders fill"
            " at once or expire, as in a swarm, whereas an order resting at an exchange could have filled"
        )


def _delisted_positions(outcome: BacktestOutcome) -> Iterator[str]:
    orders = outcome.orders
    is_closing = (orders["reason"] == Reason.DELISTED.value) & (orders["filled_lots"] > 0)
    if symbols := [outcome.data.spec.symbols[at] for at in np.unique(orders["instrument"][is_closing])]:
        yield (
            f"positions in delisted instruments were closed at their last prices: {named(symbols)}; if one became"
            " worthless instead, add that price to the data"
        )


def _open_positions(outcome: BacktestOutcome) -> Iterator[str]:
    data, stop = outcome.data, outcome.period.stop
    if data.causes is None:
        return
    for at in np.flatnonzero(data.causes[stop - 1]).tolist():
        if lots := int(Positions(outcome, at).lots[-1]):
            value = lots * int(data.events.closes(stop - 1, stop)[0, at]) * data.spec.quantum
            last = stop - 1 - int((data.causes[:stop, at] == 0)[::-1].argmax())
            yield (
                f"{data.spec.symbols[at]} has no price after {time_text(data, last)}, so its position stayed open;"
                f" the final equity includes it at its last price, with a value of {format_amount(value)}"
            )


def _wide_spread(outcome: BacktestOutcome) -> Iterator[str]:
    """Warn if fills paid a quarter more than the modelled spread, and at least 0.1 bps more."""
    asked, charged, spec = outcome.exchange.liquidity.spread_bps, outcome.spread_charged_bps(), outcome.data.spec
    if charged is not None and charged > max(1.25 * asked, asked + 0.1) and not outcome.has_books:
        ticks = named([f"{tick:g}" for tick in sorted(set(spec.tick_sizes), reverse=True)])
        depth = format_amount(outcome.exchange.liquidity.depth_per_level, brief=True)
        yield (
            f"fills paid a spread of {charged:,.2f} bps, not {asked:g}: quotes are rounded outward to the tick"
            f" ({ticks}), and an order above {depth}"
            " (--venue-depth-notional) takes worse price levels"
        )
