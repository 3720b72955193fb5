"""Converts a step's `Market` and `Answer` to plain data that can cross to another process, and back.

A model process has its own copy of a recording. Live bars can be corrected later, so each step brings all that the
strategy can read of them.
"""

from __future__ import annotations

import contextlib
from collections.abc import Iterable, Sequence
from dataclasses import replace
from functools import partial
from typing import Any, TypeAlias

import numpy as np
from msgspec import Struct
from numpy.typing import NDArray

from core.market.events import MarketData, PanelEvents, TickEvents
from core.market.live.live_market import HISTORY_ROWS
from core.strategy.api import Market, Past
from core.strategy.fits.window import FitBars
from core.strategy.market_view import Levels
from core.strategy.user.answers import Answer, Options, unset
from core.strategy.user.history import BarHistory

PackedAnswer: TypeAlias = tuple[list[Any], list[Any] | None, bytes]
"""An `Answer`'s arrays, options and remembered values. An Ellipsis stands for the shared array `unset(n)`."""


class PackedMarket(Struct, frozen=True):
    step: int
    length: int
    """Number of columns of `Market.closes`."""
    cash: float
    states: tuple[str, ...]
    table: bytes
    """Positions, news, three rows of the patterns' forecast and six about the positions, float64[11, n]."""
    last_exits: list[list[Any]]
    books: list[Levels | str] | None
    """Each instrument's order book, or why it has none; None unless a strategy needs books."""
    live_bars: FitBars | None


def data_for_child(data: MarketData) -> MarketData:
    """Return `data` without the events that a model process never reads."""
    if data.spec.is_live:
        return replace(data, events=PanelEvents(np.empty((0, len(data.spec.symbols)), np.int64)))
    if isinstance(data.events, TickEvents):
        return replace(data, events=TickEvents(data.events.trades))
    return data


def pack_market(market: Market, *, history: int, is_live: bool, checks_history: bool) -> PackedMarket:
    """Copy what a strategy with this `history` can read of `market`. A check of the history needs more bars."""
    length = market.closes.shape[1]
    live_bars = None
    if is_live and checks_history:
        with contextlib.suppress(LookupError):  # the node lacks older bars
            live_bars = _latest_bars(market, max(HISTORY_ROWS, history))
    if is_live and live_bars is None:
        live_bars = _latest_bars(market, max(length, history))
    courses: tuple[NDArray[np.float64], ...]
    courses = (market.entry_prices, market.bars_held, market.best_prices, market.worst_prices)
    courses += (market.stop_prices, market.target_prices)
    return PackedMarket(
        step=market.step,
        length=length,
        cash=market.cash,
        states=market.states,
        table=b"".join(row.tobytes() for row in (market.positions, market.news, *market.patterns, *courses)),
        last_exits=[field.tolist() for field in market.last_exits],
        books=None if market._make_book is None else [_packed_book(market, at) for at in range(len(market))],
        live_bars=live_bars,
    )


def _latest_bars(market: Market, count: int) -> FitBars:
    past = market._past
    assert past is not None
    count = min(count, past.available)
    return FitBars(
        symbols=tuple(market.symbols),
        table=np.array(past.bars(count)),
        end_times=past.times(count),
        is_known=past.known(count),
        own_columns=None,
    )


def _packed_book(market: Market, instrument: int) -> Levels | str:
    try:
        bids, asks = market.book(instrument)
    except LookupError as error:
        return str(error)
    return bids, asks


def unpack_market(packed: PackedMarket, data: MarketData, bars: BarHistory) -> Market:
    row = data.layout.row_of(packed.step - data.steps_before)
    past: Past = packed.live_bars or bars.at(row)
    positions, news, *others = np.frombuffer(packed.table).reshape(-1, len(packed.states))
    return Market(
        past.closes(packed.length),
        data.spec.symbols,
        positions=positions,
        cash=packed.cash,
        held=partial(tuple, others[3:7]),
        levels=partial(tuple, others[7:]),
        last_exits=partial(tuple, packed.last_exits),
        step=packed.step,
        time_ns=data.time_ns(row) - data.date_offset_ns,
        past=past,
        patterns=others[:3],
        news=news,
        book=None if packed.books is None else partial(_unpacked_book, packed.books),
        states=packed.states,
    )


def _unpacked_book(books: Sequence[Levels | str], instrument: int) -> Levels:
    book = books[instrument] if 0 <= instrument < len(books) else f"the market has no instrument {instrument}"
    if not isinstance(book, str):
        return book
    raise LookupError(book)


def pack_answer(answer: Answer) -> PackedAnswer:
    none = unset(len(answer.signals))
    options = None if answer.options is None else _replaced(answer.options, none, ...)
    return _replaced(answer[:3], none, ...), options, answer.remembered


def unpack_answer(packed: PackedAnswer) -> Answer:
    arrays, options, remembered = packed
    none: NDArray[np.float64] = unset(len(arrays[0]))
    own_options = None if options is None else Options._make(_replaced(options, ..., none))
    return Answer._make((*_replaced(arrays, ..., none), own_options, remembered))


def _replaced(values: Iterable[Any], old: object, new: object) -> list[Any]:
    return [new if value is old else value for value in values]
