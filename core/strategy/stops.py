"""Finds the stops that apply at a step, and the distances that its decisions must carry into the log.

An exit belongs to its position, from the signal that asks for it to its end. In that time, a field that the strategy
leaves out keeps its logged value, and only infinity removes it.

A stop only tightens while its position is open. Whenever a looser statement, or a fill that changes the entry price,
could move it back, its level enters the log as `Distances.kept_ticks`. It is dropped with the stop or the position.
"""

from __future__ import annotations

import math
from collections.abc import Sequence
from dataclasses import replace
from functools import lru_cache
from itertools import compress
from operator import ne
from typing import Final

import numpy as np
from numpy.typing import NDArray

from core.model.proposals import Reason
from core.model.stops import NO_DISTANCES, Distances, first_reached, is_stop_kept, levels_of, price_level_ticks
from core.strategy.ensemble import Said
from core.strategy.plan.books import Books

_TAKE_PROFIT: Final = Reason.TAKE_PROFIT.value


def distances_after(said: Said, books: Books, tick_sizes: Sequence[float]) -> list[Distances]:
    """Return the exits that apply from this close on. The list is shared: do not modify it.

    A strategy that gave no result changes none.
    """
    logged = books.tracks.distances
    if said.is_silent:
        return logged
    wanted = _stated(said, books, tick_sizes)
    if wanted == logged and wanted.count(NO_DISTANCES) == len(wanted):
        return logged
    wanted = wanted.copy()
    votes = said.votes.sum(axis=1).tolist()
    for at in compress(range(len(logged)), map(ne, wanted, logged)):
        if _omits_exit(wanted[at], logged[at]) and (side := _continued_side(books, at, votes[at])):
            wanted[at] = _completed(wanted[at], logged[at].of_side(side), _removals(said, at))
    for at in compress(range(len(logged)), books.held_lots):
        own = wanted[at]
        before = logged[at]
        # Even a position that is being reversed keeps its level, because the order may fail.
        if not own.has_stop and (not before.has_stop or _removals(said, at).has_stop):
            continue
        if at in books.remainders or _is_replaced(books, at, votes[at]):
            continue
        side, entry, best = _terms(books, at, is_trailing=bool(own.trailing_stop or before.trailing_stop))
        wanted[at] = _tightened(side, entry, best, before, own)
    return logged if wanted == logged else wanted


def _omits_exit(stated: Distances, logged: Distances) -> bool:
    return bool(
        (logged.stop_loss and not stated.stop_loss)
        or (logged.take_profit and not stated.take_profit)
        or (logged.trailing_stop and not stated.trailing_stop)
        or (logged.stop_ticks and not stated.stop_ticks)
        or (logged.target_ticks and not stated.target_ticks)
    )


def _continued_side(books: Books, at: int, vote: float) -> int:
    """Return the side of the held or awaited position that the logged exits belong to; 0 if `vote` is for another."""
    tracks = books.tracks
    held_lots = 0 if at in books.remainders else books.held_lots[at]
    direction = vote or held_lots or books.buying_lots[at] - books.selling_lots[at]
    if not direction:
        return 0
    side = 1 if direction > 0 else -1
    if side * held_lots > 0:
        was_reversing = side * tracks.signals[at] < 0
        return 0 if was_reversing or _is_replaced(books, at, vote) else side
    if tracks.signals[at] == side:
        return 0 if _has_ended(books, at, side) else side
    # An entry that its own prices have refused leaves no signal in the tracks.
    may_be_refused = not tracks.signals[at] and (tracks.stops[at] or tracks.sides[at] == -side)
    logged = tracks.distances[at]
    return side if may_be_refused and max(side * logged.stop_ticks, side * logged.target_ticks) > 0 else 0


def _has_ended(books: Books, at: int, side: int) -> bool:
    """Return whether a position on this side, which is not held now, has been held since the last decision."""
    if books.tracks.sides[at]:
        return books.tracks.sides[at] == side
    last_exit = books.last_exits.get(at) if books.last_exits else None
    return last_exit is not None and last_exit.step > books.tracks.steps[at]


def _is_replaced(books: Books, at: int, vote: float) -> bool:
    """Return whether `vote` asks for the next position on the same side, while an open order still closes this one."""
    lots = books.held_lots[at]
    return vote * lots > 0 and lots * books.expected_lots[at] <= 0 and lots * books.tracks.signals[at] <= 0


def _removals(said: Said, at: int) -> Distances:
    """Return an instrument's exits with 1 for each that the strategy removes, and 0 for the others."""
    options = said.options
    if options is None:
        return NO_DISTANCES
    stop_loss, take_profit, trailing_stop, stop, target = (each.item(at) == math.inf for each in options[:5])
    return Distances(stop_loss, take_profit, trailing_stop, stop_ticks=stop, target_ticks=target)


@lru_cache(maxsize=1_024)  # A position keeps the same exits at most steps.
def _completed(stated: Distances, logged: Distances, removed: Distances) -> Distances:
    """Return the `stated` exits with those of `logged` that are neither restated nor removed."""
    each = zip(stated, logged, removed, strict=True)
    exits = Distances._make(new if new or is_removed else old for new, old, is_removed in each)
    # A strategy that states no exit has not chosen `within_bar` either.
    within_bar = logged.within_bar if stated == NO_DISTANCES else stated.within_bar
    exits = exits._replace(within_bar=False, kept_ticks=0)
    return exits if exits == NO_DISTANCES else exits._replace(within_bar=within_bar)


def _stated(said: Said, books: Books, tick_sizes: Sequence[float]) -> list[Distances]:
    """Return the exits that the strategy asks for. Its prices are for the side of its signal."""
    options = said.options
    if options is None or not options.has_exits:
        return [NO_DISTANCES] * len(books.closes)
    fractions = options.stop_loss.tobytes() + options.take_profit.tobytes() + options.trailing_stop.tobytes()
    stated = _converted(fractions, options.within_bar or (False,) * len(books.closes))
    if not options.has_prices:
        return stated
    stated = stated.copy()
    each = zip(said.votes.sum(axis=1).tolist(), options.stop_price.tolist(), options.target_price.tolist(), strict=True)
    for at, (vote, stop_price, target_price) in enumerate(each):
        stop_loss, take_profit, trailing_stop, within_bar = stated[at][:4]
        direction = vote or (0 if _closes_at_any_price(said, at) else books.held_lots[at])
        stop_ticks = target_ticks = 0
        if direction:
            side = 1 if direction > 0 else -1
            if 0.0 < stop_price < math.inf:
                stop_ticks = side * price_level_ticks(-side, stop_price, tick_sizes[at])
            if 0.0 < target_price < math.inf:
                target_ticks = side * price_level_ticks(side, target_price, tick_sizes[at])
        elif not (stop_loss or take_profit or trailing_stop):
            within_bar = False
        stated[at] = Distances(stop_loss, take_profit, trailing_stop, within_bar, stop_ticks, target_ticks)
    return stated


@lru_cache(maxsize=2)  # Most strategies ask for the same fractions at every step.
def _converted(fractions: bytes, within_bar: tuple[bool, ...]) -> list[Distances]:
    values = np.frombuffer(fractions)
    columns = np.where(np.isfinite(values), values, 0.0).reshape(-1, len(within_bar)).tolist()
    return list(map(Distances, *columns, within_bar))


@lru_cache(maxsize=1_024)  # The arguments change only with a fill, a new statement, or a trailing stop's new extreme.
def _tightened(side: int, entry: float, best: float, logged: Distances, wanted: Distances) -> Distances:
    """Return an open position's `wanted` exits, with the level of its stop if that could otherwise loosen."""
    level = levels_of(side, entry, best, logged).stop_ticks or 0
    stated = levels_of(side, entry, best, wanted).stop_ticks or 0
    if level and (not stated or side * (level - stated) > 0):
        within_bar = logged.within_bar if wanted == NO_DISTANCES else wanted.within_bar
        return wanted._replace(within_bar=within_bar, kept_ticks=side * level)
    follows_entry = wanted.stop_loss or (wanted.trailing_stop and side * (entry - best) >= 0)
    return wanted._replace(kept_ticks=side * stated) if follows_entry else wanted


def is_loosening(books: Books, at: int, distances: Distances) -> bool:
    """Return whether a held position's new `distances` have changed its stop to a level that is ignored."""
    if distances.stated_stops == books.tracks.distances[at].stated_stops:
        return False
    return is_stop_kept(*_terms(books, at, is_trailing=True), distances)


def _terms(books: Books, at: int, *, is_trailing: bool) -> tuple[int, float, float]:
    """Return a held position's side, its entry price, and for a trailing stop, its best close before this one."""
    side = 1 if books.held_lots[at] > 0 else -1
    entry = books.entry_prices[at]
    if not is_trailing:
        return side, entry, entry
    best = books.tracks.best_close(at, side) or entry
    if books.missed and at in books.missed:
        best = side * max(side * close for close in (best, *books.missed[at]))
    return side, entry, best


def changed_distances(
    said: Said, books: Books, tick_sizes: Sequence[float], proposals: NDArray[np.void]
) -> tuple[Distances, ...]:
    """Return `DecisionBatch.distances` for some of a step's proposals."""
    wanted = distances_after(said, books, tick_sizes)
    if wanted is books.tracks.distances:
        return ()
    return tuple(wanted[at] for at in proposals["instrument"].tolist())


def reopened(books: Books, order_lots: Sequence[int]) -> Books:
    """Return the books in which each position that its take-profit has not closed counts as never having reached it."""
    tracks = books.tracks
    if _TAKE_PROFIT not in tracks.stops:
        return books
    held = compress(range(len(order_lots)), books.held_lots)
    missed = [at for at in held if tracks.stops[at] == _TAKE_PROFIT and _is_open(books, at)]
    missed = [at for at in missed if tracks.signals[at] * books.expected_lots[at] >= order_lots[at]]
    if not missed:
        return books
    stops = tracks.stops.copy()
    targets = tracks.targets.copy()
    for at in missed:
        stops[at] = 0
        targets[at] = books.expected_lots[at]
    return replace(books, tracks=tracks._replace(stops=stops, targets=targets))


def target_levels(books: Books, stops: Sequence[int], distances: Sequence[Distances]) -> dict[int, int]:
    """Return, by instrument, the level of each take-profit among `stops` whose position is still held."""
    levels = {}
    for at in compress(range(len(stops)), books.held_lots) if _TAKE_PROFIT in stops else ():
        if stops[at] == _TAKE_PROFIT:
            levels[at] = levels_of(*_terms(books, at, is_trailing=False), distances[at]).take_profit_ticks or 0
    return levels


def triggered_stops(books: Books, said: Said, signals: list[float], distances: Sequence[Distances]) -> list[int]:
    """Return the `Reason` of each instrument's stop, or 0. A stop stays in force while the signal keeps its sign.

    No position is opened while the close is beyond its stop price or its target price.
    """
    tracks = books.tracks
    stops = [0] * len(signals)
    if any(tracks.stops):
        each = zip(signals, tracks.signals, tracks.stops, strict=True)
        stops = [stop if signal * last > 0 else 0 for signal, last, stop in each]
    for at, own in enumerate(distances):
        if stops[at] or own == NO_DISTANCES:
            continue
        if not _is_open(books, at):
            stops[at] = _passed_before_entry(books.closes[at], signals[at], own)
        elif signals[at] * books.expected_lots[at] > 0 or not _closes_at_any_price(said, at):
            stops[at] = _reached(books, at, own)
    return stops


def refused_reversals(books: Books, signals: list[float], distances: Sequence[Distances]) -> list[int]:
    """Return the positions that are only closed, because the close is already beyond a price of the opposite one."""
    reversing = (
        at for at, signal in enumerate(signals) if signal * books.expected_lots[at] < 0 and _is_open(books, at)
    )
    return [at for at in reversing if _passed_before_entry(books.closes[at], signals[at], distances[at])]


def _is_open(books: Books, at: int) -> bool:
    return books.expected_lots[at] * books.held_lots[at] > 0 and at not in books.remainders


def _passed_before_entry(close: int, signal: float, own: Distances) -> int:
    """Return the `Reason` of the stated price that a new position would have reached already, or 0."""
    if not (signal and (own.stop_ticks or own.target_ticks)):
        return 0
    prices = Distances(stop_ticks=own.stop_ticks, target_ticks=own.target_ticks)
    return levels_of(1 if signal > 0 else -1, close, close, prices).reached_by(close)


def _reached(books: Books, at: int, own: Distances) -> int:
    """Return the `Reason` of the exit that an open position has reached, or 0."""
    side, entry, best = _terms(books, at, is_trailing=bool(own.trailing_stop))
    # A stop may have been reached at a missed close from which the price has since recovered.
    if books.missed and (missed := books.missed.get(at)):
        earlier_best = books.tracks.best_close(at, side) or entry
        # The prices that the strategy states now were not in force at those closes.
        for distances in (books.tracks.distances[at], Distances(*own[:4])):
            if reason := first_reached(side, entry, earlier_best, distances, closes=missed):
                return reason
    return levels_of(side, entry, best, own).reached_by(books.closes[at])


def _closes_at_any_price(said: Said, at: int) -> bool:
    """Return whether a position against the signal is closed at this step even without its stop."""
    return not said.is_silent and (said.limit_prices is None or math.isnan(said.limit_prices[at]))
