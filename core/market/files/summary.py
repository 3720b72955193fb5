"""Summarises in one paragraph how the user's recording was interpreted."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from typing import Final

import numpy as np

from core.market.events import MarketData, PanelEvents
from core.market.files.calendars import named
from core.market.files.own_columns import unbooked_dividends
from core.market.files.panel import step_of
from core.market.files.prices import Prices
from core.market.files.recognise import Kind
from core.model.market.symbols import sorted_symbols
from core.model.text.formats import format_amount, format_time

_SHARE_MOST: Final = 0.02
"""A minimum order should cost at most this share of the cash, because a position is only a few percent of it."""
_FIXED_POINT_LEAST: Final = 1e8
"""Integer prices of at least this value are probably fixed-point numbers in units of 1e-9."""


def unaffordable(data: MarketData, cash: float, traded: Collection[int] = ()) -> str:
    """Return a warning about instruments whose minimum order is too expensive for `cash`, or '' if there are none.

    `traded` lists the instruments that a backtest did trade, which need no warning.
    """
    spec = data.spec
    row = min(data.layout.first_trading_row, spec.steps_total - 1)
    least = spec.price(data.events.closes(row, row + 1))[0]
    least *= spec.quantity(np.array(spec.order_lots))
    dear = [
        f"{spec.symbols[at]} {format_amount(cost, cash, brief=True)}"
        for at, cost in enumerate(least.tolist())
        if cost > _SHARE_MOST * cash and at not in traded
    ]
    if not dear:
        return ""
    return (
        f"Cash of {format_amount(cash, brief=True)} allows no small positions at these minimum order costs: "
        f"{named(dear)}; raise starting_cash, or lower lot_sizes"
    )


def paragraph(data: MarketData, files: Sequence[Prices], said: Sequence[str]) -> str:
    """Tell the user how the files were read: format, instruments, time span, step, price column and any warnings."""
    first, spec = files[0], data.spec
    column = "" if first.kind is Kind.WIDE or first.is_mid else f", prices from the column {first.price}"
    count = f"{len(files)} files, " if len(files) > 1 else ""
    span = f"{format_time(data.ts_ns[0], with_zone=False)} to {format_time(data.ts_ns[-1])}"
    step = step_of(data.ts_ns)[1] if isinstance(data.events, PanelEvents) else "1 second"
    sentences = [
        f"{count}{first.kind.value} of {named(spec.symbols)}{column}",
        f"{spec.steps_total} steps, {step} per step, from {span}",
        *([f"read into market.columns: {', '.join(data.columns)}"] if data.columns else []),
        *remarks(data, files, said),
    ]
    return ". ".join(sentence[0].upper() + sentence[1:] for sentence in sentences) + "."


def remarks(data: MarketData, files: Sequence[Prices], said: Sequence[str]) -> tuple[str, ...]:
    """List what was dropped, changed or guessed while reading the files, and what looks wrong in them."""
    spec, sentences = data.spec, [*dict.fromkeys(text for prices in files for text in prices.said), *said]
    sentences += _reordered_columns(spec.symbols, files)
    if not all(prices.is_adjusted for prices in files):
        sentences += unbooked_dividends(data)
    closes = data.closes(0, min(spec.steps_total, 1000))
    if min(spec.tick_sizes) >= 1.0 and closes.min() >= _FIXED_POINT_LEAST:
        sentences.append("prices this large look like units of a billionth; set unit=1e-9 to convert them")
    return tuple(sentences)


def _reordered_columns(symbols: Sequence[str], files: Sequence[Prices]) -> Iterator[str]:
    """Warn if a list of weights in the order of a table's columns would go to the wrong instruments."""
    if any(prices.kind is Kind.WIDE and tuple(prices.symbols) != sorted_symbols(prices.symbols) for prices in files):
        yield (
            f"instruments are sorted by name, unlike the columns: {named(symbols)}; a list of signals or weights"
            " follows that order, whereas a dict is matched by symbol"
        )
