"""Converts a session's execution reports, or the events of its embedded venue, to entries of the ledger."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterable, Mapping, Sequence
from decimal import Decimal
from functools import cached_property, lru_cache, partial
from typing import Final

import msgspec
import numpy as np
from numpy.typing import NDArray

from core.exchanges.local.events import OrderAccepted, StepAdvanced, Traded, VenueEvent
from core.exchanges.local.journal import TRADER
from core.market.feed import Feed
from core.market.market_time import close_time_ns, is_date, open_times_ns, step_time_ns
from core.model.closed_trades import reason_word
from core.model.orders import STOP_PREFIX
from core.model.orders.reports import ExternalEvent, Transfer
from core.model.orders.rules import OrderGrid
from core.model.proposals import Reason
from core.model.scale import scale_of
from core.observe.ledger.records import BEFORE_ALL_STEPS, ZERO, Commission, Entry, Kind
from core.observe.ledger.session_closes import SessionCloses
from core.orders.accounting.orders.sources import Report
from core.orders.gateway.exact_trades import ExactTrade, ExactTrades
from core.orders.gateway.storage.rows import cost_of

_CLOCK_ERROR_NS: Final = 1_000_000_000


class _Order(msgspec.Struct, frozen=True, gc=False):
    name: str
    instrument: int
    side: int
    reference_ticks: float
    """The price from which slippage is measured."""
    trigger_ticks: int


class EntryWriter:
    """Collects the entries of one session, in order."""

    def __init__(self, prices: SessionCloses, last_step: int) -> None:
        self.data = data = prices.data
        self.scale = scale_of(data.spec)
        self.entries: list[Entry] = []
        self.step = -1
        """The last step that is known to have closed."""
        is_daily = data.spec.step_label == "day" and is_date(data.ts_ns.item(0))
        self.shift_ns = data.shift_ns if is_daily else 0
        """What to subtract from a bar's time to get the date that its file shows."""
        self._is_live = data.spec.is_live
        self._close_ns = lru_cache(maxsize=1)(lambda step: close_time_ns(data, step) - self.shift_ns)
        self.closes = lru_cache(maxsize=1)(prices.ticks)
        self.began_ns = self._close_ns(-1)
        self._last_step = last_step
        self._feed = Feed(data) if data.spec.has_depth else None
        self._reasons: Mapping[str, int] = {}
        self._grids: Sequence[OrderGrid] = [OrderGrid(lots) for lots in self.scale.order_lots]
        self._lot_sizes = data.spec.lot_sizes
        self._quantum = data.spec.quantum
        self._exact = ExactTrades(self.scale)

    def learn(self, reasons: Mapping[str, int], grids: Sequence[OrderGrid]) -> None:
        """Use the `Reason` of each order, by client order id, and the venue's order rules if there are any."""
        self._reasons = reasons
        self._grids = grids or self._grids

    def add_opening(self, symbol: str, quantity: Decimal, price: Decimal) -> None:
        at = self.scale.index.get(symbol)
        sellable_min = 0.0 if at is None else self._sellable_min(at, int(price / self.scale.ticks[at].step))
        entry = Entry(
            kind=Kind.OPENING,
            time_ns=self.began_ns,
            after_step=BEFORE_ALL_STEPS,
            bar=0 if self._is_live else -1,
            symbol=symbol,
            quantity=quantity,
            price=price,
            sellable_min=sellable_min,
        )
        self.entries.append(entry)

    def add_events(self, events: Iterable[VenueEvent]) -> None:
        """Enter the fills of the embedded venue. On a live market, its step is that of the bar that is still open."""
        delay = 1 if self._is_live else 0
        orders: dict[int, _Order] = {}
        bar = 0
        closes: Sequence[int] = self.closes(-1)
        for event in events:
            if isinstance(event, StepAdvanced):
                bar = event.step
                closes = event.closes
            elif isinstance(event, OrderAccepted) and event.owner == TRADER:
                self.step = max(self.step, event.step - delay)
                at = event.instrument
                reference = event.trigger_ticks or self._middle(event.step, at, closes[at])
                orders[event.order_id] = _Order(event.client_order_id, at, event.side, reference, event.trigger_ticks)
            elif isinstance(event, Traded) and (order := orders.get(event.order_id)) is not None:
                after_step = self.step
                if order.trigger_ticks:  # A stop order trades before the close of its bar.
                    after_step = max(self.step, bar - 1)
                    self.step = max(self.step, bar - delay)
                lots = order.side * event.quantity_lots
                cash_quanta = -lots * event.price_ticks - event.fee_quanta
                trade = ExactTrade(lots, event.price_ticks, cash_quanta, event.fee_quanta, event.is_maker)
                self._add_fill(order, trade, after_step=after_step, unix_ns=event.time_ms * 1_000_000)

    def add_reports(self, reports: Iterable[Report | ExternalEvent]) -> None:
        """Enter the fills and transfers that the gateways of an outside venue have reported."""
        priced: Transfer | None = None
        for report in reports:
            match report:
                case Report():
                    self._add_order_report(report)
                case Transfer() if report.price_ticks:
                    priced = report  # The next report has the rest of the same transfer.
                case Transfer():
                    self._add_transfer(report, priced)
                    priced = None
        if priced is not None:
            self._add_transfer(Transfer(priced.instrument, lots=0, cash_quanta=0, ts_ns=priced.ts_ns), priced)

    def _add_transfer(self, report: Transfer, priced: Transfer | None) -> None:
        """Enter a transfer, together with the `priced` part that has preceded it."""
        self.step = self._step_at(report.ts_ns, first=max(self.step, 0))
        at = report.instrument
        lots = report.lots
        cash_quanta = report.cash_quanta
        price_ticks = self.closes(self.step)[at]
        if priced is not None:
            lots = priced.lots
            cash_quanta += priced.cash_quanta
            price_ticks = priced.price_ticks
        entry = Entry(
            kind=Kind.RESULT if report.is_result else Kind.TRANSFER,
            time_ns=self._time_ns(report.ts_ns, self.step),
            after_step=self.step,
            bar=self.step + 1 if self._is_live else self.step,
            symbol=self.scale.instruments[at] if lots or report.is_result else "",
            quantity=lots * self.scale.lots[at].step,
            price=price_ticks * self.scale.ticks[at].step if lots else ZERO,
            cash=cash_quanta * self.scale.quantum.step,
            sellable_min=self._sellable_min(at, price_ticks),
        )
        self.entries.append(entry)

    def _add_order_report(self, report: Report) -> None:
        if report.terms is None:
            return
        at, side, _, limit_ticks, decided = report.terms
        cost = None if report.cost is None else cost_of(report.cost)
        trade = self._exact.follow(
            at, side * report.lots, price_ticks=report.price_ticks, fee_quanta=report.fee_quanta, cost=cost
        )
        if trade is None:
            return
        trigger_ticks = limit_ticks if report.name.startswith(STOP_PREFIX) else 0
        if trigger_ticks:
            decided = self._step_at(report.ts_ns, first=max(self.step, decided))
        if self._is_live and not decided and 0 < report.ts_ns < step_time_ns(self.data, 0) - _CLOCK_ERROR_NS:
            decided = -1  # `flatten` or a stop before the first bar
        self.step = max(self.step, decided)
        reference = trigger_ticks or self._middle(decided, at, self.closes(self.step)[at])
        order = _Order(report.name, at, side, reference, trigger_ticks)
        self._add_fill(order, trade, after_step=self.step, unix_ns=report.ts_ns)

    def _add_fill(self, order: _Order, trade: ExactTrade, *, after_step: int, unix_ns: int) -> None:
        at = order.instrument
        tick = self.scale.ticks[at].step
        quantum = self.scale.quantum.step
        entry = Entry(
            kind=Kind.FILL,
            time_ns=self._fill_time_ns(order, unix_ns),
            after_step=after_step,
            bar=after_step + 1 if self._is_live else self.step,
            symbol=self.scale.instruments[at],
            quantity=trade.lots * self.scale.lots[at].step,
            price=trade.price_ticks * tick,
            cash=trade.cash_quanta * quantum,
            fee=trade.fee_quanta * quantum,
            reason=reason_word(self._reasons.get(order.name)),
            sellable_min=self._sellable_min(at, trade.price_ticks),
            slippage=float(trade.lots) * (trade.price_ticks - order.reference_ticks) * self._quantum,
            trigger=order.trigger_ticks * tick if order.trigger_ticks else None,
            is_maker=trade.is_maker,
            commission=None if trade.commission is None else Commission(*trade.commission),
        )
        self.entries.append(entry)

    def _fill_time_ns(self, order: _Order, unix_ns: int) -> int:
        """Return the time of a fill. On a recording, a stop or target that a bar's open has passed trades then."""
        if order.trigger_ticks and not self._is_live:
            row = self.data.layout.row_of(self.step)
            direction = -order.side if self._reasons.get(order.name) == Reason.TAKE_PROFIT else order.side
            if direction * (self.data.events.bars(row).open[order.instrument] - order.trigger_ticks) >= 0:
                return self._open_times_ns.item(row) - self.shift_ns
        return self._time_ns(unix_ns, self.step)

    @cached_property
    def _open_times_ns(self) -> NDArray[np.int64]:
        return open_times_ns(self.data)

    def _time_ns(self, unix_ns: int, step: int) -> int:
        return unix_ns if unix_ns and self._is_live else self._close_ns(step)

    def _sellable_min(self, at: int, price_ticks: int) -> float:
        grid = self._grids[at]
        lots = max(1, grid.lots_min, -(-grid.value_min_quanta // max(1, price_ticks)))
        return (lots + -lots % grid.order_lots) * self._lot_sizes[at]

    def _middle(self, step: int, at: int, close_ticks: int) -> float:
        """Return the recorded mid price in ticks. Without a recorded order book, it is the close."""
        if self._feed is None:
            return close_ticks
        self._feed.advance_to(step)
        book = self._feed.book(at, 1)
        return (int(book.bids[0][0]) + int(book.asks[0][0])) / 2 if len(book.bids) and len(book.asks) else close_ticks

    def _step_at(self, unix_ns: int, *, first: int) -> int:
        """Return the latest recorded step from `first` on that had closed by `unix_ns`.

        Only a live market's steps have the time of day. Otherwise `first` has to do.
        """
        later = range(first + 1, self._last_step + 1 if self._is_live else 0)
        return first + bisect_right(later, unix_ns, key=partial(step_time_ns, self.data))
