"""Groups the records of all sources by order. The sort runs on disk, so memory stays bounded."""

from __future__ import annotations

import sqlite3
from collections.abc import Iterable, Iterator
from dataclasses import dataclass
from itertools import groupby
from operator import itemgetter
from typing import Final

import msgspec

from core.exchanges.local.events import (
    AccountOpened,
    OrderAccepted,
    OrderEnded,
    OrderReplaced,
    OrderStatus,
    Traded,
    VenueEvent,
)
from core.model.orders import FINAL, STOP_PREFIX
from core.model.orders.reports import ExternalEvent
from core.orders.accounting.orders.sources import Report, Terms

CACHE_KIB: Final = 8_000
"""Memory for SQLite's page cache, and as much for its sort."""


class Decided(msgspec.Struct, array_like=True, tag=0, gc=False):
    """A decision that the log accepted."""

    terms: Terms
    generation: int


class Journalled(msgspec.Struct, array_like=True, tag=1, gc=False):
    """An order as a gateway's journal records it. `source` is that journal's index in `OrderSources.journals`."""

    source: int
    terms: Terms
    epoch: int
    index: int
    position: int
    state: str
    filled: tuple[int, int, int]
    """The filled lots, their value in quanta, and the fee in quanta."""
    venue_order_id: int
    reason: str
    has_trigger: bool = False


class Reported(msgspec.Struct, array_like=True, tag=2, gc=False):
    """An order's state and fill totals, accumulated from execution reports until it reaches a final state."""

    terms: Terms | None
    sources: list[int]
    trade_ids: list[int]
    state: str = ""
    reason: str = ""
    sequence: int = 0
    """The sequence number of the last report that is included."""
    filled: tuple[int, int, int] = (0, 0, 0)
    filled_ns: int = 0
    """The time of the last fill; 0 if there is none, or if only the nodes' copy has it."""


class AtVenue(msgspec.Struct, array_like=True, tag=3, gc=False):
    """An order that the venue accepted."""

    terms: tuple[int, int, int, int]
    status: str
    trades: list[tuple[int, int, int, int]]
    """Each trade's id, lots, price in ticks and fee in quanta."""
    has_trigger: bool = False

    @property
    def filled(self) -> tuple[int, int, int]:
        """The filled lots, their value in quanta, and the fee in quanta."""
        lots = value = fees = 0
        for _, quantity, price, fee in self.trades:
            lots, value, fees = lots + quantity, value + quantity * price, fees + fee
        return lots, value, fees


class StopReason(msgspec.Struct, array_like=True, tag=4, gc=False):
    reason: int


Fact = Decided | Journalled | Reported | AtVenue | StopReason


class FactsByOrder:
    """Groups records by client order id, in a temporary SQLite database that is deleted when it is closed."""

    def __init__(self) -> None:
        self._db = sqlite3.connect("")
        self._db.executescript(
            f"PRAGMA journal_mode = OFF; PRAGMA temp_store = FILE; PRAGMA cache_size = -{CACHE_KIB};"
            "CREATE TABLE facts (name TEXT, fact BLOB); CREATE TABLE trades (instrument INTEGER, id INTEGER);"
        )

    def close(self) -> None:
        self._db.close()

    def add(self, facts: Iterable[tuple[str, Fact]]) -> None:
        encode = msgspec.msgpack.Encoder().encode
        self._db.executemany("INSERT INTO facts VALUES (?, ?)", ((name, encode(fact)) for name, fact in facts))

    def add_trade(self, instrument: int, trade_id: int) -> None:
        self._db.execute("INSERT INTO trades VALUES (?, ?)", (instrument, trade_id))

    def has_stop_orders(self) -> bool:
        return bool(self._db.execute("SELECT 1 FROM facts WHERE name GLOB ? LIMIT 1", (f"{STOP_PREFIX}*",)).fetchall())

    def repeated_trades(self) -> Iterable[tuple[int, int, int]]:
        """Return instrument, id and count of each trade that was stored more than once."""
        return self._db.execute("SELECT *, COUNT(*) FROM trades GROUP BY instrument, id HAVING COUNT(*) > 1")

    def orders(self) -> Iterator[tuple[str, list[Fact]]]:
        """Yield each client order id with the records added for it, oldest first."""
        decode = msgspec.msgpack.Decoder(Fact).decode
        for name, rows in groupby(self._db.execute("SELECT * FROM facts ORDER BY name, rowid"), itemgetter(0)):
            yield name, [decode(fact) for _, fact in rows]


def reported_orders(reports: Iterable[Report | ExternalEvent]) -> Iterator[tuple[str, Reported]]:
    """Accumulate reports into one record per order. A late fill after the order's end yields a further record."""
    open_orders: dict[str, Reported] = {}
    for report in reports:
        if not isinstance(report, Report):
            continue
        order = open_orders.pop(report.name, None) or Reported(report.terms, [], [])
        order.state, order.reason, order.sequence = report.state, report.reason, report.sequence
        if report.source not in order.sources:
            order.sources.append(report.source)
        if report.trade_id:
            lots, value, fee = order.filled
            order.filled = (lots + report.lots, value + report.lots * report.price_ticks, fee + report.fee_quanta)
            order.trade_ids.append(report.trade_id)
            order.filled_ns = report.ts_ns
        if report.state in FINAL:
            yield report.name, order
        else:
            open_orders[report.name] = order
    yield from open_orders.items()


def summed(parts: list[Reported]) -> Reported:
    """Combine the partial records of one order into one: the fills are added up, and the last state counts."""
    if len(parts) == 1:
        return parts[0]
    last = parts[-1]
    lots, value, fee = map(sum, zip(*(part.filled for part in parts), strict=True))
    sources = sorted({source for part in parts for source in part.sources})
    trade_ids = [trade_id for part in parts for trade_id in part.trade_ids]
    return msgspec.structs.replace(
        last,
        terms=parts[0].terms,
        sources=sources,
        trade_ids=trade_ids,
        filled=(lots, value, fee),
        filled_ns=max(part.filled_ns for part in parts),
    )


@dataclass(slots=True)
class VenueAccount:
    """One account at the session's own venue, built from the venue's events."""

    owner: int
    lots: list[int]
    cash_quanta: int | None = None
    """The account's cash; None until the account is opened."""

    def orders(self, events: Iterable[VenueEvent]) -> Iterator[tuple[str, AtVenue]]:
        """Apply the events, and yield each of the account's orders when it ends; orders still open come last."""
        open_orders: dict[int, tuple[str, AtVenue]] = {}
        for event in events:
            if isinstance(event, OrderAccepted):
                if event.owner == self.owner:
                    terms = (
                        event.instrument,
                        event.side,
                        event.quantity_lots,
                        event.trigger_ticks or event.price_ticks,
                    )
                    order = AtVenue(terms, OrderStatus.NEW, [], has_trigger=event.trigger_ticks > 0)
                    open_orders[event.order_id] = (event.client_order_id, order)
            elif isinstance(event, AccountOpened) and event.owner == self.owner:
                self.cash_quanta = event.cash_quanta
                self.lots[: len(event.base_lots)] = event.base_lots
            elif isinstance(event, Traded | OrderEnded | OrderReplaced) and event.order_id in open_orders:
                name, order = open_orders.pop(event.order_id)
                self._apply(event, order)
                name = event.client_order_id if isinstance(event, OrderReplaced) else name
                if order.status in (OrderStatus.NEW, OrderStatus.PARTIALLY_FILLED):
                    open_orders[event.order_id] = (name, order)
                else:
                    yield name, order
        yield from open_orders.values()

    def _apply(self, event: Traded | OrderEnded | OrderReplaced, order: AtVenue) -> None:
        instrument, side = order.terms[:2]
        if isinstance(event, OrderEnded):
            order.status = event.status
            return
        if isinstance(event, OrderReplaced):
            order.terms = (instrument, side, event.quantity_lots, event.price_ticks)
        else:
            lots = event.quantity_lots
            order.trades.append((event.trade_id, lots, event.price_ticks, event.fee_quanta))
            order.status = OrderStatus.PARTIALLY_FILLED
            self.lots[instrument] += side * lots
            self.cash_quanta = (self.cash_quanta or 0) - side * lots * event.price_ticks - event.fee_quanta
        if order.filled[0] >= order.terms[2]:
            order.status = OrderStatus.FILLED
