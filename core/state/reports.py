"""Books a gateway's execution reports in the replicated state: fills, ended orders, transfers and unknown outcomes."""

from __future__ import annotations

from collections import OrderedDict
from itertools import compress
from typing import Final, Protocol

import numpy as np
from numpy.typing import NDArray

from core.model.orders import TRANSFER
from core.model.orders.ends import LATE_VETO_REASONS
from core.model.records import OrderState
from core.model.rules import RULES_OF_GENERATIONS, RULES_OF_OWN_UNITS, RULES_OF_SINGLE_ROUND, RULES_OF_WHOLE_ACCOUNT
from core.state.entries import REPORT_STATES, Applied, OpenDecision, ReportBatch
from core.state.generations import Generations
from core.state.portfolio import ClosedTrade, Fill, Portfolio, TradingResults
from core.state.shortfalls import Shortfalls

CLOSED_STATES: Final = frozenset(
    {OrderState.FILLED, OrderState.CANCELLED, OrderState.REJECTED, OrderState.EXPIRED, OrderState.DENIED}
)


class Books(Protocol):
    """The fields of `core.state.machine.SwarmState` that reports read or change."""

    rules: int
    generations: Generations
    portfolio: Portfolio
    marks: NDArray[np.int64]
    results: TradingResults
    open_decisions: OrderedDict[str, OpenDecision]
    orders_closed: dict[OrderState, int]
    decisions_denied: int
    last_report: int
    shortfalls: Shortfalls

    @property
    def logs_stops(self) -> bool: ...

    def is_flat(self, at: int) -> bool: ...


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
    portfolio, turnover = books.portfolio, 0
    closed_trades: list[ClosedTrade] = []
    strays: list[str] = []
    fills: list[Fill] = []
    vetoed: list[tuple[OpenDecision, int]] = []
    ended: list[tuple[OpenDecision, int, int]] = []
    for at, (sequence, trade_id, quantity, price, fee, order, code) in enumerate(rows):
        name = order.decode(errors="replace")
        if name == TRANSFER and books.rules >= RULES_OF_OWN_UNITS:
            _note_shortfall(books, trade_id, price)
            _transfer(books, trade_id, price, -fee)
            continue
        decision = books.open_decisions.get(name)
        if decision is None:
            strays += [name] if quantity > 0 else []
            continue
        # Earlier log versions did not list an open order's fills, so a successor may repeat a booked fill.
        predates_generations = current.number > 0 and decision.generation == 0
        if predates_generations and portfolio.has_booked(decision.instrument, trade_id):
            quantity, rows[at] = 0, (sequence, trade_id, 0, price, 0, order, code)
        if quantity > 0:
            fill = Fill(name, trade_id, decision.instrument, decision.side, quantity, price, fee, decision.step)
            portfolio.book(fill, closed_trades)
            fills.append(fill)
            turnover += quantity * price
        state = REPORT_STATES[code]
        if state in CLOSED_STATES:
            unbooked_lots = portfolio.release(name)
            if state is OrderState.FILLED and (unbooked_lots or books.shortfalls) and books.logs_stops:
                books.shortfalls.filled(decision.instrument, commission_lots=unbooked_lots if decision.side > 0 else 0)
            del books.open_decisions[name]
            if state is OrderState.DENIED and price in LATE_VETO_REASONS and books.rules >= RULES_OF_SINGLE_ROUND:
                vetoed.append((decision, price))
                rows[at] = (sequence, trade_id, quantity, 0, fee, order, code)  # as the journal has it
            ended.append((decision, code, price if vetoed and vetoed[-1][0] is decision else 0))
            books.orders_closed[state] = books.orders_closed.get(state, 0) + 1
            if books.generations.counted or books.generations.in_doubt:
                books.generations.close(name)
        elif books.rules >= RULES_OF_GENERATIONS:
            if trade_id:
                books.generations.count(name, trade_id, quantity, price)
            if state is OrderState.UNKNOWN and current.number:
                books.generations.in_doubt[name] = decision.instrument
    books.results.traded(turnover, closed_trades)
    books.last_report += len(rows)
    books.decisions_denied += len(vetoed)
    return Applied(
        batch,
        denied=len(vetoed),
        closed_trades=tuple(closed_trades),
        strays=tuple(strays),
        fills=tuple(fills),
        reports=tuple(rows),
        vetoed=tuple(vetoed),
        ended=tuple(ended),
    )


def _note_shortfall(books: Books, instrument: int, lots: int) -> None:
    """Count a transfer of `lots` that is about to be booked, unless it only takes dust away."""
    if not lots or not books.logs_stops or instrument >= books.portfolio.instruments:
        return
    held = books.portfolio.positions.item(instrument)
    if lots > 0 or (held > 0 and not books.is_flat(instrument)):
        books.shortfalls.transferred(instrument, lots, held_after=held + lots)


def _transfer(books: Books, instrument: int, lots: int, cash: int) -> None:
    if instrument < books.portfolio.instruments:
        mark = int(books.marks[instrument])
        if not mark and books.rules >= RULES_OF_WHOLE_ACCOUNT:
            mark = round(books.portfolio.average_price(instrument))  # the price of a starting holding
        books.results.transferred(books.portfolio.transfer(instrument, lots, cash, max(mark, 1)))


def value_deposits(books: Books, instruments: list[int]) -> None:
    """Book holdings that were deposited before any price existed, and so at one tick, again at their first price."""
    portfolio = books.portfolio
    for at in instruments if books.rules >= RULES_OF_WHOLE_ACCOUNT else ():
        if books.marks.item(at) > 1 and portfolio.average_price(at) == 1 and not portfolio.last_trade_id(at):
            lots = portfolio.positions.item(at)
            books.results.transferred(portfolio.transfer(at, -lots, 0, 1))
            _transfer(books, at, lots, 0)


def value_deposits_at(books: Books, prices: dict[int, int]) -> None:
    """Call `value_deposits` at `prices`, in ticks by instrument, for holdings that are sold before their first bar."""
    for at, price in prices.items():
        mark = books.marks.item(at)
        if mark <= 1:
            books.marks[at] = price
            value_deposits(books, [at])
            books.marks[at] = mark
