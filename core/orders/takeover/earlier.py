"""One stopped session, and what its books pass on to a successor."""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import replace
from decimal import Decimal

from msgspec import structs

from core.orders.takeover.books import FinalBooks, Restriction, read_books
from core.orders.takeover.inheritance import Legacy, merged
from core.orders.takeover.stop_books import EndedStop
from core.orders.takeover.symbol_order import strategy_by_rows
from core.session.store import Session
from core.session.store.takeover import Cession, Position, last_active_ns, read_handed_over, read_takeover
from core.session.strategy_source import strategy_sources


class Earlier:
    """A stopped session. Its books are read only if they are needed."""

    def __init__(self, session: Session, name: str, symbols: Collection[str]) -> None:
        self.session = session
        self.name = name
        self.active_ns = last_active_ns(session)
        self._symbols = symbols
        self._books: FinalBooks | None = None

    def books(self) -> FinalBooks:
        if self._books is None:
            self._books = read_books(self.session)
        return self._books

    def keeps_holdings(self) -> bool:
        return self.session.settings().existing_holdings == "keep"

    def unclaimed_symbols(self) -> set[str]:
        return set(self._symbols) - read_handed_over(self.session).symbols

    def restriction(self, owned: Collection[str]) -> Restriction:
        """Return the trading state. Its `flatten` covers only `owned`, so that it sells no later session's position."""
        restriction = self.books().restriction()
        return replace(restriction, closing=tuple(symbol for symbol in restriction.closing if symbol in owned))

    def positions(self) -> dict[str, Position]:
        if (stored := read_handed_over(self.session).positions) is not None:
            return stored if self._books is None else _after_stops(stored, self._books.ended_stops)
        positions = self.books().positions()
        for symbol, remainder in self._remainders().items():
            managed = positions.get(symbol)
            positions[symbol] = merged(managed, remainder)
            if managed is not None and managed.stop:  # A remainder is part of the position that was stopped out.
                positions[symbol] = structs.replace(positions[symbol], stop=managed.stop, signal=managed.signal)
        return positions

    def _kept(self) -> dict[str, Decimal]:
        """Return what the owner keeps aside, by symbol. The session's books count its remainders as the owner's."""
        kept = self.books().kept()
        for symbol, remainder in self._remainders().items():
            if symbol in kept:
                kept[symbol] = max(Decimal(0), kept[symbol] - remainder.amount)
        return kept

    def _remainders(self) -> dict[str, Position]:
        takeover = read_takeover(self.session)
        return {} if takeover is None else takeover.remainders

    def cession(self, symbols: Collection[str]) -> Cession:
        """Return the record by which the session gives up `symbols`. Its open orders must have been settled."""
        return Cession(
            self.session,
            symbols=tuple(sorted(symbols)),
            positions=self.positions(),
            active_ns=self.active_ns,
            orders=tuple(self.books().settled_orders),
        )

    def legacy(self, symbols: Collection[str], warnings: list[str]) -> Legacy:
        """Return what the session passes on with `symbols`, and add to `warnings` what it cannot pass on."""
        takeover = read_takeover(self.session)
        settings = self.session.settings()
        books = self.books()
        legacy = Legacy(
            name=self.name,
            positions={symbol: each for symbol, each in self.positions().items() if symbol in symbols},
            owned=frozenset(symbols or self._symbols),  # A bot whose symbols were all replaced is not resized.
            keeps_holdings=self.keeps_holdings(),
            kept={symbol: amount for symbol, amount in self._kept().items() if symbol in symbols},
            trades={symbol: each for symbol, each in books.trades().items() if symbol in symbols},
            continuation=books.continuation(),
            capital=Decimal(str(settings.capital)),
            restriction=self.restriction(symbols),
            controls=books.controls(),
            grant=self.name if takeover is None else takeover.grant or takeover.token,
            needs_confirmation=takeover is None,
            stops=tuple(books.open_stops(symbols)),
            doubts=tuple(books.doubts),
            fired=books.unreported_firings(symbols),
            stop_sales=tuple(each.sale() for each in books.ended_stops if each.sold and each.order.symbol in symbols),
            dates_daily_bars=settings.beginning.dates_daily_bars,
            remembered=books.remembered,
            remembered_ms=books.remembered_ms,
            strategy_by_rows=strategy_by_rows(self.session),
            strategies=len(strategy_sources(settings.strategy)),
            symbols=books.symbols,
        )
        if read_handed_over(self.session).positions is not None:
            return replace(legacy, proceeds=sum((each.value - each.fee for each in books.ended_stops), Decimal(0)))
        legacy = replace(legacy, cash=books.cash)
        if books.day is None:
            return legacy
        if (result := books.day_result()) is None:
            warnings.append(
                f"the daily loss of session {self.name} does not carry over: it lacks some of that day's prices"
            )
            return legacy
        return replace(legacy, day_results={books.day: result})


def _after_stops(stored: dict[str, Position], ended: Collection[EndedStop]) -> dict[str, Position]:
    """Return the positions that an earlier takeover stored, without what their stop orders have sold since."""
    positions = dict(stored)
    for each in ended:
        position = positions.get(each.order.symbol)
        if position is not None and each.sold:
            amount = max(Decimal(0), position.amount - each.sold)
            positions[each.order.symbol] = structs.replace(position, amount=amount, stop=each.order.reason, signal=1)
    return positions
