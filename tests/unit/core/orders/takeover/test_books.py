"""A stopped session's final books combine its log and its journal."""

from unittest import mock

import pytest

from core.model.orders.reports import TRANSFER
from core.model.records import OrderState
from core.orders.accounting.orders.sources import Report
from core.orders.takeover.books import FinalBooks
from core.session.genesis import session_genesis
from core.session.settings import Settings
from core.session.store import create_session
from core.session.store.market import market_data


@pytest.mark.parametrize("is_logged", [False, True])
def test_a_deposit_is_booked_once(tmp_path, is_logged):
    settings = Settings()
    session = create_session(settings, tmp_path / "session")
    state = session_genesis(session, settings, market_data(session, settings).spec)
    cash_before = state.portfolio.cash
    if is_logged:
        state.portfolio.transfer(0, lots=7, cash=500, price=100)
        state.last_report = 1
    deposit = Report(
        sequence=1,
        name=TRANSFER,
        state="",
        trade_id=0,
        lots=0,
        price_ticks=7,  # A transfer stores its lots here, and its cash as a negative fee.
        fee_quanta=-500,
        instrument=0,
        side=1,
        source=0,
        terms=None,
    )
    sources = mock.Mock(
        longest=mock.Mock(state=state), current=None, books=[], settled=(), stored_reports=lambda: [deposit]
    )
    books = FinalBooks(session, sources)
    (position,) = books.positions().values()
    assert position.amount == 7 * books.scale.lots[0].step
    assert books.cash == (cash_before + 500) * books.scale.quantum.step


@pytest.mark.parametrize("is_logged", [False, True])
def test_a_loss_by_hand_is_booked_once(tmp_path, is_logged):
    settings = Settings()
    session = create_session(settings, tmp_path / "session")
    state = session_genesis(session, settings, market_data(session, settings).spec)
    cash_before = state.portfolio.cash
    if is_logged:
        state.portfolio.realise(0, -500)
        state.last_report = 1
    loss = Report(1, TRANSFER, OrderState.PARTIALLY_FILLED, 0, 0, 0, 500, instrument=0, side=0, source=0, terms=None)
    sources = mock.Mock(
        longest=mock.Mock(state=state), current=None, books=[], settled=(), stored_reports=lambda: [loss]
    )
    books = FinalBooks(session, sources)
    assert books.cash == (cash_before - 500) * books.scale.quantum.step
    assert state.portfolio.starting_cash == cash_before
