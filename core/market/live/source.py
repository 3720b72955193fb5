"""The interface to a live market source. Numbers are ticks and lots; times are the exchange's Unix milliseconds."""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from contextlib import contextmanager
from dataclasses import dataclass, field
from decimal import Decimal
from typing import Any, Final, Protocol, TypeAlias

from core.market.live.exchange_clock import ExchangeClock
from core.market.live.live_bars import Bar
from core.market.live.responses import INTEGER_BOUND, MALFORMED
from core.model.market.spec import Instruments
from net.bounded import shorten

Level: TypeAlias = tuple[int, int]
"""An order book level: (price in ticks, lots)."""
Book: TypeAlias = tuple[Sequence[Level], Sequence[Level]]
"""Bids and asks, best first."""
_EXPONENT_MAX: Final = 18
"""A number with a smaller decimal exponent fits in 64 bits. Testing the exponent is cheaper than the value."""
_FLOAT_TICKS_MAX: Final = 1e12
"""Below this, a quotient of floats is within a thousandth of a tick of the exact one."""


class SourceError(RuntimeError):
    """The exchange did not respond, refused a request or closed the connection. The message is for the user."""

    def __init__(self, text: str, wait_s: float = 0.0) -> None:
        """`wait_s` is how long to wait before sending the exchange another request."""
        super().__init__(text)
        self.wait_s = wait_s


class RegionError(SourceError):
    """The exchange does not serve this IP address."""


class UnknownSymbolError(SourceError):
    """The exchange does not list a symbol."""

    def __init__(self, text: str, symbol: str) -> None:
        super().__init__(text)
        self.symbol = symbol


@dataclass(frozen=True, slots=True)
class Listing:
    """An exchange's description of one symbol, in the exchange's own units."""

    symbol: str
    quote: str
    obstacle: str
    """Why the symbol is not trading at present; empty if it is."""
    tick_size: float
    lot_size: float
    notional_min: float
    maker_ppm: int
    """Maker fee in millionths of the traded value; `taker_ppm` has the same unit."""
    taker_ppm: int
    quantity_min: float = 0.0
    """The smallest quantity of an order; 0 if the exchange names none."""


@dataclass(frozen=True, slots=True)
class OpenedBar:
    """A completed bar, and the time at which its interval began."""

    opening_ms: int
    bar: Bar
    stated: Sequence[str | float] = field(default=(), compare=False)
    """OHLCV as the exchange states it. An old bar may have finer prices than today's tick, to which `bar` rounds."""

    @property
    def has_prices(self) -> bool:
        """Whether the bar is usable. Exchanges send zeros for a symbol that has no price, as around a delisting."""
        return min(self.bar[:4]) > 0 and self.bar[4] >= 0


@dataclass(frozen=True, slots=True)
class Page:
    """Closed bars of one instrument, oldest first."""

    bars: list[OpenedBar]
    until_ms: int
    """From the first of `bars` until this time, an interval without a bar had no trade. Nothing is known about earlier
    intervals, because exchanges drop old bars and some ignore the requested start."""
    searched_ms: int = 0
    """If not 0, the exchange may have searched only up to this past time, so later bars may exist."""


class BarTeller(Protocol):
    """Receives the events of a bar stream."""

    def heard(self) -> None:
        """Handle any message from the exchange as a sign that the stream is alive."""

    def closed(self, instrument: int, opened: OpenedBar) -> None:
        """Handle a bar that has become final."""


BookTeller: TypeAlias = Callable[[int, Sequence[Level], Sequence[Level]], None]
"""Callback that receives an instrument's index, bids and asks, best first. Either side may be empty."""


class MarketSource(Protocol):
    """One process's access to an exchange's market data."""

    clock: ExchangeClock
    settling_ms: int
    """How long after its end the stream usually closes a quiet symbol's bar."""

    @property
    def facts(self) -> dict[str, Any]:
        """The exchange's market metadata that `listings` fetched, as JSON values.

        A session stores it, so that its processes need not request it again.
        """

    async def listings(self, symbols: Sequence[str]) -> tuple[Listing, ...]:
        """Return the listings in order. Raises SourceError, or UnknownSymbolError for the first unlisted symbol."""

    async def clock_ms(self) -> int:
        """Return the exchange's time. Raises SourceError."""

    async def bars(self, instrument: int, from_ms: int, count: int) -> Page:
        """Return up to `count` closed bars, starting with the bar that opens at `from_ms`. Raises SourceError."""

    async def follow_bars(self, teller: BarTeller) -> None:
        """Pass every instrument's bars to `teller`. Never returns; raises SourceError when the connection is lost."""

    async def follow_books(self, levels: int, told: BookTeller, heard: Callable[[], None]) -> None:
        """Pass every change in the best `levels` bids and asks to `told`, and call `heard` on every message.

        A call of `heard` confirms that the books not passed to `told` are unchanged. Never returns; raises SourceError
        when the connection is lost.
        """

    async def close(self) -> None: ...


@contextmanager
def reading(subject: str) -> Iterator[None]:
    """Convert the exceptions that parsing a malformed response raises into a SourceError."""
    try:
        yield
    except MALFORMED as error:
        raise SourceError(f"{subject}: unexpected response: {shorten(repr(error))}") from None


class UnitScale:
    """Converts an exchange's decimal prices and quantities to ticks and lots."""

    def __init__(self, traded: Instruments) -> None:
        self.tick_sizes, self.lot_sizes = traded.tick_sizes, traded.lot_sizes
        self._ticks = [Decimal(str(tick)) for tick in traded.tick_sizes]
        self._lots = [Decimal(str(lot)) for lot in traded.lot_sizes]

    def price(self, instrument: int, text: str | float) -> int:
        """Round a price to ticks. Raises ArithmeticError or ValueError if it is not a number or exceeds 64 bits."""
        # Almost every price is a whole number of ticks. Floating point finds that number exactly, and sooner.
        near = float(text) / self.tick_sizes[instrument] if type(text) is str else 0.0
        if 1 <= near < _FLOAT_TICKS_MAX and abs(near - (whole := int(near + 0.5))) < 0.25:
            return whole
        ticks = Decimal(str(text)) / self._ticks[instrument]
        if ticks.adjusted() >= _EXPONENT_MAX and ticks.copy_abs() >= INTEGER_BOUND - 1:
            raise ValueError(f"the exchange's price {text!r:.40} is too large")
        return round(ticks)

    def quantity(self, instrument: int, text: str | float) -> int:
        """Round a quantity down to whole lots. Raises the same errors as `price`."""
        lots = Decimal(str(text)) / self._lots[instrument]
        if lots.adjusted() >= _EXPONENT_MAX and lots.copy_abs() >= INTEGER_BOUND:
            raise ValueError(f"the exchange's quantity {text!r:.40} is too large")
        return int(lots)

    def bar(self, instrument: int, prices: Sequence[str | float], volume: str | float) -> Bar:
        # A price never rounds down to 0, which would invalidate the step for every instrument.
        first, high, low, close = [self.price(instrument, each) or int(Decimal(str(each)) > 0) for each in prices]
        return first, high, low, close, self.quantity(instrument, volume)

    def book(
        self, instrument: int, bids: Sequence[Sequence[str | float]], asks: Sequence[Sequence[str | float]]
    ) -> tuple[list[Level], list[Level]]:
        return self.levels(instrument, bids, 1), self.levels(instrument, asks, -1)

    def levels(self, instrument: int, rows: Sequence[Sequence[str | float]], side: int = 0) -> list[Level]:
        """Convert one side of a book; `side` is 1 for bids and -1 for asks. Levels of less than one lot are dropped.

        If the exchange has reduced its tick size, a price between two of our ticks is rounded against the taker, so
        that the book never crosses. Levels that round to the same price are merged.
        """
        found: dict[int, int] = {}
        for row in rows:
            ticks = self.price(instrument, row[0])
            if side * (ticks * self._ticks[instrument] - Decimal(str(row[0]))) > 0:
                ticks -= side
            found[ticks] = found.get(ticks, 0) + self.quantity(instrument, row[1])
        return [level for level in found.items() if level[0] > 0 and level[1] > 0]
