"""Models the venue's own liquidity, for markets without recorded depth, as a ladder of quotes around the price."""

from __future__ import annotations

import math
from collections.abc import Iterator
from dataclasses import dataclass

BPS = 10_000

Level = tuple[int, int]
"""An order book level: (price in ticks, lots)."""


@dataclass(frozen=True, slots=True)
class LiquiditySettings:
    """The shape of the modelled order book around the close. The book is rebuilt whenever the price changes."""

    spread_bps: float = 2.0
    """Distance between best bid and best ask; both are rounded outward to ticks."""
    levels: int = 5
    level_spacing_bps: float = 1.0
    """Distance from one level to the next, at least one tick."""
    depth_per_level: float = 250_000.0
    """Notional of each level in quote currency, at least one lot."""
    spread_ticks_min: int = 1
    """Minimum spread. If this and `spread_bps` are both 0, orders fill exactly at the close."""

    def __post_init__(self) -> None:
        if not 0 <= self.spread_bps <= 1_000 or not 0 <= self.level_spacing_bps <= 1_000:
            raise ValueError(
                f"liquidity: spread_bps = {self.spread_bps}, level_spacing_bps = {self.level_spacing_bps};"
                " must be 0 to 1,000"
            )
        if not 1 <= self.levels <= 100:
            raise ValueError(f"liquidity: levels = {self.levels}; must be 1 to 100")
        if not 0 < self.depth_per_level < 1e15:
            raise ValueError(f"liquidity: depth_per_level = {self.depth_per_level}; must be a positive amount")


def ladder_side(direction: int, close_ticks: int, quantum_value: float, settings: LiquiditySettings) -> Iterator[Level]:
    """Yield the modelled asks if `direction` is 1, or the bids if it is -1, best first.

    `quantum_value` is one tick times one lot, in the quote currency. The best bid and ask are half the spread from the
    close, rounded outward. No level is below one tick, so a very low price has fewer bids than asks.
    """
    half = close_ticks * settings.spread_bps / BPS / 2
    best_bid = int(close_ticks - half)
    best = best_bid if direction < 0 else max(math.ceil(close_ticks + half), best_bid + settings.spread_ticks_min)
    spacing = direction * max(1, round(close_ticks * settings.level_spacing_bps / BPS))
    for price in range(best, max(best + settings.levels * spacing, 0), spacing):
        yield price, max(1, int(settings.depth_per_level / (price * quantum_value)))
