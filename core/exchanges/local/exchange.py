"""The exchange, sans-I/O: turns orders and market prices into numbered events.

Every state change is an event, and the state (`core.exchanges.local.state`) results only from applying the events in
order, both live and after a restart. The quotes of the house (the venue's own liquidity) are not part of that state:
they are derived from the current step's price. A restart within a step therefore replenishes the house's quotes, and
changes nothing else.
"""

from __future__ import annotations

import math
import random
from collections.abc import Callable, Iterable, Iterator, Sequence
from dataclasses import replace
from itertools import islice
from typing import Final

from core.exchanges.local import rejects
from core.exchanges.local.account import Account, VenueOrder
from core.exchanges.local.archive import OrderArchive
from core.exchanges.local.assets import Assets
from core.exchanges.local.events import (
    AccountOpened,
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
from core.exchanges.local.instrument_rules import InstrumentRules, Status
from core.exchanges.local.journal import BEGINNING, VenueJournal
from core.exchanges.local.liquidity import Level, ladder_side
from core.exchanges.local.order_book import BUY, SELL, BookTrade, Match, NewOrder, OrderBook, Outcome, match_quote
from core.exchanges.local.price_range import ReferencePrices, match_if_out_of_range
from core.exchanges.local.settings import AccountKind, ExchangeSettings
from core.exchanges.local.state import ExchangeState
from core.exchanges.local.stop_orders import RecordedBar, StopBook, book_of, is_triggered, match_at_market
from core.model.orders import TimeInForce
from core.model.scale import MarketScale
from net.frozen import dataclass

HOUSE: Final = 0
"""Owner id of the venue's own liquidity."""
PRICE_TICKS_MAX: Final = 1 << 40
QUANTITY_LOTS_MAX: Final = 1 << 48
NOTIONAL_QUANTA_MAX: Final = 1 << 60
EVENTS_AT_RESTART: Final = 50_000
"""Events between checkpoints while the archive is rebuilt. Fewer are cheaper, and no client is waiting."""
_IMMEDIATE: Final = (TimeInForce.IOC, TimeInForce.FOK)

RecordedBook = Callable[[int], tuple[Sequence[Level], Sequence[Level]]]
"""Returns an instrument's recorded (bids, asks) at the current step, best first."""

RecordTrade = Callable[[int, int, int, bool, int], int]
"""Records a trade and returns its id. Takes instrument, price in ticks, lots, whether the buyer is maker, time."""


@dataclass(frozen=True, slots=True)
class Happened:
    """An event, with its order's state immediately after it; `order` is None if the event concerns no order."""

    event: VenueEvent
    order: VenueOrder | None


class Exchange(ExchangeState):
    """One market's order books, and the operations that change its state. Callers pass the time in Unix ms."""

    def __init__(
        self,
        scale: MarketScale,
        settings: ExchangeSettings,
        *,
        recorded_book: RecordedBook | None = None,
        reject_rate: float = 0.0,
        random_source: random.Random | None = None,
        archive: OrderArchive | None = None,
        record_trade: RecordTrade | None = None,
        recorded_bar: RecordedBar | None = None,
        references: ReferencePrices | None = None,
    ) -> None:
        """The venue quotes the books from `recorded_book` or, without it, a modelled book around the close.

        Without `archive`, finished orders and trades stay in memory. `record_trade` assigns trade ids; without it, all
        instruments share one id sequence. With `recorded_bar`, only each step's bar triggers stop orders, as in a
        backtest; without it, every trade and every change of the price does. Without `references`, there is no price
        range.
        """
        super().__init__(len(scale.instruments), archive)
        self.scale = scale
        self.settings = settings
        self.assets = Assets(scale, settings)
        self._recorded_book = recorded_book
        self._recorded_bar = recorded_bar
        self._references = references
        self.stops = StopBook()
        self._reject_rate = reject_rate
        self._random = random_source or random.Random(0)
        self._quantum_value = float(scale.quantum.step)
        count = len(scale.instruments)
        self._books = [OrderBook() for _ in range(count)]
        self._renames_cancelled = settings.as_documented
        self._record_trade = record_trade
        self._price_number, self._repriced = 0, 0
        self._quoted = [-1] * count  # the `_price_number` at which the house last quoted
        self._house_quotes: list[list[int]] = [[] for _ in range(count)]
        self._unposted: list[dict[int, Iterator[Level]]] = [{} for _ in range(count)]
        """By instrument and side, the modelled levels that are not in the book yet, as no order needed them."""
        self._bypassed: dict[int, tuple[int, NewOrder]] = {}
        """By instrument, the owner and order that filled at the current price before the house's quotes were posted."""
        self._resting = [0] * count  # number of accounts' orders in each book
        self._next_house_id = -1
        self._happened: list[Happened] = []
        self.rules = [settings.initial_rules(lots) for lots in scale.order_lots]
        """Order rules by instrument; modify them through `change_rules`."""
        self._changed: set[int] = set()
        self._stopped: set[int] = set()
        """Instruments whose status is not TRADING; their books do not move."""

    # Requests from account owners

    def place(self, owner: int, new: NewOrder, now_ms: int) -> tuple[VenueOrder, bool]:
        """Accept and match an order. Return its resulting state, and whether it is a duplicate. Raises VenueReject.

        Placement is idempotent by client order id for the life of the journal, whatever became of the first order. The
        same id with the same parameters returns the existing order and never trades again; with other parameters it is
        refused with -2010 "Duplicate order sent.". With `as_documented` the venue follows Binance, which returns -2010
        in both cases, and only while the first order is open. A refused order is not recorded, so its id stays free.
        """
        known = self._order_id(owner, new.client_order_id)
        if known is not None:
            order = self._known(known)
            if not self.settings.as_documented:
                if _terms(order) != new:
                    raise rejects.duplicate_order()
                return order, True
            if order.is_open:
                raise rejects.duplicate_order()
        self.check(new)
        self._refuse_too_many(owner, new)
        instrument = new.instrument
        order_id = self._next_order_id
        if new.trigger_ticks:
            self._refuse_stop(owner, new)
            match = None
        else:
            match = self._match(order_id, owner, new, now_ms)
            if match.outcome is Outcome.WOULD_TAKE:
                raise rejects.would_take()
        self._emit(
            OrderAccepted(
                self.events_total + 1,
                now_ms,
                order_id,
                new.client_order_id,
                owner,
                instrument,
                new.side,
                new.price_ticks,
                new.quantity_lots,
                str(new.time_in_force),
                self.step,
                new.trigger_ticks,
                new.is_target,
            )
        )
        if match is None:
            self.stops.put(self._orders[order_id])
            return self._orders[order_id], False
        if match.outcome is Outcome.RESTING:
            self._resting[instrument] += 1
        self._settle(order_id, match, now_ms)
        if instrument in self.stops.waiting:
            self._trigger_stops(instrument, [trade.price_ticks for trade in match.trades], now_ms)
        return self._orders[order_id], False

    def remember(self, owner: int, new: NewOrder, price_ticks: int, then_ms: int) -> None:
        """Add a market order that was filled in the past to the account's history, without a commission."""
        order_id, lots = self._next_order_id, new.quantity_lots
        terms = (new.client_order_id, owner, new.instrument, new.side, 0, lots, str(TimeInForce.IOC), self.step)
        self._emit(OrderAccepted(self.events_total + 1, then_ms, order_id, *terms))
        trade_id = self._number(new.instrument, BookTrade(0, HOUSE, price_ticks, lots, 0), new.side, then_ms)
        self._emit(Traded(self.events_total + 1, then_ms, order_id, trade_id, price_ticks, lots, 0, is_maker=False))

    def cancel(
        self, owner: int, order_id: int | None, client_order_id: str | None, cancel_id: str, now_ms: int
    ) -> VenueOrder:
        """Cancel an open order of `owner` by order id or client order id. Raises VenueReject -2011 if there is none."""
        order = self._open_order(owner, order_id, client_order_id)
        if order.trigger_ticks:
            self.stops.remove(order)
        else:
            self._books[order.instrument].cancel(order.order_id)
            self._resting[order.instrument] -= 1
        self._emit(OrderEnded(self.events_total + 1, now_ms, order.order_id, str(OrderStatus.CANCELED), cancel_id))
        return self._orders[order.order_id]

    def reduce(self, order: VenueOrder, new_client_order_id: str, quantity_lots: int, now_ms: int) -> VenueOrder:
        """Reduce an open order's total quantity, and give it a new client order id. It keeps its queue priority.

        Raises VenueReject and leaves the order unamended: -2011 if it is not open; -2010 for an id in use; -2038 for a
        quantity that is no lower or already executed, or for one reduction too many.
        """
        if quantity_lots >= order.quantity_lots:
            raise rejects.amend_rejected("the new quantity must be lower than the order's quantity")
        order = self._open_order(order.owner, order.order_id, None)
        named = self._order_id(order.owner, new_client_order_id)
        if named is not None and not (
            self.settings.as_documented and (named == order.order_id or not self._known(named).is_open)
        ):
            raise rejects.duplicate_order()
        if quantity_lots <= order.executed_lots:
            raise rejects.amend_rejected(
                f"cannot amend the order: {order.executed_lots} lots are executed already; the new quantity must be "
                "larger than that"
            )
        if self.rules[order.instrument].status in (Status.HALT, Status.BREAK):
            raise rejects.market_closed()
        if order.amendments >= self.settings.amendments_max:
            raise rejects.filter_failure("MAX_NUM_ORDER_AMENDS", rejects.AMEND)
        event = OrderReplaced(
            number=self.events_total + 1,
            time_ms=now_ms,
            order_id=order.order_id,
            client_order_id=new_client_order_id,
            price_ticks=order.price_ticks,
            quantity_lots=quantity_lots,
            keeps_place=True,
        )
        self._emit(event)
        reduced = self._orders[order.order_id]
        if order.trigger_ticks:
            self.stops.put(reduced)
        else:
            self._books[order.instrument].reduce(order.order_id, reduced.leaves)
        return reduced

    def is_halted(self, instrument: int) -> bool:
        halts = self.settings.halts
        return any(halt.instrument == instrument and halt.first <= self.step <= halt.last for halt in halts)

    def depth(self, instrument: int, levels: int, now_ms: int) -> tuple[list[Level], list[Level]]:
        """Return up to `levels` bids and asks of an instrument, best first."""
        is_moving = instrument not in self._stopped
        if is_moving and self._is_untouched(instrument):
            # The book has no account's orders, so the house's quotes need not be posted until someone trades.
            bids, asks = self._house_levels(instrument, None if instrument in self._changed else levels)
            return bids[:levels], asks[:levels]
        self._quote(instrument, now_ms)
        book = self._books[instrument]
        return book.depth(BUY, levels), book.depth(SELL, levels)

    # Operations for the venue process

    def open_account(self, owner: int, cash_quanta: int, now_ms: int, base_lots: tuple[int, ...] = ()) -> None:
        """Open an account. Raises ValueError if `owner` is `HOUSE` or already has an account."""
        if owner == HOUSE or owner in self.accounts:
            raise ValueError(
                f"account {owner} cannot be opened: it is reserved for the venue's own liquidity or already open"
            )
        self._emit(AccountOpened(self.events_total + 1, now_ms, owner, cash_quanta, base_lots))

    def advance(self, step: int, closes: Sequence[int], now_ms: int) -> bool:
        """Move the market to `step`. Return False and do nothing if the venue has already reached that step.

        `closes` holds each instrument's close in ticks. Books with resting orders are requoted immediately, so that
        those orders fill when the price reaches them; other books are requoted on their next use.
        """
        if step <= self.step:
            return False
        if len(closes) != len(self.scale.instruments) or min(closes) < 1:
            raise ValueError(
                f"invalid closes (closing prices) {closes!r} at step {step}: must be one positive number of "
                "ticks per instrument"
            )
        self._emit(StepAdvanced(self.events_total + 1, now_ms, step, tuple(closes)))
        self._requote(now_ms)
        if self.stops.waiting:
            self._trigger_on_bars(now_ms)
            self._trigger_at_closes(now_ms)
        return True

    def reprice(self, closes: tuple[int, ...], now_ms: int) -> None:
        """Move the prices within a step. This is not journalled: after a restart, the caller sets the prices again."""
        self.closes = closes
        self._repriced += 1
        self._requote(now_ms)
        self._trigger_at_closes(now_ms)

    def move_price(self, instrument: int, price_ticks: int, now_ms: int, *, traded_ms: int | None = None) -> None:
        """Move one instrument's price as `reprice` does, and trigger only that instrument's stop orders.

        `traded_ms` is the time of the trade at that price, if the exchange learns of it late.
        """
        self.closes = (*self.closes[:instrument], price_ticks, *self.closes[instrument + 1 :])
        self._repriced += 1
        self._requote(now_ms)
        self._trigger_stops(instrument, [price_ticks], now_ms, traded_ms=traded_ms)

    def change_rules(self, instrument: int, rules: InstrumentRules, now_ms: int) -> None:
        """Apply a new status or new filters. Open orders are unaffected, except that a delisting cancels them.

        The change is not journalled: after a restart, the caller must apply the current rules again.
        """
        if rules.status is Status.TRADING:
            self._stopped.discard(instrument)
        else:
            self._quote(instrument, now_ms)
            self._stopped.add(instrument)
        self.rules[instrument] = rules
        self._changed.add(instrument)
        self._quoted[instrument] = -1
        self._bypassed.pop(instrument, None)
        self._repriced += 1
        if rules.is_delisted:
            for owner in self.accounts:
                for order in self.open_orders(owner, instrument):
                    self.cancel(owner, order.order_id, None, f"delisted-{self.events_total + 1}", now_ms)
            self._books[instrument].clear()
            self._house_quotes[instrument] = []

    def resting_instruments(self) -> list[int]:
        return [instrument for instrument, resting in enumerate(self._resting) if resting]

    @property
    def update_id(self) -> int:
        """A counter that increases whenever a book may have changed."""
        return self.events_total + self._repriced

    def credit(self, owner: int, asset: str, amount_e8: int, now_ms: int) -> None:
        """Credit a base asset or BNB to an account. Raises ValueError for an unknown asset."""
        self._emit(Credited(self.events_total + 1, now_ms, owner, self.assets.number(asset), amount_e8))

    def move_cash(self, owner: int, cash_quanta: int, now_ms: int) -> None:
        """Deposit cash into an account, or withdraw it if `cash_quanta` is negative."""
        self._emit(CashMoved(self.events_total + 1, now_ms, owner, cash_quanta))

    def take_happened(self) -> list[Happened]:
        """Return and clear the events since the last call. Journal them before reporting them to any client."""
        happened, self._happened = self._happened, []
        return happened

    @property
    def is_checkpoint_due(self) -> bool:
        """Whether a checkpoint is due; never true while events are waiting to be journalled."""
        return not self._happened and super().is_checkpoint_due

    def recover(self, journal: VenueJournal) -> None:
        """Restore a new exchange from its archive's last checkpoint and the journal's later events.

        If the archive has no checkpoint for this journal, all events are applied and the archive is rebuilt. Raises
        JournalError.
        """
        assert self._archive is not None
        found = self._archive.checkpoint()
        if found is None or not (journal.start_at(found.position) and self.load(found.state)):
            self._archive.clear()
            journal.start_at(BEGINNING)
        for events in journal.recover():
            for event in events:
                self.apply(event)
            if self._events_since_checkpoint >= EVENTS_AT_RESTART:
                self.checkpoint(journal.position)
        if self.is_checkpoint_due:
            self.checkpoint(journal.position)
        self.open_books()

    def open_books(self) -> None:
        for order in self._orders.values():
            if order.is_open and order.trigger_ticks:
                self.stops.put(order)
            elif order.is_open:
                self._books[order.instrument].submit(
                    order.order_id, order.owner, order.side, order.price_ticks, order.leaves, TimeInForce.GTC
                )
                self._resting[order.instrument] += 1

    # Stop orders

    def _refuse_stop(self, owner: int, new: NewOrder) -> None:
        # On a recording, a stop order waits for the next bar whatever the last close was, as it does in a backtest.
        if self._recorded_bar is None and is_triggered(new, self.closes[new.instrument]):
            raise rejects.would_trigger()
        self._refuse_unaffordable(self.accounts[owner], new)

    def _trigger_on_bars(self, now_ms: int) -> None:
        if self._recorded_bar is None:
            return
        for order, price in self.stops.triggered_by_bars(self.step, self._recorded_bar):
            if not self._is_closed(order.instrument):
                levels = ladder_side(order.side, price, self._quantum_value, self.settings.liquidity)
                order_lots = self.rules[order.instrument].order_lots
                self._execute_stop(order, book_of(levels, side=-order.side, maker=HOUSE, order_lots=order_lots), now_ms)

    def _trigger_at_closes(self, now_ms: int) -> None:
        for instrument in list(self.stops.waiting):
            self._trigger_stops(instrument, [self.closes[instrument]], now_ms)

    def _trigger_stops(self, instrument: int, prices: list[int], now_ms: int, *, traded_ms: int | None = None) -> None:
        """Execute the stop orders that trades at `prices` trigger, and then those that their own trades trigger."""
        if self._recorded_bar is not None or self._is_closed(instrument):
            return
        while (order := self.stops.next_triggered(instrument, prices)) is not None:
            self._quote(instrument, now_ms)
            floor_ticks = self._range_floor_ticks(instrument, order.side, traded_ms or now_ms)
            prices = prices + self._execute_stop(order, self._books[instrument], now_ms, floor_ticks=floor_ticks)

    def _execute_stop(self, order: VenueOrder, book: OrderBook, now_ms: int, *, floor_ticks: int = 0) -> list[int]:
        """Match a triggered stop order in `book`, and return the prices of its trades."""
        self.stops.remove(order)
        # A purchase locked its value at the trigger, and may cost more than that.
        if self.settings.account is AccountKind.SPOT and order.side == BUY:
            lots, value = book.cost(BUY, order.leaves)
            if not self._can_afford_instead(order, lots, value):
                self._end(order.order_id, OrderStatus.EXPIRED, now_ms)
                return []
        match = match_if_out_of_range(book, order.order_id, order.owner, _terms(order), floor_ticks)
        match = match or match_at_market(order, book)
        self._settle(order.order_id, match, now_ms)
        return [trade.price_ticks for trade in match.trades]

    # Internals

    def _requote(self, now_ms: int) -> None:
        """Invalidate the house's quotes after a change of prices, and renew them in the books with resting orders."""
        self._bypassed.clear()
        self._price_number += 1
        for instrument in self.resting_instruments():
            self._quote(instrument, now_ms)

    def _range_floor_ticks(self, instrument: int, side: int, time_ms: int) -> int:
        """Return the lowest price at which an order may take a bid; 0 without such a limit, as for a purchase."""
        if side == BUY or self._references is None or not self.settings.price_range:
            return 0
        return math.ceil(self.settings.price_range * self._references.ticks(instrument, time_ms))

    def _is_closed(self, instrument: int) -> bool:
        return self.step < 0 or instrument in self._stopped or bool(self.settings.halts and self.is_halted(instrument))

    def _open_order(self, owner: int, order_id: int | None, client_order_id: str | None) -> VenueOrder:
        try:
            order = self.order(owner, order_id, client_order_id)
        except rejects.VenueReject:
            raise rejects.unknown_order_sent() from None
        if not order.is_open:
            raise rejects.unknown_order_sent()
        return order

    def _can_afford_instead(self, order: VenueOrder, lots: int, value: int) -> bool:
        """Return whether the account can afford `lots` worth `value`, counting what `order` reserves as available."""
        account = self.accounts[order.owner]
        instrument = order.instrument
        account.put(replace(order, status=OrderStatus.CANCELED))
        extra_lots = self.assets.extra_lots(account, instrument)
        affordable = account.can_afford(instrument, order.side, lots, value, self.closes, self.settings, extra_lots)
        account.put(order)
        return affordable

    def _order_id(self, owner: int, client_order_id: str) -> int | None:
        found = super()._order_id(owner, client_order_id)
        if found is None or not self.settings.as_documented or self._known(found).name == client_order_id:
            return found
        return None

    def check(self, new: NewOrder) -> None:
        """Check an order as a test order is checked: without the account's balance and orders. Raises VenueReject."""
        if self._reject_rate and self._random.random() < self._reject_rate:
            raise rejects.injected_reject()
        if new.price_ticks == 0 and new.time_in_force not in _IMMEDIATE:
            raise rejects.missing_parameter("price")
        if new.trigger_ticks:
            if not self.rules[new.instrument].stop_orders_max:
                raise rejects.unsupported_order("STOP_LOSS")
            self._refuse_bad_terms(new.instrument, new.trigger_ticks, new.quantity_lots, is_stop=True)
        else:
            self._refuse_bad_terms(new.instrument, new.price_ticks, new.quantity_lots)
        self._refuse_below_floor(new.instrument, new.side, new.trigger_ticks or new.price_ticks)

    def _refuse_too_many(self, owner: int, new: NewOrder) -> None:
        if new.trigger_ticks:
            self.stops.check(owner, new, self.rules[new.instrument])
        still_open = self.accounts[owner].open_orders
        if len(still_open) >= self.settings.open_orders_max and (
            not self.settings.as_documented
            or len(self.open_orders(owner, new.instrument)) >= self.settings.open_orders_max
        ):
            raise rejects.filter_failure("MAX_NUM_ORDERS", rejects.NEW_ORDER)

    def _refuse_bad_terms(self, instrument: int, price: int, lots: int, *, is_stop: bool = False) -> None:
        rules = self.rules[instrument]
        waits_for_bar = is_stop and self._recorded_bar is not None  # a halt may be over by then
        if self._is_closed(instrument) and not waits_for_bar:
            raise rejects.market_closed()
        if not 1 <= lots <= QUANTITY_LOTS_MAX or lots % rules.order_lots:
            raise rejects.filter_failure("LOT_SIZE")
        if not 0 <= price <= PRICE_TICKS_MAX or price % rules.order_ticks:
            raise rejects.filter_failure("PRICE_FILTER")
        value = lots * (price or self.closes[instrument])
        if not rules.notional_min_quanta <= value <= NOTIONAL_QUANTA_MAX:
            raise rejects.filter_failure("NOTIONAL")
        band, last = self.settings.price_band, self.closes[instrument]
        if band and price and not is_stop and not last <= price * band <= last * band * band:
            raise rejects.filter_failure("PERCENT_PRICE_BY_SIDE")

    def _refuse_below_floor(self, instrument: int, side: int, price_ticks: int) -> None:
        if side == SELL and 0 < price_ticks < self.settings.price_floor * self.closes[instrument]:
            raise rejects.filter_failure("PERCENT_PRICE_BY_SIDE")

    def _refuse_unaffordable(self, account: Account, new: NewOrder) -> None:
        if price := new.price_ticks or new.trigger_ticks:
            value = new.quantity_lots * price
        else:
            _, value = self._books[new.instrument].cost(new.side, new.quantity_lots)
        extra_lots = self.assets.extra_lots(account, new.instrument) if account.extra_e8 else 0
        terms = (new.instrument, new.side, new.quantity_lots, value)
        if not account.can_afford(*terms, self.closes, self.settings, extra_lots):
            raise rejects.insufficient_balance()

    def _is_untouched(self, instrument: int) -> bool:
        """Return whether no account has an order in the book, and nobody has used it at the current price."""
        is_used = self._quoted[instrument] == self._price_number or instrument in self._bypassed
        return not is_used and not self._resting[instrument]

    def _match(self, order_id: int, owner: int, new: NewOrder, now_ms: int) -> Match:
        """Match an order that has passed `check`. Raises VenueReject if the account cannot afford it."""
        instrument = new.instrument
        floor_ticks = self._range_floor_ticks(instrument, new.side, now_ms)
        is_ordinary = self._recorded_book is None and instrument not in self._changed and new.price_ticks >= floor_ticks
        # Most steps bring one order per instrument, which the best quote fills. Only a second use builds the book.
        if is_ordinary and self._is_untouched(instrument):
            quotes = ladder_side(new.side, self.closes[instrument], self._quantum_value, self.settings.liquidity)
            if (match := match_quote(new, next(quotes, None), HOUSE)) is not None:
                self._refuse_unaffordable(self.accounts[owner], new)
                self._bypassed[instrument] = (owner, new)
                return match
        self._quote(instrument, now_ms, new if new.time_in_force in _IMMEDIATE else None)
        self._refuse_unaffordable(self.accounts[owner], new)
        book = self._books[instrument]
        if (match := match_if_out_of_range(book, order_id, owner, new, floor_ticks)) is not None:
            return match
        return book.submit(order_id, owner, new.side, new.price_ticks or None, new.quantity_lots, new.time_in_force)

    def _settle(self, order_id: int, match: Match, now_ms: int) -> None:
        """Emit the events of an incoming order's match: its trades, the makers' trades, and any expiries."""
        instrument, side = self._orders[order_id].instrument, self._orders[order_id].side
        for trade in match.trades:
            trade_id = self._number(instrument, trade, side, now_ms)
            if trade.maker_owner != HOUSE:
                self._maker_traded(instrument, trade, trade_id, now_ms)
            self._traded(order_id, trade_id, trade, is_maker=False, now_ms=now_ms)
        if match.outcome is Outcome.EXPIRED:
            self._end(order_id, OrderStatus.EXPIRED, now_ms)
        elif match.outcome is Outcome.OUT_OF_RANGE:
            self._end(order_id, OrderStatus.EXPIRED, now_ms, has_left_range=True)
        elif match.outcome is Outcome.SELF_TRADE:
            self._end(order_id, OrderStatus.EXPIRED_IN_MATCH, now_ms)

    def _maker_traded(self, instrument: int, trade: BookTrade, trade_id: int, now_ms: int) -> None:
        if trade.maker_leaves == 0:
            self._resting[instrument] -= 1
        self._traded(trade.maker_order_id, trade_id, trade, is_maker=True, now_ms=now_ms)

    def _traded(self, order_id: int, trade_id: int, trade: BookTrade, *, is_maker: bool, now_ms: int) -> None:
        price, lots = trade.price_ticks, trade.quantity_lots
        order = self._orders[order_id]
        fee = self.assets.commission(order, self.accounts[order.owner], self.closes, price, lots, is_maker)
        self._emit(Traded(self.events_total + 1, now_ms, order_id, trade_id, price, lots, fee[0], is_maker, *fee[1:]))

    def _end(self, order_id: int, status: OrderStatus, now_ms: int, *, has_left_range: bool = False) -> None:
        self._emit(OrderEnded(self.events_total + 1, now_ms, order_id, str(status), "", has_left_range))

    def _number(self, instrument: int, trade: BookTrade, taker_side: int, now_ms: int) -> int:
        if self._record_trade is not None:
            return self._record_trade(instrument, trade.price_ticks, trade.quantity_lots, taker_side == SELL, now_ms)
        trade_id = self._next_trade_id
        self._next_trade_id += 1
        return trade_id

    def _quote(self, instrument: int, now_ms: int, taker: NewOrder | None = None) -> None:
        """Replace the venue's own quotes if the price has changed, and post any of their levels that are still missing.

        If `taker` is given (an order that cannot rest), only enough levels of modelled liquidity to fill it are posted.
        """
        if instrument in self._stopped:
            return
        book, unposted = self._books[instrument], self._unposted[instrument]
        if instrument in self._bypassed:  # remove the lots that this order took; its trade is already booked
            owner, first = self._bypassed.pop(instrument)
            self._quote(instrument, now_ms, first)
            book.submit(0, owner, first.side, first.price_ticks, first.quantity_lots, first.time_in_force)
        if self._quoted[instrument] != self._price_number:
            self._quoted[instrument] = self._price_number
            if self._resting[instrument]:
                for quote in self._house_quotes[instrument]:
                    book.cancel(quote)
            else:
                book.clear()
            self._house_quotes[instrument] = []
            unposted.clear()
            is_unusual = instrument in self._changed or (self.settings.halts and self.is_halted(instrument))
            if self._resting[instrument] or self._recorded_book is not None or is_unusual:
                for side, levels in zip((BUY, SELL), self._house_levels(instrument), strict=True):
                    self._post(instrument, side, levels, now_ms)
                return
            for side in (BUY, SELL):
                unposted[side] = ladder_side(
                    -side, self.closes[instrument], self._quantum_value, self.settings.liquidity
                )
        for side, remaining in unposted.items():
            if taker is None or taker.side != side:
                self._post(instrument, side, remaining, now_ms, 0 if taker is None else taker.quantity_lots)

    def _post(self, instrument: int, side: int, levels: Iterable[Level], now_ms: int, enough_lots: int = 0) -> None:
        """Post the venue's own quotes at `levels`. With `enough_lots`, stop once they offer that quantity."""
        book, posted = self._books[instrument], 0
        # Quote whole multiples only; otherwise the remainder of a partly filled order would be an invalid quantity.
        least = self.rules[instrument].order_lots
        for price, offered in levels:
            lots = int(offered) // least * least
            if not lots:
                continue
            quote = self._next_house_id
            self._house_quotes[instrument].append(quote)
            self._next_house_id -= 1
            if self._unposted[instrument]:  # a ladder never crosses itself, and no account has an order in this book
                book.rest(quote, HOUSE, side, price, lots)
            else:
                for trade in book.submit(quote, HOUSE, side, int(price), lots, TimeInForce.GTC).trades:
                    self._maker_traded(instrument, trade, self._number(instrument, trade, side, now_ms), now_ms)
            posted += lots
            if 0 < enough_lots <= posted:
                return

    def _house_levels(self, instrument: int, levels: int | None = None) -> tuple[list[Level], list[Level]]:
        """Return the bids and asks of the venue's own liquidity at the current price; `levels` are enough."""
        if self.is_halted(instrument):
            return [], []
        if self._recorded_book is None:
            terms = self.closes[instrument], self._quantum_value, self.settings.liquidity
            bids, asks = list(islice(ladder_side(-1, *terms), levels)), list(islice(ladder_side(1, *terms), levels))
        else:
            bids, asks = map(list, self._recorded_book(instrument))
        if instrument in self._changed:
            return self.rules[instrument].fit(BUY, bids), self.rules[instrument].fit(SELL, asks)
        return bids, asks

    def _emit(self, event: VenueEvent) -> None:
        order = self.apply(event)
        self._happened.append(Happened(event, order))


def _terms(order: VenueOrder) -> NewOrder:
    return NewOrder(
        order.client_order_id,
        order.instrument,
        order.side,
        order.price_ticks,
        order.quantity_lots,
        TimeInForce(order.time_in_force),
        order.trigger_ticks,
        order.is_target,
    )
