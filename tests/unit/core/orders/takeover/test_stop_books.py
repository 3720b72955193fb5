"""A stopped session's log has 100 lots, bought at 100 ticks, with a trailing stop. Only its journal has the rest."""

from unittest import mock

import pytest

from core.exchanges.connectors.connector import VenueTrade, VenueUpdate
from core.model.market.symbols import plain_symbol
from core.model.orders import Order, OrderRequest, TimeInForce
from core.model.orders.reports import TOUCH
from core.model.proposals import ProposalRow, Reason, pack_proposals
from core.model.records import OrderState
from core.model.stops import Distances
from core.orders.accounting.orders.sources import Report, terms_of
from core.orders.gateway.storage.rows import order_row
from core.orders.takeover.books import FinalBooks
from core.session.genesis import session_genesis
from core.session.settings import Settings
from core.session.store import create_session
from core.session.store.market import market_spec

STOP = OrderRequest("ts-1", 0, -1, 100, 0, TimeInForce.IOC, 0, 1, 9, 0, trigger_ticks=95)


@pytest.fixture(scope="module")
def session(tmp_path_factory):
    return create_session(Settings(), tmp_path_factory.mktemp("stops") / "session")


def decide_to_hold(state) -> None:
    hold = ProposalRow(0, 0, 100, 100, 1.0, 0, 0, Reason.OWN)
    state.tracks.decided(pack_proposals([hold]), [100], state.portfolio.positions.tolist())


def holding(session):
    state = session_genesis(session, session.settings(), market_spec(session, session.settings()))
    state.portfolio.transfer(0, lots=100, cash=0, price=100)
    decide_to_hold(state)
    state.tracks.set_distances(0, Distances(trailing_stop=0.05, within_bar=True))
    return state


def books_of(session, *reports: Report, settled=()) -> FinalBooks:
    reader = mock.Mock(value=lambda name, default: default, orders=lambda: [order_row(Order(STOP, OrderState.UNKNOWN))])
    sources = mock.Mock(books=[], settled=settled, stored_reports=lambda: reports)
    sources.longest.state = holding(session)
    sources.current.reader = reader
    return FinalBooks(session, sources)


def test_a_touch_that_the_log_lacks_fires_the_stop(session) -> None:
    touch = Report(1, TOUCH, OrderState.INITIALISED, 0, 0, 95, 0, instrument=0, side=0, source=0, terms=None)
    (position,) = books_of(session, touch).positions().values()
    assert position.stop == Reason.TRAILING_STOP


def test_each_fill_is_booked_once_however_often_the_books_are_read(session) -> None:
    journalled = Report(1, "ts-1", OrderState.PARTIALLY_FILLED, 1, 10, 95, 2, 0, -1, 0, terms_of(STOP))
    books = books_of(session, journalled)
    symbols = list(map(plain_symbol, books.scale.instruments))
    assert [(each.request, each.reason) for each in books.open_stops(symbols)] == [(STOP, Reason.TRAILING_STOP)]
    trades = (VenueTrade(1, 10, 95, 2, 0), VenueTrade(2, 20, 94, 3, 0))
    books.end_stop(STOP, VenueUpdate("ts-1", 7, 0, OrderState.EXPIRED, 30, trades, "", 0))
    for each in (books, books_of(session, journalled, settled=books.settled_orders)):
        (position,) = each.positions().values()
        assert (position.amount, position.stop) == (70 * books.scale.lots[0].step, Reason.TRAILING_STOP)
        assert each.cash - books_of(session).cash == (10 * 95 + 20 * 94 - 5) * books.scale.quantum.step
        assert each.open_stops(symbols) == []
