"""Maps a recording onto the exchange's clock: the public trades up to a given time, and the bars they form.

Public trades are computed from the recording and the queried time, so nothing has to be played, and the history is the
same whenever it is queried. Only our accounts' trades are stored; they share one id sequence with the recorded trades.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Callable, Sequence
from dataclasses import dataclass, field
from itertools import pairwise
from typing import Final

import numpy as np
from numpy.typing import NDArray

from core.exchanges.local.account import VenueOrder
from core.exchanges.local.liquidity import Level
from core.exchanges.local.stop_orders import is_triggered
from core.market.depth import BookState
from core.market.events import MarketData, PanelEvents, TickEvents

BOOK_LEVELS: Final = 1_000
_STEP_US: Final = 1_000_000
"""Length of one row in a recording of trades: one second."""
_NEVER: Final = 1 << 62
_Array = NDArray[np.int64]


@dataclass(frozen=True, slots=True)
class Pace:
    """How a recording's rows are mapped onto the exchange's clock."""

    first_row: int
    """The row that begins when the exchange starts. Rows count on when the recording loops."""
    start_ms: int
    """The exchange's time at the start of `first_row`."""
    bar_ms: int = 0
    """Duration of a row; 0 uses the recorded duration."""
    speed: float = 1.0
    """Playback speed, as a multiple of real time."""


@dataclass(frozen=True, slots=True)
class PublicTrades:
    """Consecutive trades of one instrument, oldest first. Each array has one item per trade, in ticks and lots."""

    first_id: int
    time_ms: _Array
    price: _Array
    lots: _Array
    buyer_is_maker: NDArray[np.bool_]


@dataclass(frozen=True, slots=True)
class Bar:
    """A kline in ticks and lots. A bar without trades repeats the last close, and its `first_id` is -1."""

    open: int
    high: int
    low: int
    close: int
    volume: int = 0
    value_quanta: int = 0
    count: int = 0
    bought: int = 0
    """Lots bought by takers."""
    bought_quanta: int = 0
    first_id: int = -1
    last_id: int = -1


@dataclass(slots=True)
class _Prints:
    """The recorded trades of one instrument. `time_us` is each trade's time since the start of the recording."""

    price: _Array
    lots: _Array
    time_us: _Array


@dataclass(slots=True)
class _Own:
    """Trades of our accounts and injected trades, oldest first."""

    ids: list[int] = field(default_factory=list)
    time_ms: list[int] = field(default_factory=list)
    price: list[int] = field(default_factory=list)
    lots: list[int] = field(default_factory=list)
    buyer_is_maker: list[bool] = field(default_factory=list)


@dataclass(slots=True)
class _Edits:
    """The halts and the rounding that are applied to one instrument's recorded trades during playback.

    A "position" is a trade's index in the playback. It keeps counting when the recording starts again.
    """

    gaps: list[tuple[int, int]] = field(default_factory=list)
    """Ranges of positions skipped during halts, oldest first. The range of an ongoing halt ends at `_NEVER`."""
    grids: list[tuple[int, int, int]] = field(default_factory=list)
    """Rows of (position, ticks, lots): from that position on, prices and quantities are multiples of these sizes."""


class Tape:
    """Every public trade of a market, by exchange time.

    A row with only a close becomes one trade of the minimum order quantity, at the end of the row. A full bar becomes
    trades at its open, high, low and close, which share its volume.
    """

    def __init__(self, data: MarketData, pace: Pace, copies: int = 1) -> None:
        """`copies` repeats the list of instruments, to make a larger market with the same prices."""
        self.pace = pace
        events = data.events
        bar_us = pace.bar_ms * 1_000
        if bar_us:
            self._row_ends_us = np.arange(1, len(data.ts_ns) + 1, dtype=np.int64) * bar_us
        else:
            times_us = data.ts_ns // 1_000
            bar_us = int(np.median(np.diff(times_us)))
            self._row_ends_us = times_us - times_us[0] + bar_us
        self._lap_us = int(self._row_ends_us[-1])
        laps, row = divmod(pace.first_row, len(self._row_ends_us))
        self._origin_us = laps * self._lap_us + int(self._row_ends_us[row]) - bar_us
        self._us_per_ms = max(1, round(pace.speed * 1_000))
        self.bar_ms = bar_us // self._us_per_ms
        """The usual duration of a row on the exchange's clock."""
        self._prints = _prints_of(data, self._row_ends_us, bar_us) * copies
        self.now_ms = pace.start_ms
        """The time that the market has reached; `PublicMarket` advances it."""
        self._close = events.close if isinstance(events, PanelEvents) and events.rest is None else None
        self._copies = copies
        self._least = data.spec.order_lots
        self._own = [_Own() for _ in self._prints]
        self._books = [BookState(depth) for depth in events.depth]
        self._depth = events.depth
        self._book_row = -1
        self._edits: dict[int, _Edits] = {}
        self._injected: dict[int, tuple[int, int]] = {}
        """By instrument, the number of recorded trades before its last injected trade, and that trade's price."""
        self.revisions = [0] * len(self._prints)
        """By instrument, a number that changes whenever its trades, past or future, may have changed."""

    # Halts and changes of tick or lot size

    def set_trading(self, instrument: int, is_trading: bool) -> None:
        """Halt or resume an instrument. Recorded trades that fall within a halt are skipped."""
        self.revisions[instrument] += 1
        gaps = self._edits.setdefault(instrument, _Edits()).gaps
        position = self._position(instrument, self.now_ms + 1)
        is_halted = bool(gaps) and gaps[-1][1] == _NEVER
        if is_trading and is_halted:
            gaps[-1] = gaps[-1][0], max(gaps[-1][0], position)
        elif not is_trading and not is_halted:
            gaps.append((max(1, position), _NEVER))  # the first trade must set a price

    def set_grid(self, instrument: int, ticks: int, lots: int, *, rewrite_history: bool = False) -> None:
        """Round the instrument's recorded trades from now on to multiples of `ticks` and `lots`."""
        position = 0 if rewrite_history else self._position(instrument, self.now_ms + 1)
        self.revisions[instrument] += 1
        grids = self._edits.setdefault(instrument, _Edits()).grids
        if not grids or grids[-1][1:] != (ticks, lots):
            grids.append((position, ticks, lots))

    # Time

    def _place_us(self, time_ms: int) -> int:
        return self._origin_us + (time_ms - self.pace.start_ms) * self._us_per_ms

    def _times_ms(self, place_us: _Array) -> _Array:
        return self.pace.start_ms + (place_us - self._origin_us) // self._us_per_ms

    def rows_over(self, time_ms: int) -> int:
        """Return how many rows of the recording have been played by `time_ms`. The count continues when it loops."""
        lap, rest = divmod(self._place_us(time_ms), self._lap_us)
        return lap * len(self._row_ends_us) + int(np.searchsorted(self._row_ends_us, rest, side="right"))

    # Prices

    def advance_to(self, step: int) -> tuple[int, ...]:
        """Return the current prices. `step` is ignored, because the prices follow the clock."""
        return self.closes(self.now_ms)

    def closes(self, time_ms: int) -> tuple[int, ...]:
        """Return each instrument's last price at `time_ms` in ticks, or its first price if it has not traded yet."""
        if self._close is not None:
            at = max(0, self._position(0, time_ms + 1) - 1) % len(self._close)
            found: list[int] = self._close[at].tolist() * self._copies
        else:
            found = [
                int(prints.price[max(0, self._position(i, time_ms + 1) - 1) % len(prints.price)])
                for i, prints in enumerate(self._prints)
            ]
        for i in self._edits:
            last = max(0, self._recorded_before(i, time_ms + 1) - 1)
            found[i] = int(self._recorded(i, last, last + 1).price[0])
        for i, price in self.injected_prices(time_ms).items():
            found[i] = price
        return tuple(found)

    def injected_prices(self, time_ms: int) -> dict[int, int]:
        """Return, by instrument, the price of each injected trade that no recorded trade has followed by `time_ms`."""
        return {
            instrument: price
            for instrument, (recorded, price) in self._injected.items()
            if recorded == self._recorded_before(instrument, time_ms + 1)
        }

    def inject_trade(self, instrument: int, price: int, lots: int) -> None:
        """Add a trade at the current time. Its price is the instrument's until the next recorded or injected trade."""
        has_fallen = price < self.closes(self.now_ms)[instrument]
        self.record(instrument, price, lots, buyer_is_maker=has_fallen, time_ms=self.now_ms)
        self._injected[instrument] = (self._recorded_before(instrument, self.now_ms + 1), price)

    def has_traded(self, after_ms: int, until_ms: int) -> bool:
        """Return whether any instrument has a recorded trade in the interval (`after_ms`, `until_ms`]."""
        several = range(1 if self._close is not None else len(self._prints))  # a panel's instruments trade together
        return any(self._position(at, after_ms + 1) != self._position(at, until_ms + 1) for at in several)

    def extremes(self, instrument: int, after_ms: int, until_ms: int) -> list[int]:
        """Return the lowest and highest recorded prices in (`after_ms`, `until_ms`], in chronological order."""
        first, stop = (self._recorded_before(instrument, at + 1) for at in (after_ms, until_ms))
        if first >= stop:
            return []
        prices = self._recorded(instrument, first, stop).price
        places = sorted({int(prices.argmin()), int(prices.argmax())})
        return [int(prices[place]) for place in places]

    def first_trigger(self, order: VenueOrder, after_ms: int, until_ms: int) -> tuple[int, int, int] | None:
        """Return the number, price and time of the first recorded trade in (`after_ms`, `until_ms`] to trigger a stop.

        The last trade is left out: `closes` gives its price more cheaply, and it is usually the only one.
        """
        first = self._recorded_before(order.instrument, max(after_ms, order.time_ms) + 1)
        stop = self._recorded_before(order.instrument, until_ms + 1) - 1
        if first >= stop:
            return None
        trades = self._recorded(order.instrument, first, stop)
        for index, price in enumerate(trades.price.tolist()):
            if is_triggered(order, price):
                return first + index, price, self._times_ms(trades.time_us).item(index)
        return None

    @property
    def recorded_book(self) -> Callable[[int], tuple[Sequence[Level], Sequence[Level]]] | None:
        """A function that returns the current recorded depth; None if the recording has no depth."""
        return self._book if self._books else None

    def _book(self, instrument: int) -> tuple[list[Level], list[Level]]:
        """Return the order book at the end of the last completed row."""
        row = max(0, self.rows_over(self.now_ms) - 1) % len(self._row_ends_us)
        if row < self._book_row:
            self._books = [BookState(depth) for depth in self._depth]
        if row != self._book_row:
            self._book_row = row
            for state, depth in zip(self._books, self._depth, strict=True):
                state.apply_to(int(depth.ends[row]))
        book = self._books[instrument % len(self._books)].book(BOOK_LEVELS)
        bids, asks = ([(int(price), int(lots)) for price, lots in side.tolist()] for side in (book.bids, book.asks))
        return bids, asks

    # Trades

    def record(self, instrument: int, price: int, lots: int, buyer_is_maker: bool, time_ms: int) -> int:
        """Store a trade of one of our accounts, and return its trade id."""
        own = self._own[instrument]
        time_ms = max(time_ms, own.time_ms[-1]) if own.time_ms else time_ms
        trade_id = self.count(instrument, time_ms)
        self.revisions[instrument] += 1
        own.ids.append(trade_id)
        own.time_ms.append(time_ms)
        own.price.append(price)
        own.lots.append(lots)
        own.buyer_is_maker.append(buyer_is_maker)
        return trade_id

    def count(self, instrument: int, time_ms: int) -> int:
        """Return the number of trades up to and including `time_ms`, which is also the next trade id."""
        return self.first_from(instrument, time_ms + 1)

    def first_from(self, instrument: int, time_ms: int) -> int:
        """Return the id of the first trade at or after `time_ms`."""
        return self._recorded_before(instrument, time_ms) + bisect_left(self._own[instrument].time_ms, time_ms)

    def trades(self, instrument: int, first: int, stop: int) -> PublicTrades:
        first = max(0, first)
        stop = max(first, stop)
        own = self._own[instrument]
        low, high = bisect_left(own.ids, first), bisect_left(own.ids, stop)
        begin, end = first - low, stop - high
        earlier = min(1, begin)  # the previous trade shows whether the price fell
        found = self._recorded(instrument, begin - earlier, end)
        price, lots, time_ms = found.price[earlier:], found.lots[earlier:], self._times_ms(found.time_us[earlier:])
        fell = price < (found.price[:-1] if earlier else np.concatenate([price[:1], price[:-1]]))
        if low < high:
            places = [own.ids[k] - first - (k - low) for k in range(low, high)]
            time_ms = np.insert(time_ms, places, own.time_ms[low:high])
            price = np.insert(price, places, own.price[low:high])
            lots = np.insert(lots, places, own.lots[low:high])
            fell = np.insert(fell, places, own.buyer_is_maker[low:high])
        return PublicTrades(first, time_ms, price, lots, fell)

    def bars(self, instrument: int, edges_ms: list[int]) -> list[Bar]:
        """Return one bar for each pair of consecutive times in `edges_ms`; the start is included and the end is not.

        The instrument must have traded before the end of the first bar.
        """
        ids = [self.first_from(instrument, edge) for edge in edges_ms]
        found = self.trades(instrument, ids[0], ids[-1])
        bars: list[Bar] = []
        close = int(self.trades(instrument, ids[0] - 1, ids[0]).price[0]) if ids[0] else 0
        for first, stop in pairwise(ids):
            if first == stop:
                bars.append(Bar(close, close, close, close))
                continue
            bars.append(_bar(found, first, stop))
            close = bars[-1].close
        return bars

    def windows(self, from_ms: int, until_ms: int) -> list[Bar]:
        """Return each instrument's bar for [`from_ms`, `until_ms`). All instruments must have traded by its end."""
        edges = [[max(from_ms, self.began_ms(at)), until_ms] for at in range(len(self._prints))]
        first, stop = (self._position(0, edge) for edge in edges[0])
        if self._close is None or first == stop or stop > len(self._close):
            return [self.bars(at, edge)[0] for at, edge in enumerate(edges)]
        # Compute all instruments' bars at once from the shared rows, then redo those with own trades or edits.
        rows = self._close[first:stop]
        before = self._close[max(0, first - 1) : stop - 1] if first else np.concatenate([rows[:1], rows[:-1]])
        bought = np.where(rows >= before, rows, 0)
        columns = (rows[0], rows.max(0), rows.min(0), rows[-1], rows.sum(0), (bought > 0).sum(0), bought.sum(0))
        count = stop - first
        found = [
            Bar(o, h, low, c, count * lots, value * lots, count, taken * lots, worth * lots, first, stop - 1)
            for lots, o, h, low, c, value, taken, worth in zip(
                self._least, *(column.tolist() for column in columns), strict=True
            )
        ] * self._copies
        for at, own in enumerate(self._own):
            if own.ids or at in self._edits:
                (found[at],) = self.bars(at, edges[at])
        return found

    def began_ms(self, instrument: int) -> int:
        """Return the time of an instrument's first trade."""
        own = self._own[instrument]
        if own.ids and own.ids[0] == 0:
            return own.time_ms[0]
        return int(self._times_ms(self._prints[instrument].time_us[:1])[0])

    def _recorded_before(self, instrument: int, time_ms: int) -> int:
        """Count the recorded trades played before `time_ms`. Trades that were skipped during halts do not count."""
        position = self._position(instrument, time_ms)
        gaps = self._edits[instrument].gaps if instrument in self._edits else ()
        return position - sum(min(stop, position) - first for first, stop in gaps if first < position)

    def _position(self, instrument: int, time_ms: int) -> int:
        times_us = self._prints[instrument].time_us
        lap, rest = divmod(self._place_us(time_ms), self._lap_us)
        return 0 if lap < 0 else lap * len(times_us) + int(times_us.searchsorted(rest, side="left"))

    def _recorded(self, instrument: int, first: int, stop: int) -> _Prints:
        """Return the recorded trades numbered first..stop-1. Trades that were skipped during halts have no number.

        Prices and quantities are rounded as `set_grid` requested. Times keep increasing when the recording loops.
        """
        prints, edits = self._prints[instrument], self._edits.get(instrument)
        positions = np.arange(first, stop, dtype=np.int64)
        for gap_first, gap_stop in edits.gaps if edits else ():
            positions[positions >= gap_first] += gap_stop - gap_first
        laps, rows = np.divmod(positions, len(prints.price))
        price, lots = prints.price[rows], prints.lots[rows]
        for position, ticks, least in edits.grids if edits else ():
            later = positions >= position
            price[later] = np.maximum(1, (prints.price[rows[later]] + ticks // 2) // ticks) * ticks
            lots[later] = -(-prints.lots[rows[later]] // least) * least
        return _Prints(price, lots, prints.time_us[rows] + laps * self._lap_us)


def _bar(found: PublicTrades, first: int, stop: int) -> Bar:
    rows = slice(first - found.first_id, stop - found.first_id)
    price, lots = found.price[rows], found.lots[rows]
    # Use floating point, which is exact up to 2^53 quanta and never overflows.
    value = price.astype(np.float64) * lots
    bought = ~found.buyer_is_maker[rows]
    return Bar(
        open=int(price[0]),
        high=int(price.max()),
        low=int(price.min()),
        close=int(price[-1]),
        volume=int(lots.sum()),
        value_quanta=int(value.sum()),
        count=stop - first,
        bought=int(lots[bought].sum()),
        bought_quanta=int(value[bought].sum()),
        first_id=first,
        last_id=stop - 1,
    )


def _prints_of_bars(rest: _Array, close: _Array, least: int, row_ends_us: _Array, bar_us: int) -> _Prints:
    """Return the fewest trades that reproduce each bar: the open, the two extremes, then the close.

    The low comes first in a rising bar, and the high in a falling one. The close gets the remaining volume. A bar
    without volume has trades only if its price moves, as in a file of exchange rates, or if it is the first bar.
    """
    first, high, low, volume = rest.T
    rises = close >= first
    price = np.stack([first, np.where(rises, low, high), np.where(rises, high, low), close], axis=1)
    beyond_low, beyond_high = low < np.minimum(first, close), high > np.maximum(first, close)
    moved = (first != close) | beyond_low | beyond_high
    wanted = [moved, np.where(rises, beyond_low, beyond_high), np.where(rises, beyond_high, beyond_low)]
    has_trades = (volume > 0) | moved | (np.diff(close, prepend=0) != 0)
    lots = np.stack([*wanted, has_trades], axis=1) * np.int64(least)
    lots[:, 3] += np.maximum(volume - lots.sum(axis=1), 0)
    times_us = row_ends_us[:, None] - bar_us + np.array([0, 1, 2, 4]) * (bar_us // 4) - np.array([0, 0, 0, 1])
    traded = lots > 0
    return _Prints(price[traded], lots[traded], times_us[traded])


def _prints_of(data: MarketData, row_ends_us: _Array, bar_us: int) -> list[_Prints]:
    events = data.events
    if isinstance(events, PanelEvents) and events.rest is not None:
        columns = enumerate(data.spec.order_lots)
        return [
            _prints_of_bars(events.rest[:, i], events.close[:, i], least, row_ends_us, bar_us) for i, least in columns
        ]
    if isinstance(events, PanelEvents):
        at = row_ends_us - 1
        lots = [np.broadcast_to(np.int64(least), row_ends_us.shape) for least in data.spec.order_lots]
        return [_Prints(events.close[:, i], each, at) for i, each in enumerate(lots)]
    assert isinstance(events, TickEvents)
    found = []
    for trades in events.trades:
        count = np.diff(trades.ends, prepend=0)
        row = np.repeat(np.arange(len(trades.ends)), count)
        within = np.arange(len(row)) - (trades.ends - count)[row]
        stop = int(trades.ends[-1])
        if trades.ts_ns is None:
            part_us = (2 * within + 1) * bar_us // (2 * count[row])  # spread evenly over the row
        else:
            into_us = _STEP_US - (data.ts_ns[row] - trades.ts_ns[:stop]) // 1_000
            part_us = np.clip(into_us, 0, _STEP_US - 1) * bar_us // _STEP_US
        found.append(_Prints(trades.price[:stop], trades.lots[:stop], row_ends_us[row] - bar_us + part_us))
    return found
