"""Finds the closes that passed while a position was held but no step was decided, as during an outage.

If a bar touched a stop that acts within the bar while nobody watched, its level counts as one more missed close. A
target that was missed is only reported.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from typing import Final, NamedTuple

import numpy as np
from numpy.typing import NDArray

from core.market.live.live_bars import ROWS_KEPT, Bar, LiveBars
from core.market.live.live_market import LiveMarket
from core.market.live.source import MarketSource, SourceError
from core.model.records import Severity
from core.model.state.machine import SwarmState
from core.model.state.position_tracks import Tracks
from core.model.stops import prices_until_touch
from core.strategy.plan.basis import Basis

FETCHED_MAX: Final = 100_000
"""Most missed steps per instrument that are fetched from the exchange."""
PAGE_BARS: Final = 1_000
FETCH_TIMEOUT_S: Final = 10.0
"""Longest time for which fetching may delay the next step."""
REQUESTS_AT_ONCE: Final = 4
RECENT_STEPS: Final = 200
"""The feed fetches the bars of at least this many recent steps by itself."""


def extremes_of(closes: Mapping[int, list[int]] | None, proposals: NDArray[np.void]) -> tuple[int, ...]:
    """Return `DecisionBatch.missed` for these proposals, from the missed closes of each instrument."""
    if not closes:
        return ()
    return tuple(pick(closes.get(at, [0])) for at in proposals["instrument"].tolist() for pick in (max, min))


class _Prices(NamedTuple):
    high: int
    low: int
    close: int

    def extreme(self, direction: int) -> int:
        return self.high if direction > 0 else self.low


@dataclass(slots=True)
class FetchedCloses:
    """One instrument's result of `fetch_closes`."""

    bars: dict[int, _Prices] = field(default_factory=dict)
    """Prices in ticks, by step."""
    problem: str = ""
    """Why the older closes are missing; empty if every request succeeded."""


async def fetch_closes(
    source: MarketSource, market: LiveMarket, steps: Mapping[int, range]
) -> dict[int, FetchedCloses]:
    """Fetch the closes of each instrument's `steps`, for at most `FETCH_TIMEOUT_S` in all.

    The newest closes come first, because exchanges refuse or drop old bars. The instruments take turns.
    """
    found = {at: FetchedCloses() for at in steps}
    turns = asyncio.Semaphore(REQUESTS_AT_ONCE)

    async def fetch(at: int) -> None:
        left = steps[at][-FETCHED_MAX:]
        try:
            async with asyncio.timeout(FETCH_TIMEOUT_S):
                while left:
                    async with turns:
                        bars = await _fetch_page(source, market, at=at, steps=left[-PAGE_BARS:])
                    for step, (_, high, low, close, _) in bars.items():
                        found[at].bars[step] = _Prices(high, low, close)
                    left = left[:-PAGE_BARS]
        except (SourceError, TimeoutError) as error:
            found[at].problem = str(error) or "the requests timed out"

    await asyncio.gather(*map(fetch, steps))
    return found


async def _fetch_page(source: MarketSource, market: LiveMarket, *, at: int, steps: range) -> dict[int, Bar]:
    bars: dict[int, Bar] = {}
    first = steps.start
    while first < steps.stop:
        page = await source.bars(at, market.opening_ms(first), steps.stop - first)
        found = {market.step_at(each.opening_ms): each.bar for each in page.bars if each.has_prices}
        bars |= {step: bar for step, bar in found.items() if step in steps}
        # An exchange may return fewer bars, or search fewer steps, than were requested.
        if found and max(found) >= first:
            first = max(found) + 1
        elif page.searched_ms:
            first = max(first + 1, market.step_at(page.searched_ms))
        else:
            break
    return bars


def _first_step(tracks: Tracks, late_fills: Mapping[int, int], *, at: int, lots: int) -> int:
    """Return the first step at whose close a position was held, but which no decision has compared with its stops."""
    undecided = tracks.steps[at] + 1
    if at not in late_fills or tracks.sides[at] * lots > 0:
        return undecided
    # A stop price that was stated after the fill says nothing about earlier bars.
    return max(undecided, late_fills[at]) if tracks.distances[at].stop_ticks else late_fills[at]


class MissedBars:
    """Supplies a node with missed closes: recent ones from the node's feed, older ones from the exchange."""

    def __init__(
        self,
        market: LiveMarket,
        source: MarketSource,
        bars: LiveBars,
        state: SwarmState,
        event: Callable[[Severity, str], None],
    ) -> None:
        self._market = market
        self._source = source
        self._bars = bars
        self._state = state
        self._event = event
        self._fetched: dict[int, dict[int, _Prices]] = {}
        """Bars by instrument and step."""
        self._watched_from: list[int] = []
        """By instrument, the first bar that began after this node's first plan, and after the latest missed bars."""
        self._entry_prices: dict[int, list[float]] = {}
        """By step, the average entry prices before that step's orders; 0 without a position."""
        self._has_unwatched_bars = True
        self._reported_steps: dict[int, int] = {}
        """By instrument, the step at which a missed target was last reported."""
        self._asked_until: dict[int, int] = {}
        """By instrument, the step before which no close is requested again."""

    def _gaps(self, step: int, basis: Basis | None = None) -> dict[int, int]:
        """Return the first missed step before `step` of each instrument that is held."""
        tracks = (basis or self._state).tracks.before(step)
        positions = (basis or self._state.portfolio).positions
        late_fills = (basis or self._state).late_fills
        held = [(at, lots) for at, lots in enumerate(positions.tolist()) if lots and tracks.closes[at]]
        firsts = {at: _first_step(tracks, late_fills, at=at, lots=lots) for at, lots in held}
        return {at: first for at, first in firsts.items() if first < step}

    async def fetch(self, step: int) -> None:
        """Fetch the missed closes that are too old for the feed. `closes` reports those that could not be fetched."""
        gaps = self._gaps(step)
        self._fetched = {at: bars for at, bars in self._fetched.items() if at in gaps}
        unasked = {at: range(max(first, self._asked_until.get(at, first)), step) for at, first in gaps.items()}
        old = {at: steps for at, steps in unasked.items() if len(steps) > RECENT_STEPS}
        if not old:
            return
        for at, fetched in (await fetch_closes(self._source, self._market, old)).items():
            bars = self._fetched.get(at, {}) | fetched.bars
            self._fetched[at] = {missed: bar for missed, bar in bars.items() if missed >= step - FETCHED_MAX}
            if fetched.problem:
                symbol = self._market.traded.symbols[at]
                self._event(Severity.WARNING, f"cannot fetch the missed bars of {symbol}: {fetched.problem}")
        self._asked_until |= dict.fromkeys(old, step)

    def closes(self, step: int, traded: Callable[[int], bool], basis: Basis | None = None) -> dict[int, list[int]]:
        """Return the missed closes in ticks, oldest first, of each held instrument that is `traded` at `step`.

        A follower passes the leader's `basis`, and leaves the warnings to the leader.
        """
        if not self._watched_from:
            self._watched_from = [step + 2] * self._state.portfolio.instruments
        self._note_entry_prices(step, basis)
        found = {}
        for at, first in self._gaps(step, basis).items():
            if not traded(at):
                continue
            if closes := [bar.close for bar in self._known(at, range(first, step)).values()]:
                found[at] = closes
                self._watched_from[at] = step + 2
                self._has_unwatched_bars = True
                if basis is None and not self._state.tracks.latest.distances[at].within_bar:
                    self._report_target(at, step, closes)
            lacking = step - first - len(closes)
            if lacking and basis is None:
                text = f"{self._market.traded.symbols[at]}: {lacking:,} of the {step - first:,} bars since its last"
                self._event(Severity.WARNING, f"{text} decision are not available, so its stops ignore those bars")
        if self._has_unwatched_bars:
            found |= self._touches(step, traded, basis or Basis.of(self._state), is_reported=basis is None)
        return found

    def _note_entry_prices(self, step: int, basis: Basis | None) -> None:
        """Remember the entry prices at `step`, and forget those that precede no instrument's last decision."""
        needed = {step, *(basis or self._state).tracks.before(step).steps}
        self._entry_prices = {number: prices for number, prices in self._entry_prices.items() if number in needed}
        self._entry_prices.setdefault(step, basis.entry_prices if basis else self._state.entry_prices())

    def _known(self, at: int, steps: range) -> dict[int, _Prices]:
        """Return an instrument's available bars by step, oldest first."""
        bars = self._bars
        known = dict(self._fetched.get(at, {}))
        for step in range(max(steps.start, steps.stop - ROWS_KEPT, -bars.first), steps.stop):
            if (bar := bars.bar(bars.first + step, at)) is not None:
                known[step] = _Prices(*bar[1:4])
        return {step: prices for step, prices in sorted(known.items()) if step in steps}

    def _touches(
        self, step: int, traded: Callable[[int], bool], basis: Basis, *, is_reported: bool
    ) -> dict[int, list[int]]:
        """Return `prices_until_touch` for each position whose stop an unwatched bar, up to `step`, has touched."""
        tracks = basis.tracks.before(step)
        held_lots = basis.positions.tolist()
        # A touch for dust would sell nothing, but set this node's plan apart from those of nodes that kept running.
        remainders = tracks.remainders(held_lots, tracks.closes, basis.grids)
        found = {}
        self._has_unwatched_bars = step < max(self._watched_from)
        for at, lots in enumerate(held_lots):
            side = 1 if lots > 0 else -1
            first = _first_step(tracks, basis.late_fills, at=at, lots=lots)
            # The extreme of the bar in which a position was opened may precede the position.
            first_held = first if tracks.sides[at] == side else first + 1
            unwatched = range(max(self._market.first_whole_step, first_held), self._watched_from[at])
            if not (lots and unwatched and tracks.distances[at].within_bar):
                continue
            self._has_unwatched_bars = True
            if at in remainders or not traded(at):
                continue
            entry = self._loosest_entry_price(at, side, basis, decided_step=tracks.steps[at])
            best = tracks.best_close(at, side) or entry
            known = self._known(at, range(first, step + 1))
            bars = [(bar.close, bar.extreme(-side) if number in unwatched else 0) for number, bar in known.items()]
            if prices := prices_until_touch(side, entry, best, distances=tracks.distances[at], bars=bars):
                found[at] = prices
            elif is_reported and (peaks := [bar.extreme(side) for number, bar in known.items() if number in unwatched]):
                self._report_target(at, step, peaks)
        return found

    def _report_target(self, at: int, step: int, prices: list[int]) -> None:
        """Warn if prices that nobody saw have reached a position's target, and the close of `step` has not."""
        levels = self._state.stop_levels(at)
        latest = self._known(at, range(step, step + 1))
        if levels is None or not levels.take_profit_ticks or not latest or self._reported_steps.get(at) == step:
            return
        side = levels.side
        if max(side * price for price in prices) >= side * levels.take_profit_ticks > side * latest[step].close:
            self._reported_steps[at] = step
            level = levels.take_profit_ticks * self._state.spec.tick_sizes[at]
            text = f"{self._market.traded.symbols[at]} passed its take-profit at {level:,.10g} in a bar that was missed"
            self._event(Severity.WARNING, f"{text}; unlike in a backtest, the position stays open with its exits")

    def _loosest_entry_price(self, at: int, side: int, basis: Basis, *, decided_step: int) -> float:
        """Return the entry price that gives the looser stop: the current price, or the price at the last decision.

        That decision may have added to the position in the middle of a bar, after the bar's extreme.
        """
        current = basis.entry_prices[at]
        earlier = self._entry_prices.get(decided_step, basis.entry_prices)[at] or current
        return min(earlier, current) if side > 0 else max(earlier, current)
