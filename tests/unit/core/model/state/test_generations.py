"""Appointments in the log: who may send, whose reports count, and what stays blocked while an order is in doubt."""

from __future__ import annotations

from dataclasses import replace

import pytest

from core.model.orders.reports import TRANSFER
from core.model.proposals import Side, Veto
from core.model.records import OrderState
from core.model.rule_history import RULES_OF_GENERATIONS
from core.model.rules import NEWEST_RULES
from core.model.state.entries import DecisionBatch, PayloadError, decode, encode_appointment, encode_trading_change
from core.model.state.generations import sign_candidacy
from core.model.state.snapshot import restore_snapshot, take_snapshot
from core.session.store import GATEWAY_ID
from tests.support.state.generations import DEADLINE_MS, PRICE_TICKS, SIGNING_KEYS, STANDBY_ID, Log, signer
from tests.support.state.machine import encoded, judged, proposals
from tests.support.state.trading import ACTIVE, HALTED, press
from tests.support.state.validity import content_is_valid


@pytest.fixture
def log() -> Log:
    log = Log()
    log.appoint()
    return log


@pytest.mark.parametrize(("rules", "price_ticks"), [(RULES_OF_GENERATIONS, 1), (NEWEST_RULES, PRICE_TICKS)])
def test_a_deposit_before_any_price_is_valued_at_the_first_price(rules: int, price_ticks: int) -> None:
    log = Log(rules)
    log.appoint()
    portfolio, cash = log.state.portfolio, log.state.portfolio.cash
    log.apply(log.report(TRANSFER, OrderState.INITIALISED))  # a transfer's lots are in the report's price
    for _ in range(2):
        log.apply(log.decisions(0))
    assert (portfolio.positions[0], portfolio.average_price(0), portfolio.cash) == (PRICE_TICKS, price_ticks, cash)
    assert (portfolio.starting_cash, portfolio.realised[0]) == (cash + PRICE_TICKS * price_ticks, 0)


def test_an_appointment_cannot_be_replayed_or_forged(log: Log) -> None:
    appointment = log.appointment(STANDBY_ID)
    log.apply(appointment)
    forged = encode_appointment(sign_candidacy(GATEWAY_ID, b"n" * 16, 2, signer(0)))
    assert "but 2 is active" in log.apply(appointment).problem
    assert "not signed" in log.apply(forged).problem
    assert not content_is_valid(log.state, forged, signatures=True)
    assert (log.state.generations.current.number, log.state.generations.current.gateway) == (2, STANDBY_ID)


def test_older_rules_know_no_generations() -> None:
    log = Log(rules=2)
    for payload in (log.appointment(), log.decisions(0, generation=1)):
        assert not content_is_valid(log.state, payload, signatures=True)
        assert "do not support" in log.apply(payload).problem
    assert (log.state.generations.current.number, log.state.decisions_committed) == (0, 0)


def test_a_decision_for_a_replaced_generation_is_denied(log: Log) -> None:
    log.appoint(STANDBY_ID)
    assert log.apply(log.decisions(0, generation=1)).vetoes == (Veto.REPLACED_GATEWAY,)


def test_the_peers_signatures_cover_the_deadline(log: Log) -> None:
    batch = decode(log.decisions(0))
    assert isinstance(batch, DecisionBatch)
    assert content_is_valid(log.state, encoded(batch), signatures=True)
    assert not content_is_valid(log.state, encoded(replace(batch, deadline_ms=DEADLINE_MS + 1)), signatures=True)
    with pytest.raises(PayloadError, match="deadline must be positive"):
        decode(encoded(replace(batch, deadline_ms=0)))


@pytest.mark.parametrize("cause", ["takeover", "no response"])
def test_an_order_in_doubt_stays_reserved_and_blocks_only_its_instrument(log: Log, cause: str) -> None:
    name = log.buy(0)
    log.apply(log.appointment(STANDBY_ID) if cause == "takeover" else log.report(name, OrderState.UNKNOWN))
    assert log.apply(log.decisions(0, 1)).vetoes == (Veto.IN_DOUBT, Veto.NONE)
    assert log.state.portfolio.reserved_buy.tolist() == [10, 10]
    log.apply(log.report(name, OrderState.EXPIRED))
    assert log.state.portfolio.reserved_buy.tolist() == [0, 10]
    assert log.apply(log.decisions(0)).vetoes == (Veto.NONE,)


@pytest.mark.parametrize("successor", [GATEWAY_ID, STANDBY_ID])
def test_reports_of_a_replaced_generation_are_ignored(log: Log, successor: int) -> None:
    late = log.report(log.buy(0), OrderState.FILLED, 1, 10)
    log.appoint(successor)
    assert "not active" in log.apply(late).problem
    assert (log.state.last_report, log.state.portfolio.positions.tolist()) == (0, [0, 0])


def test_only_the_active_gateway_can_halt_and_none_can_resume(log: Log) -> None:
    log.appoint(STANDBY_ID)
    for gateway, state, expected in (
        (GATEWAY_ID, HALTED, ACTIVE),
        (STANDBY_ID, HALTED, HALTED),
        (STANDBY_ID, ACTIVE, HALTED),
    ):
        log.apply(encode_trading_change(press(state, log.state.applied_index, gateway, SIGNING_KEYS[gateway])))
        assert log.state.trading is expected


def test_the_handover_holds_books_reservations_and_counted_fills(log: Log) -> None:
    name = log.buy(0)
    log.apply(log.report(name, OrderState.PARTIALLY_FILLED, 7, 4))
    handover = log.appoint(STANDBY_ID)
    (order,) = handover.orders
    assert (order.request.client_order_id, order.request.deadline_ms) == (name, DEADLINE_MS)
    assert (order.counted, handover.last_report, handover.last_trade_ids) == ({7: (4, PRICE_TICKS)}, 1, (7, 0))
    books = handover.books()
    assert (books.cash, books.positions.tolist()) == (log.state.portfolio.cash, [4, 0])
    assert books.reserved_buy.tolist() == [6, 0]


def test_a_snapshot_keeps_generations_deadlines_and_doubts(log: Log) -> None:
    log.apply(log.report(log.buy(0), OrderState.PARTIALLY_FILLED, 7, 4))
    log.appoint(STANDBY_ID)
    restored = Log()
    restore_snapshot(restored.state, take_snapshot(log.state))
    assert restored.state.state_hash() == log.state.state_hash()
    assert restored.appoint() == log.appoint()


def test_a_fill_booked_before_the_upgrade_is_not_counted_again_by_a_successor() -> None:
    log = Log(rules=2)
    (order,) = log.apply(encoded(judged(log.state, proposals(0, (0, Side.BUY, 10, PRICE_TICKS))))).accepted
    log.apply(log.report(order.client_order_id, OrderState.PARTIALLY_FILLED, trade_id=1, lots=4))
    log.state.rules = RULES_OF_GENERATIONS
    log.appoint()
    ((_, again),) = log.apply(log.report(order.client_order_id, OrderState.PARTIALLY_FILLED, trade_id=1, lots=4)).parts
    assert (again.fills, [row[2] for row in again.reports]) == ((), [0])
    ((_, rest),) = log.apply(log.report(order.client_order_id, OrderState.FILLED, trade_id=2, lots=6)).parts
    assert ([fill.quantity for fill in rest.fills], log.state.portfolio.positions[0]) == ([6], 10)
