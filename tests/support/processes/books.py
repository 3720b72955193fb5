"""Comparing what the nodes' logs decided with what the venue's book holds, from the files a stopped swarm left."""

from __future__ import annotations

from collections import Counter
from contextlib import suppress
from itertools import chain

from core.exchanges.local.events import OrderAccepted, Traded
from core.exchanges.local.journal import journal_path, read_events
from core.orders.accounting.node_book import NodeBook, replay_node
from core.orders.accounting.verify import verify
from core.orders.gateway.guard import GuardError, requests_in
from core.session.store import Session
from net.consensus.membership import majority
from net.consensus.payload_batch import payloads_of


def check_books(session: Session, *, settled: bool = True) -> NodeBook:
    """Assert that no decision was lost and no order was sent twice; returns the longest log.

    Every node holds a prefix of the same log. Every venue order is one accepted decision on its very terms, once. Every
    accepted decision whose order the swarm says has ended is at the venue, or was never sent and says so by having no
    trade. Positions are the venue's trades, to the lot, where the swarm was stopped after every order had `settled`.
    """
    assert [str(finding) for finding in verify(session).findings] == []
    books = [replay_node(session, node) for node in range(session.settings().nodes)]
    longest = max(books, key=lambda book: book.state.applied_index)
    events = list(read_events(journal_path(session.folder("venue"))))
    orders = [event for event in events if isinstance(event, OrderAccepted)]
    assert [name for name, n in Counter(order.client_order_id for order in orders).items() if n > 1] == []
    terms = {} if settled else _unmarked_terms(books)
    for name, decision in longest.decisions.items():
        terms[name] = (decision.instrument, decision.side, decision.quantity, decision.limit_price)
    for order in orders:
        if longest.base_index and order.client_order_id not in terms:
            continue  # It was decided before the log's checkpoint.
        instrument, side, lots, limit = terms[order.client_order_id]
        may_lack_cash = side > 0 and not longest.state.limits.short_max_bps
        if may_lack_cash or longest.state.spec.is_live:  # `verify` has checked any cut to the cash, and any slice
            lots = min(lots, order.quantity_lots)
        price_ticks = order.trigger_ticks or order.price_ticks
        assert (order.instrument, order.side, order.quantity_lots, price_ticks) == (instrument, side, lots, limit)
    by_id = {order.order_id: order for order in orders}
    traded: Counter[int] = Counter()
    for event in events:
        if isinstance(event, Traded):
            order = by_id[event.order_id]
            traded[order.instrument] += order.side * event.quantity_lots
    positions = longest.state.portfolio.positions.tolist()
    if not settled:
        return longest
    assert positions == [traded[i] for i in range(len(positions))]
    at_venue = {order.client_order_id for order in orders}
    never_sent = set(longest.decisions) - at_venue
    assert not never_sent & set(longest.state.open_decisions), "an open decision never reached the venue"
    return longest


def _unmarked_terms(books: list[NodeBook]) -> dict[str, tuple[int, int, int, int]]:
    """Return the terms of the orders in entries that most logs hold, but that none has marked as committed.

    A log writes that mark with its next entry, so a swarm that is stopped within a cycle can lack the last one.
    """
    marked_index = max(book.state.applied_index for book in books)
    requests = []
    for book in books:
        for (epoch, index), entries in book.undecided.items():
            if index <= marked_index:
                continue
            for payload in chain.from_iterable(map(payloads_of, entries)):
                with suppress(GuardError):  # The payload holds no decisions.
                    requests += requests_in(epoch, index, payload).values()
    return {
        each.client_order_id: (each.instrument, each.side, each.quantity_lots, each.trigger_ticks or each.limit_ticks)
        for each in requests
        if sum(book.holds_undecided(each) for book in books) >= majority(len(books))
    }
