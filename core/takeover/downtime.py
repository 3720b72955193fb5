"""Checks inherited stops against the bars that passed while no swarm ran.

The closes are those of the earlier session's bars, whatever the new session's bar length, so a stop triggers exactly
if the earlier swarm would have triggered it. A stop that acts within the bar is also compared with the lows.
"""

from __future__ import annotations

import asyncio
import dataclasses
from collections.abc import Callable, Mapping
from decimal import Decimal

import numpy as np
from msgspec.structs import replace
from numpy.typing import NDArray

from core.market.live.live_market import LiveMarket
from core.market.live.opening import BEHIND_MS, source_for
from core.model.stops import first_reached, prices_until_touch
from core.runtime.session.takeover import Position
from core.strategy.step.missed_bars import FetchedCloses, fetch_closes


class Downtime:
    """The time from each position's last decision to the start of a new session on `market`."""

    def __init__(
        self,
        market: LiveMarket,
        history: NDArray[np.int64],
        *,
        now_ms: int,
        warn: Callable[[str], None],
        resting: Mapping[int, int],
    ) -> None:
        """`history` holds the closes before step 0 in ticks, int64 [rows, instruments]; 0 for an unknown one.

        `resting` has, by instrument, the trigger in ticks of a stop order that still rests at the venue.
        """
        self._resting = resting
        self._market = market
        self._history = history
        # The new swarm decides step 0 itself.
        self._until_ms = min(max(market.start_ms, now_ms - BEHIND_MS), market.closing_ms(0) - 1)
        self._warn = warn

    def replay(self, positions: Mapping[int, Position]) -> dict[int, Position]:
        """Return the positions, by instrument, with the stops and the extremes that the missed closes have reached."""
        by_interval: dict[str, dict[int, Position]] = {}
        for at, position in positions.items():
            if any(position.distances or ()) and position.decided_ms and not position.stop:
                by_interval.setdefault(position.interval, {})[at] = position
        replayed = dict(positions)
        for interval, group in by_interval.items():
            start_ms = min(each.decided_ms for each in group.values())
            replayed |= self._replay_bars(dataclasses.replace(self._market, step=interval, start_ms=start_ms), group)
        return replayed

    def _replay_bars(self, earlier: LiveMarket, positions: Mapping[int, Position]) -> dict[int, Position]:
        end = earlier.step_at(self._until_ms)
        missed = {at: range(earlier.step_at(each.decided_ms), end) for at, each in positions.items()}
        loaded = {at: self._loaded_closes(earlier, at, steps) for at, steps in missed.items()}
        needs_lows = {at for at, each in positions.items() if missed[at] and _is_within_bar(each)}
        wanted = {at: steps for at, steps in missed.items() if len(loaded[at]) < len(steps) or at in needs_lows}
        fetched = asyncio.run(_fetch(earlier, wanted)) if wanted else {}
        replayed = {}
        for at, position in positions.items():
            found = fetched.get(at, FetchedCloses())
            closes = loaded[at] | found.closes
            cause = f" ({found.problem})" if found.problem else ""
            if lacking := len(missed[at]) - len(closes):
                self._warn(
                    f"{earlier.traded.symbols[at]}: {lacking:,} of the {len(missed[at]):,} bars since its last "
                    f"decision are not available{cause}, so its stops ignore those bars"
                )
            lows = _certain_lows(earlier, position, found.lows) if at in needs_lows else {}
            if at in needs_lows and (lacking := len(closes) - len(found.lows)):
                self._warn(
                    f"{earlier.traded.symbols[at]}: the lows of {lacking:,} bars since its last decision are not "
                    f"available{cause}, so its stop is compared only with their closes"
                )
            replayed[at] = self._after(at, position, closes=closes, lows=lows)
        return replayed

    def _loaded_closes(self, earlier: LiveMarket, at: int, steps: range) -> dict[int, int]:
        """Return the closes of the earlier session's `steps` that the new session's history has too."""
        closes = {}
        for own_step, close in enumerate(self._history[:, at].tolist(), start=-len(self._history)):
            closing_ms = self._market.closing_ms(own_step)
            step = earlier.step_at(closing_ms) - 1
            if close > 0 and step in steps and earlier.closing_ms(step) == closing_ms:
                closes[step] = close
        return closes

    def _after(self, at: int, position: Position, *, closes: Mapping[int, int], lows: Mapping[int, int]) -> Position:
        assert position.distances is not None
        tick = Decimal(str(self._market.traded.tick_sizes[at]))
        entry = float(position.entry_price / tick)
        best = float(position.high / tick)
        # An order that still rests proves that the venue did not trade at its trigger.
        lows = {step: low for step, low in lows.items() if low > self._resting.get(at, 0)}
        bars = [(close, lows.get(step, 0)) for step, close in sorted(closes.items())]
        touched = prices_until_touch(1, entry, best, distances=position.distances, bars=bars)
        stop = first_reached(1, entry, best, position.distances, closes=touched or [close for close, _ in bars])
        if closes:
            high = max(position.high, max(closes.values()) * tick)
            low = min(position.low, min(closes.values()) * tick)
            position = replace(position, high=high, low=low)
        # The new swarm must not check these closes again, because it would measure them from a later high.
        return replace(position, stop=stop, signal=1 if stop else position.signal, decided_ms=self._market.start_ms)


def _is_within_bar(position: Position) -> bool:
    return position.distances is not None and position.distances.within_bar


def _certain_lows(market: LiveMarket, position: Position, lows: Mapping[int, int]) -> dict[int, int]:
    """Return the lows of the bars that began after the position's last change. Another low may precede the purchase."""
    changed_ms = position.changed_ms or position.decided_ms + 1
    return {step: low for step, low in lows.items() if market.opening_ms(step) >= changed_ms}


async def _fetch(market: LiveMarket, steps: Mapping[int, range]) -> dict[int, FetchedCloses]:
    source = source_for(market)
    try:
        return await fetch_closes(source, market, steps)
    finally:
        await source.close()
