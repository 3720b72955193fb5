"""Takes a backtest's signals from one call of `Strategy.all_signals`, and checks them for look-ahead."""

from __future__ import annotations

from collections.abc import Callable
from contextlib import suppress
from typing import Any, Final, NoReturn

import numpy as np

from core.backtest.signals import Signals
from core.backtest.skipping import Holdings
from core.strategy.api import Market, Targets, Weights
from core.strategy.ensemble import Said
from core.strategy.load import StrategyError
from core.strategy.user.answers import Answer, AnswerError, Options, table_of, unset
from core.strategy.user.history import HistoryError, strict_window
from core.strategy.user.tables import by_bar, is_table

SAMPLES: Final = 50
"""Number of bars of each kind that are recomputed: any, at a change, before a change, and before the largest moves."""


class _Prices(Market):
    """A market without an account, which does not exist before the signals do."""

    def _refuse(self) -> NoReturn:
        raise HistoryError(
            "all_signals() cannot read positions, cash or equity; use the exits of Targets, or signals()"
        )

    positions = cash = _held = property(_refuse)


class SignalTable:
    """The results of a vectorised strategy at all bars. Raises StrategyError if a swarm would get other results."""

    def __init__(self, signals: Signals, length: int) -> None:
        """`length` is the number of bars that a swarm gives a strategy without `history`."""
        assert signals.simple is not None
        assert signals.simple.strategy is not None
        self._signals, self._strategy, self._symbols = signals, signals.simple, signals.data.spec.symbols
        self._length = max(length, signals.simple.history)
        first, stop = signals.data.layout.first_trading_row, signals.data.layout.steps_total
        # Whatever the strategy caches or fits at its first call must come from the past, as in a swarm.
        with suppress(StrategyError):
            self._answer(first, self._length)
        try:
            market = self._market(stop - 1, stop)
            self._fields = by_bar(signals.simple.strategy.all_signals(market), market.closes.shape)._asdict()
            self._kind: type[Targets | Weights] = Weights if "weights" in self._fields else Targets
            names = [name for name, each in self._fields.items() if is_table(each)]
            self._tables = {name: table_of(name, self._fields.pop(name), self._symbols, self._kind) for name in names}
        except (Exception, SystemExit) as error:
            raise signals.stopped(first, error) from None
        self._first = signals.ensemble.alone(self._answer(first))
        self._stop = stop
        self._is_plain = names == ["signals"]
        """Whether only the signals vary, and all are valid."""
        if self._is_plain:
            self._votes = self._tables["signals"][:, :, None]
            self._is_plain = -1.0 <= self._votes[first:].min() <= self._votes[first:].max() <= 1.0
        bits = [each[first:].view(np.int64) for each in self._tables.values()]  # as bits, NaN equals NaN
        differs = np.any([(each[1:] != each[:-1]).any(axis=1) for each in bits], axis=0)
        changes = first + np.flatnonzero(np.append(True, differs))
        self._changes, self._change = map(int, changes[1:]), first
        moves = np.abs(np.diff(np.log(market.closes[:, first:]))).max(axis=0)  # Look-ahead gains the most there.
        largest = first + np.sort(moves.argpartition(-min(SAMPLES, len(moves)))[-SAMPLES:])
        for rows in (range(first, stop), changes, changes[1:] - 1, largest):
            for index in np.linspace(0, len(rows) - 1, min(SAMPLES, len(rows)), dtype=int):
                if self._difference(int(rows[index]), self._length):
                    self._refuse(range(first, rows[index] + 1))

    def _market(self, row: int, length: int) -> Market:
        market = self._signals.market(row, length)
        market.closes, market._wrap, market.__class__ = strict_window(market.closes), strict_window, _Prices
        return market

    def _answer(self, row: int, length: int = 0) -> Answer:
        """Return the table's result at `row`, or with a `length`, recompute it from that many bars."""
        try:
            if length:
                return self._strategy.checked(self._strategy.call(self._market(row, length)), self._symbols)
            values = {name: table[row] for name, table in self._tables.items()}
            return self._strategy.checked(self._kind(**self._fields, **values), self._symbols)
        except (Exception, SystemExit) as error:
            raise self._signals.stopped(row, error) from None

    def _difference(self, row: int, length: int) -> str:
        """Describe how the table differs at `row` from the result on `length` bars; empty if it does not."""
        tabled = _values(self._answer(row))
        recomputed = _values(self._answer(row, length))
        if tabled.keys() != recomputed.keys():
            return f"the result is {self._kind.__name__} on all bars, but of another type"
        for name, whole in tabled.items():
            cut = recomputed[name]
            if whole.tobytes() != cut.tobytes():
                for at in np.flatnonzero(
                    ~np.isclose(
                        whole, cut, rtol=1e-7, atol=1e-7 * (name in ("signals", "weights")) + 1e-9, equal_nan=True
                    )
                ):
                    return f"`{name}` of {self._symbols[at]} is {whole[at]:.8g} on all bars, but {cut[at]:.8g}"
        return ""

    def _refuse(self, rows: range) -> NoReturn:
        row = rows[-1]
        if self._difference(row, row + 1):  # The search is slow, and only look-ahead is worth it.
            row = next((row for row in rows if self._difference(row, self._length)), row)
        if difference := self._difference(row, row + 1):
            problem = f"looks ahead or is random: {difference} without the later ones; use only bars up to the signal's"
        else:
            problem = (
                f"would trade differently in a swarm: {self._difference(row, self._length)} on the last"
                f" {self._length:,}; raise `history`, or round values that can tie before comparing them"
            )
        raise self._signals.stopped(row, AnswerError(f"all_signals() {problem}"))

    def advance(self, held: Holdings, length: int, last: int, due_row: Callable[[int], int]) -> tuple[int, Said]:
        """Jump to the next row to plan; see `Signals.advance`."""
        row, first = min(self._change, last), self._first
        if row > held.row:
            row = due_row(row)
        if row == self._change:
            self._change = next(self._changes, self._stop)
            if self._is_plain:
                self._said = Said(
                    self._votes[row], first.weights, first.sizes, first.limit_prices, False, first.options
                )
            else:
                self._said = self._signals.ensemble.alone(self._answer(row))
        return row, self._said


def _values(answer: Answer) -> dict[str, Any]:
    """Return the fields of the `Targets` or `Weights` behind `answer`, each as an array by instrument."""
    none = unset(len(answer.signals))
    options = answer.options or Options(none, none, none, np.ones(len(none), np.bool_))
    if options.rebalancing is None:
        return Targets(*answer[:3], *options[:4])._asdict()
    is_requested, tolerances = options.rebalancing
    requests = np.full(len(none), is_requested)
    return Weights(answer.signals * answer.sizes, requests, np.array(tolerances or none), *options[:3])._asdict()
