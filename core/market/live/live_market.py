"""A session's live market: what was fetched from the exchange when the session was created, and when step 0 starts."""

from __future__ import annotations

import json
import re
from dataclasses import asdict, dataclass, field
from pathlib import Path
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray

from core.market.events import MarketData
from core.market.intervals import length_ms
from core.market.layout import HISTORY, Layout
from core.market.live.live_bars import UNKNOWN_VOLUME, LiveBars
from core.model.market.errors import DamagedMarketDataError
from core.model.market.spec import Instrument, Instruments, MarketSpec
from core.model.market.symbols import distinct_symbols, plain_symbol
from net.bounded import MIB, parse_json, read_bytes

HISTORY_ROWS: Final = 1_000
"""Number of bars fetched from before step 0, unless a strategy needs more. The first 748 go to the pattern library."""
HISTORY_LEAST: Final = 400
"""Number of past bars that a pattern library needs. A symbol with fewer is young, and its history is padded."""
INTERVALS_MS: Final = (1_000, 86_400_000)
"""The shortest and the longest step. Weeks and months are excluded because their definitions vary."""
_ENDLESS: Final = 1 << 50
"""Nominal row count of a live market, so large that playback never starts again from the first row."""
_YEAR_MS: Final = 365.25 * 86_400_000
_UNITS: Final = (("day", 86_400_000), ("hour", 3_600_000), ("minute", 60_000), ("second", 1_000))
_MARKET, _HISTORY = "market.json", "history.npy"
_DAMAGED: Final = ("the session's stored market file is damaged or too large", "Start a new session")
_MARKET_BYTES_MAX: Final = 4 * MIB
_HISTORY_BYTES_MAX: Final = 512 * MIB


@dataclass(frozen=True, slots=True)
class MarketChoice:
    """A parsed market name such as `binance:BTCUSDT,eth/usdt`."""

    exchange: str
    symbols: tuple[str, ...]


def parse_market(text: str) -> MarketChoice:
    """Parse `EXCHANGE:SYMBOL,SYMBOL`. Raises ValueError that shows the expected format."""
    exchange, _, names = text.partition(":")
    # Binance's own API uses no slash; ccxt resolves either spelling.
    spell = plain_symbol if exchange.strip().lower() == "binance" else str.upper
    symbols = distinct_symbols(filter(None, (spell(name.strip()) for name in names.split(","))))
    if not re.fullmatch(r"[a-z0-9_]+", exchange.strip().lower()) or not symbols:
        raise ValueError(f"invalid market {text!r}: expected EXCHANGE:SYMBOL,SYMBOL such as binance:BTCUSDT,ETHUSDT")
    return MarketChoice(exchange.strip().lower(), symbols)


def parse_step(text: str) -> int:
    """Convert a step length such as `1s` or `5m` to milliseconds. Raises ValueError unless it is from 1s to 1d."""
    step_ms = length_ms(text)
    shortest, longest = INTERVALS_MS
    if not shortest <= step_ms <= longest:
        raise ValueError(
            f"invalid market step length {text}: expected an interval from 1s to 1d that the exchange offers"
        )
    return step_ms


@dataclass(frozen=True, slots=True)
class Continuation:
    """Where a session picks up after the one that it takes over from, in exchange time."""

    origin_ms: int
    """When the bot's first bar opened."""
    undecided_ms: int
    """When the first bar opened that no earlier session has decided."""


@dataclass(frozen=True, slots=True)
class LiveMarket:
    """Describes a live market. It is fixed when the session is created, and identical in all of its processes."""

    exchange: str
    address: str
    """Address of the market data host; empty for the exchange's default."""
    step: str
    """The bar interval in the exchange's notation, such as `1m`."""
    start_ms: int
    """Start of step 0 in exchange time. The bar of step N opens N steps after it."""
    traded: Instruments
    quote: str
    maker_ppm: int
    """Maker fee in millionths of the traded value; `taker_ppm` has the same unit."""
    taker_ppm: int
    notional_min: float
    """Minimum value of an order, in the quote currency."""
    facts: dict[str, Any] = field(default_factory=dict)
    opened_ms: int = 0
    """When the session was created, in exchange time; 0 for a session of release 0.5 or earlier."""
    origin_ms: int = 0
    """This field and the next are those of a `Continuation`; 0 in a bot's first session."""
    undecided_ms: int = 0

    @property
    def steps_before(self) -> int:
        """The number of bars between the bot's first one and step 0."""
        return max(0, -self.step_at(self.origin_ms)) if self.origin_ms else 0

    @property
    def first_whole_step(self) -> int:
        """The first step whose bar lies wholly after the positions with which the session started were last decided."""
        return self.step_at(self.undecided_ms - 1) + 1 if self.undecided_ms else 1

    def continuation(self, undecided_step: int) -> Continuation:
        """Return where a successor picks up, if this session has decided every step before `undecided_step`."""
        undecided_ms = self.opening_ms(undecided_step) if undecided_step else self.undecided_ms or self.start_ms
        return Continuation(origin_ms=self.origin_ms or self.start_ms, undecided_ms=undecided_ms)

    @property
    def step_ms(self) -> int:
        return length_ms(self.step)

    def opening_ms(self, step: int) -> int:
        """Return the opening time of a step's bar. Negative steps belong to the history."""
        return self.start_ms + step * self.step_ms

    def closing_ms(self, step: int) -> int:
        return self.opening_ms(step + 1)

    def step_at(self, time_ms: int) -> int:
        return (time_ms - self.start_ms) // self.step_ms

    def save(self, folder: Path, history: NDArray[np.int64]) -> None:
        """Write the market and `history`, the bars before step 0 (int64 [rows, instruments, OHLCV]), to `folder`."""
        folder.mkdir(parents=True, exist_ok=True, mode=0o700)
        values = asdict(self)
        del values["traded"]  # the session stores it in `instruments.json`
        (folder / _MARKET).write_text(json.dumps(values, indent=1) + "\n", encoding="utf-8")
        np.save(folder / _HISTORY, history)

    @classmethod
    def load(cls, folder: Path, traded: Instruments) -> LiveMarket:
        """Read the market that `save` wrote. Raises MarketDataError if the file is damaged or too large."""
        path = folder / _MARKET
        try:
            return cls(traded=traded, **parse_json(read_bytes(path, _MARKET_BYTES_MAX)))
        except (ValueError, TypeError):
            raise DamagedMarketDataError(path, *_DAMAGED) from None

    @property
    def spec(self) -> MarketSpec:
        traded, step_ms = self.traded, self.step_ms
        label, unit_ms = next((label, unit) for label, unit in _UNITS if step_ms >= unit)
        length = f"{step_ms / unit_ms:g} {label}{'' if step_ms == unit_ms else 's'}"
        count = len(traded.symbols)
        return MarketSpec(
            name=self.exchange,
            title=f"{self.exchange} live: {count} instrument{'' if count == 1 else 's'}, {length} per step",
            instruments=tuple(Instrument(index, symbol) for index, symbol in enumerate(traded.symbols)),
            tick_size=traded.tick_size,
            lot_size=traded.lot_size,
            steps_total=_ENDLESS,
            step_label=label,
            has_depth=False,
            source=self.exchange,
            annualisation=_YEAR_MS / step_ms,
            tick_sizes=traded.tick_sizes,
            lot_sizes=traded.lot_sizes,
            order_lots=traded.order_lots,
            step_ms=step_ms,
        )

    def data(self, folder: Path) -> MarketData:
        """Return the market data with the history stored in `folder`. Add later bars to its `events`, a `LiveBars`."""
        try:
            # Mapping checks the header's shape against the size of the file before anything is allocated.
            mapped = np.lib.format.open_memmap(folder / _HISTORY, mode="r")
        except (ValueError, OverflowError):
            mapped = None
        if mapped is None or not mapped.ndim or mapped.nbytes > _HISTORY_BYTES_MAX:
            raise DamagedMarketDataError(folder / _HISTORY, *_DAMAGED)
        history = np.array(mapped)
        ends_ms = self.start_ms + np.arange(1 - len(history), 1) * self.step_ms
        layout = Layout(_ENDLESS, len(history) - HISTORY, HISTORY)
        firsts = first_rows(history)
        return MarketData(
            spec=self.spec,
            layout=layout,
            ts_ns=ends_ms.astype(np.int64) * 1_000_000,
            events=LiveBars(history),
            first_rows=firsts if firsts.any() else None,
            steps_before=self.steps_before,
        )


def first_rows(history: NDArray[np.int64]) -> NDArray[np.int64]:
    """Return the row of each instrument's first known bar in `history`, int64 [rows, instruments, OHLCV]."""
    rows: NDArray[np.int64] = (history[:, :, 4] != UNKNOWN_VOLUME).argmax(axis=0)
    return rows
