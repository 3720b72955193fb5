"""The gateway reports what would keep a position from being closed."""

from __future__ import annotations

from unittest.mock import Mock

import pytest

from core.market.live.books import LiveBooks
from core.model.records import ExitCheck
from core.orders.gateway.exits.checks import ExitChecks
from core.orders.gateway.exits.quotes import ExitQuotes
from tests.support.gateway.guard import make_guard
from tests.support.state.machine import SPEC

LOTS = 20 * SPEC.order_lots[1]


@pytest.mark.parametrize(
    ("changes", "middle", "expected"),
    [
        ({}, 100.0, None),
        ({}, None, ExitCheck("no fresh quote")),
        ({"status": "HALT"}, 100.0, ExitCheck("the venue takes no orders")),
        ({"quantity_min": "1000000"}, 100.0, ExitCheck("below the venue's minimum quantity")),
        ({"value_min": "5"}, 100.0, ExitCheck(price_min=pytest.approx(5 / (LOTS * SPEC.lot_sizes[1])))),
    ],
)
def test_each_position_is_judged_alone(changes, middle, expected) -> None:
    parts = Mock(guard=make_guard())
    parts.spec = SPEC
    parts.quotes.books.middle.return_value = middle
    parts.quotes.books.is_quiet.return_value = False
    for at in (0, 1):
        parts.guard.portfolio.transfer(at, LOTS, 0, 100)
    rules = {"tick_size": "0", "lot_size": "0", "quantity_min": "0", "value_min": "0", "status": ""} | changes
    gateway = Mock(rules=Mock(current=[Mock(**rules)] * 2))
    gateway.reconciler.is_partly_locked.return_value = False
    gateway.ledger.in_doubt = {"lost": Mock(request=Mock(instrument=0))}
    found = ExitChecks(parts, gateway).by_symbol()
    assert found[SPEC.symbols[0]] == ExitCheck("an order is in doubt")
    assert found.get(SPEC.symbols[1]) == expected


def test_a_quiet_stream_is_no_obstacle_because_its_book_is_requested_but_a_lost_stream_is() -> None:
    books = LiveBooks(Mock(spec=[]), instruments=2, levels=1, step_ms=1_000, event=Mock())
    books._told(1, [(99, 5)], [(101, 5)])
    assert not books.is_fresh
    parts = Mock(guard=make_guard(), quotes=Mock(books=books))
    parts.spec = SPEC
    parts.guard.portfolio.transfer(1, LOTS, 0, 100)
    gateway = Mock(rules=None, ledger=Mock(in_doubt={}))
    gateway.reconciler.is_partly_locked.return_value = False
    checks = ExitChecks(parts, gateway)
    assert checks.by_symbol() == {}
    assert ExitQuotes(books, Mock()).note_attempt([1]) == [1]
    books._lost("closed")
    assert checks.by_symbol() == {SPEC.symbols[1]: ExitCheck("no fresh quote")}
