"""Compares the journal with the venue: orders, trades and balances. Runs after every connect, when the leader changes,
and on a timer.

Orders and trades by hand are left to `orders` and `trades_by_hand`. Balances follow these rules:

- A stop order can fill at any time, so the stops are checked again after each reading of balances that may be adopted.
  The list of open orders confirms all resting stops with one request.
- If balances differ although all trades are counted, the venue is right: the difference is added to the journal's
  starting balances (its baseline), and reported to the swarm. Positions are the balances of the instruments.
- The report is the difference between the account and the swarm's books (`SwarmBooks`), not the journal. It is
  therefore booked exactly once, even if a journal is lost together with a report that the log had not committed.

A venue's balance is adopted only after two comparisons in a row, with no order in flight, have found the same
difference. At an exchange, `Suspicion` must also rule out that its balances lag. The session's own venue never lags, so
its balances are adopted at once on a new connection.
"""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import Final

from core.exchanges.connectors.connector import (
    HISTORY_LAG_MS_MAX,
    AccountHistory,
    AccountTrade,
    Balances,
    Connector,
    ConnectorError,
)
from core.exchanges.connectors.settings import GatewaySettings
from core.model.orders import STOP_PREFIX, Order
from core.model.orders.reports import ExecutionReport, OrderUpdate, Touch
from core.orders.gateway.books import SwarmBooks, is_rounding
from core.orders.gateway.doubts import DoubtWatch, Sender
from core.orders.gateway.kept_coins import KeptCoins
from core.orders.gateway.ledger import OrderLedger
from core.orders.gateway.listener import Difference, GatewayListener
from core.orders.gateway.reconciliation.orders import OrderReconciler
from core.orders.gateway.reconciliation.suspicion import Suspicion
from core.orders.gateway.reconciliation.trades_by_hand import LiveAccount, TradesByHand
from core.orders.gateway.transfer_prices import CashLeg

_BALANCE_TRIES: Final = 3
_BUSY_RETRY_S: Final = 0.37
"""Pause after orders in flight spoilt a comparison. It is no multiple of a usual pace, unlike the interval."""
_REPORTS_MAX: Final = 10_000
_FEE_PERCENT_MAX: Final = 2
"""The commission that an order in doubt may have cost. A higher one pauses entries until the doubt ends."""
_NOT_STORED: Final = (
    "the kept amount was lost with the journal, so all beyond the position counts as kept; if you have withdrawn the "
    "position, run `tradetui kill --cancel-stops`"
)
_POSITION_FIRST: Final = "it is unknown whose coins left, so they count against the position, and not the kept coins"


class Reconciler:
    """Compares the ledger with the venue, and resolves the differences."""

    def __init__(
        self,
        settings: GatewaySettings,
        connector: Connector,
        listener: GatewayListener,
        *,
        ledger: OrderLedger,
        sender: Sender,
        doubts: DoubtWatch,
        books: SwarmBooks,
        live_account: LiveAccount | None,
        kept: KeptCoins | None,
    ) -> None:
        self._connector = connector
        self._listener = listener
        self._ledger = ledger
        self._journal = ledger.journal
        self._sender = sender
        self._instruments = instruments = books.scale.instruments
        self._lags = isinstance(connector, AccountHistory) and not connector.replays
        """True for an outside exchange, whose balances may lag and whose account may have earlier trades."""
        self.orders = OrderReconciler(
            settings, connector, listener, ledger=ledger, sender=sender, doubts=doubts, instruments=instruments
        )
        self.by_hand = TradesByHand(
            connector,
            listener,
            ledger=ledger,
            sender=sender,
            instruments=instruments,
            lags=self._lags,
            live_account=live_account,
        )
        self._suspected: Suspicion | None = None
        """The balance difference found by the last comparison with no orders in flight, awaiting confirmation."""
        self._was_busy = False
        self.books = books
        self.kept = kept
        self._unheard_until_s: float | None = None
        """From when the history shows every trade from before this connection; None after a run that began later."""
        self._left: Balances | None = None
        """The correction of `books` that this run has found and not booked; None until it has read the balances."""
        self._paid_aside_quanta = 0
        self.free_lots: dict[int, int] = {}
        """`Balances.free_lots` as last read, by instrument. What our own stop orders lock counts as free."""
        self._booked_at_reading: tuple[int, ...] = ()
        """The swarm's positions when `free_lots` was read."""

    async def read_free_lots(self) -> dict[int, int]:
        """Update `free_lots`, and return the lots that can be sold of every instrument. Raises ConnectorError.

        Even without a lock they can be fewer than the position, as when other symbols' commissions are paid in BNB.
        """
        venue = await self._connector.balances()
        self._note_free_lots(venue)
        free_lots = dict(enumerate(venue.base_lots)) | self.free_lots
        if self.kept is None:
            return free_lots
        return {at: min(lots, self.kept.sellable_lots(at, venue)) for at, lots in free_lots.items()}

    def _note_free_lots(self, venue: Balances) -> None:
        self.free_lots = self._ledger.stops.free_lots(venue)
        if self.free_lots:
            self._booked_at_reading = self.books.balances().base_lots

    def is_partly_locked(self, instrument: int) -> bool:
        """Return whether, at the last reading, an open order locked a part of the swarm's position."""
        if instrument not in self.free_lots or not self._booked_at_reading:
            return False
        return self.free_lots[instrument] < self._booked_at_reading[instrument]

    async def run(self, under_way: Callable[[], frozenset[str]] | None = None, *, follows_outage: bool = False) -> None:
        """Reconcile orders, trades and balances. Raises ConnectorError, leaving no partial change, if the link fails.

        `under_way` returns the ids of the orders that await a response. It is None for a new connection.
        If that `follows_outage`, entries wait until the books agree with the account.
        """
        self._left = None
        self._was_busy = False
        pause = self.by_hand.entry_pause
        began_s = time.monotonic()
        if under_way is None and self._lags and pause is not None:
            self._unheard_until_s = began_s + HISTORY_LAG_MS_MAX / 1e3
        await self._run(under_way)
        left = self._left_without_fees()
        if self._unheard_until_s is not None and began_s >= self._unheard_until_s:
            self._unheard_until_s = None
        # What the account lacks may be a loss that its history does not show yet.
        may_hide_loss = self._unheard_until_s is not None and min(self._differences()) < 0
        if pause is not None and (may_hide_loss or (follows_outage and any(self._differences()))):
            pause.noticed()
        self.books.compared(left, time.monotonic())
        if pause is not None and not self.orders.watched():
            pause.compared(began_s, do_books_differ=left is not None and any(_columns(left)))

    def _left_without_fees(self) -> Balances | None:
        """Return the unbooked difference without fees in a third asset, whose growth would hide a lasting amount."""
        if self._left is None or not self._left.cash_quanta:
            return self._left
        return replace(self._left, cash_quanta=self._left.cash_quanta - self._fees_unbooked_quanta())

    def _differences(self) -> list[int]:
        """Return what the account has more than the books, in cash and in each instrument, apart from rounding."""
        left = self._left_without_fees()
        if left is None:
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
        is_open = self._suspected is not None or self._unheard_until_s is not None or self.by_hand.awaits_booking
        return HISTORY_LAG_MS_MAX / 1e3 if is_open else 0.0

    async def _read_balances(self) -> Balances:
        """Query the account's balances, and journal the fills that arrived meanwhile."""
        venue = await self._connector.balances()
        self._note_free_lots(venue)
        self._sender.commit()
        self._left = self._correction(venue)
        return venue

    async def _read_balances_and_stops(self, under_way: Callable[[], frozenset[str]] | None) -> Balances:
        """Query the balances, and then book any fill of a stop that they may show, so that it becomes no transfer."""
        venue = await self._read_balances()
        await self.orders.check_stops(under_way)
        return venue

    async def _run(self, under_way: Callable[[], frozenset[str]] | None) -> None:
        # Read this first, so that newer trades booked below cannot hide an older one that was missed.
        known = await self.by_hand.known_trades()
        await self.orders.run(under_way)
        if self.kept is not None:
            self.kept.owners_orders_listed(self.orders.owners_orders)
        if self.orders.watched():
            if self._unheard_until_s is not None:
                with contextlib.suppress(ConnectorError):  # Failing lookups must not keep exits from the venue.
                    if under_way is None:
                        await self._pause_for_missing_funds()
                    await self.by_hand.pause_for_unheard(known, lambda: self._unanswered(under_way))
            return  # a fill that lookups do not show yet would be taken for a transfer, and then counted twice
        if not self._has_baseline():
            await self._take_baseline(known, under_way)
        elif await self._is_balanced():
            self._suspected = None
            self._follow_account()
        else:
            await self._settle_difference(known, under_way)

    def _unanswered(self, under_way: Callable[[], frozenset[str]] | None) -> list[Order]:
        """Return the orders that are in doubt or in flight."""
        in_flight = filter(None, map(self._ledger.get, under_way() if under_way else ()))
        return [*self.orders.watched(), *in_flight]

    def _has_baseline(self) -> bool:
        return self._journal.baseline() is not None

    async def _missed_trades(
        self, known: Sequence[int], under_way: Callable[[], frozenset[str]] | None
    ) -> list[AccountTrade]:
        """Book late fills of orders that were already final, and report trades of orders that are not ours.

        An order that awaits its response may own any trade. In that case the trades are returned, and the caller must
        pass them to `note_foreign` before it adopts a balance. A loss by hand would otherwise be a withdrawal.
        """
        listed = await self.by_hand.list_after(known)
        was_busy = bool(under_way and under_way())
        for trade in listed:
            await self.orders.book_late_fill(trade)
        if was_busy:
            return listed
        self.by_hand.note_foreign(listed, known)
        return []

    async def _pause_for_missing_funds(self) -> None:
        """Pause entries if the account lacks more than the orders in doubt can have cost."""
        pause = self.by_hand.entry_pause
        if pause is None:
            return
        venue = await self._connector.balances()
        self._sender.commit()
        gap = self._correction(venue)
        cash_quanta = gap.cash_quanta
        lots = list(gap.base_lots)
        for request in (each.request for each in self.orders.watched()):
            value_quanta = request.quantity_lots * request.limit_ticks
            cash_quanta += value_quanta * _FEE_PERCENT_MAX // 100
            if request.side > 0:
                cash_quanta += value_quanta
            else:
                lots[request.instrument] += request.quantity_lots
        lacks_cash = cash_quanta < 0 and not is_rounding(cash_quanta, self.books.balances().cash_quanta)
        if lacks_cash or min(lots) < 0:
            pause.noticed()

    async def _is_balanced(self) -> bool:
        """Return whether the venue's balances match the journal, in which case no trade was missed."""
        before = self._journal.last_sequence()
        venue = await self._read_balances()
        return _is_explained(_minus(venue, self._expected()), self._journal.reports_since(before, _REPORTS_MAX))

    async def _take_baseline(self, known: Sequence[int], under_way: Callable[[], frozenset[str]] | None) -> None:
        """Record the account's starting balances, against which later balances are reconciled.

        If orders or fills keep arriving during the query, nothing is recorded this time.
        """
        count = len(self._instruments)
        asked_s = time.monotonic()
        unassigned: list[AccountTrade] = []
        follows_lost_journal = self.by_hand.books_results and self._journal.last_sequence() > 0
        # A listing strains an exchange's rate limit, so a first gateway waits until the balances give a reason for one.
        may_have_missed = self.by_hand.has_inherited and (self._suspected is not None or not self._lags)
        follows_other_books = follows_lost_journal or self.by_hand.has_taken_over
        if follows_other_books or may_have_missed or not isinstance(self._connector, AccountHistory):
            unassigned = await self._missed_trades(known, under_way)
        for _ in range(_BALANCE_TRIES):
            was_busy = bool(under_way and under_way())
            before = self._journal.last_sequence()
            venue = await self._read_balances_and_stops(under_way)
            is_busy = bool(under_way and under_way()) or bool(self.orders.watched())
            if was_busy or is_busy or self._journal.last_sequence() != before:
                continue
            start = _minus(venue, self._journal.traded(count))
            # An exchange's balances may lag behind the last fill, also one that an earlier gateway reported.
            # Its history may also lack the trades by hand that have changed the balances since the session's start.
            has_changed = self.by_hand.has_inherited and any(self._differences())
            may_lag = self._lags and (under_way is not None or has_changed or self._may_have_traded())
            if may_lag and not self._is_confirmed(start, asked_s):
                return
            self._suspected = None
            self.by_hand.note_foreign(unassigned, known)
            self._adopt_first(venue)
            return

    def _may_have_traded(self) -> bool:
        """Return whether the session has a report, other than those that an inherited stop causes without a fill."""
        of_stops = 0
        for report in self._journal.reports_since(0, _REPORTS_MAX):
            match report:
                case Touch():
                    of_stops += 1
                case OrderUpdate(last_quantity=0) if report.client_order_id.startswith(STOP_PREFIX):
                    of_stops += 1
        return of_stops < self._journal.last_sequence()

    def _adopt_first(self, venue: Balances) -> None:
        """Record the starting balances, and report what the swarm missed before this journal began."""
        self._tell_of_unknown_kept(venue)
        self._ledger.stage_balances(venue)
        if not any(_columns(self._correction(venue))):
            self.by_hand.stage_booked()  # The session's starting balances include them.
        self._sender.commit()
        # Without prices, the next reconciliation books a changed position, after the first cycle has brought them.
        if self.books.has_prices or not any(self._correction(venue).base_lots):
            self._follow_account()

    def _tell_of_unknown_kept(self, venue: Balances) -> None:
        if self.kept is None or not self._may_have_traded():
            return
        for at, held in enumerate(self.books.balances().base_lots):
            if 0 < held < venue.base_lots[at] and not self.kept.is_known(at):
                surplus = str(venue.base_lots[at] - held)
                self._listener.found_difference(
                    Difference("balance", f"{self._instruments[at]} (kept lots)", "absent", surplus, _NOT_STORED)
                )

    async def _settle_difference(self, known: Sequence[int], under_way: Callable[[], frozenset[str]] | None) -> None:
        """Look for the trades that explain a difference in the balances, and adopt what remains once it is certain."""
        asked_s = time.monotonic()  # The history of trades may lag as long as the balances.
        unassigned = await self._missed_trades(known, under_way)
        self._sender.commit()
        for _ in range(_BALANCE_TRIES):
            quiet = not (under_way and under_way())
            before = self._journal.last_sequence()
            venue = await self._read_balances_and_stops(under_way)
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
        if self.orders.watched():
            self._suspected = None
        elif (under_way is None and not self._lags and not reports) or (quiet and self._is_confirmed(gap, asked_s)):
            self._suspected = None
            self.by_hand.note_foreign(unassigned, known)
            self._adopt(venue)
        elif not quiet:
            self._was_busy = True

    def _is_confirmed(self, found: Balances, asked_s: float) -> bool:
        """Return whether earlier checks found the same `found`, for long enough to rule out lagging venue balances.

        A new value is remembered for the next call.
        """
        now_s = time.monotonic()
        if self._suspected is None or found != self._suspected.difference:
            self._suspected = Suspicion(found, now_s=now_s, sequence=self._journal.last_sequence())
            return False
        if not self._lags:
            return True
        if asked_s - self._suspected.period_began_s < HISTORY_LAG_MS_MAX / 1e3:
            return False
        reports = self._journal.reports_since(self._suspected.sequence, _REPORTS_MAX)
        return self._suspected.confirm(reports, now_s=now_s)

    def _expected(self) -> Balances:
        return self._ledger.expected(len(self._instruments))

    def _adopt(self, venue: Balances) -> None:
        expected = self._expected()
        gap = self._correction(venue)
        rows = zip(self._subjects(), _columns(expected), _columns(venue), _columns(gap), strict=True)
        for subject, ours, theirs, change in rows:
            if ours != theirs:
                what = "the difference is added to the baseline" if change else "the swarm's books stay as they are"
                self._listener.found_difference(
                    Difference("balance", subject, str(ours), str(theirs), f"venue's balance applied, {what}")
                )
        self._ledger.stage_balances(venue)
        self._transfer(gap)

    def _follow_account(self) -> None:
        """Correct the swarm's books, now that the journal is known to match the account.

        They differ after a change that no gateway with this journal saw, and by commissions paid in a third asset.
        """
        booked = self.books.balances()
        gap = self._correction(self._expected())
        rows = list(zip(self._subjects(), _columns(booked), _columns(gap), strict=True))
        is_routine = is_rounding(gap.cash_quanta - self._fees_unbooked_quanta(), booked.cash_quanta)
        for subject, ours, change in rows[is_routine:]:
            if change:
                self._listener.found_difference(
                    Difference("balance", subject, str(ours), str(ours + change), "booked as a transfer")
                )
        self._transfer(gap)

    def _correction(self, account: Balances) -> Balances:
        expected = self._ledger.reported(self._expected() if self._has_baseline() else account)
        account = self._ledger.reported(account)
        if self.kept is None:
            gap = self.books.correction(account, expected)
        else:
            gap = self.books.correction(self.kept.swarms_part(account), expected)
            gap = self.books.with_carried_lots(gap, account, self.kept)
        return self.books.with_cash_legs(gap, account, self._cash_legs(gap))

    def _cash_legs(self, gap: Balances) -> list[CashLeg]:
        """Return, by instrument, the cash of the trades by hand that have changed the swarm's position by `gap`."""
        prices = self.by_hand.prices
        if prices is None:
            return []
        changes: Sequence[int] = gap.base_lots
        if self.kept is not None:  # The owner's purchases are kept, and so are the proceeds of kept coins.
            changes = [min(max(lots, -self.kept.sold_lots(at)), 0) for at, lots in enumerate(changes)]
        return [prices.cash_leg(at, lots) for at, lots in enumerate(changes)]

    def _subjects(self) -> list[str]:
        return ["cash (quanta)", *(f"{name} (lots)" for name in self._instruments)]

    def _transfer(self, gap: Balances) -> None:
        """Report `gap` to the swarm, in one transaction with any staged starting balances."""
        cash_quanta = self.by_hand.stage_results(self.books, gap.cash_quanta, self._cash_legs(gap))
        # Cash that moved together with a holding belongs to that instrument, as after a manual trade.
        payer = next((at for at, lots in enumerate(gap.base_lots) if lots), 0)
        for at, lots in enumerate(gap.base_lots):
            if lots or (cash_quanta and at == payer):
                price = self.by_hand.transfer_price_ticks(at, lots)
                self._ledger.transfer(at, lots, cash_quanta if at == payer else 0, price_ticks=price)
        self.by_hand.stage_booked()
        self._stage_kept(gap)
        self._sender.commit()
        self.by_hand.booked(has_changed_books=bool(cash_quanta) or any(_columns(gap)))
        self._left = _minus(gap, gap)
        self._paid_aside_quanta = self._ledger.paid_aside_quanta
        self.books.note_surplus(self._ledger.reported(self._expected()))

    def _stage_kept(self, gap: Balances) -> None:
        if self.kept is None:
            return
        rows = zip(self._instruments, self.books.balances().base_lots, self._expected().base_lots, strict=True)
        for (name, held, in_account), lots in zip(rows, gap.base_lots, strict=True):
            if lots < 0 and in_account > held + lots:
                self._listener.found_difference(
                    Difference("balance", f"{name} (position)", str(held), str(held + lots), _POSITION_FIRST)
                )
        self.kept.stage(gap.base_lots)


def _is_explained(gap: Balances, reports: Sequence[ExecutionReport]) -> bool:
    """Return whether the balance difference `gap` is zero, or explained by fills that arrived during the query."""
    cash = gap.cash_quanta
    base = list(gap.base_lots)
    for report in (None, *reversed(reports)):
        if isinstance(report, OrderUpdate) and report.trade_id:
            base[report.instrument] += report.side * report.last_quantity
            cash -= report.side * report.last_quantity * report.last_price_ticks + report.fee_quanta
        if not cash and not any(base):
            return True
    return False


def _minus(a: Balances, b: Balances) -> Balances:
    return Balances(a.cash_quanta - b.cash_quanta, tuple(x - y for x, y in zip(a.base_lots, b.base_lots, strict=True)))


def _columns(balances: Balances) -> tuple[int, ...]:
    return balances.cash_quanta, *balances.base_lots
