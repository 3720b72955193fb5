"""A log that was cut short at any entry gives a takeover the same books as a full replay.

A node marks an entry as committed only later, so the last entries of a crashed session are unmarked, or lost. The
gateway's journal has their orders and reports.
"""

from dataclasses import replace
from types import SimpleNamespace

import numpy as np
import pytest

from core.market.live.live_market import LiveMarket
from core.market.live.opening import OpenedMarket
from core.model.market.spec import Instruments
from core.model.orders import FINAL, Order
from core.model.orders.reports import TOUCH, TRANSFER
from core.model.proposals import Reason, Side, Veto, bar_rows
from core.model.records import OrderState
from core.model.state.entries import (
    REPORT_DTYPE,
    REPORT_STATES,
    ReportBatch,
    Withdrawal,
    encode_reports,
    encode_rules_update,
    encode_withdrawal,
)
from core.model.state.order_requests import request_of
from core.model.state.snapshot import restore_snapshot, take_snapshot
from core.model.stops import Distances
from core.model.toggles import Consensus, Serialization
from core.orders.accounting.node_book import NodeBook
from core.orders.accounting.orders.sources import Report, terms_of
from core.orders.gateway.storage.rows import order_row
from core.orders.takeover.books import DAY_MS, FinalBooks
from core.session.settings import Settings
from core.session.store import create_session
from net.messages import Entry, EntryKind
from tests.support.state.generations import DEADLINE_MS, Log
from tests.support.state.machine import batch, encoded, make_state, proposals
from tests.support.state.venue_rules import rules, update

START_MS = 20_000 * DAY_MS - 3 * 3_600_000
"""Three steps before midnight, so that a new day begins in each story."""
MARKET = LiveMarket("binance", "", "1h", START_MS, Instruments(("AAA/USD",), 0.01, 1.0), "USD", 0, 0, 0.0)
TRAILING = Distances(trailing_stop=0.2, within_bar=True)


@pytest.fixture(scope="module")
def session(tmp_path_factory):
    opened = OpenedMarket(MARKET, np.full((400, 1, 5), 1_000))
    return create_session(Settings(market="binance:AAA/USD"), tmp_path_factory.mktemp("cut") / "session", opened)


class Story(Log):
    """Writes a log and its journal, and keeps what a crash would leave after each entry."""

    def __init__(self):
        self.state = make_state(MARKET.spec)
        self.state.toggles = replace(self.state.toggles, consensus=Consensus.RAFT)  # As in the certificates.
        self.entries = []
        self.orders = {}
        self.reports = []
        self.snapshots = [take_snapshot(self.state)]
        self.journals = [([], [])]
        self.appoint()

    def apply(self, payload):
        applied = super().apply(payload)
        assert not applied.problem
        self.orders |= {each.client_order_id: Order(request_of(each), OrderState.UNKNOWN) for each in applied.accepted}
        self.entries.append(Entry(self.state.applied_index, 1, EntryKind.DATA, payload))
        self.snapshots.append(take_snapshot(self.state))
        self.journals.append((list(map(order_row, self.orders.values())), self.reports.copy()))
        return applied

    def set_minimum(self, value):
        self.apply(encode_rules_update(update(self.state, rules(value=value))))

    def decide(self, *, close, target, lots=0, veto=None, **fields):
        step = int(self.state.decided_step[0]) + 1
        side = Side(np.sign(lots))
        rows = proposals(step, (0, side, abs(lots), close + 2 * side))
        rows["reason"] = Reason.OWN
        rows["target"] = target
        bars = bar_rows(np.array([step]), np.array([0]), np.full((1, 5), close))
        fields = {"judged_index": self.state.applied_index, "generation": 1, "deadline_ms": DEADLINE_MS, **fields}
        decisions = replace(batch(rows, veto and {0: veto}), bars=bars, **fields)
        return self.apply(encoded(decisions)).accepted

    def trade(self, *, close, target, lots, filled=None, state=OrderState.FILLED, **fields):
        (decision,) = self.decide(close=close, target=target, lots=lots, **fields)
        self.reported(decision.client_order_id, state, lots=filled or abs(lots), price=close, fee=3)

    def transfer(self, lots, *, state=OrderState.INITIALISED, cash=0):
        self.reported(TRANSFER, state, price=lots, fee=-cash)

    def reported(self, name, state=OrderState.INITIALISED, *, lots=0, price=0, fee=0):
        number = self.state.last_report + 1
        trade_id = number if lots else 0
        terms = None
        if name in self.orders:
            assert state in FINAL
            self.orders[name] = Order(self.orders[name].request, state, lots)
            terms = terms_of(self.orders[name].request)
        side = 0 if terms is None else terms[1]
        now_ns = (MARKET.closing_ms(int(self.state.decided_step[0])) + 1) * 1_000_000
        self.reports.append(Report(number, name, state, trade_id, lots, price, fee, 0, side, 0, terms, ts_ns=now_ns))
        rows = np.array([(number, trade_id, lots, price, fee, name, REPORT_STATES.index(state))], REPORT_DTYPE)
        self.apply(encode_reports(ReportBatch(rows, bytes(64), 1), Serialization.CAPNP))

    def books(self, session, *, marked, held, journalled, empty_logs=0):
        """Read the books of a log with `held` entries, `marked` of them as committed, and a journal of `journalled`."""
        state = make_state(MARKET.spec)
        restore_snapshot(state, self.snapshots[marked])
        undecided = {(1, each.index): (each,) for each in self.entries[marked:held]}
        log = NodeBook(0, 0, {}, {}, state, {}, undecided)
        logs = [log] + [replace(log, undecided={})] * empty_logs
        orders, reports = self.journals[journalled]
        reader = SimpleNamespace(value=lambda name, default: default, orders=lambda: orders)
        journal = SimpleNamespace(reader=reader, first_generation=1)
        sources = SimpleNamespace(longest=log, books=logs, current=journal, settled=(), stored_reports=lambda: reports)
        return FinalBooks(session, sources)


def leave_dust(story):
    story.set_minimum("50")
    story.trade(close=1_000, target=100, lots=100, distances=(TRAILING,))
    story.decide(close=1_200, target=100)
    story.trade(close=1_100, target=0, lots=-100, filled=98, state=OrderState.EXPIRED)


def dust_is_topped_up(story):
    leave_dust(story)
    story.trade(close=900, target=100, lots=98)
    story.decide(close=910, target=100)
    assert story.state.tracks.latest.highs == [910]


def dust_is_withdrawn(story):
    leave_dust(story)
    story.transfer(-2)
    assert not story.state.shortfalls


def coins_come_and_go(story):
    story.transfer(10)
    story.trade(close=1_000, target=110, lots=100, filled=99)
    story.transfer(-30)
    story.decide(close=1_050, target=110, missed=(1_300, 800))
    story.transfer(-5, state=OrderState.PARTIALLY_FILLED, cash=5 * 1_070)
    story.transfer(0, state=OrderState.PARTIALLY_FILLED, cash=-40)
    assert story.state.shortfalls.drained == {0: 35}
    story.decide(close=1_020, target=0)


def a_stop_fires(story):
    story.trade(close=1_000, target=100, lots=100, distances=(TRAILING,))
    story.reported(TOUCH)
    story.decide(close=790, target=100, last_report=1)
    assert story.state.tracks.latest.stops == [Reason.TRAILING_STOP]
    story.trade(close=780, target=0, lots=-100, last_report=2)
    story.transfer(20)


def the_peers_refuse_a_step(story):
    story.trade(close=1_000, target=100, lots=100)
    story.decide(close=5_000, target=100, veto=Veto.BAR_DIFFERS)
    story.decide(close=1_100, target=100)
    story.decide(close=1_500, target=0)
    story.apply(encode_withdrawal(Withdrawal(1, 1, 3, (0,))))
    story.decide(close=1_050, target=100)
    assert story.state.tracks.latest.highs == [1_100]


@pytest.fixture(
    params=[dust_is_topped_up, dust_is_withdrawn, coins_come_and_go, a_stop_fires, the_peers_refuse_a_step],
    scope="module",
)
def story(request):
    written = Story()
    request.param(written)
    return written


def everything(books):
    return books.positions(), books.cash, books.open_orders, books.day, books.day_result()


def holdings(books):
    return {symbol: each.amount for symbol, each in books.positions().items() if each.amount}, books.cash


@pytest.mark.slow
def test_unmarked_entries_give_the_books_of_a_full_replay(session, story):
    for end in range(1, len(story.entries) + 1):
        replayed = everything(story.books(session, marked=end, held=end, journalled=end))
        for cut in range(1, end):
            found = everything(story.books(session, marked=cut, held=end, journalled=end))
            assert found == replayed, f"{cut} of {end} entries are marked"


def test_a_report_that_only_the_journal_has_gives_the_books_of_a_full_replay(session, story):
    for end in range(1, len(story.entries) + 1):
        if story.journals[end][1] != story.journals[end - 1][1]:
            found = story.books(session, marked=end - 1, held=end - 1, journalled=end)
            replayed = story.books(session, marked=end, held=end, journalled=end)
            assert everything(found) == everything(replayed), f"entry {end} is missing"


def test_a_deposit_before_the_first_bar_has_the_last_price_before_the_start(session):
    story = Story()
    story.transfer(10)
    (position,) = story.books(session, marked=2, held=2, journalled=2).positions().values()
    assert position.entry_price == 10


@pytest.mark.parametrize(("known_report", "stop"), [(1, Reason.TRAILING_STOP), (2, 0)])
def test_only_a_decision_that_knew_a_firing_ends_it_even_if_the_report_is_in_no_log(session, known_report, stop):
    story = Story()
    story.trade(close=1_000, target=100, lots=100, distances=(TRAILING,))
    story.reported(TOUCH)
    story.decide(close=1_010, target=100, last_report=known_report)
    del story.entries[3]
    (position,) = story.books(session, marked=3, held=4, journalled=5).positions().values()
    assert position.stop == stop


@pytest.mark.parametrize(("lots", "close"), [(0, 10), (10, 12)])
def test_an_entry_that_few_logs_hold_counts_only_if_the_gateway_has_its_order(session, lots, close):
    story = Story()
    story.trade(close=1_000, target=100, lots=100)
    story.decide(close=1_200, target=100 + lots, lots=lots)
    (position,) = story.books(session, marked=3, held=4, journalled=4, empty_logs=1).positions().values()
    assert position.close == close


def test_lost_entries_change_neither_amounts_nor_cash(session, story):
    end = len(story.entries)
    replayed = holdings(story.books(session, marked=end, held=end, journalled=end))
    for cut in range(end):
        assert holdings(story.books(session, marked=cut, held=cut, journalled=end)) == replayed, f"{cut} entries"
