"""A session with whole lots learns exactly once what its fills have left out."""

from __future__ import annotations

from contextlib import closing
from decimal import Decimal
from pathlib import Path

import numpy as np
import pytest

from core.exchanges.connectors.connector import Balances, Settlement, VenueTrade, VenueUpdate
from core.model.orders import OrderRequest, TimeInForce, initialise, move
from core.model.orders.reports import Fraction, OrderUpdate
from core.model.records import OrderState
from core.model.scale import MarketScale
from core.model.state.portfolio import Fill, Portfolio
from core.orders.gateway.fraction_reports import FractionReports
from core.orders.gateway.journal import OrderJournal
from core.orders.gateway.ledger import OrderLedger
from core.strategy.plan.basis import paid_in_quanta
from tests.support.gateway.sending import make_ledger

SCALE = MarketScale.of(["AAAUSDT"], "0.01", "1")
CASH = 1_000_000
PRICE = 10_000
DAY_MS = 86_400_000


def buy(ledger: OrderLedger, number: int) -> None:
    """Buy 10 coins on the first day, of which the commission takes 0.01."""
    name = f"tt-{number}"
    request = OrderRequest(name, 0, 1, 10, PRICE, TimeInForce.IOC, step=number, epoch=1, index=number, position=0)
    ledger.stage(move(initialise(request), OrderState.SUBMITTED))
    paid = Settlement(Decimal("9.99"), Decimal(-10 * PRICE), "AAA", Decimal("0.01"), aside_quanta=0, is_maker=False)
    trade = VenueTrade(number, 10, PRICE, 100, 0, settlement=paid)
    ledger.absorb(VenueUpdate(name, number, 0, OrderState.FILLED, 10, (trade,), "", 0))
    ledger.commit()


def books_of(journal: OrderJournal) -> Portfolio:
    books = Portfolio(1, CASH)
    for report in journal.reports_since(0, 99):
        if isinstance(report, Fraction):
            books.add_fraction(report)
        elif isinstance(report, OrderUpdate) and report.last_quantity:
            name = report.client_order_id
            books.book(Fill(name, report.trade_id, 0, 1, report.last_quantity, PRICE, report.fee_quanta, step=0))
    return Portfolio.from_bytes(books.to_bytes())


@pytest.mark.parametrize(
    ("owners", "now_ms", "restated"),
    [("0", 0, 0), ("0", DAY_MS, 9_900), ("0.5", 0, -100)],
    ids=["today's loss is undone", "an earlier day's is no gain", "a correction downwards is no loss"],
)
def test_earlier_and_later_fills_count_exactly(tmp_path: Path, owners: str, now_ms: int, restated: int) -> None:
    with closing(OrderJournal(tmp_path, "NORMAL")) as journal:
        ledger = make_ledger(journal)
        ledger.stage_balances(Balances(CASH, (0,), rests=(Decimal(0), Decimal(owners))))
        buy(ledger, 1)
        for number in (2, 3):
            ledger = make_ledger(journal)
            ledger.report_fractions(FractionReports(SCALE), now_ms)
            buy(ledger, number)
        books = books_of(journal)
    marks = np.array([2 * PRICE])
    profit = 2_997 * 2 * PRICE // 100 - 30 * PRICE
    assert (books.equity(marks), books.unrealised_profits(marks.tolist())) == (CASH + profit, [profit])
    assert (books.fees_paid, paid_in_quanta(books, marks)) == (300, CASH + restated)
