"""The venue's accounts, orders and trades, built only by applying its events in order, live and after a restart.

With an archive, memory holds only the open orders and the changes since the last checkpoint. Older records are read
from the archive, so no query result depends on their age. Without an archive (as in `verify`), everything is in memory.
"""

from __future__ import annotations

from bisect import bisect_left
from collections.abc import Iterable, Sequence
from dataclasses import replace
from itertools import chain, islice

import msgpack

from core.exchanges.local import rejects
from core.exchanges.local.account import Account, VenueOrder
from core.exchanges.local.archive import Checkpoint, Ended, OrderArchive, pack_order, unpack_order
from core.exchanges.local.events import (
    CashMoved,
    Credited,
    OrderAccepted,
    OrderEnded,
    OrderReplaced,
    OrderStatus,
    StepAdvanced,
    Traded,
    VenueEvent,
)
from core.exchanges.local.journal import Position


class ExchangeState:
    """Accounts, orders and trades of one market, by instrument index."""

    def __init__(self, instruments: int, archive: OrderArchive | None = None) -> None:
        self.step = -1
        self.closes: tuple[int, ...] = ()
        self.events_total = 0
        self.accounts: dict[int, Account] = {}
        self._archive = archive
        self._archived_events = 0
        self._instruments = instruments
        self._orders: dict[int, VenueOrder] = {}
        self._by_client: dict[tuple[int, str], int] = {}
        self._trades: list[list[tuple[int, Traded]]] = [[] for _ in range(instruments)]  # (owner, trade)
        self._trades_archived = [0] * instruments
        self._next_order_id = 1
        self._next_trade_id = 1
        self._renames_cancelled = False

    # Queries

    def order(self, owner: int, order_id: int | None, client_order_id: str | None) -> VenueOrder:
        """Return an order by `order_id`, or by client order id if that is None. Raises VenueReject -2013."""
        if order_id is None:
            order_id = self._order_id(owner, client_order_id or "")
        order = self._find(order_id) if order_id is not None else None
        if order is None or order.owner != owner:
            raise rejects.no_such_order()
        return order

    def page(self, owner: int, instrument: int, first: int | None, limit: int) -> list[VenueOrder]:
        """Return up to `limit` orders in one instrument, sorted by id: from `first`, or the newest if it is None."""
        found = [o for o in self._orders.values() if (o.owner, o.instrument) == (owner, instrument)]
        if first is not None:
            first = max(0, min(first, self._next_order_id))
            found = [order for order in found if order.order_id >= first]
        if self._archive is not None:
            found += self._archive.page(owner, instrument, first, limit)
        found.sort(key=lambda order: order.order_id)
        return found[-limit:] if first is None else found[:limit]

    def open_orders(self, owner: int, instrument: int | None = None) -> list[VenueOrder]:
        found = self.accounts[owner].open_orders.values()
        return [order for order in found if instrument is None or order.instrument == instrument]

    def trades_of(self, order: VenueOrder) -> list[Traded]:
        return [self._trade(order.instrument, place) for place in order.trades]

    def trades(self, owner: int, instrument: int, from_id: int = 0, limit: int = 500) -> list[Traded]:
        """Return up to `limit` trades of `owner` with a trade id of at least `from_id`, oldest first."""
        from_id = max(0, min(from_id, self._next_trade_id))
        found = self._archive.trades(owner, instrument, from_id, limit) if self._archive is not None else []
        rows = self._trades[instrument]
        low = bisect_left(rows, from_id, key=lambda row: row[1].trade_id)
        while low < len(rows) and len(found) < limit:
            if rows[low][0] == owner:
                found.append(rows[low][1])
            low += 1
        return found

    def newest_trades(self, owner: int, instrument: int, limit: int, until_ms: int | None = None) -> list[Traded]:
        """Return the last `limit` trades of `owner` that are not later than `until_ms`, oldest first."""
        rows = (trade for of, trade in reversed(self._trades[instrument]) if of == owner)
        archived = self._archive.newest_of(owner, instrument) if self._archive is not None else iter(())
        known = (trade for trade in chain(rows, archived) if until_ms is None or trade.time_ms <= until_ms)
        return list(islice(known, limit))[::-1]

    def recent(self, instrument: int, limit: int) -> list[tuple[VenueOrder, Traded]]:
        """Return an instrument's last `limit` trades, each with its order, oldest first.

        A trade between two accounts appears once, with the taker's order.
        """
        newest = self._takers((trade for _, trade in reversed(self._trades[instrument])), limit)
        if len(newest) < limit and self._archive is not None:
            # Both sides of a trade come from the same request, so a checkpoint never separates them.
            archived = self._archive.newest_trades(instrument, 2 * (limit - len(newest)))
            newest += self._takers(archived, limit - len(newest))
        return [(self._known(trade.order_id), trade) for trade in reversed(newest)]

    @staticmethod
    def _takers(newest: Iterable[Traded], limit: int) -> list[Traded]:
        found: list[Traded] = []
        for trade in newest:
            if len(found) == limit:
                break
            if not found or found[-1].trade_id != trade.trade_id:
                found.append(trade)
        return found

    def _order_id(self, owner: int, client_order_id: str) -> int | None:
        found = self._by_client.get((owner, client_order_id))
        if found is None and self._archive is not None:
            found = self._archive.order_id(owner, client_order_id)
        return found

    def _find(self, order_id: int) -> VenueOrder | None:
        found = self._orders.get(order_id)
        if found is None and self._archive is not None and 0 < order_id < self._next_order_id:
            found = self._archive.order(order_id)
        return found

    def _known(self, order_id: int) -> VenueOrder:
        order = self._find(order_id)
        if order is None:
            raise KeyError(f"the venue's order {order_id} was never accepted")
        return order

    def _trade(self, instrument: int, place: int) -> Traded:
        archived = self._trades_archived[instrument]
        if place >= archived or self._archive is None:
            return self._trades[instrument][place - archived][1]
        return self._archive.trade(instrument, place)

    # Applying events

    def apply(self, event: VenueEvent) -> VenueOrder | None:
        """Apply one event, and return the updated order, or None if the event concerns no order."""
        self.events_total = event.number
        if isinstance(event, Traded):
            return self._apply_trade(event)
        if isinstance(event, OrderAccepted):
            return self._apply_accepted(event)
        if isinstance(event, OrderEnded):
            order = replace(self._known(event.order_id), status=OrderStatus(event.status), update_ms=event.time_ms)
            if event.has_left_range:
                order = replace(order, has_left_range=True)
            if self._renames_cancelled and event.cancel_client_order_id:
                order = replace(order, cancel_id=event.cancel_client_order_id)
                self._by_client[order.owner, order.cancel_id] = order.order_id
            return self._put(order)
        if isinstance(event, OrderReplaced):
            return self._apply_replaced(event)
        if isinstance(event, StepAdvanced):
            self.step, self.closes = event.step, event.closes
        elif isinstance(event, CashMoved):
            self.accounts[event.owner].cash += event.cash_quanta
        elif isinstance(event, Credited):
            self._credit(event.owner, event.asset, event.amount_e8)
        else:
            account = self.accounts[event.owner] = Account(event.owner, self._instruments, event.cash_quanta)
            account.base[: len(event.base_lots)] = event.base_lots
        return None

    def _put(self, order: VenueOrder) -> VenueOrder:
        self._orders[order.order_id] = order
        self.accounts[order.owner].put(order)
        return order

    def _apply_accepted(self, event: OrderAccepted) -> VenueOrder:
        order = VenueOrder(
            event.order_id,
            event.client_order_id,
            event.owner,
            event.instrument,
            event.side,
            event.price_ticks,
            event.quantity_lots,
            event.time_in_force,
            event.step,
            event.time_ms,
            event.time_ms,
        )
        if event.trigger_ticks:
            order = replace(order, trigger_ticks=event.trigger_ticks, is_target=event.is_target)
        self._by_client[order.owner, order.client_order_id] = order.order_id
        self._next_order_id = order.order_id + 1
        self._orders[order.order_id] = order
        self.accounts[order.owner].put(order)
        return order

    def _apply_replaced(self, event: OrderReplaced) -> VenueOrder:
        order = self._known(event.order_id)
        if not event.keeps_place:
            # Move the order to the end: it lost its priority, and a restart rebuilds the queues in this dict's order.
            self._orders.pop(event.order_id, None)
        order = replace(
            order,
            client_order_id=event.client_order_id,
            price_ticks=event.price_ticks,
            quantity_lots=event.quantity_lots,
            update_ms=event.time_ms,
            amendments=order.amendments + int(event.keeps_place),
        )
        if order.leaves <= 0:
            # Earlier versions journalled amendments to a quantity that was already executed.
            order = replace(order, status=OrderStatus.FILLED)
        self._by_client[order.owner, order.client_order_id] = order.order_id
        return self._put(order)

    def _apply_trade(self, event: Traded) -> VenueOrder:
        order = self._orders.get(event.order_id) or self._known(event.order_id)
        lots, price = event.quantity_lots, event.price_ticks
        rows = self._trades[order.instrument]
        place = self._trades_archived[order.instrument] + len(rows)
        order = order.after_trade(lots, price, event.fee_quanta, place, event.time_ms)
        rows.append((order.owner, event))
        account = self.accounts[order.owner]
        account.book_trade(order.instrument, order.side * lots, price, event.fee_quanta)
        if event.commission_e8:
            self._credit(order.owner, event.commission_asset, -event.commission_e8)
        self._next_trade_id = max(self._next_trade_id, event.trade_id + 1)
        self._orders[order.order_id] = order
        account.put(order)
        return order

    def _credit(self, owner: int, asset: int, amount_e8: int) -> None:
        extra = self.accounts[owner].extra_e8
        extra[asset] = extra.get(asset, 0) + amount_e8

    # Checkpoints

    @property
    def is_checkpoint_due(self) -> bool:
        """Whether enough events have occurred since the last checkpoint to be worth the cost of another.

        The threshold grows with the number of open orders and instruments, because a checkpoint writes them all.
        """
        if self._archive is None:
            return False
        spare = self._events_since_checkpoint - self._archive.events_between * (1 + self._instruments // 100)
        return spare >= 0 and spare >= sum(len(account.open_orders) for account in self.accounts.values())

    @property
    def _events_since_checkpoint(self) -> int:
        return self.events_total - self._archived_events

    def checkpoint(self, position: Position) -> None:
        """Move ended orders and trades to the archive, with a snapshot of this state at the journal's `position`.

        Raises ValueError without an archive, or JournalError, in which case everything stays in memory.
        """
        if self._archive is None:
            raise ValueError("cannot write a checkpoint: the exchange was created without an archive")
        still_open = {number: order for number, order in self._orders.items() if order.is_open}
        ended = Ended(
            [order for number, order in self._orders.items() if number not in still_open],
            self._by_client,
            [
                (instrument, place, owner, trade)
                for instrument, rows in enumerate(self._trades)
                for place, (owner, trade) in enumerate(rows, self._trades_archived[instrument])
            ],
        )
        counts = [before + len(rows) for before, rows in zip(self._trades_archived, self._trades, strict=True)]
        self._archive.write(Checkpoint(position, self._packed(still_open.values(), counts)), ended)
        self._orders, self._by_client = still_open, {}
        self._trades, self._trades_archived = [[] for _ in counts], counts
        self._archived_events = self.events_total

    def _packed(self, still_open: Iterable[VenueOrder], trade_counts: Sequence[int]) -> bytes:
        state = (
            self.events_total,
            self.step,
            self.closes,
            self._next_order_id,
            self._next_trade_id,
            trade_counts,
            [(account.owner, account.cash, account.base, account.extra_e8) for account in self.accounts.values()],
            [pack_order(order) for order in still_open],
        )
        return bytes(msgpack.packb(state))

    def load(self, state: bytes) -> bool:
        """Load a checkpoint into a new exchange. Return False, and change nothing, if its instrument count differs."""
        total, step, closes, next_order_id, next_trade_id, trade_counts, accounts, rows = msgpack.unpackb(
            state, use_list=False, strict_map_key=False
        )
        if len(trade_counts) != self._instruments:
            return False
        self.events_total = self._archived_events = total
        self.step, self.closes = step, closes
        self._next_order_id, self._next_trade_id = next_order_id, next_trade_id
        self._trades_archived = list(trade_counts)
        for owner, cash, base, *extra in accounts:
            account = self.accounts[owner] = Account(owner, self._instruments, cash)
            account.base = list(base)
            account.extra_e8 = dict(extra[0]) if extra else {}  # absent in earlier versions
        orders = [unpack_order(row) for row in rows]
        self._orders = {order.order_id: order for order in orders}
        for order in sorted(orders, key=lambda order: order.order_id):  # an account keeps its orders oldest first
            self.accounts[order.owner].put(order)
        return True
