"""Compares the journal with the venue: orders, trades and balances. Runs after every connect, when the leader changes,
and on a timer.

Each difference is shown and resolved by one of these rules:

- For orders and trades the venue is right, and its response becomes an execution report.
- An order that the venue does not know, and that can no longer arrive, has expired. It is never sent again. While it
  can still arrive, it is watched (`core.gateway.doubts`), and balances are not compared.
- If the venue had acknowledged an order and no longer knows it, the order has expired with the fills it had. A trade of
  that order that turns up later still counts.
- An open order with our id prefix that is missing in the journal (because the journal was lost) is cancelled. Other
  people's orders are left alone, and so is a stop order that the journal lacks.
- A stop order can fill at any time, so the stops are checked again after each reading of balances that may be adopted.
  The list of open orders confirms all resting stops with one request.
- The account's trades from before the first reconciliation are ignored. Later trades that are not ours are shown once.
- If balances differ although all trades are counted, the venue is right: the difference is added to the journal's
  starting balances (its baseline), and reported to the swarm. Positions are the balances of the instruments.
- The report is the difference between the account and the swarm's books (`SwarmBooks`), not the journal. It is
  therefore booked exactly once, even if a journal is lost together with a report that the log had not committed.
- On a live market, the part of that difference that trades by hand have won or lost is reported as their result. The
  log records the newest such trade, so that a gateway with a new journal books what its predecessor has not.

An order that awaits its response is left alone. A venue's balance is adopted only after two comparisons in a row, with
no order in flight, have found the same difference. At an exchange the two must be further apart than its balances may
lag. The session's own venue never lags, so its balances are adopted at once on a new connection.
"""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from typing import Final

from core.gateway.books import SwarmBooks, is_rounding
from core.gateway.connector import (
    HISTORY_LAG_MS_MAX,
    LATEST_TRADES,
    AccountHistory,
    AccountTrade,
    Answer,
    Balances,
    Connector,
    ConnectorError,
    RenamesOrders,
    VenueTrade,
    VenueUpdate,
    remember_stop_at,
)
from core.gateway.doubts import DoubtWatch
from core.gateway.holdings import EarlierBooks
from core.gateway.inherited_trades import InheritedTrades
from core.gateway.journal import OrderJournal
from core.gateway.ledger import OrderLedger
from core.gateway.sending.entry_pause import EntryPause
from core.gateway.storage.rows import BALANCED_AT
from core.gateway.transfer_prices import TransferPrices
from core.model.orders import (
    FINAL,
    OPEN,
    PREFIX,
    STOP_PREFIX,
    TOUCH,
    ExecutionReport,
    Order,
    OrderRequest,
    RefusedTransition,
    TimeInForce,
)
from core.model.orders.ends import FORGOTTEN, NEVER_REACHED, RESTED_BEFORE, Cause, cause_of
from core.model.records import OrderState as S

_ACKNOWLEDGED: Final = frozenset({S.ACCEPTED, S.PARTIALLY_FILLED, S.PENDING_CANCEL})
"""States that imply an acknowledgement by the venue. Only acknowledged orders become PENDING_CANCEL."""
_BALANCE_TRIES: Final = 3
_BUSY_RETRY_S: Final = 0.37
"""Pause after orders in flight spoilt a comparison. It is no multiple of a usual pace, unlike the interval."""
_AT_ONCE: Final = 256
_REPORTS_MAX: Final = 10_000
_FEE_PERCENT_MAX: Final = 2
"""The commission that an order in doubt may have cost. A higher one pauses entries until the doubt ends."""
_LAGS_S: Final = (0.1, 0.2, 0.4, 0.8, 1.6, 3.2, 6.4, 12.8)
"""Pauses between repeated queries of an order, while the venue's trade history lags its order status."""


@dataclass(frozen=True, slots=True)
class Difference:
    """A difference between the journal and the venue, and how it was resolved."""

    kind: str
    """`order`, `foreign order`, `foreign trade`, `repeated trade`, `balance` or `life cycle`."""
    subject: str
    journal: str
    venue: str
    resolution: str

    def __str__(self) -> str:
        return f"{self.kind} {self.subject}: journal {self.journal}, venue {self.venue}; {self.resolution}"


def repeated_trade(order: Order, trade: VenueTrade, owner: str) -> Difference:
    """Describe a trade that the venue reports for `order`, but that is already booked under `owner`."""
    subject = f"{trade.trade_id} of instrument {order.request.instrument}"
    venue = f"{trade.quantity_lots} lots of {order.request.client_order_id}"
    return Difference("repeated trade", subject, f"a fill of {owner}", venue, "kept with the first order")


class Reconciler:
    """Compares the ledger with the venue, and resolves the differences."""

    def __init__(
        self,
        connector: Connector,
        ledger: OrderLedger,
        journal: OrderJournal,
        instruments: Sequence[str],
        tell: Callable[[Difference], None],
        commit: Callable[[], None],
        clock_ms: Callable[[], int],
        doubts: DoubtWatch | None = None,
    ) -> None:
        """`tell` receives each difference. `commit` journals and publishes the staged reports."""
        self._connector = connector
        self._ledger = ledger
        self._journal = journal
        self._instruments = instruments
        self._tell = tell
        self._commit = commit
        self._clock_ms = clock_ms
        self._doubts = doubts
        self._lags = isinstance(connector, AccountHistory) and not connector.replays
        """True for an outside exchange, whose balances may lag and whose account may have earlier trades."""
        self._suspected: Balances | None = None
        """The balance difference found by the last comparison with no orders in flight, awaiting confirmation."""
        self._suspected_since_s = 0.0
        self.earlier_books: EarlierBooks | None = None
        """Recovers fractions of lots that were lost with an earlier journal, for a caller that sets no `books`."""
        self._was_busy = False
        self.books: SwarmBooks | None = None
        """The books to keep equal to the account. None under log versions 1 and 2, which have only one journal."""
        self.prices: TransferPrices | None = None
        """None on recorded prices, which do not move between two closes."""
        self.entry_pause: EntryPause | None = None
        """None on recorded prices, where nobody trades by hand."""
        self._inherited: InheritedTrades | None = None
        self._unheard_until_s: float | None = None
        """From when the history shows every trade from before this connection; None after a run that began later."""
        self._seen_unbooked: dict[int, int] = {}
        """By instrument, the newest trade that `prices` may still need. After a crash, such trades are read again."""
        self._left: Balances | None = None
        """The correction of `books` that this run has found and not booked; None until it has read the balances."""
        self._paid_aside_quanta = 0
        self._last_open: set[tuple[str, int, str]] = set()
        """The id, instrument and state of the owner's open orders at the last run, which have been reported."""
        self.free_lots: dict[int, int] = {}
        """`Balances.free_lots` as last read, by instrument. What our own stop orders lock counts as free."""
        self._booked_at_reading: tuple[int, ...] = ()
        """The swarm's positions when `free_lots` was read."""

    def inherit(self, trades: InheritedTrades) -> None:
        """Book the trades by hand from before this gateway that the books still lack, if the account has a history."""
        if isinstance(self._connector, AccountHistory):
            self._inherited = trades

    async def read_free_lots(self) -> dict[int, int]:
        """Update `free_lots`, and return the lots that can be sold of every instrument. Raises ConnectorError.

        Even without a lock they can be fewer than the position, as when other symbols' commissions are paid in BNB.
        """
        venue = await self._connector.balances()
        self._note_free_lots(venue)
        return {} if venue is None else dict(enumerate(venue.base_lots)) | self.free_lots

    def _note_free_lots(self, venue: Balances | None) -> None:
        self.free_lots = {} if venue is None else self._ledger.stops.free_lots(venue)
        if self.free_lots and self.books is not None:
            self._booked_at_reading = self.books.balances().base_lots

    def is_partly_locked(self, instrument: int) -> bool:
        """Return whether, at the last reading, an open order locked a part of the swarm's position."""
        if instrument not in self.free_lots or not self._booked_at_reading:
            return False
        return self.free_lots[instrument] < self._booked_at_reading[instrument]

    async def run(self, under_way: Callable[[], frozenset[str]] | None = None) -> None:
        """Reconcile orders, trades and balances. Raises ConnectorError, leaving no partial change, if the link fails.

        `under_way` returns the ids of the orders that await a response. It is None for a new connection.
        """
        self._left, self._was_busy = None, False
        began_s = time.monotonic()
        if under_way is None and self._lags and self.entry_pause is not None:
            self._unheard_until_s = began_s + HISTORY_LAG_MS_MAX / 1e3
        await self._run(under_way)
        left = self._left_without_fees()
        if self._unheard_until_s is not None and began_s >= self._unheard_until_s:
            self._unheard_until_s = None
        if self.entry_pause is not None and self._unheard_until_s is not None and min(self._differences()) < 0:
            self.entry_pause.noticed()  # What the account lacks may be a loss that its history does not show yet.
        if self.books is not None:
            self.books.compared(left, time.monotonic())
        if self.entry_pause is not None and not self._watched():
            self.entry_pause.compared(began_s, do_books_differ=left is not None and any(_columns(left)))

    @property
    def awaits_trade_by_hand(self) -> bool:
        """Whether the owner has made a trade that the books may still lack."""
        return self.entry_pause is not None and self.entry_pause.awaits_comparison

    def _left_without_fees(self) -> Balances | None:
        """Return the unbooked difference without fees in a third asset, whose growth would hide a lasting amount."""
        if self._left is None or not self._left.cash_quanta:
            return self._left
        return replace(self._left, cash_quanta=self._left.cash_quanta - self._fees_unbooked_quanta())

    def _differences(self) -> list[int]:
        """Return what the account has more than the books, in cash and in each instrument, apart from rounding."""
        left = self._left_without_fees()
        if left is None or self.books is None:
            return [0]
        is_routine = is_rounding(left.cash_quanta, self.books.balances().cash_quanta)
        return [0 if is_routine else left.cash_quanta, *left.base_lots]

    def _fees_unbooked_quanta(self) -> int:
        return self._ledger.paid_aside_quanta - self._paid_aside_quanta

    @property
    def retry_s(self) -> float:
        """How soon a comparison can settle the difference that the last one left open; 0 if it left none."""
        if self._was_busy:
            return _BUSY_RETRY_S
        is_open = self._suspected is not None or self._unheard_until_s is not None or self.awaits_trade_by_hand
        return HISTORY_LAG_MS_MAX / 1e3 if is_open else 0.0

    async def _read_balances(self) -> Balances | None:
        """Query the account's balances, and journal the fills that arrived meanwhile."""
        venue = await self._connector.balances()
        self._note_free_lots(venue)
        self._commit()
        self._left = None if venue is None or self.books is None else self._correction(self.books, venue)
        return venue

    async def _read_balances_and_stops(self, under_way: Callable[[], frozenset[str]] | None) -> Balances | None:
        """Query the balances, and then book any fill of a stop that they may show, so that it becomes no transfer."""
        venue = await self._read_balances()
        stops = self._ledger.stops.orders()
        if venue is not None and stops:
            at_venue = await self._read_open_orders()
            waiting = frozenset() if under_way is None else under_way()
            settled = (self._current(each) for each in stops if each.request.client_order_id not in waiting)
            changed = [each for each in settled if not self._stands(each, at_venue)]
            await asyncio.gather(*(self.resolve(each, self._clock_ms()) for each in changed))
            self._commit()
        return venue

    async def _read_open_orders(self) -> dict[str, VenueUpdate]:
        """Return the account's open orders by client order id, and end the doubt about each stop that rests there."""
        in_doubt = [each for each in self._ledger.stops.orders() if each.state is S.UNKNOWN]
        at_venue = {update.client_order_id: update for update in await self._connector.open_orders()}
        for stop in in_doubt:
            update = at_venue.get(stop.request.client_order_id)
            if update is not None and update.state is S.ACCEPTED:
                self._ledger.absorb(update)
                if self._doubts is not None:
                    self._doubts.wake()
        return at_venue

    async def _run(self, under_way: Callable[[], frozenset[str]] | None) -> None:
        # Read this first, so that newer trades booked below cannot hide an older one that was missed.
        known = await self._known_trades()
        signed_until_ms = self._clock_ms()
        # Orders sent from here on are signed after `signed_until_ms`, so this run leaves them out.
        waiting = frozenset() if under_way is None else under_way()
        journalled = [order for order in self._ledger.unfinished() if order.state is not S.INITIALISED]
        names = [order.request.client_order_id for order in journalled]
        if isinstance(self._connector, RenamesOrders):
            self._connector.expect(names)
        at_venue = await self._read_open_orders()
        if under_way is not None and self._ledger.stops:
            waiting |= under_way()  # The cancel of a stop may have begun meanwhile.
        waiting |= {order.request.client_order_id for order in self._watched()}
        current = [self._ledger.get(name) for name in names if name not in waiting]
        doubtful = [order for order in current if order is not None and not self._stands(order, at_venue)]
        for first in range(0, len(doubtful), _AT_ONCE):
            part = doubtful[first : first + _AT_ONCE]
            await asyncio.gather(*(self.resolve(order, signed_until_ms) for order in part))
        await self._foreign_orders(list(at_venue.values()))
        self._commit()
        if self._watched():
            if self._unheard_until_s is not None:
                with contextlib.suppress(ConnectorError):  # Failing lookups must not keep exits from the venue.
                    if under_way is None:
                        await self._pause_for_missing_funds()
                    await self._pause_for_unheard_trades(known, under_way)
            return  # a fill that lookups do not show yet would be taken for a transfer, and then counted twice
        if not self._has_baseline():
            await self._take_baseline(known, under_way)
        elif await self._is_balanced():
            self._suspected = None
            self._follow_account()
        else:
            await self._settle_difference(known, under_way)

    @staticmethod
    def _stands(order: Order, at_venue: dict[str, VenueUpdate]) -> bool:
        """Return whether an order needs no lookup: it has ended, or rests at the venue exactly as the ledger has it."""
        if order.state in FINAL:
            return True
        if order.state is S.UNKNOWN:  # only a lookup hands the order to `DoubtWatch`
            return False
        update = at_venue.get(order.request.client_order_id)
        ours = (order.state, order.cumulative_quantity)
        return update is not None and ours == (update.state, update.cumulative_quantity)

    def _watched(self) -> list[Order]:
        return [] if self._doubts is None else self._doubts.orders()

    def _watch(self, order: Order) -> bool:
        """Have `DoubtWatch` keep querying an unacknowledged order in the background. Return whether it does so.

        It declines an order whose outcome will be certain after a short wait.
        """
        if self._doubts is None or not self._doubts.adopt(self._current(order)):
            return False
        self._commit()
        return True

    def _current(self, order: Order) -> Order:
        """Return the order's current state, which the stream may have changed during a request."""
        return self._ledger.get(order.request.client_order_id) or order

    async def resolve(self, order: Order, signed_until_ms: int) -> None:
        """Find out from the venue what became of an order, and journal the result. Raises ConnectorError.

        If the venue does not know the order, it is either watched in the background, or expired once it cannot arrive.
        `signed_until_ms` is the latest time at which this process can have signed the order, on the gateway's clock.
        """
        try:
            if await self.look_up(order) or self._watch(order):
                return
        except ConnectorError:
            self._watch(order)
            raise
        if order.request.trigger_ticks and self._doubts is not None:
            self._doubts.adopt_missing_stop(self._current(order))
            self._commit()
            return
        await self._connector.cannot_arrive(signed_until_ms)
        if not await self.look_up(order):
            self.expire(self._current(order))

    async def look_up(self, order: Order) -> bool:
        """Query an order, and journal its state and fills. Return whether the venue knows it. Raises ConnectorError."""
        request = order.request
        remember_stop_at(self._connector, request, order.venue_order_id)
        for lag_s in (*_LAGS_S, None):
            update = await self._connector.query(request)
            if update is None:
                return False
            missing = self._take(self._current(order), update)
            self._commit()
            if missing is None:
                break
            if lag_s is None:
                raise ConnectorError(
                    f"the venue reports that {update.cumulative_quantity} lots of {request.client_order_id} are "
                    f"filled but its trades add up to {missing.cumulative_quantity}"
                )
            await asyncio.sleep(lag_s)
        if self._doubts is not None and update is not None and update.state is S.UNKNOWN:
            self._doubts.adopt_unknown_status(self._current(order), update.reason)
        return True

    def expire(self, order: Order) -> None:
        """Journal as expired an order that the venue does not know and that can no longer arrive."""
        if order.state not in OPEN:
            return
        was_there = order.venue_order_id or order.cumulative_quantity or order.state in _ACKNOWLEDGED
        reason = FORGOTTEN if was_there or order.reason == RESTED_BEFORE else NEVER_REACHED
        self._tell(_difference(order, "does not know it", f"expired: {reason}"))
        self._ledger.mark(order, S.EXPIRED, reason)
        self._commit()

    def close_by_hand(self, order: Order, reason: str, lots: int = 0, cash_quanta: int = 0) -> None:
        """End an order whose outcome is unknown, on an operator's instruction.

        `lots` and `cash_quanta` are its effect on the account. They are reported as a transfer, not as a fill, because
        an invented trade id could hide later trades of the venue.
        """
        if lots or cash_quanta:
            self._ledger.stage_change(order.request.instrument, lots, cash_quanta)
        self._ledger.mark(order, S.EXPIRED, reason)
        self._commit()

    def _has_baseline(self) -> bool:
        return self._journal.baseline() is not None

    def _take(self, order: Order, update: VenueUpdate) -> Order | None:
        """Apply the result of a lookup. Return the order if the venue has not reported all its trades yet."""
        before = order
        try:
            missing = self._ledger.absorb(update, asked=True)
        except RefusedTransition as error:
            self._tell(Difference("life cycle", order.request.client_order_id, order.state, update.state, str(error)))
            return None
        after = self._ledger.get(order.request.client_order_id)
        if (
            missing is None
            and after is not None
            and (after.state, after.cumulative_quantity) != (before.state, before.cumulative_quantity)
        ):
            fills = len(after.trade_ids) - len(before.trade_ids)
            self._tell(_difference(before, f"{update.state}", f"venue's state applied, {fills} fills reported"))
        return missing

    async def _foreign_orders(self, updates: Sequence[VenueUpdate]) -> None:
        reported = self._last_open
        self._last_open = set()
        for update in updates:
            if self._ledger.get(update.client_order_id) is not None:
                continue
            if not update.client_order_id.startswith(PREFIX):
                key = (update.client_order_id, update.instrument, update.state)
                self._last_open.add(key)
                if key not in reported:
                    what = f"left alone in {self._instruments[update.instrument]}"
                    self._tell(Difference("foreign order", update.client_order_id, "absent", update.state, what))
                continue
            answer = await self._cancel(update)
            what = "cancelled" if isinstance(answer, VenueUpdate) else f"cancel was not accepted: {answer}"
            self._tell(Difference("foreign order", update.client_order_id, "absent", update.state, what))

    async def _cancel(self, update: VenueUpdate) -> Answer:
        request = OrderRequest(
            update.client_order_id, update.instrument, 1, 1, 0, TimeInForce.IOC, step=0, epoch=0, index=0, position=0
        )
        answered: asyncio.Future[Answer] = asyncio.get_running_loop().create_future()
        self._connector.cancel(request, lambda answer: None if answered.done() else answered.set_result(answer))
        return await answered

    async def _known_trades(self) -> list[int]:
        """Return, for each instrument, the id of the newest trade that reconciliation need not look at again.

        That includes the account's trades from before this journal was created.
        """
        count, seen = len(self._instruments), self._journal.seen_trades()
        # A trade by hand may precede our newest fill, but not one that was there when the books last matched.
        ours = self._journal.read_value(BALANCED_AT)
        if not ours:
            ours = self._own_last_trades() if self._inherited is None else [0] * count
        known = [max(ours[i], seen.get(i, 0), self._seen_unbooked.get(i, 0)) for i in range(count)]
        fresh = [i for i in range(count) if not known[i] and i not in seen]
        if fresh and (self._lags or not self._has_baseline()) and isinstance(self._connector, AccountHistory):
            at_once = 1 if self._lags else _AT_ONCE
            for first in range(0, len(fresh), at_once):
                part = fresh[first : first + at_once]
                newest = await asyncio.gather(*map(self._newest_earlier_trade_id, part))
                for instrument, trade_id in zip(part, newest, strict=True):
                    known[instrument] = trade_id
            self._journal.write(seen_trades=seen | {i: known[i] for i in fresh})
        return known

    async def _newest_earlier_trade_id(self, instrument: int) -> int:
        """Return the id after which to read the trades of an instrument, if neither journal nor log has any."""
        assert isinstance(self._connector, AccountHistory)
        if self._inherited is None:
            return await self._connector.newest_trade_id(instrument)
        return self._inherited.last_id_before_session(await self._connector.trades_after(instrument, LATEST_TRADES))

    @property
    def _skips_trades_by_hand(self) -> bool:
        """Whether the trades so far must count as seen, because they may be in the books already."""
        return not self._has_baseline() and self._inherited is None

    def _own_last_trades(self) -> list[int]:
        return [self._journal.last_trade_id(at) for at in range(len(self._instruments))]

    @property
    def _books_results(self) -> bool:
        """Whether the result of trades by hand is reported as profit or loss."""
        return self.prices is not None and self._ledger.may_price_transfers()

    async def _missed_trades(
        self, known: Sequence[int], under_way: Callable[[], frozenset[str]] | None
    ) -> list[AccountTrade]:
        """Book late fills of orders that were already final, and report trades of orders that are not ours.

        An order that awaits its response may own any trade. In that case the trades are returned, and the caller must
        pass them to `_note_foreign_trades` before it adopts a balance. A loss by hand would otherwise be a withdrawal.
        """
        found = await asyncio.gather(*(self._connector.trades_after(i, trade_id) for i, trade_id in enumerate(known)))
        self._commit()  # write the venue ids of orders acknowledged meanwhile to the journal
        was_busy = bool(under_way and under_way())
        listed = [trade for trades in found for trade in trades]
        for trade in listed:
            await self._book_late_fill(trade)
        if was_busy:
            return listed
        self._note_foreign_trades(listed, known)
        return []

    def _note_foreign_trades(self, listed: Sequence[AccountTrade], known: Sequence[int]) -> None:
        """Report the `listed` trades that are not ours. No order from before the listing may await its response."""
        if not listed:
            return
        for found in listed:
            if self._is_foreign(found, known):
                self._note_foreign_trade(found)
            newest = max(found.trade.trade_id, self._seen_unbooked.get(found.instrument, 0))
            self._seen_unbooked[found.instrument] = newest
        if self.prices is None or self._skips_trades_by_hand:
            self._journal_seen_trades()

    def _is_foreign(self, found: AccountTrade, known: Sequence[int]) -> bool:
        """Return whether a trade is somebody else's, and new to the books."""
        if self._skips_trades_by_hand or self._is_known(found, known):
            return False
        if self._journal.order_at_venue(found.instrument, found.venue_order_id) is not None:
            return False
        # Some exchanges list our own fills without the ids of their orders.
        return not self._books_results or self._journal.trade_owner(found.instrument, found.trade.trade_id) is None

    def _note_foreign_trade(self, found: AccountTrade) -> None:
        trade = found.trade
        name = self._instruments[found.instrument]
        text = f"{trade.quantity_lots} lots at {trade.price_ticks} ticks, order {found.venue_order_id}"
        what = "counted in the balances only"
        self._tell(Difference("foreign trade", f"{name} {trade.trade_id}", "absent", text, what))
        if self.prices is not None:
            self.prices.traded_by_hand(found)
        if self.entry_pause is not None:
            self.entry_pause.listed()

    def _is_known(self, found: AccountTrade, known: Sequence[int]) -> bool:
        # A trade that is numbered by time is listed again with the others of its millisecond.
        is_listed_again = found.trade.trade_id < known[found.instrument]
        return is_listed_again or (self._inherited is not None and self._inherited.is_booked(found))

    async def _pause_for_missing_funds(self) -> None:
        """Pause entries if the account lacks more than the orders in doubt can have cost."""
        if self.entry_pause is None or self.books is None or (venue := await self._connector.balances()) is None:
            return
        self._commit()
        gap = self._correction(self.books, venue)
        cash_quanta = gap.cash_quanta
        lots = list(gap.base_lots)
        for request in (each.request for each in self._watched()):
            value_quanta = request.quantity_lots * request.limit_ticks
            cash_quanta += value_quanta * _FEE_PERCENT_MAX // 100
            if request.side > 0:
                cash_quanta += value_quanta
            else:
                lots[request.instrument] += request.quantity_lots
        lacks_cash = cash_quanta < 0 and not is_rounding(cash_quanta, self.books.balances().cash_quanta)
        if lacks_cash or min(lots) < 0:
            self.entry_pause.noticed()

    async def _pause_for_unheard_trades(
        self, known: Sequence[int], under_way: Callable[[], frozenset[str]] | None
    ) -> None:
        """Pause entries if the owner traded before this connection, although an order in doubt delays the booking."""
        if self.entry_pause is None or self._skips_trades_by_hand:
            return
        listed = await asyncio.gather(*(self._connector.trades_after(at, last) for at, last in enumerate(known)))
        self._commit()
        in_flight = filter(None, map(self._ledger.get, under_way() if under_way else ()))
        in_doubt = {(each.request.instrument, each.request.side) for each in (*self._watched(), *in_flight)}
        for found in (each for trades in listed for each in trades):
            is_journalled = self._journal.trade_owner(found.instrument, found.trade.trade_id) is not None
            if not (is_journalled or self._is_known(found, known) or (found.instrument, found.side) in in_doubt):
                self.entry_pause.listed()

    def _journal_seen_trades(self) -> None:
        if self._seen_unbooked:
            self._journal.write(seen_trades=self._journal.seen_trades() | self._seen_unbooked)
            self._seen_unbooked = {}

    async def _book_late_fill(self, found: AccountTrade) -> None:
        order = self._journal.order_at_venue(found.instrument, found.venue_order_id)
        if order is None:
            return
        current = self._ledger.get(order.request.client_order_id)
        if current is not None and found.trade.trade_id not in current.trade_ids:
            await self.resolve(current, self._clock_ms())
            self._take_trade(current.request.client_order_id, found)

    def _take_trade(self, name: str, found: AccountTrade) -> None:
        """Book a trade that was found in the account's history, for an order that the venue has forgotten.

        Querying such an order would not reveal the trade.
        """
        order, trade = self._ledger.get(name), found.trade
        if order is None or cause_of(order.reason) is not Cause.FORGOTTEN or trade.trade_id in order.trade_ids:
            return
        cumulative = order.cumulative_quantity + trade.quantity_lots
        told = VenueUpdate(
            name, found.venue_order_id, found.instrument, order.state, cumulative, (trade,), order.reason, trade.ts_ns
        )
        self._take(order, told)
        self._commit()

    async def _is_balanced(self) -> bool:
        """Return whether the venue's balances match the journal, in which case no trade was missed."""
        before = self._journal.last_sequence()
        venue = await self._read_balances()
        if venue is None:
            return False
        return _is_explained(_minus(venue, self._expected()), self._journal.reports_since(before, _REPORTS_MAX))

    async def _take_baseline(self, known: Sequence[int], under_way: Callable[[], frozenset[str]] | None) -> None:
        """Record the account's starting balances, against which later balances are reconciled.

        If orders or fills keep arriving during the query, nothing is recorded this time.
        """
        count = len(self._instruments)
        asked_s = time.monotonic()
        unassigned: list[AccountTrade] = []
        follows_lost_journal = self._books_results and self._journal.last_sequence() > 0
        # A listing strains an exchange's rate limit, so a first gateway waits until the balances give a reason for one.
        may_have_missed = self._inherited is not None and (self._suspected is not None or not self._lags)
        if follows_lost_journal or may_have_missed or not isinstance(self._connector, AccountHistory):
            unassigned = await self._missed_trades(known, under_way)
        for _ in range(_BALANCE_TRIES):
            was_busy, before = bool(under_way and under_way()), self._journal.last_sequence()
            venue = await self._read_balances_and_stops(under_way)
            if venue is None:
                self._journal.write(baseline=Balances(0, (0,) * count))
                return
            if was_busy or (under_way and under_way()) or self._watched() or self._journal.last_sequence() != before:
                continue
            start = _minus(venue, self._journal.traded(count))
            # An exchange's balances may lag behind the last fill, also one that an earlier gateway reported.
            # Its history may also lack the trades by hand that have changed the balances since the session's start.
            has_changed = self._inherited is not None and any(self._differences())
            may_lag = self._lags and (under_way is not None or has_changed or self._may_have_traded())
            if may_lag and not self._is_confirmed(start, asked_s):
                return
            self._suspected = None
            self._note_foreign_trades(unassigned, known)
            self._adopt_first(venue)
            return

    def _may_have_traded(self) -> bool:
        """Return whether the session has a report, other than those that an inherited stop causes without a fill."""
        unfilled = [each for each in self._journal.reports_since(0, _REPORTS_MAX) if not each.last_quantity]
        of_stops = sum(each.client_order_id.startswith((STOP_PREFIX, TOUCH)) for each in unfilled)
        return of_stops < self._journal.last_sequence()

    def _adopt_first(self, venue: Balances) -> None:
        """Record the starting balances, and report what the swarm missed before this journal began."""
        lost = {} if self.earlier_books is None else self._ledger.lots_lost(venue, self.earlier_books)
        self._ledger.stage_balances(venue)
        for at, lots in lost.items():
            held, what = venue.base_lots[at], "fractions of a lot from before this journal began were added"
            self._tell(Difference("balance", f"{self._instruments[at]} (lots)", str(held - lots), str(held), what))
            self._ledger.transfer(at, lots, 0)
        if self.books is not None and not any(_columns(self._correction(self.books, venue))):
            self._close_trades_by_hand()  # The session's starting balances include them.
        self._commit()
        # Without prices, the next reconciliation books a changed position, after the first cycle has brought them.
        if self.books is not None and (self.books.has_prices or not any(self._correction(self.books, venue).base_lots)):
            self._follow_account()

    async def _settle_difference(self, known: Sequence[int], under_way: Callable[[], frozenset[str]] | None) -> None:
        """Look for the trades that explain a difference in the balances, and adopt what remains once it is certain."""
        asked_s = time.monotonic()  # The history of trades may lag as long as the balances.
        unassigned = await self._missed_trades(known, under_way)
        self._commit()
        for _ in range(_BALANCE_TRIES):
            quiet = not (under_way and under_way())
            before = self._journal.last_sequence()
            told = await self._read_balances_and_stops(under_way)
            if told is None:
                return
            venue = told
            gap = _minus(venue, self._expected())
            reports = self._journal.reports_since(before, _REPORTS_MAX)
            if _is_explained(gap, reports):
                self._suspected = None
                self._follow_account()
                return
            quiet = quiet and not reports and not (under_way and under_way())
            if quiet and self._lags:
                break  # The next try may meet an order, and a second reading must confirm this one anyway.
            await asyncio.sleep(0)
        if self._watched():
            self._suspected = None
        elif (under_way is None and not self._lags and not reports) or (quiet and self._is_confirmed(gap, asked_s)):
            self._suspected = None
            self._note_foreign_trades(unassigned, known)
            self._adopt(venue)
        elif not quiet:
            self._was_busy = True

    def _is_confirmed(self, found: Balances, asked_s: float) -> bool:
        """Return whether earlier checks found the same `found`, for long enough to rule out lagging venue balances.

        A new value is remembered for the next call.
        """
        if found != self._suspected:
            self._suspected, self._suspected_since_s = found, time.monotonic()
            return False
        return not self._lags or asked_s - self._suspected_since_s >= HISTORY_LAG_MS_MAX / 1e3

    def _expected(self) -> Balances:
        return self._ledger.expected(len(self._instruments))

    def _adopt(self, venue: Balances) -> None:
        expected = self._expected()
        gap = _minus(venue, expected) if self.books is None else self._correction(self.books, venue)
        rows = zip(self._subjects(), _columns(expected), _columns(venue), _columns(gap), strict=True)
        for subject, ours, theirs, change in rows:
            if ours != theirs:
                what = "the difference is added to the baseline" if change else "the swarm's books stay as they are"
                self._tell(Difference("balance", subject, str(ours), str(theirs), f"venue's balance applied, {what}"))
        self._ledger.stage_balances(venue)
        self._transfer(gap)

    def _follow_account(self) -> None:
        """Correct the swarm's books, now that the journal is known to match the account.

        They differ after a change that no gateway with this journal saw, and by commissions paid in a third asset.
        """
        if self.books is None:
            return
        booked, gap = self.books.balances(), self._correction(self.books, self._expected())
        rows = list(zip(self._subjects(), _columns(booked), _columns(gap), strict=True))
        is_routine = is_rounding(gap.cash_quanta - self._fees_unbooked_quanta(), booked.cash_quanta)
        for subject, ours, change in rows[is_routine:]:
            if change:
                self._tell(Difference("balance", subject, str(ours), str(ours + change), "booked as a transfer"))
        self._transfer(gap)

    def _correction(self, books: SwarmBooks, account: Balances) -> Balances:
        expected = self._expected() if self._has_baseline() else account
        return books.correction(self._ledger.reported(account), self._ledger.reported(expected))

    def _subjects(self) -> list[str]:
        return ["cash (quanta)", *(f"{name} (lots)" for name in self._instruments)]

    def _transfer_price_ticks(self, at: int, lots: int) -> int:
        if self.prices is None or not lots:
            return 0
        price = self.prices.price_ticks(at, lots)
        if not price:
            subject = f"{self._instruments[at]} (price of {lots:+} lots)"
            self._tell(Difference("balance", subject, "absent", "has no usable quote", "booked at the last close"))
        return price

    def _stage_results(self, cash_quanta: int) -> int:
        """Stage the results of the trades by hand, and return the rest of the change in cash, which is a transfer."""
        if self.prices is None or self.books is None or not self._books_results:
            return cash_quanta
        for at in range(len(self._instruments)):
            profit = self.books.share_of(self.prices.result_quanta(at), cash_quanta)
            fits_reports = abs(profit) + abs(cash_quanta) < 2**63
            if profit and fits_reports:
                self._ledger.stage_result(at, profit)
                cash_quanta -= profit
        return cash_quanta

    def _close_trades_by_hand(self) -> None:
        """Stage that the books have every trade by hand that has been found."""
        if self.prices is None:
            return
        if self._books_results:
            for at, trade_id in self.prices.last_trade_ids().items():
                self._ledger.stage_booked_by_hand(at, trade_id, self._journal.seen_trades() | self._seen_unbooked)
        self.prices.forget_trades()

    def _journal_balanced_trades(self) -> None:
        if self.awaits_trade_by_hand:
            return  # Lagging balances can match although that trade precedes our newest fill.
        if self._books_results and (ours := self._own_last_trades()) != self._journal.read_value(BALANCED_AT):
            self._journal.write(values={BALANCED_AT: ours})

    def _transfer(self, gap: Balances) -> None:
        """Report `gap` to the swarm, in one transaction with any staged starting balances."""
        cash_quanta = self._stage_results(gap.cash_quanta)
        # Cash that moved together with a holding belongs to that instrument, as after a manual trade.
        payer = next((at for at, lots in enumerate(gap.base_lots) if lots), 0)
        for at, lots in enumerate(gap.base_lots):
            if lots or (cash_quanta and at == payer):
                price = self._transfer_price_ticks(at, lots)
                self._ledger.transfer(at, lots, cash_quanta if at == payer else 0, price_ticks=price)
        self._close_trades_by_hand()
        self._commit()
        if self.entry_pause is not None and (cash_quanta or any(_columns(gap))):
            self.entry_pause.booked(self._journal.last_sequence())
        self._journal_seen_trades()
        self._journal_balanced_trades()
        self._left, self._paid_aside_quanta = _minus(gap, gap), self._ledger.paid_aside_quanta
        if self.books is not None:
            self.books.note_surplus(self._ledger.reported(self._expected()))


def _is_explained(gap: Balances, reports: Sequence[ExecutionReport]) -> bool:
    """Return whether the balance difference `gap` is zero, or explained by fills that arrived during the query."""
    cash, base = gap.cash_quanta, list(gap.base_lots)
    for report in (None, *reversed(reports)):
        if report is not None and report.trade_id:
            base[report.instrument] += report.side * report.last_quantity
            cash -= report.side * report.last_quantity * report.last_price_ticks + report.fee_quanta
        if not cash and not any(base):
            return True
    return False


def _difference(order: Order, venue: str, resolution: str) -> Difference:
    return Difference("order", order.request.client_order_id, str(order.state), venue, resolution)


def _minus(a: Balances, b: Balances) -> Balances:
    return Balances(a.cash_quanta - b.cash_quanta, tuple(x - y for x, y in zip(a.base_lots, b.base_lots, strict=True)))


def _columns(balances: Balances) -> tuple[int, ...]:
    return balances.cash_quanta, *balances.base_lots
