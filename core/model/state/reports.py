"""Books a gateway's execution reports in the replicated state: fills, ended orders, transfers and unknown outcomes."""

from __future__ import annotations

from itertools import compress
from typing import Any, Final, Protocol

from core.model.orders import FINAL
from core.model.orders.ends import LATE_VETO_REASONS, LATE_VETOES
from core.model.orders.reports import (
    TRANSFER,
    BookedByHand,
    ExecutionReport,
    ExternalEvent,
    Fraction,
    Kept,
    LateFill,
    OrderUpdate,
    Touch,
    Transfer,
    decode_event,
    encode_event,
)
from core.model.records import OrderState
from core.model.rule_history import (
    RULES_OF_DOUBTS,
    RULES_OF_DUE_ENTRIES,
    RULES_OF_EXIT_PRICES,
    RULES_OF_GENERATIONS,
    RULES_OF_KEPT_COINS,
    RULES_OF_LOT_FRACTIONS,
    RULES_OF_OWN_UNITS,
    RULES_OF_PRICED_TRANSFERS,
    RULES_OF_SINGLE_ROUND,
    RULES_OF_WHOLE_ACCOUNT,
)
from core.model.state.due_entries import grid_at
from core.model.state.entries import REPORT_STATES, Applied, OpenDecision, ReportBatch
from core.model.state.last_exits import BY_TRANSFER, LastExit, LastExits, ends_position
from core.model.state.portfolio import ClosedTrade, Fill, TradingResults
from core.model.state.stop_reports import StopBooks, fire, firing_of_touch, move_stop_order
from core.model.state.stops import StopOrder
from core.model.stops import Firing

_FIRST_RULES: Final = {
    Transfer: RULES_OF_OWN_UNITS,
    Touch: 0,
    BookedByHand: RULES_OF_PRICED_TRANSFERS,
    Kept: RULES_OF_KEPT_COINS,
    Fraction: RULES_OF_LOT_FRACTIONS,
    LateFill: RULES_OF_DOUBTS,
}
"""The first log version that books each kind of event."""


class Books(StopBooks, Protocol):
    """The further fields of `core.model.state.machine.SwarmState` that reports read or change."""

    results: TradingResults
    decisions_denied: int
    kept_lots: dict[int, int]
    rested_steps: dict[int, int]
    late_fills: dict[int, int]
    last_exits: LastExits

    @property
    def logs_stops(self) -> bool: ...

    def is_flat(self, at: int) -> bool: ...


def log_row(report: ExecutionReport) -> tuple[Any, ...]:
    """Return a report as a row of REPORT_DTYPE, which `Booking.book_row` reads."""
    if not isinstance(report, OrderUpdate):
        name, state, price, fee = encode_event(report)
        return report.sequence, report.instrument, 0, price, fee, name.encode(), REPORT_STATES.index(state)
    price = report.last_price_ticks or LATE_VETOES.get(report.reason, 0)
    fill = (report.trade_id, report.last_quantity, price, report.fee_quanta)
    return report.sequence, *fill, report.client_order_id.encode(), REPORT_STATES.index(report.state)


def apply_reports(books: Books, batch: ReportBatch) -> Applied:
    """Book the reports after number `books.last_report`, if they come from the currently appointed gateway."""
    current = books.generations.current
    if (batch.generation, batch.gateway) != (current.number, current.gateway):
        return Applied(batch, problem=f"ignored reports of gateway generation {batch.generation}, which is not active")
    rows = [row for row in batch.reports.tolist() if row[0] > books.last_report]
    if not rows:
        return Applied(batch)
    first = rows[0][0]
    sequences, _, quantities, prices, _, _, codes = zip(*rows, strict=True)
    if sequences != tuple(range(books.last_report + 1, books.last_report + 1 + len(rows))):
        return Applied(batch, problem=f"reports {first}… do not follow report {books.last_report}")
    if min(quantities) < 0 or min(compress(prices, quantities), default=1) < 1 or max(codes) >= len(REPORT_STATES):
        return Applied(batch, problem=f"reports {first}… are malformed")
    booking = Booking(books)
    counted = tuple(map(booking.book_row, rows))
    books.results.traded(sum(fill.quantity * fill.price for fill in booking.fills), booking.closed_trades)
    books.last_report += len(rows)
    books.decisions_denied += len(booking.vetoed)
    return Applied(
        batch,
        denied=len(booking.vetoed),
        closed_trades=tuple(booking.closed_trades),
        strays=tuple(booking.strays),
        fills=tuple(booking.fills),
        reports=counted,
        vetoed=tuple(booking.vetoed),
        ended=tuple(booking.ended),
        firings=tuple(booking.firings),
        transfers=tuple(booking.transfers),
    )


class Booking:
    """Books reports, and collects the fields of their `Applied`. A takeover uses it for those that its log lacks."""

    def __init__(self, books: Books) -> None:
        self._books = books
        self.closed_trades: list[ClosedTrade] = []
        self.strays: list[str] = []
        self.fills: list[Fill] = []
        self.vetoed: list[tuple[OpenDecision, int]] = []
        self.ended: list[tuple[OpenDecision, int, int]] = []
        self.firings: list[Firing] = []
        self.transfers: list[Fill] = []

    def book_row(self, row: tuple[Any, ...]) -> tuple[Any, ...]:
        """Book a row of REPORT_DTYPE, and return it as it was counted."""
        books = self._books
        sequence, trade_id, quantity, price, fee, order, code = row
        name = order.decode(errors="replace")
        if name in books.stops.orders:
            self._book_stop(books.stops.orders[name], row)
        elif name in books.open_decisions:
            return self._book_order(books.open_decisions[name], row)
        else:
            event = decode_event(name, REPORT_STATES[code], price, fee, instrument=trade_id, sequence=sequence)
            if event is not None and books.rules < _FIRST_RULES[type(event)]:
                event = None
            if quantity > 0 and not isinstance(event, Transfer):
                self.strays.append(name)
            elif event is not None:
                self.book_event(event)
        return row

    def book_event(self, event: ExternalEvent) -> None:
        books = self._books
        if event.instrument >= books.portfolio.instruments:
            return
        match event:
            case Transfer():
                self._book_transfer(event)
            case Touch() if firing := firing_of_touch(books, event):
                self.fire(firing)
            case BookedByHand():
                books.generations.booked_by_hand[event.instrument] = event.last_trade_id
            case Kept() if event.lots >= 0:
                books.kept_lots[event.instrument] = event.lots
            case LateFill():
                books.late_fills[event.instrument] = event.step
            case Fraction():
                books.portfolio.add_fraction(event)
                step = books.decided_step.item(event.instrument)
                self.transfers.append(Fill(TRANSFER, 0, event.instrument, 1, 0, 0, -event.cost_quanta, step))

    def book_fill(self, fill: Fill, reason: int | OpenDecision) -> None:
        """Book a fill of an order with this `Reason`. A decision stands for its reason, which is slow to read."""
        books = self._books
        before_lots = books.portfolio.positions.item(fill.instrument)
        books.portfolio.book(fill, self.closed_trades)
        books.late_fills.pop(fill.instrument, None)
        self.fills.append(fill)
        if _has_ended(books, fill.instrument, before_lots=before_lots, price_ticks=fill.price):
            code = reason.reason if isinstance(reason, OpenDecision) else reason
            _note_exit(books, fill.instrument, price_ticks=fill.price, reason=code)

    def fire(self, firing: Firing) -> None:
        fire(self._books, firing)
        self.firings.append(firing)

    def _book_transfer(self, transfer: Transfer) -> None:
        books = self._books
        at = transfer.instrument
        lots = transfer.lots
        step = books.decided_step.item(at)
        knows_prices = books.rules >= RULES_OF_PRICED_TRANSFERS
        if knows_prices and transfer.is_result:
            books.portfolio.realise(at, transfer.cash_quanta)
            self.transfers.append(Fill(TRANSFER, 0, at, 1, 0, 0, -transfer.cash_quanta, step))
            return
        _note_shortfall(books, at, lots)
        price = transfer.price_ticks if knows_prices and transfer.price_ticks else _last_price(books, at)
        before_lots = 0 if books.is_flat(at) else books.portfolio.positions.item(at)
        if lots and not before_lots:
            books.late_fills.pop(at, None)
        books.results.transferred(books.portfolio.transfer(at, lots, transfer.cash_quanta, price))
        if price > 1 and _has_ended(books, at, before_lots=before_lots, price_ticks=price):
            _note_exit(books, at, price_ticks=price, reason=BY_TRANSFER)
        if price > 1 and lots:
            self.transfers.append(Fill(TRANSFER, 0, at, 1 if lots > 0 else -1, abs(lots), price, 0, step))

    def _book_order(self, decision: OpenDecision, row: tuple[Any, ...]) -> tuple[Any, ...]:
        books = self._books
        generations = books.generations
        name = decision.client_order_id
        sequence, trade_id, quantity, price, fee, order, code = row
        # Earlier log versions did not list an open order's fills, so a successor may repeat a booked fill.
        predates_generations = decision.generation == 0 and generations.current.number > 0
        if predates_generations and books.portfolio.has_booked(decision.instrument, trade_id):
            quantity = 0
            row = (sequence, trade_id, 0, price, 0, order, code)
        if quantity > 0:
            fill = Fill(name, trade_id, decision.instrument, decision.side, quantity, price, fee, decision.step)
            self.book_fill(fill, decision)
        state = REPORT_STATES[code]
        if state in FINAL:
            unbooked_lots = books.portfolio.release(name)
            if state is OrderState.FILLED and (unbooked_lots or books.shortfalls) and books.logs_stops:
                # A slice of a short position's exit leaves lots unbooked too.
                is_short = books.portfolio.positions.item(decision.instrument) < 0
                is_long = decision.side > 0 and not (is_short and books.rules >= RULES_OF_DUE_ENTRIES)
                books.shortfalls.filled(decision.instrument, commission_lots=unbooked_lots if is_long else 0)
            del books.open_decisions[name]
            veto = 0
            if state is OrderState.DENIED and price in LATE_VETO_REASONS and books.rules >= RULES_OF_SINGLE_ROUND:
                veto = price
                self.vetoed.append((decision, veto))
                row = (sequence, trade_id, quantity, 0, fee, order, code)  # as the journal has it
            self.ended.append((decision, code, veto))
            books.orders_closed[state] = books.orders_closed.get(state, 0) + 1
            if generations.counted or generations.in_doubt:
                generations.close(name)
        elif books.rules >= RULES_OF_GENERATIONS:
            if trade_id:
                generations.count(name, trade_id, quantity, price)
            if state is OrderState.UNKNOWN and generations.current.number:
                generations.in_doubt[name] = decision.instrument
        return row

    def _book_stop(self, stop: StopOrder, row: tuple[Any, ...]) -> None:
        books = self._books
        name = stop.request.client_order_id
        at = stop.request.instrument
        sequence, trade_id, quantity, price, fee, _, code = row
        if quantity > 0:
            # The fill is dated now, since the order may have been placed weeks ago.
            step = max(books.decided_step.item(at), 0) if books.spec.is_live else books.decided_step.item(at) + 1
            self.book_fill(Fill(name, trade_id, at, stop.request.side, quantity, price, fee, step), stop.reason)
            self.fire(Firing(at, -stop.request.side, stop.reason, name, sequence))
        if trade_id:
            books.generations.count(name, trade_id, quantity, price)
        if REPORT_STATES[code] is OrderState.ACCEPTED and at in books.kept_lots:
            books.rested_steps[at] = books.tracks.latest.steps[at]
        move_stop_order(books, stop, REPORT_STATES[code])


def _has_ended(books: Books, at: int, *, before_lots: int, price_ticks: int) -> bool:
    """Return whether the trade that was just booked has ended a position, and the log version records that."""
    return books.rules >= RULES_OF_EXIT_PRICES and ends_position(
        before_lots=before_lots,
        after_lots=books.portfolio.positions.item(at),
        price_ticks=price_ticks,
        grid=grid_at(books, at),
    )


def _note_exit(books: Books, at: int, *, price_ticks: int, reason: int) -> None:
    """Record an exit in the bar after the last decided step. Reports carry no time."""
    step = books.decided_step.item(at) + 1
    books.last_exits = {**books.last_exits, at: LastExit(step, price_ticks, reason)}


def _note_shortfall(books: Books, instrument: int, lots: int) -> None:
    """Count a transfer of `lots` that is about to be booked, unless it only takes dust away."""
    if not lots or not books.logs_stops:
        return
    held = books.portfolio.positions.item(instrument)
    if lots > 0 or (held > 0 and not books.is_flat(instrument)):
        books.shortfalls.transferred(instrument, lots, held_after=held + lots)


def _last_price(books: Books, instrument: int) -> int:
    """Return the last close in ticks; 1 if the instrument has no price yet."""
    mark = int(books.marks[instrument])
    if not mark and books.rules >= RULES_OF_WHOLE_ACCOUNT:
        mark = round(books.portfolio.average_price(instrument))  # the price of a starting holding
    return max(mark, 1)


def value_deposits(books: Books, instruments: list[int]) -> None:
    """Book holdings that were deposited before any price existed, and so at one tick, again at their first price."""
    portfolio = books.portfolio
    for at in instruments if books.rules >= RULES_OF_WHOLE_ACCOUNT else ():
        if books.marks.item(at) > 1 and portfolio.average_price(at) == 1 and not portfolio.last_trade_id(at):
            lots = portfolio.positions.item(at)
            books.results.transferred(portfolio.transfer(at, -lots, 0, 1))
            books.results.transferred(portfolio.transfer(at, lots, 0, _last_price(books, at)))


def value_deposits_at(books: Books, prices: dict[int, int]) -> None:
    """Call `value_deposits` at `prices`, in ticks by instrument, for holdings that are sold before their first bar."""
    for at, price in prices.items():
        mark = books.marks.item(at)
        if mark <= 1:
            books.marks[at] = price
            value_deposits(books, [at])
            books.marks[at] = mark
