"""Joins the records of a bot's sessions, and computes what the bot has earned. No I/O.

Profit is equity, less the first equity and all transfers. Each session begins with the cash of its own books, so a
changed `capital`, or a deposit while no swarm ran, is a transfer.
"""

from __future__ import annotations

from collections import defaultdict
from collections.abc import Iterator, Sequence
from dataclasses import dataclass
from decimal import Decimal
from functools import cached_property
from typing import Final, Literal

import numpy as np
from msgspec.structs import replace
from numpy.typing import NDArray

from core.model.closed_trades import TRANSFER_REASON
from core.model.equity import buy_and_hold, drawdowns
from core.model.market.symbols import plain_symbol
from core.observe.ledger.records import BEFORE_ALL_STEPS, ZERO, Closes, Entry, Kind, SessionRecord
from core.observe.ledger.round_trips import RoundTrip, TripFill, round_trips
from core.observe.ledger.trade_statistics import TradeStatistics, curve_results, trade_statistics

_TRANSFERS: Final = (Kind.TRANSFER, Kind.OPENING)


@dataclass(slots=True, kw_only=True)
class SymbolTotals:
    position: Decimal = ZERO
    price: Decimal = ZERO
    """The last close."""
    paid: Decimal = ZERO
    """The net cost of all purchases and sales, with fees. Transferred coins count at the price of their transfer."""
    fees: Decimal = ZERO
    turnover: Decimal = ZERO
    slippage: float = 0.0

    @property
    def profit(self) -> Decimal:
        return self.position * self.price - self.paid


@dataclass(frozen=True, slots=True, kw_only=True, eq=False)
class History:
    """The account at each close on record, oldest first. Earlier sessions have only a few closes per day."""

    times_ns: NDArray[np.int64]
    equity: NDArray[np.float64]
    transferred: NDArray[np.float64]
    """The net transfers that `equity` includes."""
    exposure: NDArray[np.float64]
    """The absolute value of all positions."""


@dataclass(frozen=True, slots=True, kw_only=True)
class PeriodTotals:
    name: str
    """A UTC day or month, such as `2027-01`."""
    profit: float
    equity: float
    """The equity at the period's last close."""


class Ledger:
    """The fills and transfers of a bot since its first start, and the figures that follow from them."""

    def __init__(self, records: Sequence[SessionRecord], missing: Sequence[str] = ()) -> None:
        """`records` has at least one session, the oldest first. `missing` describes the sessions that it lacks."""
        self.records = records
        self.missing = missing
        self.cash = ZERO
        self.first_equity = ZERO
        self.transfers: list[Entry] = []
        self.symbols: dict[str, SymbolTotals] = {}
        """The totals by symbol, as the newest session that traded the symbol spells it."""
        self._entries: list[list[Entry]] = []
        """The entries that count, by session."""
        self._spellings = _newest_spellings(records)
        self._columns = [{self._spellings[name]: at for at, name in enumerate(each.symbols)} for each in records]
        """By session, the column of each symbol in its closes."""
        for record in records:
            self._book(record)

    def _book(self, record: SessionRecord) -> None:
        entries = list(self._entries_of(record))
        for symbol, price in zip(record.symbols, record.closes.prices[-1].tolist(), strict=True):
            self.symbols.setdefault(self._spellings[symbol], SymbolTotals()).price = Decimal(repr(price))
        for entry in entries:
            self.cash += entry.cash
            if entry.kind is Kind.OPENING and not self._entries:
                self.first_equity += entry.worth
            elif entry.kind in _TRANSFERS:
                self.transfers.append(entry)
            if not entry.symbol:
                continue
            totals = self.symbols[entry.symbol]
            totals.position += entry.quantity
            totals.paid += entry.quantity * entry.price if entry.kind in _TRANSFERS else -entry.cash
            if entry.kind is Kind.FILL:
                totals.fees += entry.fee
                totals.turnover += abs(entry.quantity) * entry.price
                totals.slippage += entry.slippage
        self._entries.append(entries)

    def _entries_of(self, record: SessionRecord) -> Iterator[Entry]:
        if cash := record.starting_cash - self.cash:
            yield Entry(kind=Kind.OPENING, time_ns=record.began_ns, after_step=BEFORE_ALL_STEPS, bar=0, cash=cash)
        for entry in record.entries:
            if record.elsewhere and plain_symbol(entry.symbol) in record.elsewhere:
                continue
            symbol = self._spellings.get(entry.symbol, "")
            yield entry if symbol == entry.symbol else replace(entry, symbol=symbol)

    @property
    def began_ns(self) -> int:
        """The time from which the ledger counts. Sessions whose folders were lost may have traded before it."""
        return self.records[0].began_ns

    @property
    def is_live(self) -> bool:
        return self.records[-1].step_ms > 0

    @property
    def entries(self) -> list[Entry]:
        """All entries, session by session."""
        return [entry for entries in self._entries for entry in entries]

    @property
    def fills(self) -> list[Entry]:
        return [entry for entries in self._entries for entry in entries if entry.kind is Kind.FILL]

    @property
    def equity(self) -> Decimal:
        """The cash, plus the positions at their last closes."""
        return self.cash + sum(each.position * each.price for each in self.symbols.values())

    @property
    def transferred(self) -> Decimal:
        return sum((each.worth for each in self.transfers), ZERO)

    @property
    def profit(self) -> Decimal:
        return self.equity - self.first_equity - self.transferred

    @property
    def fees(self) -> Decimal:
        return sum((each.fees for each in self.symbols.values()), ZERO)

    @property
    def turnover(self) -> Decimal:
        return sum((each.turnover for each in self.symbols.values()), ZERO)

    @property
    def slippage_bps(self) -> float | None:
        """The slippage in basis points of the turnover; None if nothing was traded."""
        slippage = sum(each.slippage for each in self.symbols.values())
        return slippage / float(self.turnover) * 1e4 if self.turnover else None

    @cached_property
    def round_trips(self) -> list[RoundTrip]:
        return round_trips(self.trip_fills())

    def trip_fills(self) -> Iterator[TripFill]:
        """Yield each change of a holding. The bars are numbered through all sessions."""
        first_bar = 0
        before = self.records[0]
        for record, entries in zip(self.records, self._entries, strict=True):
            if before.step_ms:
                first_bar += round((record.began_ns - before.began_ns) / 1e6 / before.step_ms)
            before = record
            for entry in entries:
                if entry.quantity:
                    yield TripFill(
                        symbol=entry.symbol,
                        time_ns=entry.time_ns,
                        bar=first_bar + entry.bar,
                        quantity=float(entry.quantity),
                        price=float(entry.price),
                        fee=float(entry.fee),
                        reason=entry.reason if entry.kind is Kind.FILL else TRANSFER_REASON,
                        sellable_min=entry.sellable_min,
                    )

    @cached_property
    def statistics(self) -> TradeStatistics:
        history = self.history
        times_ns = history.times_ns
        equity = history.equity
        transferred = history.transferred
        if not self.is_live:  # Recorded prices start again after their last row.
            times_ns = np.maximum(np.diff(times_ns, prepend=times_ns[0]), 0).cumsum()
        elif self.first_equity > 0:  # Starting holdings can lose value before the first close.
            times_ns = np.append(times_ns[0], times_ns)
            equity = np.append(float(self.first_equity), equity)
            transferred = np.append(0.0, transferred)
        return trade_statistics(self.round_trips, curve_results(times_ns, equity, transferred))

    @cached_property
    def history(self) -> History:
        count = sum(len(record.closes.steps) for record in self.records)
        cash = np.zeros(count)
        transferred = np.zeros(count)
        transferred[0] = -float(self.first_equity)
        changes: defaultdict[str, list[tuple[int, float]]] = defaultdict(list)
        first = 0
        for record, entries in zip(self.records, self._entries, strict=True):
            rows = first + rows_of(entries, record.closes)
            np.add.at(cash, rows, [float(each.cash) for each in entries])
            for row, entry in zip(rows.tolist(), entries, strict=True):
                if entry.kind in _TRANSFERS:
                    transferred[row] += float(entry.worth)
                if entry.quantity:
                    changes[entry.symbol].append((row, float(entry.quantity)))
            first += len(record.closes.steps)

        # One symbol at a time, because a year of minute bars has 4 MB of closes per symbol.
        equity = cash.cumsum()
        exposure = np.zeros(count)
        for symbol, changed in changes.items():
            changed_rows, quantities = zip(*changed, strict=True)
            values = np.bincount(changed_rows, quantities, count).cumsum() * self._prices(symbol)
            equity += values
            exposure += np.abs(values)
        times_ns = np.concatenate([record.closes.times_ns for record in self.records])
        return History(times_ns=times_ns, equity=equity, transferred=transferred.cumsum(), exposure=exposure)

    def _prices(self, symbol: str) -> NDArray[np.float64]:
        """Return a symbol's price at each close of `history`: 0 at first, and constant while not traded."""
        parts = [np.zeros(1)]
        for record, columns in zip(self.records, self._columns, strict=True):
            if symbol in columns:
                parts.append(record.closes.prices[:, columns[symbol]])
            else:
                parts.append(np.full(len(record.closes.steps), parts[-1][-1]))
        return np.concatenate(parts[1:])

    @cached_property
    def growth(self) -> NDArray[np.float64]:
        """The time-weighted multiple of the first equity at each close of `history`. Transfers do not change it."""
        equity = np.append(float(self.first_equity), self.history.equity)
        gains = np.diff(equity - np.append(0.0, self.history.transferred))
        returns = np.divide(gains, equity[:-1], out=np.zeros(len(gains)), where=equity[:-1] > 0.0)
        return np.cumprod(1.0 + returns)

    @property
    def total_return(self) -> float | None:
        """The time-weighted return; None if the bot began without equity."""
        return float(self.growth[-1]) - 1.0 if self.first_equity > 0 else None

    @cached_property
    def buy_and_hold_returns(self) -> NDArray[np.float64] | None:
        """At each close of `history`, the return of equal amounts of the first session's symbols, bought at the first.

        On a live market, a starting holding is bought at its price in the first equity. The result is None if recorded
        prices have started again.
        """
        first_prices = self.records[0].closes.prices[0].tolist()
        paid = {symbol: first_prices[at] for symbol, at in self._columns[0].items()}
        for entry in self._entries[0] if self.is_live else ():
            if entry.kind is Kind.OPENING and entry.symbol:
                paid[entry.symbol] = float(entry.price)
        bought = {symbol: price for symbol, price in paid.items() if price > 0.0}
        if not bought or (not self.is_live and (np.diff(self.history.times_ns) < 0).any()):
            return None
        returns = np.zeros(len(self.history.equity))
        for symbol, price in bought.items():
            returns += buy_and_hold([price], self._prices(symbol)[:, None])
        return returns / len(bought)

    @property
    def buy_and_hold_return(self) -> float | None:
        returns = self.buy_and_hold_returns
        return None if returns is None else float(returns[-1])

    def by_period(self, unit: Literal["D", "M"]) -> list[PeriodTotals]:
        """Return the totals of each UTC day or month that has a close on record."""
        history = self.history
        periods, index = np.unique(self._dates().astype(f"datetime64[{unit}]"), return_inverse=True)
        gains = np.diff(history.equity - history.transferred, prepend=float(self.first_equity))
        profits = np.bincount(index, gains).tolist()
        equity = dict(zip(index.tolist(), history.equity.tolist(), strict=True))
        return [PeriodTotals(name=str(name), profit=profits[at], equity=equity[at]) for at, name in enumerate(periods)]

    def _dates(self) -> NDArray[np.datetime64]:
        """Return the UTC day of each close. A live bar that ends at midnight belongs to the day before."""
        times_ns = self.history.times_ns - 1 if self.is_live else self.history.times_ns
        return times_ns.astype("datetime64[ns]").astype("datetime64[D]")

    def thinned_record(self) -> SessionRecord:
        """Return the newest session's record with only the closes that daily profits and the drawdown depend on."""
        record = self.records[-1]
        closes = record.closes
        first = len(self.history.equity) - len(closes.steps)
        equity = self.history.equity[first:]
        is_new_day = np.diff(self._dates()[first:].astype(np.int64)) != 0
        has_transfer = np.diff(self.history.transferred[first:]) != 0.0
        kept: set[int] = set()
        for rows in np.split(np.arange(len(equity)), np.flatnonzero(is_new_day | has_transfer) + 1):
            kept.update(rows[_turning_points(equity[rows])].tolist())
        order = sorted(kept)
        thinned = Closes(steps=closes.steps[order], times_ns=closes.times_ns[order], prices=closes.prices[order])
        return replace(record, closes=thinned)


def rows_of(entries: Sequence[Entry], closes: Closes) -> NDArray[np.intp]:
    """Return, for each entry, the first row of `closes` whose equity includes it."""
    return np.searchsorted(closes.steps, np.array([each.after_step for each in entries], np.int64), side="right")


def _turning_points(equity: NDArray[np.float64]) -> list[int]:
    """Return the indices of the first, last, highest and lowest value, and of both ends of the largest fall."""
    trough = int(drawdowns(equity).argmax())
    peak = int(equity[: trough + 1].argmax())
    return [0, len(equity) - 1, int(equity.argmax()), int(equity.argmin()), peak, trough]


def _newest_spellings(records: Sequence[SessionRecord]) -> dict[str, str]:
    """Map each symbol to its newest spelling. Connectors differ: BTCUSDT is BTC/USDT."""
    newest = {plain_symbol(symbol): symbol for record in records for symbol in record.symbols}
    spellings = {symbol: newest[plain_symbol(symbol)] for record in records for symbol in record.symbols}
    return spellings | {symbol: symbol for symbol in records[-1].symbols}
