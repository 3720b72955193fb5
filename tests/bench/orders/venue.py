"""A venue process for the order benchmark: `python -m tests.bench.orders.venue DIRECTORY LATENCY_MS` prints its
port.

Its book is deep enough for any number of orders to fill completely at the same price.
"""

from __future__ import annotations

import sys
from collections.abc import Sequence
from pathlib import Path
from typing import Final

import uvloop

from core.exchanges.local.exchange import RecordedBook
from core.exchanges.local.liquidity import LiquiditySettings
from core.exchanges.local.process import Venue, serve
from core.exchanges.local.settings import ExchangeSettings, Injection, VenueSettings
from core.model.market.spec import Instrument, MarketSpec
from core.model.scale import scale_of

INSTRUMENTS: Final = 8
CLOSE_TICKS: Final = 10_000
SPEC: Final = MarketSpec(
    name="still",
    title="prices that never move",
    instruments=tuple(Instrument(i, f"S{i}") for i in range(INSTRUMENTS)),
    tick_size=0.01,
    lot_size=1.0,
    steps_total=1,
    step_label="day",
    has_depth=False,
    source="benchmark",
    annualisation=252.0,
)
SCALE: Final = scale_of(SPEC)


class _StillPrices:
    recorded_book: RecordedBook | None = None

    def advance_to(self, step: int) -> Sequence[int]:
        return [CLOSE_TICKS] * INSTRUMENTS


def keys_file(directory: Path) -> Path:
    return directory / "keys.json"


if __name__ == "__main__":
    SETTINGS = VenueSettings(
        directory=Path(sys.argv[1]) / "venue",
        keys_file=keys_file(Path(sys.argv[1])),
        exchange=ExchangeSettings(liquidity=LiquiditySettings(levels=1, depth_per_level=1e14)),
        injection=Injection(latency_ms=float(sys.argv[2])),
    )
    uvloop.run(serve(Venue(SETTINGS, SCALE, _StillPrices()), lambda port: print(port, flush=True)))
