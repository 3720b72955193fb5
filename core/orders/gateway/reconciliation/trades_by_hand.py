"""Finds the owner's trades in the account's history, and reports what they have won or lost.

The account's trades from before the first reconciliation are ignored. Later trades that are not ours are shown once.

On a live market, the part of a difference in the balances that these trades have won or lost is reported as their
result. The log records the newest such trade, so that a gateway with a new journal books what its predecessor has not.
"""

from __future__ import annotations

import asyncio
from collections.abc import Callable, Sequence
from dataclasses import dataclass
from typing import Final

from core.exchanges.connectors.connector import LATEST_TRADES, AccountHistory, AccountTrade, Connector
from core.model.orders import Order
from core.model.orders.reports import Transfer
from core.orders.gateway.books import SwarmBooks
from core.orders.gateway.doubts import Sender
from core.orders.gateway.ledger import OrderLedger
from core.orders.gateway.listener import Difference, GatewayListener
from core.orders.gateway.reconciliation.inherited_trades import InheritedTrades
from core.orders.gateway.sending.entry_pause import EntryPause
from core.orders.gateway.storage.rows import BALANCED_AT
from core.orders.gateway.transfer_prices import CashLeg, TransferPrices

_AT_ONCE: Final = 256
_AT_ONCE_AT_EXCHANGE: Final = 16
"""Few enough for a rate limit. Where one request lists the trades of all symbols, they share it."""


@dataclass(frozen=True, slots=True)
class LiveAccount:
    """What following trades by hand takes on a live market. On recorded prices nobody trades by hand."""

    prices: TransferPrices
    entry_pause: EntryPause
    inherited: InheritedTrades | None
    """The trades by hand that the books already have. If this is known, the gateway books the other earlier ones."""


class TradesByHand:
    """Follows the owner's trades from the venue's history into the journal."""

    def __init__(
        self,
        connector: Connector,
        listener: GatewayListener,
        *,
        ledger: OrderLedger,
        sender: Sender,
        instruments: Sequence[str],
        lags: bool,
        live_account: LiveAccount | None,
    ) -> None:
        """`lags` is True for an outside exchange, whose account may have earlier trades."""
        self._connector = connector
        self._listener = listener
        self._ledger = ledger
        self._journal = ledger.journal
        self._sender = sender
        self._instruments = instruments
        self._lags = lags
        self.prices = None if live_account is None else live_account.prices
        self.entry_pause = None if live_account is None else live_account.entry_pause
        has_history = isinstance(connector, AccountHistory)
        self._inherited = live_account.inherited if live_account is not None and has_history else None
        self._seen_unbooked: dict[int, int] = {}
        """By instrument, the newest trade that `prices` may still need. After a crash, such trades are read again."""

    @property
    def has_inherited(self) -> bool:
        return self._inherited is not None

    @property
    def has_taken_over(self) -> bool:
        """Whether the books are an earlier session's, so that even matching balances may hide trades by hand."""
        return self._inherited is not None and bool(self._inherited.taken_over)

    @property
    def awaits_booking(self) -> bool:
        """Whether the owner has made a trade that the books may still lack."""
        return self.entry_pause is not None and self.entry_pause.awaits_comparison

    @property
    def books_results(self) -> bool:
        """Whether the result of trades by hand is reported as profit or loss."""
        return self.prices is not None

    @property
    def _skips_trades(self) -> bool:
        """Whether the trades so far must count as seen, because they may be in the books already."""
        return not self._has_baseline and self._inherited is None

    @property
    def _has_baseline(self) -> bool:
        return self._journal.baseline() is not None

    async def known_trades(self) -> list[int]:
        """Return, for each instrument, the id of the newest trade that reconciliation need not look at again.

        That includes the account's trades from before this journal was created.
        """
        count = len(self._instruments)
        seen = self._journal.seen_trades()
        # A trade by hand may precede our newest fill, but not one that was there when the books last matched.
        ours = self._journal.read_value(BALANCED_AT)
        if not ours:
            ours = self._own_last_trades() if self._inherited is None else [0] * count
        known = [max(ours[i], seen.get(i, 0), self._seen_unbooked.get(i, 0)) for i in range(count)]
        fresh = [i for i in range(count) if not known[i] and i not in seen]
        if fresh and (self._lags or not self._has_baseline) and isinstance(self._connector, AccountHistory):
            at_once = _AT_ONCE_AT_EXCHANGE if self._lags else _AT_ONCE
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
        if instrument in self._inherited.taken_over:
            return self._inherited.taken_over[instrument].up_to_id
        return self._inherited.last_id_before_session(await self._connector.trades_after(instrument, LATEST_TRADES))

    def _own_last_trades(self) -> list[int]:
        return [self._journal.last_trade_id(at) for at in range(len(self._instruments))]

    async def list_after(self, known: Sequence[int]) -> list[AccountTrade]:
        """Return the account's trades after the `known` one of each instrument, ours included."""
        found = await asyncio.gather(*(self._connector.trades_after(i, trade_id) for i, trade_id in enumerate(known)))
        self._sender.commit()  # write the venue ids of orders acknowledged meanwhile to the journal
        return [trade for trades in found for trade in trades]

    async def unlisted_sales(self, at: int) -> int:
        """Return the owner's net sales in lots that were noticed, but that no reconciliation has listed yet.

        A queued order keeps a reconciliation from listing them. No order of the instrument may await its response.
        """
        if not self.awaits_booking:
            return 0
        known = await self.known_trades()
        listed = await self._connector.trades_after(at, known[at])
        return max(-sum(each.side * each.trade.quantity_lots for each in listed if self._is_foreign(each, known)), 0)

    def note_foreign(self, listed: Sequence[AccountTrade], known: Sequence[int]) -> None:
        """Report the `listed` trades that are not ours. No order from before the listing may await its response."""
        if not listed:
            return
        for found in listed:
            if self._is_foreign(found, known):
                self._note_foreign_trade(found)
            newest = max(found.trade.trade_id, self._seen_unbooked.get(found.instrument, 0))
            self._seen_unbooked[found.instrument] = newest
        if self.prices is None or self._skips_trades:
            self._journal_seen_trades()

    def _is_foreign(self, found: AccountTrade, known: Sequence[int]) -> bool:
        """Return whether a trade is somebody else's, and new to the books."""
        if self._skips_trades or self._is_known(found, known):
            return False
        if self._journal.order_at_venue(found.instrument, found.venue_order_id) is not None:
            return False
        # Some exchanges list our own fills without the ids of their orders.
        return not self.books_results or self._journal.trade_owner(found.instrument, found.trade.trade_id) is None

    def _note_foreign_trade(self, found: AccountTrade) -> None:
        trade = found.trade
        name = self._instruments[found.instrument]
        text = f"{trade.quantity_lots} lots at {trade.price_ticks} ticks, order {found.venue_order_id}"
        what = "counted in the balances only"
        self._listener.found_difference(Difference("foreign trade", f"{name} {trade.trade_id}", "absent", text, what))
        if self.prices is not None:
            self.prices.traded_by_hand(found)
        if self.entry_pause is not None:
            self.entry_pause.listed()

    def _is_known(self, found: AccountTrade, known: Sequence[int]) -> bool:
        # A trade that is numbered by time is listed again with the others of its millisecond.
        is_listed_again = found.trade.trade_id < known[found.instrument]
        return is_listed_again or (self._inherited is not None and self._inherited.is_booked(found))

    async def pause_for_unheard(self, known: Sequence[int], unanswered: Callable[[], Sequence[Order]]) -> None:
        """Pause entries if the owner traded before this connection, although an order in doubt delays the booking.

        `unanswered` returns our orders in flight or in doubt, which may own any trade of their instrument and side.
        """
        if self.entry_pause is None or self._skips_trades:
            return
        listed = await self.list_after(known)
        in_doubt = {(each.request.instrument, each.request.side) for each in unanswered()}
        for found in listed:
            is_journalled = self._journal.trade_owner(found.instrument, found.trade.trade_id) is not None
            if not (is_journalled or self._is_known(found, known) or (found.instrument, found.side) in in_doubt):
                self.entry_pause.listed()

    def transfer_price_ticks(self, at: int, lots: int) -> int:
        """Return the price at which to book a change of a position by `lots`; 0 stands for the last close."""
        if self.prices is None or not lots:
            return 0
        price = self.prices.price_ticks(at, lots)
        if not price:
            subject = f"{self._instruments[at]} (price of {lots:+} lots)"
            self._listener.found_difference(
                Difference("balance", subject, "absent", "has no usable quote", "booked at the last close")
            )
        return price

    def stage_results(self, books: SwarmBooks, cash_quanta: int, legs: Sequence[CashLeg]) -> int:
        """Stage the results of the trades by hand, and return the rest of the change in cash, which is a transfer."""
        if self.prices is None:
            return cash_quanta
        results = [self.prices.result_quanta(at) for at in range(len(self._instruments))]
        for at, profit in enumerate(books.shares_of(results, cash_quanta, legs)):
            fits_reports = abs(profit) + abs(cash_quanta) < 2**63
            if profit and fits_reports:
                self._ledger.stage_event(Transfer(at, lots=0, cash_quanta=profit, is_trade=True))
                cash_quanta -= profit
        return cash_quanta

    def stage_booked(self) -> None:
        """Stage that the books have every trade by hand that has been found."""
        if self.prices is None:
            return
        for at, trade_id in self.prices.last_trade_ids().items():
            self._ledger.stage_booked_by_hand(at, trade_id, self._journal.seen_trades() | self._seen_unbooked)
        self.prices.forget_trades()

    def booked(self, *, has_changed_books: bool) -> None:
        """Record that the journal has what `stage_booked` staged, so that these trades are not listed again."""
        if self.entry_pause is not None and has_changed_books:
            self.entry_pause.booked(self._journal.last_sequence())
        self._journal_seen_trades()
        self._journal_balanced_trades()

    def _journal_seen_trades(self) -> None:
        if self._seen_unbooked:
            self._journal.write(seen_trades=self._journal.seen_trades() | self._seen_unbooked)
            self._seen_unbooked = {}

    def _journal_balanced_trades(self) -> None:
        if self.awaits_booking:
            return  # Lagging balances can match although that trade precedes our newest fill.
        if self.books_results and (ours := self._own_last_trades()) != self._journal.read_value(BALANCED_AT):
            self._journal.write(values={BALANCED_AT: ours})
