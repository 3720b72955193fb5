"""Takes a backtest's signals from one call of `Strategy.all_signals`, and checks them for look-ahead."""

from __future__ import annotations

import math
import time
from collections.abc import Callable, Iterator
from contextlib import suppress
from itertools import pairwise
from typing import Any, Final, NoReturn

import numpy as np
from numpy.typing import NDArray

from core.commands.backtest.look_ahead import FADING_FACTOR, DifferenceError, LookAheadCheck
from core.commands.backtest.signals import Signals
from core.commands.backtest.skipping import Holdings
from core.strategy.api import Market, Strategy, Targets, Weights
from core.strategy.ensemble import Said
from core.strategy.fits.schedule import MODEL_ROUNDING
from core.strategy.load import StrategyError
from core.strategy.user.answers import Answer, fields_of, table_of
from core.strategy.user.history import HistoryError, strict_window
from core.strategy.user.tables import by_bar, is_table

SAMPLES: Final = 50
"""Number of bars of each kind that are recomputed: any, at a change, before a change, and before the largest moves."""
_PART_SAMPLES_MIN: Final = 2


class _Prices(Market):
    """A market without an account, which does not exist before the signals do."""

    def _refuse(self) -> NoReturn:
        raise HistoryError(
            "all_signals() cannot read positions, cash or equity; use the exits of Targets, or signals()"
        )

    positions = cash = _held = _levels = last_exits = property(_refuse)


def is_vectorised(signals: Signals) -> bool:
    """Return whether the strategy's results can be taken from `all_signals`."""
    strategy = signals.simple
    return strategy is not None and strategy.kind.signals is Strategy.signals and not strategy.remembers


def unchecked_fields(signals: Signals, length: int) -> dict[str, NDArray[Any]]:
    """Return each field of a vectorised strategy's `Targets` or `Weights`, without the check for look-ahead.

    A field is [rows, instruments], or may be [1, instruments] if it is constant. `length` is as for `SignalTable`.
    """
    assert signals.simple is not None
    parts = [(part.fields(), len(part.rows)) for part in _parts(signals, max(length, signals.simple.history))]
    first, _ = parts[0]
    if any(fields.keys() != first.keys() for fields, _ in parts):
        raise StrategyError("all_signals() returned Targets after one fit, and Weights after another")
    if len(parts) == 1:
        return first
    n = len(signals.data.spec.instruments)
    return {name: np.concatenate([np.broadcast_to(each[name], (rows, n)) for each, rows in parts]) for name in first}


def _parts(signals: Signals, length: int) -> Iterator[_Part]:
    """Yield a part for each fit, while the strategy has that fit's model."""
    layout = signals.data.layout
    refit_rows = {row for each in signals.fits for row in each.refit_rows}
    for start, end in pairwise([layout.first_trading_row, *sorted(refit_rows), layout.steps_total]):
        signals.fit_for(start)
        yield _Part(signals, range(start, end), length)


class SignalTable:
    """The results of a vectorised strategy at all bars. Raises StrategyError if a swarm would get other results.

    Each fit begins a new part of the table.
    """

    def __init__(self, signals: Signals, length: int) -> None:
        """`length` is the number of bars that a swarm gives a strategy without `history`."""
        assert signals.simple is not None
        length = max(length, signals.simple.history)
        first = signals.data.layout.first_trading_row
        stop = signals.data.layout.steps_total
        parts = []
        shifted = 0
        rounding = MODEL_ROUNDING if signals.fits else 0.0
        for part in _parts(signals, length):
            parts.append(part)
            samples = max(_PART_SAMPLES_MIN, math.ceil(SAMPLES * len(part.rows) / (stop - first)))
            check = LookAheadCheck(parts[-1], signals.data.spec.symbols, length, rounding)
            try:
                shifted += check.check(parts[-1].sample(samples))
            except DifferenceError as error:
                raise signals.stopped(error.row, error) from None
        if shifted:
            signals.remarks.append(
                f"at {shifted:,} of the checked bars, a swarm's signal would change one bar earlier or later, because"
                f" it sees only the last {length:,} bars; raise `history` to get the same orders"
            )
        self._parts = iter(parts)
        self._part = next(self._parts)

    def advance(self, held: Holdings, length: int, last: int, due_row: Callable[[int], int]) -> tuple[int, Said]:
        """Jump to the next row to plan; see `Signals.advance`."""
        part = self._part
        row = min(part.next_change, last)
        if row > held.row:
            row = due_row(row)
        if row == part.next_change:
            if row == part.rows.stop:
                part = self._part = next(self._parts)
            self._said = part.take_change()
        return row, self._said


class _Part:
    """The results of one call of `all_signals`, for `rows` with one model."""

    def __init__(self, signals: Signals, rows: range, length: int) -> None:
        assert signals.simple is not None
        self._signals = signals
        self._strategy = signals.simple
        self._symbols = signals.data.spec.symbols
        self._length = length
        self.rows = rows
        self.origin = max(0, rows.start - FADING_FACTOR * length)
        """The first row that the strategy is given."""
        if rows.start == signals.data.layout.first_trading_row:
            self.origin = 0
        # Whatever the strategy caches or fits at its first call must come from the past, as in a swarm.
        with suppress(StrategyError):
            self.answer(rows.start, length)
        market = self._market(rows[-1], rows.stop - self.origin)
        listings = self._strategy.listings
        try:
            result = listings.call_for_table(self._all_signals, market) if listings else self._all_signals(market)
        except (Exception, SystemExit) as error:
            raise signals.stopped(rows.start, error) from error
        self._kind: type[Targets | Weights] = type(result)
        self._fields: dict[str, Any] = result._asdict()
        names = [name for name, each in self._fields.items() if is_table(each)]
        self._tables = {name: _last_rows(self._fields.pop(name).T, len(rows)) for name in names}
        """The fields that vary, float64[rows, instruments]."""
        self._largest: dict[str, NDArray[np.float64]] = {}
        self._first_answer = self.answer(rows.start)
        self._first = signals.ensemble.alone(self._first_answer)
        self._votes: NDArray[np.float64] | None = None
        """The signals by row, if nothing else varies and all are valid."""
        if names == ["signals"] and -1.0 <= self._tables["signals"].min() <= self._tables["signals"].max() <= 1.0:
            self._votes = self._tables["signals"][:, :, None]
        differs = np.zeros(len(rows) - 1, np.bool_)
        for table in self._tables.values():
            bits = table.view(np.int64)  # as bits, NaN equals NaN
            differs |= (bits[1:] != bits[:-1]).any(axis=1)
        self._changes = rows.start + np.flatnonzero(np.append(True, differs))
        self._later_changes = map(int, self._changes[1:])
        self.next_change = rows.start
        """The next row whose result differs from the one before, or the row after the last."""

    def _all_signals(self, market: Market) -> Any:
        """Call the strategy, and return its `Targets` or `Weights` with each table as float64[instruments, bars]."""
        assert self._strategy.strategy is not None
        fields = by_bar(self._strategy.strategy.all_signals(market), market.closes.shape)._asdict()
        kind: type[Targets | Weights] = Weights if "weights" in fields else Targets
        tables = {name: table_of(name, each, market.symbols, kind).T for name, each in fields.items() if is_table(each)}
        return kind(**(fields | tables))

    def _market(self, row: int, length: int) -> Market:
        market = self._signals.market(row, length)
        market.closes, market._wrap, market.__class__ = strict_window(market.closes), strict_window, _Prices
        return market

    def sample(self, count: int) -> list[int]:
        """Return the rows to check: up to `count` of each kind that `SAMPLES` lists."""
        closes = self._signals.market(self.rows[-1], len(self.rows)).closes
        moves = np.abs(np.diff(np.log(closes))).max(axis=0)  # Look-ahead gains the most there.
        largest = np.sort(moves.argpartition(-count)[-count:]) if len(moves) > count else np.arange(len(moves))
        found: dict[int, None] = {}
        for rows in (self.rows, self._changes, self._changes[1:] - 1, self.rows.start + largest):
            for index in np.linspace(0, len(rows) - 1, min(count, len(rows)), dtype=int):
                found[int(rows[index])] = None
        return list(found)

    def answer(self, row: int, length: int = 0) -> Answer:
        """Return the table's result at `row`, or with a `length`, recompute it from that many bars."""
        try:
            if length:
                market = self._market(row, length)
                began_ns = time.perf_counter_ns()
                result = self._strategy.call(market)
                if length == self._length:  # the call that a swarm makes
                    self._signals.limits.note(self._strategy, row, began_ns, time.perf_counter_ns())
                return self._strategy.watched(result, market)
            values = {name: table[row - self.rows.start] for name, table in self._tables.items()}
            return self._strategy.checked(self._kind(**self._fields, **values), self._symbols)
        except (Exception, SystemExit) as error:
            raise self._signals.stopped(row, error) from error

    def fields(self) -> dict[str, NDArray[Any]]:
        """Return every field of the results; one that does not vary has a single row."""
        constants = fields_of(self._first_answer)
        return {name: each[None] for name, each in constants.items()} | self._tables

    def largest(self, field: str) -> NDArray[np.float64] | float:
        """Return each instrument's largest absolute value of `field`, or 0 if the field does not vary."""
        if field not in self._tables:
            return 0.0
        if field not in self._largest:
            self._largest[field] = np.nan_to_num(np.abs(self._tables[field]), posinf=0.0).max(axis=0)
        return self._largest[field]

    def take_change(self) -> Said:
        """Return the result at `next_change`, and move that on."""
        row = self.next_change
        self.next_change = next(self._later_changes, self.rows.stop)
        if self._votes is None:
            return self._signals.ensemble.alone(self.answer(row))
        first = self._first
        votes = self._votes[row - self.rows.start]
        return Said(votes, first.weights, first.sizes, first.limit_prices, False, first.options)


def _last_rows(table: NDArray[np.float64], count: int) -> NDArray[np.float64]:
    """Return the end of `table` in C order. A short end is copied, so that the rest can be freed."""
    end = table[-count:]
    return end.copy() if 2 * count < len(table) else np.ascontiguousarray(end)
