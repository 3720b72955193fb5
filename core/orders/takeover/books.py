"""Reads the final books of a stopped session from its logs and journals, without changing them.

The longest log gives the state up to its last entry that is marked as committed. The entries after it (`unmarked`) and
the reports that only the journal has are applied in the log's order, by the functions of `core.model.state`.
"""

from __future__ import annotations

import contextlib
import sqlite3
from collections import Counter, defaultdict, deque
from collections.abc import Collection, Iterable
from dataclasses import dataclass
from decimal import Decimal
from functools import cached_property
from typing import Final

import numpy as np
from msgspec.structs import replace
from numpy.typing import NDArray

from core.exchanges.connectors.connector import VenueTrade, VenueUpdate
from core.exchanges.connectors.holdings import Holdings
from core.market.live.live_market import Continuation
from core.market.live.market_file import NAME, read_closes
from core.model.market.errors import MarketDataError
from core.model.market.symbols import plain_symbol
from core.model.orders import FINAL, STOP_PREFIX, OrderRequest
from core.model.orders.reports import ExternalEvent, Transfer
from core.model.phase import RunState
from core.model.proposals import Reason, is_absent, unpack_proposals
from core.model.records import OrderState
from core.model.scale import scale_of
from core.model.state.adopted_orders import AdoptedOrder
from core.model.state.decisions import apply_withdrawal, apply_without_orders
from core.model.state.entries import DecisionBatch, Withdrawal
from core.model.state.generations import CountedFills
from core.model.state.machine import SwarmState
from core.model.state.order_requests import request_of
from core.model.state.portfolio import TRADE_IDS_MAX, Fill
from core.model.state.remembered import RememberedValues
from core.model.state.reports import Booking, value_deposits_at
from core.model.state.shortfalls import Shortfall
from core.model.state.signed_changes import (
    MODE_OF,
    STRICTNESS,
    LimitsChange,
    ParametersChange,
    TradingChange,
    TradingState,
)
from core.model.state.stop_reports import keep_closing
from core.model.state.venue_rules import RulesUpdate
from core.model.stops import Firing
from core.orders.accounting.node_book import NodeBook
from core.orders.accounting.orders.sources import OrderSources, Report, order_sources, settled_reports, terms_of
from core.orders.gateway.doubts import may_precede_sync
from core.orders.gateway.guard import GuardError, requests_in
from core.orders.gateway.in_force import TradingGate
from core.orders.gateway.storage.rows import BALANCED_AT, Cost, cost_row, order_of
from core.orders.takeover.controls import Controls
from core.orders.takeover.day_books import DayBooks, DayResult
from core.orders.takeover.doubts import OpenDoubt
from core.orders.takeover.positions import PositionConverter
from core.orders.takeover.stop_books import EndedStop, OpenStop, StopReasons
from core.orders.takeover.unmarked import Unmarked, unmarked_payloads
from core.session.genesis import genesis_state, session_genesis
from core.session.store import Session, SessionError, gateway_name
from core.session.store.day_record import DAY_FILE, DayRecord, read_day
from core.session.store.market import live_market, market_data
from core.session.store.takeover import AccountedTrades, Position, SettledFill, SettledOrder, Takeover, read_takeover
from net.consensus.payload_batch import payloads_of
from net.storage.log import LogError

DAY_MS: Final = 86_400_000


def day_of(closing_ms: int) -> int:
    """Return the UTC day of a bar. A bar that ends at midnight belongs to the day before."""
    return (closing_ms - 1) // DAY_MS


@dataclass(frozen=True, slots=True)
class Restriction:
    """A trading state, with its reason and the symbols that `flatten` is closing."""

    state: TradingState = TradingState.ACTIVE
    reason: str = ""
    closing: tuple[str, ...] = ()


class FinalBooks:
    """A session's longest log, plus the fills that only its journal or the venue has."""

    def __init__(self, session: Session, sources: OrderSources) -> None:
        self.session = session
        self._settings = session.settings()
        self._takeover = read_takeover(session) or Takeover(token="", directory="")
        self._data = market_data(session, self._settings)
        self._market = live_market(session) if self._settings.market else None
        self.scale = scale_of(self._data.spec)
        self.symbols = tuple(map(plain_symbol, self.scale.instruments))
        genesis = session_genesis(session, self._settings, self._data.spec)
        self._state = genesis if sources.longest is None else sources.longest.state

        self._held_lots: list[int] = genesis.portfolio.positions.tolist()
        """The positions after the reports that have been read so far."""
        self.open_orders = {name: request_of(each) for name, each in self._state.open_decisions.items()}
        stops = self._state.stops.orders
        self.acknowledged = dict.fromkeys(set(stops) - set(self.open_orders), 0)
        """The stop orders that are known to have rested at the venue, each with its id there, or else 0."""
        self.open_orders |= {name: each.request for name, each in stops.items()}
        self.ended_stops: list[EndedStop] = []
        """The stop orders whose end was given to `end_stop`."""
        self.settled_orders: list[SettledOrder] = []
        """The records to store for the ends that were given to `end_order` and `end_stop`."""
        self._stop_reasons = StopReasons(self._state)
        self._booking = Booking(self._state)
        """Books the reports that the log lacks. No node has seen its firings, so no alert has reported them."""
        self._last_report = self._state.last_report
        self._last_fill_step = 0
        self._own_trades: defaultdict[int, deque[int]] = defaultdict(lambda: deque(maxlen=TRADE_IDS_MAX))
        """By instrument, the ids of the latest reported trades, including those that were too small to book."""
        self.unjournalled: set[str] = set()
        """The open orders that the journal lacks. They were never sent, unless they `may_precede_sync`."""
        self.last_filled: OrderRequest | None = None
        self.last_filled_venue_id = 0
        self.last_fill_ms = 0
        self._reported_trades: defaultdict[str, CountedFills] = defaultdict(dict)
        """The fills of each open order that the reports have."""
        self.doubts: list[OpenDoubt] = []
        """The orders that were given to `leave_in_doubt`."""
        self._booked_lots: Counter[str] = Counter()
        """The lots of each order that has not ended in the reports so far."""
        self.fractions = Holdings()
        self._seen_trades: dict[int, int] = {}
        self._balanced_at: list[int] = []
        self._reasons: dict[tuple[int, ...], int] = {}
        """The `Reason` of each order of an unmarked entry, by its `terms_of`."""
        unmarked = unmarked_payloads(self._state, sources.books, sent=self._read_journal(sources))

        self._last_steps = _last_steps(self._state, unmarked)
        self.day: int | None = None
        """The UTC day of the bar that follows the last decided one; None on recorded prices."""
        self._day_books: DayBooks | None = None
        if self._market is not None:
            self.day = day_of(self._market.closing_ms(max(self._last_steps) + 1))
            self._day_books = DayBooks(midnight_step=self._market.step_at(self.day * DAY_MS) - 1)

        self._with_stop_order = {
            each.request.instrument
            for name, each in self._state.stops.orders.items()
            if name in self.acknowledged or name not in self._state.open_decisions
        }
        self._replay(sources.stored_reports(), deque(unmarked))
        self._kept_lots = self._kept_in_journal(sources) | self._state.kept_lots
        for order in sources.settled:
            self._read_settled(order)
        for at in range(len(self.symbols)):
            self._value_deposit(at)

    def _kept_in_journal(self, sources: OrderSources) -> dict[int, int]:
        """Return what the journal expects of the account beyond the positions. Only a log of version 7 stores that."""
        journal = sources.current
        baseline = None if journal is None else journal.reader.value("baseline", None)
        if journal is None or baseline is None or self._settings.existing_holdings != "keep" or self._state.kept_lots:
            return {}
        traded = journal.reader.totals().lots
        held = self._state.portfolio.positions.tolist()
        return {at: max(lots + traded.get(at, 0) - held[at], 0) for at, lots in enumerate(baseline[1:])}

    def _read_journal(self, sources: OrderSources) -> list[OrderRequest]:
        """Read the orders' states. Return one order of each entry that the log does not mark as committed."""
        journal = sources.current
        unmarked = self._unmarked_orders(sources.books)
        if journal is None:
            self.open_orders |= unmarked
            return []
        self.fractions = Holdings(journal.reader.value("rests", ()))
        self._seen_trades = dict(journal.reader.value("seen_trades", ()))
        self._balanced_at = journal.reader.value(BALANCED_AT, [])
        decisions = self._state.open_decisions
        self.unjournalled = {name for name, each in decisions.items() if each.generation >= journal.first_generation}
        for name, request in unmarked.items():
            # A power cut can lose both an entry's mark and the rows of its orders. The venue is not known here.
            if may_precede_sync(request, venue_enforces_deadlines=True):
                self.open_orders[name] = request
                self.unjournalled.add(name)
        beyond_log: dict[int, OrderRequest] = {}
        for row in journal.reader.orders():
            order = order_of(row, ())
            request = order.request
            self.unjournalled.discard(request.client_order_id)
            if order.state in FINAL:
                self.open_orders.pop(request.client_order_id, None)
            else:
                self.open_orders.setdefault(request.client_order_id, request)
                if request.trigger_ticks and order.venue_order_id:
                    self.acknowledged[request.client_order_id] = order.venue_order_id
            if order.cumulative_quantity:
                self.last_filled = request
                self.last_filled_venue_id = order.venue_order_id
            if request.index > self._state.applied_index:
                beyond_log[request.index] = request
        return list(beyond_log.values())

    def _unmarked_orders(self, logs: list[NodeBook]) -> dict[str, OrderRequest]:
        """Return the orders that the logs' last entries propose. A log marks an entry as committed only later."""
        orders: dict[str, OrderRequest] = {}
        for log in logs:
            for (epoch, index), entries in log.undecided.items():
                if index <= self._state.applied_index:
                    continue
                for payload in (payload for entry in entries for payload in payloads_of(entry)):
                    with contextlib.suppress(GuardError):  # The payload holds no decisions.
                        requests = requests_in(epoch, index, payload).values()
                        orders |= {each.client_order_id: each for each in requests}
        return orders

    def _replay(self, reports: Iterable[Report], unmarked: deque[Unmarked]) -> None:
        for report in reports:
            while unmarked and unmarked[0].after_report < report.sequence:
                self._apply(unmarked.popleft())
            self._read_report(report.decode())
        for each in unmarked:
            self._apply(each)

    def _apply(self, unmarked: Unmarked) -> None:
        """Apply a payload if it can change what passes on. `restriction` reads newer halts from the gateway."""
        state = self._state
        epoch, entry, payload, _ = unmarked
        match payload:
            case DecisionBatch() if payload.decides_step:
                apply_without_orders(state, payload, entry.index)
                for row in unpack_proposals(payload.proposals).rows:
                    self._reasons[row.instrument, row.side, row.quantity, row.limit_price, row.step] = row.reason
            case Withdrawal():
                apply_withdrawal(state, payload, mode=MODE_OF[state.toggles.consensus], epoch=epoch, term=entry.term)
            case RulesUpdate():
                state.apply_venue_rules(payload)
            case LimitsChange() if payload.signed_ns > state.limits_signed_ns:
                state.limits = payload.limits
            case ParametersChange() if payload.signed_ns > state.parameters_signed_ns:
                state.parameters |= dict(payload.values)

    def _read_report(self, report: Report | ExternalEvent) -> None:
        state = self._state
        is_logged = report.sequence <= state.last_report
        self._last_report = max(self._last_report, report.sequence)
        match report:
            case Report():
                self._read_order_report(report, is_logged=is_logged)
                return
            case Transfer():
                self._count_transfer(report)
        if not is_logged:
            self._booking.book_event(report)
            state.due_targets.shrink(state.portfolio)

    def _read_order_report(self, report: Report, *, is_logged: bool) -> None:
        at = report.instrument
        if report.name in self.open_orders and report.trade_id:
            self._reported_trades[report.name].setdefault(report.trade_id, (report.lots, report.price_ticks))
        if report.trade_id:
            self._own_trades[at].append(report.trade_id)
        if report.lots:
            fill = Fill(
                client_order_id=report.name,
                trade_id=report.trade_id,
                instrument=at,
                side=report.side,
                quantity=report.lots,
                price=report.price_ticks,
                fee=report.fee_quanta,
                step=self._step_of(report),
            )
            self._count(fill, report.ts_ns)
            if not is_logged:
                self._book_fill(fill, report)
        if report.state in FINAL:
            booked_lots = self._booked_lots.pop(report.name, 0)
            if not is_logged:
                keep_closing(self._state, [at])
            lacks_shortfall = not (is_logged and self._state.logs_stops)
            if lacks_shortfall and report.state == OrderState.FILLED and report.terms is not None:
                _, side, ordered_lots, _, _ = report.terms
                self._note_filled(at, side, ordered_lots - booked_lots)

    def _reason_of(self, report: Report) -> int:
        """Return the `Reason` of a report's order. A journal stores none, so without the log the due exit decides."""
        state = self._state
        if decision := state.open_decisions.get(report.name):
            return decision.reason
        if report.terms is not None and tuple(report.terms) in self._reasons:
            return self._reasons[tuple(report.terms)]
        due = state.due_targets.exits(state.trading_change.closing if state.trading_change else (), state.portfolio)
        return next((each.reason for each in due if each.instrument == report.instrument), Reason.OWN.value)

    def _book_fill(self, fill: Fill, report: Report) -> None:
        state = self._state
        at = fill.instrument
        state.portfolio.validate(at, fill.side, fill.quantity, fill.price)
        if report.name.startswith(STOP_PREFIX):  # The reason depends on the position before the fill.
            stop_reason = self._stop_reasons.reason_of(report.name, at)
            self._booking.fire(Firing(at, -fill.side, stop_reason, report.name, report.sequence))
        reason = self._reason_of(report)
        self._value_deposit(at)
        self._booking.book_fill(fill, reason)
        state.due_targets.shrink(state.portfolio)

    def _value_deposit(self, at: int) -> None:
        """Give a price to coins that were deposited before the session's first bar."""
        value_deposits_at(self._state, {at: self._mark(at)})

    def _step_of(self, report: Report) -> int:
        """Return the last step that had closed before a fill. A stop order may have been placed weeks earlier."""
        decided = 0 if report.terms is None else report.terms[-1]
        return max(decided, self._step_before(report.ts_ns)) if report.name.startswith(STOP_PREFIX) else decided

    def _step_before(self, ts_ns: int) -> int:
        if self._market is None or not ts_ns:
            return self._last_fill_step
        return max(0, self._market.step_at(ts_ns // 1_000_000) - 1)

    def _read_settled(self, order: SettledOrder) -> None:
        self.open_orders.pop(order.name, None)
        for report in settled_reports([order], self._last_report):
            self._read_report(report)

    def _note_filled(self, at: int, side: int, unbooked_lots: int) -> None:
        shortfalls = self._state.shortfalls
        if not self._state.logs_stops:  # Under these rules, the order has replaced whatever was withdrawn.
            shortfalls.transferred(at, shortfalls.drained.get(at, 0), held_after=self._held_lots[at])
        shortfalls.filled(at, commission_lots=max(0, unbooked_lots) if side > 0 and self._held_lots[at] >= 0 else 0)

    def _count(self, fill: Fill, ts_ns: int) -> None:
        at = fill.instrument
        lots = fill.side * fill.quantity
        self._booked_lots[fill.client_order_id] += fill.quantity
        self._held_lots[at] += lots
        self.last_fill_ms = max(self.last_fill_ms, ts_ns // 1_000_000)
        self._last_fill_step = max(self._last_fill_step, fill.step)
        if self._day_books is not None:
            self._day_books.trade(fill.step, at, lots=lots, cash_quanta=-lots * fill.price - fill.fee)

    def _count_transfer(self, transfer: Transfer) -> None:
        at = transfer.instrument
        self._held_lots[at] += transfer.lots
        if transfer.lots and not self._state.logs_stops:  # Under these rules, the state counts no shortfall itself.
            self._state.shortfalls.transferred(at, transfer.lots, held_after=self._held_lots[at])
        if self._day_books is None:
            return
        step = self._step_before(transfer.ts_ns)
        is_priced = transfer.price_ticks > 0 or transfer.is_result
        if transfer.lots and not is_priced:  # The nodes valued the coins at their own last close.
            step = min(step, self._last_steps[at])
        count = self._day_books.trade if is_priced else self._day_books.transfer
        count(step, at, lots=transfer.lots, cash_quanta=transfer.cash_quanta)

    def end_order(self, request: OrderRequest, update: VenueUpdate | None, *, reason: int = 0) -> SettledOrder:
        """Book an order's end, and those of its trades that neither the log nor the journal has.

        `update` is None if the venue does not know the order. `reason` is a stop order's `Reason`.
        """
        name = request.client_order_id
        trades = () if update is None else update.trades
        unreported = [each for each in trades if each.trade_id not in self._reported_trades[name]]
        fills = tuple(self._settled_fill(request, each) for each in unreported)
        state = OrderState.EXPIRED if update is None else update.state
        order = SettledOrder(name=name, terms=terms_of(request), reason=reason, state=str(state), fills=fills)
        self._read_settled(order)
        self.settled_orders.append(order)
        return order

    def can_leave_in_doubt(self, request: OrderRequest) -> bool:
        """Return False for a stop order that has traded, because the successor would book those fills again."""
        return not (request.trigger_ticks and self._reported_trades[request.client_order_id])

    def leave_in_doubt(self, request: OrderRequest) -> None:
        """Have the successor find out what became of an order."""
        name = request.client_order_id
        at = request.instrument
        decision = self._state.open_decisions.get(name)
        reason = self._reasons.get(terms_of(request), Reason.OWN.value) if decision is None else decision.reason
        doubt = OpenDoubt(
            symbol=self.symbols[at],
            order=AdoptedOrder(request, reason, self._reported_trades[name]),
            lot_size=self.scale.lots[at].step,
            tick_size=self.scale.ticks[at].step,
        )
        self.doubts.append(doubt)

    def unreported_firings(self, symbols: Collection[str]) -> dict[str, int]:
        """Return the `Reason` of each stop in `symbols` that has fired, and may have had no alert."""
        status = self.session.read_swarm()
        has_crashed = status is None or status.run_state is not RunState.STOPPED
        firings = self._stop_reasons.latest_firings() if has_crashed else {}
        firings |= {each.instrument: each.reason for each in self._booking.firings}
        return {self.symbols[at]: reason for at, reason in firings.items() if self.symbols[at] in symbols}

    def open_stops(self, symbols: Collection[str]) -> list[OpenStop]:
        """Return the stop orders in `symbols` that are not known to have ended."""
        stops = (self._open_stop(each) for each in self.open_orders.values() if each.trigger_ticks)
        return [each for each in stops if each.symbol in symbols]

    def _open_stop(self, request: OrderRequest) -> OpenStop:
        at = request.instrument
        return OpenStop(
            symbol=self.symbols[at],
            amount=request.quantity_lots * self.scale.lots[at].step,
            trigger=request.trigger_ticks * self.scale.ticks[at].step,
            reason=self._stop_reasons.reason_of(request.client_order_id, at),
            request=request,
        )

    def end_stop(self, request: OrderRequest, update: VenueUpdate | None) -> None:
        """Book the end of a stop order. `update` is None if the venue does not know the order."""
        order = self._open_stop(request)
        fills = self.end_order(request, update, reason=order.reason).fills
        if update is not None and update.trades and not fills:  # The session has booked the sale itself.
            return
        ended = EndedStop(
            order,
            sold=sum(each.lots for each in fills) * self.scale.lots[request.instrument].step,
            value=sum(each.lots * each.price_ticks for each in fills) * self.scale.quantum.step,
            fee=sum(each.fee_quanta for each in fills) * self.scale.quantum.step,
            filled_ns=max((each.ts_ns for each in fills), default=0),
        )
        self.ended_stops.append(ended)

    def _settled_fill(self, request: OrderRequest, trade: VenueTrade) -> SettledFill:
        lots, fee = self.fractions.book(request.instrument, request.side, trade)
        cost = None
        if trade.settlement is not None:
            cost = cost_row(Cost(request.instrument, trade.trade_id, trade.fee_quanta, trade.settlement))
        return SettledFill(
            trade_id=trade.trade_id,
            lots=lots,
            price_ticks=trade.price_ticks,
            fee_quanta=fee,
            ts_ns=trade.ts_ns,
            cost=cost,
        )

    @property
    def cash(self) -> Decimal:
        return self._state.portfolio.cash * self.scale.quantum.step

    def positions(self) -> dict[str, Position]:
        """Return, by symbol, the open positions, and the signals, stops and last exits of the other symbols."""
        found = {symbol: self._position(at) for at, symbol in enumerate(self.symbols)}
        return {
            symbol: each
            for symbol, each in found.items()
            if each.amount or each.signal or each.stays_flat or each.last_exit
        }

    def kept(self) -> dict[str, Decimal]:
        """Return, by symbol, what the owner keeps aside. It is empty if that is not on record, or without `keep`."""
        exact = {at: lots + self.fractions.fraction_lots(at) for at, lots in self._kept_lots.items()}
        return {self.symbols[at]: lots * self.scale.lots[at].step for at, lots in exact.items()}

    @property
    def remembered(self) -> RememberedValues:
        return self._state.remembered

    @property
    def remembered_ms(self) -> int:
        """The closing time of the bar that has set `remembered`; 0 on a recording, or if this session has set none."""
        step = self.remembered.step
        return 0 if self._market is None or step < 0 else self._market.closing_ms(step)

    def _position(self, at: int) -> Position:
        state = self._state
        tracks = state.tracks.latest
        shortfall = state.shortfalls.by_instrument.get(at, Shortfall())
        if not state.logs_stops and tracks.signals[at] <= 0:
            shortfall = Shortfall()
        converter = PositionConverter(self.scale, self._market, state.portfolio)
        position = converter.to_position(at, tracks, shortfall=shortfall, mark_ticks=self._mark(at))
        if not position.stop and (reason := self._stop_reasons.unfinished_reason(at)):
            position = replace(position, stop=reason, signal=1)
        for due in state.due_targets.exits((), state.portfolio):
            if due.instrument == at:
                position = replace(position, leaving=due.lots * self.scale.lots[at].step, leaving_reason=due.reason)
        return replace(
            position,
            distances=position.distances if state.logs_stops else None,
            last_exit=converter.to_past_exit(at, state.last_exits.get(at)),
            former_strength=state.tracks.former_strength(at),
            has_rested=at in self._with_stop_order or state.has_rested(at),
        )

    def continuation(self) -> Continuation | None:
        """Return where a successor picks up; None on recorded prices."""
        return None if self._market is None else self._market.continuation(min(self._last_steps) + 1)

    def is_flat(self, symbol: str) -> bool:
        """Return whether the session holds nothing of a symbol, or only the dust of an earlier position."""
        return self._state.is_flat(self.symbols.index(symbol))

    def trades(self) -> dict[str, AccountedTrades]:
        """Return the account's trades that these books have, for each symbol in which that is known."""
        found = {symbol: self._trades(at) for at, symbol in enumerate(self.symbols)}
        return {symbol: each for symbol, each in found.items() if each is not None}

    def _trades(self, at: int) -> AccountedTrades | None:
        state = self._state
        inherited = self._takeover.trades.get(self.symbols[at])
        # A trade by hand may precede the session's last fill, but not one that was there when the books last matched.
        own = 0
        if self._balanced_at:
            own = self._balanced_at[at]
        elif inherited is None:
            own = state.portfolio.last_trade_id(at)
        up_to_id = max(own, state.generations.booked_by_hand.get(at, 0), self._seen_trades.get(at, 0))
        own_ids = {*state.portfolio.recent_trade_ids(at), *self._own_trades[at]}
        if inherited is not None:
            up_to_id = max(up_to_id, inherited.up_to_id)
            own_ids.update(inherited.later_ids)
        elif not up_to_id and at not in self._seen_trades:
            return None
        return AccountedTrades(up_to_id, tuple(sorted(each for each in own_ids if each >= up_to_id)))

    def _mark(self, at: int) -> int:
        return int(self._state.marks[at]) or self._close_before_start(at)

    def _close_before_start(self, at: int) -> int:
        row = self._data.layout.row_of(0)
        return max(1, int(self._data.events.closes(row - 1, row)[0, at]))

    def day_result(self) -> DayResult | None:
        """Return the result of `day` up to each position's `close`; None if a price that it needs is not on record."""
        assert self._day_books is not None
        opening = self._takeover.opening
        is_inherited = day_of(opening.day_ns // 1_000_000) == self.day
        try:
            result = self._day_books.result(
                self._state.portfolio,
                marks={at: self._mark(at) for at in range(len(self.symbols))},
                closes_at=self._closes_at,
                inherited_quanta=opening.day_equity_quanta if is_inherited else 0,
                quantum=self.scale.quantum.step,
            )
        except KeyError:
            return None
        return result.after(self._day_records())

    def _day_records(self) -> list[DayRecord]:
        """Return the nodes' records of `day`. A node has reported its own damaged file, and the others replace it."""
        records = []
        for file in self.session.directory.glob(f"node-*/{DAY_FILE}"):
            with contextlib.suppress(OSError, ValueError):
                records.append(read_day(file))
        return [each for each in records if day_of(each.time_ns // 1_000_000) == self.day]

    def _closes_at(self, step: int) -> dict[int, int]:
        """Return the known closes in ticks at `step`, or at the session's start if that was later."""
        if step < 0 or self._market is None or self._state.live_bars is None:
            return {at: self._close_before_start(at) for at in range(len(self.symbols))}
        bars = self._state.live_bars.rows()
        bars = bars[(bars["step"] == step) & ~is_absent(bars)]
        closes = dict(zip(bars["instrument"].tolist(), bars["close"].tolist(), strict=True))
        if len(closes) < len(self.symbols):
            with contextlib.suppress(OSError, IndexError):
                prices = self._recorded_closes[step - self._first_recorded_step] / self._data.spec.tick_sizes
                return {at: round(ticks) for at, ticks in enumerate(prices.tolist()) if ticks} | closes
        return closes

    @property
    def _first_recorded_step(self) -> int:
        assert self._day_books is not None
        return max(self._day_books.midnight_step, 0)

    @cached_property
    def _recorded_closes(self) -> NDArray[np.float64]:
        """The closes of `day`, from that of its midnight on; 0 until an instrument has a known bar."""
        assert self._market is not None
        unknown = np.zeros(len(self.symbols))
        return read_closes(self.session.directory / NAME, self._market, unknown, self._first_recorded_step).prices

    def restriction(self) -> Restriction:
        """Return the log's trading state, or one that the active gateway had applied ahead of the log."""
        state = self._state
        gateway = state.generations.current.gateway
        gate = TradingGate(state.trading_signers, gateway, self.session.directory / gateway_name(gateway) / "trading")
        # A halt without a timestamp always applies. A gateway's `reduce` has that of the last `resume`, or 0.
        is_dated = gate.pressed_ns > 0 or gate.state is TradingState.REDUCING
        is_outdated = is_dated and gate.pressed_ns < state.trading_pressed_ns
        is_stricter = STRICTNESS[gate.state] > STRICTNESS[state.trading] and not is_outdated
        was_resumed = gate.state is TradingState.ACTIVE and gate.pressed_ns > state.trading_pressed_ns
        was_renewed = gate.state is state.trading and gate.pressed_ns > state.trading_pressed_ns
        if is_stricter or was_resumed or was_renewed:
            return Restriction(gate.state, gate.reason, self._closed_by(gate.uncommitted))
        return Restriction(state.trading, state.trading_reason, self._closed_by(state.trading_change))

    def controls(self) -> Controls:
        """Return the limits and parameters with which the session ended."""
        first = genesis_state(self._settings, self._data.spec, self.session.first_roster())
        defaults = first.limits_in_money() | self._takeover.default_limits
        limits = self._state.limits_in_money()
        parameters = self._state.parameters
        return Controls(
            settings=self._settings,
            limits=limits,
            operator_limits=frozenset(name for name, value in limits.items() if value != defaults.get(name)),
            parameters={name: value for name, value in parameters.items() if value != first.parameters.get(name)},
        )

    def _closed_by(self, change: TradingChange | None) -> tuple[str, ...]:
        closing = () if change is None else change.closing
        return tuple(symbol for at, symbol in enumerate(self.symbols) if at in closing)


def _last_steps(state: SwarmState, unmarked: Iterable[Unmarked]) -> list[int]:
    """Return each instrument's last decided step, including the `unmarked` decisions."""
    steps: list[int] = state.decided_step.tolist()
    for _, _, payload, _ in unmarked:
        if isinstance(payload, DecisionBatch) and payload.decides_step:
            for at in payload.proposals["instrument"].tolist():
                steps[at] = max(steps[at], payload.step)
    return steps


class DamagedBooksError(SessionError):
    """Too many of a session's files are damaged for its books to be read."""


def read_books(session: Session) -> FinalBooks:
    """Read a stopped session's books. Raises DamagedBooksError."""
    try:
        if session.market_folder.is_dir() and not session.settings().market:  # The defaults would give other books.
            raise ValueError(f"{session.settings_file} is incomplete")
        with order_sources(session) as sources:
            return FinalBooks(session, sources)
    except (OSError, ValueError, RuntimeError, sqlite3.Error, MarketDataError) as error:
        remedy = "To take over, restore that file from a backup"
        if isinstance(error, LogError) or isinstance(error.__cause__, LogError):
            remedy = "To take over what the other records hold, move each damaged log away"
        raise DamagedBooksError(
            f"{error}. {remedy}. To give up the session's books and begin a new ledger, add --fresh"
        ) from error
