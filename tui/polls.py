"""The state of the monitor's polling for the order book and the price chart. `tui.actions.polling` does the I/O."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass

from core.model.book_ladder import BookLadder
from core.model.price_chart import PriceChart
from core.model.records import PositionRow, StopState
from core.observe.client.quote_reading import QuoteReader, QuoteReading

BOOK_INTERVAL_NS = 1_000_000_000
"""Interval between requests, for the book and the chart alike."""
STEPS_A_COLUMN_MAX = 16


@dataclass
class LadderTaken:
    """The venue's order book for the selected instrument. On failure, `ladder` is None and `reason` says why."""

    instrument: str
    ladder: BookLadder | None
    reason: str = ""
    quotes: QuoteReading | None = None


@dataclass
class ChartTaken:
    """The prices of the selected instrument. On failure, `chart` is None and `reason` says why."""

    instrument: str
    chart: PriceChart | None
    reason: str = ""
    until: int | None = None
    """The market step of the past view that requested the chart; None for the live view."""


class BookPoll:
    """The selected instrument, its latest order book, and when to request the next one."""

    def __init__(self) -> None:
        self.latest = LadderTaken("", None)
        self.is_in_flight = False
        self._requested_ns = 0
        self._quotes = QuoteReader()
        self._quoted_instrument = ""
        self._is_chosen = False

    @property
    def instrument(self) -> str:
        return self.latest.instrument

    def select(self, instrument: str) -> None:
        self.latest = LadderTaken(instrument, None)

    def choose(self, instrument: str) -> None:
        """Select the user's choice, which `follow` then leaves alone."""
        self._is_chosen = True
        if instrument != self.instrument:
            self.select(instrument)

    def follow(self, positions: Sequence[PositionRow]) -> None:
        """Select an open position if the selected instrument has none."""
        held = [row.instrument for row in positions if row.quantity and row.stop is not StopState.DUST]
        if held and not self._is_chosen and self.instrument not in held:
            self.select(held[0])

    def is_due(self, now_ns: int) -> bool:
        if self.is_in_flight or not self.instrument:
            return False
        has_response = bool(self.latest.ladder or self.latest.reason)
        return not has_response or abs(now_ns - self._requested_ns) >= BOOK_INTERVAL_NS

    def note_request(self, now_ns: int) -> None:
        self._requested_ns = now_ns
        self.is_in_flight = True

    def receive(self, response: LadderTaken) -> bool:
        """Keep `response` if its instrument is still selected, and return whether it was kept."""
        self.is_in_flight = False
        if response.instrument != self.instrument:
            return False
        if self._quoted_instrument != response.instrument:
            self._quoted_instrument = response.instrument
            self._quotes = QuoteReader()
        if response.ladder is not None:
            response.quotes = self._quotes.read(response.ladder)
        self.latest = response
        return True


class ChartPoll:
    """The live view's latest price chart, the zoom, and when to request the next chart."""

    def __init__(self) -> None:
        self.latest = ChartTaken("", None)
        self.is_in_flight = False
        self.steps_per_column = 1
        self._requested_ns = 0

    def zoom(self, factor: float) -> None:
        """Multiply the time range by `factor`, which makes the latest chart outdated."""
        wanted = int(self.steps_per_column * factor)
        self.steps_per_column = min(STEPS_A_COLUMN_MAX, max(1, wanted))
        self._requested_ns = 0

    def is_outdated(self, instrument: str, now_ns: int) -> bool:
        return self.latest.instrument != instrument or abs(now_ns - self._requested_ns) >= BOOK_INTERVAL_NS

    def note_request(self, now_ns: int) -> None:
        self._requested_ns = now_ns
        self.is_in_flight = True

    def receive(self, response: ChartTaken) -> None:
        """Keep `response`, unless a frozen view requested it."""
        self.is_in_flight = False
        if response.until is None:
            self.latest = response
