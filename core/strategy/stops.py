"""Finds the stops that apply at a step, and the distances that its decisions must carry into the log."""

from __future__ import annotations

import math
from collections.abc import Sequence
from functools import lru_cache

import numpy as np
from numpy.typing import NDArray

from core.model.stops import NO_DISTANCES, Distances, first_reached
from core.strategy.ensemble import Said
from core.strategy.step.books import Books
from core.strategy.user.answers import Options, unset


def distances_in(options: Options | None) -> list[Distances]:
    """Return the distances that a strategy asks for, by instrument; an empty list if it asks for none."""
    if options is None:
        return []
    exits = (options.stop_loss, options.take_profit, options.trailing_stop)
    none = unset(len(options.rebalance))
    if all(each is none for each in exits):
        return []
    within_bar = options.within_bar or [False] * len(none)
    return list(_converted(np.array(exits, np.float64).tobytes(), tuple(within_bar)))


@lru_cache(maxsize=2)  # Most strategies ask for the same distances at every step.
def _converted(exits: bytes, within_bar: tuple[bool, ...]) -> tuple[Distances, ...]:
    columns = np.fmax(np.frombuffer(exits), 0.0).reshape(-1, len(within_bar)).tolist()
    return tuple(map(Distances._make, zip(*columns, within_bar, strict=True)))


def distances_after(said: Said, logged: Sequence[Distances], held_lots: Sequence[int]) -> list[Distances]:
    """Return each instrument's distances once a step is decided. A strategy that gave no result changes none."""
    if said.is_silent:
        return list(logged)
    wanted = distances_in(said.options) or [NO_DISTANCES] * len(logged)
    if wanted == logged:
        return wanted
    votes = said.votes.sum(axis=1).tolist()
    for at, lots in enumerate(held_lots):
        is_closing = lots and votes[at] * lots <= 0 and _closes_at_any_price(said, at)
        if is_closing and wanted[at] == NO_DISTANCES:  # The order may fail, and the strategy after it.
            wanted[at] = logged[at]
    return wanted


def changed_distances(
    said: Said, logged: Sequence[Distances], proposals: NDArray[np.void], held_lots: Sequence[int] = ()
) -> tuple[Distances, ...]:
    """Return `DecisionBatch.distances` for a step's proposals."""
    wanted = distances_after(said, logged, held_lots)
    if wanted == list(logged):
        return ()
    return tuple(wanted[at] for at in proposals["instrument"].tolist())


def triggered_stops(books: Books, said: Said, signals: list[float], distances: Sequence[Distances]) -> list[int]:
    """Return the `Reason` of each instrument's stop, or 0. A stop stays in force while the signal keeps its sign."""
    tracks = books.tracks
    stops = [0] * len(signals)
    if any(tracks.stops):
        each = zip(signals, tracks.signals, tracks.stops, strict=True)
        stops = [stop if signal * last > 0 else 0 for signal, last, stop in each]
    for at, own in enumerate(distances):
        lots = books.expected_lots[at]
        if stops[at] or lots * books.held_lots[at] <= 0 or own == NO_DISTANCES or at in books.remainders:
            continue
        if signals[at] * lots <= 0 and _closes_at_any_price(said, at):
            continue
        side = 1 if lots > 0 else -1
        entry = books.entry_prices[at]
        # A stop may have been reached at a missed close from which the price has since recovered.
        missed = books.missed.get(at, ()) if books.missed else ()
        best = tracks.best_close(at, side) or entry
        if missed and tracks.distances[at].within_bar:  # That stop would have sold before the strategy could move it.
            stops[at] = first_reached(side, entry, best, tracks.distances[at], closes=missed)
        stops[at] = stops[at] or first_reached(side, entry, best, own, closes=(*missed, books.closes[at]))
    return stops


def _closes_at_any_price(said: Said, at: int) -> bool:
    """Return whether a position against the signal is closed at this step even without its stop."""
    return not said.is_silent and (said.limit_prices is None or math.isnan(said.limit_prices[at]))
