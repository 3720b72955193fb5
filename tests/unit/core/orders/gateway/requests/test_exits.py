"""No single node chooses whether, how often or at which price a position is closed between two bars."""

from __future__ import annotations

import asyncio
from dataclasses import replace
from unittest.mock import AsyncMock, Mock, patch

import pytest

from core.model.node_status import ExitObstacle
from core.model.proposals import Reason
from core.model.rules import NEWEST_RULES
from core.model.state.deadlines import Deadlines
from core.model.state.due_order import DueOrder, EntryTerms
from core.model.state.entries import decode, encode_exits
from core.model.state.machine import SwarmState
from core.model.state.order_messages import OrdersDue, OrdersPriced, PriceOrders
from core.model.state.signed_changes import TradingState
from core.model.state.vote_check import ContentVerdict, judge_content
from core.orders.gateway.guard import OrderGuard
from core.orders.gateway.requests.exits import DueDesk
from core.session.store import GATEWAY_ID
from tests.support.gateway.guard import NODES, byzantine, make_guard
from tests.support.simulation.virtual_network import run_virtually
from tests.support.state.generations import Log, signer
from tests.support.state.machine import SPEC, committed, make_state

LIVE = replace(SPEC, step_ms=3_600_000)
SALE = DueOrder(0, -1, 20, Reason.FLATTEN.value)
PURCHASE = DueOrder(0, 1, 5, Reason.OWN.value, EntryTerms(0, 5, worst_ticks=10_030, stop_ticks=0, last_report=0))


def appointed_state(rules: int = NEWEST_RULES) -> SwarmState:
    state = make_state(LIVE, rules)
    state.apply(committed(1, Log().appointment()))
    return state


def respond(
    reporters: tuple[int, ...],
    held: int = 100,
    attempts: int = 1,
    depth: AsyncMock | None = None,
    due: DueOrder = SALE,
    fired: int = 0,
) -> tuple[OrdersPriced, OrderGuard]:
    parts = Mock(spec=["spec", "guard", "swarm", "quotes", "settings", "feed"], guard=make_guard())
    parts.spec = LIVE
    parts.guard.portfolio.transfer(0, held, 0, 10_000)
    parts.swarm = Mock(gateway_id=GATEWAY_ID, sign=signer(GATEWAY_ID))
    parts.swarm.members.membership.voters = NODES
    parts.quotes.books.book.return_value = ([(10_000, 50)], [(10_002, 50)])
    parts.quotes.since_close_ms.return_value = -1
    parts.settings.now_ms.return_value = 1
    active = Mock(
        gateway=Mock(rules=None, reconciler=Mock(free_lots={})), connector=Mock(depth=depth), desk=Mock(last_exits={})
    )
    active.funds.free_quanta = 0
    active.gateway.doubt_gate.safe_lots.return_value = None
    active.gateway.reconciler.by_hand.entry_pause = None
    parts.fee_ppm = 0
    parts.guard.fired[0] = fired
    parts.deadlines = Deadlines(8_000, 1_000)
    desk = DueDesk(parts, Mock(active=active))
    for node in reporters:
        desk.reported(node, OrdersDue([due]))

    async def request() -> None:
        for number in range(1, attempts + 1):
            desk.requested(0, PriceOrders(number, 0, [due]))
            await asyncio.sleep(3)

    run_virtually(request())
    return OrdersPriced.decode(parts.swarm.wire.send.call_args.args[1].body), parts.guard


def is_sent(guard: OrderGuard, payload: bytes, index: int = 1) -> bool:
    entry = byzantine(payload, index=index)
    guard.verify(entry)
    return not guard.check(entry, guard.requests_at(entry, [0]))


def test_one_voter_cannot_have_an_exit_priced() -> None:
    response, _ = respond((0, 9))
    assert response == OrdersPriced(1, b"", {0: ExitObstacle.UNCONFIRMED})


def test_voters_log_and_gateway_refuse_a_changed_price() -> None:
    response, guard = respond((0, 1))
    batch = decode(response.payload)
    rows = batch.proposals.copy()
    rows["limit_price"] -= 1
    changed = encode_exits(replace(batch, proposals=rows))
    state = appointed_state()
    assert judge_content(state, response.payload, leads=False) is ContentVerdict.ACCEPT
    assert judge_content(state, changed, leads=False) is ContentVerdict.REFUSE
    assert not state.apply(committed(2, changed)).accepted
    assert not is_sent(guard, changed)


def test_an_exit_that_is_committed_twice_is_sent_once() -> None:
    response, guard = respond((0, 1))
    assert is_sent(guard, response.payload, index=2)
    assert not is_sent(guard, response.payload, index=1)


def test_an_exit_never_reverses_a_position() -> None:
    response, guard = respond((0, 1), held=19)
    assert not is_sent(guard, response.payload)


@pytest.mark.parametrize(
    ("terms", "books", "obstacle"),
    [
        ({"worst_ticks": 10_001}, {}, ExitObstacle.TOO_DEAR),
        ({"stop_ticks": 10_001}, {}, ExitObstacle.BEYOND_STOP),
        ({"step": 1}, {}, ExitObstacle.OUTDATED),
        ({}, {"held": 5}, ExitObstacle.UNCONFIRMED),
        ({}, {"fired": 1}, ExitObstacle.UNCONFIRMED),
    ],
    ids=["too dear", "beyond its stop", "another bar", "already bought", "already stopped out"],
)
def test_a_reported_entry_must_fit_the_gateways_quotes_and_books(terms, books, obstacle) -> None:
    due = PURCHASE._replace(entry=PURCHASE.entry._replace(**terms))
    response, _ = respond((0, 1), due=due, **{"held": 0} | books)
    assert response == OrdersPriced(1, b"", {0: obstacle})


@pytest.mark.parametrize("event", ["nothing", "a fill", "a stop", "reduce"])
def test_a_priced_entry_is_sent_only_if_nothing_has_ended_it(event: str) -> None:
    response, guard = respond((0, 1), held=0, due=PURCHASE)
    assert decode(response.payload).proposals["limit_price"].tolist() == [10_030]
    if event == "a fill":
        guard.portfolio.transfer(0, 1, 0, 10_000)
    elif event == "a stop":
        guard.fired[0] = 1
    elif event == "reduce":
        guard.trading = TradingState.REDUCING
    assert is_sent(guard, response.payload) is (event == "nothing")


def test_a_halt_or_older_rules_stop_a_priced_exit() -> None:
    response, guard = respond((0, 1))
    halted = appointed_state()
    halted.trading = guard.trading = TradingState.HALTED
    assert not is_sent(guard, response.payload)
    for state, count in ((halted, 0), (appointed_state(rules=4), 0), (appointed_state(), 1)):
        assert len(state.apply(committed(2, response.payload)).accepted) == count


def test_a_deposit_that_is_sold_before_any_bar_costs_the_quote() -> None:
    state = appointed_state()
    state.portfolio.transfer(0, 20, 0, 1)
    state.apply(committed(2, respond((0, 1))[0].payload))
    assert state.portfolio.average_price(0) == 10_001
    assert not state.marks.any()


@pytest.mark.parametrize(
    ("attempts", "failure", "limit"), [(1, None, 9_940), (2, None, 8_946), (3, None, 8_946), (2, TimeoutError, 9_940)]
)
def test_a_retry_on_an_unchanged_stream_is_priced_from_the_venues_book(attempts, failure, limit) -> None:
    depth = AsyncMock(return_value=([(9_000, 50)], [(9_002, 50)]), side_effect=failure)
    response, _ = respond((0, 1), attempts=attempts, depth=depth)
    assert response.number == attempts
    assert decode(response.payload).proposals["limit_price"].tolist() == [limit]


def test_only_a_recent_exit_that_came_on_time_counts_as_an_attempt() -> None:
    parts = Mock(guard=make_guard())
    parts.spec = LIVE
    parts.settings.now_ms.return_value = 100_000
    parts.quotes.since_close_ms.return_value = -1
    parts.swarm.members.membership.voters = NODES
    active = Mock()
    parts.deadlines = Deadlines(8_000, 1_000)
    desk = DueDesk(parts, Mock(active=active))

    async def request_unconfirmed() -> None:
        desk.requested(0, PriceOrders(1, 0, [SALE]))
        await asyncio.sleep(1)

    with patch("core.orders.gateway.requests.exits.time", Mock(monotonic=lambda: 100.0)):
        run_virtually(request_unconfirmed())
        assert OrdersPriced.decode(parts.swarm.wire.send.call_args.args[1].body).obstacles
        on_time = (90.0, 97_000)
        held_back = (90.0, 91_000)
        long_ago = (60.0, 67_000)
        active.desk.exits_received = {1: on_time, 2: held_back, 3: long_ago}
        assert desk.attempted(active) == [1]
