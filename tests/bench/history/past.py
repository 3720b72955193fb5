"""Fills a new session with a history of filled orders, far faster than trading would.

The orders are synthetic, but the product's own writers store them: the gateway's journal, the venue's journal, and each
node's history. The nodes' logs start at a checkpoint after the last order, as they would after compaction.
"""

from __future__ import annotations

import hashlib
import random
from collections.abc import Iterator
from contextlib import ExitStack, closing
from typing import Final

from core.exchanges.connectors.connector import Balances
from core.exchanges.local.archive import ARCHIVE_NAME, OrderArchive
from core.exchanges.local.events import AccountOpened, OrderAccepted, StepAdvanced, Traded, VenueEvent
from core.exchanges.local.journal import SEGMENT_BYTES, TRADER, VenueJournal, journal_path
from core.exchanges.local.recorded import ReplayedPrices
from core.exchanges.local.state import ExchangeState
from core.market.events import MarketData
from core.model.orders import Order, OrderRequest, TimeInForce, client_order_id
from core.model.orders.reports import OrderUpdate
from core.model.proposals import Reason
from core.model.records import OrderState
from core.model.scale import scale_of
from core.model.state.machine import SwarmState
from core.model.state.portfolio import Fill
from core.model.state.reports import log_row
from core.model.state.signed_changes import MODE_OF
from core.model.state.snapshot import take_snapshot
from core.model.toggles import parse_toggles
from core.orders.gateway.journal import OrderJournal
from core.orders.gateway.storage.archiver import SEGMENT_REPORTS
from core.session.genesis import genesis_state
from core.session.order_history import FILE_BYTES, HISTORY_FOLDER, DecisionRow, EntryOrders, OrderHistoryWriter
from core.session.store import Session
from core.session.store.market import market_data
from net.consensus.epoch import first_epoch
from net.consensus.replica.checkpoint import Checkpoint, sign_checkpoint
from net.identity import Identity
from net.messages import CheckpointCertificate
from net.storage.log import DurableLog
from net.storage.records import CheckpointRecord, encode_record

START_MS: Final = 1_767_225_600_000
"""Start of the synthetic history, 2026-01-01. It has one market step per second."""
STEPS_PER_VENUE_CHECKPOINT: Final = 1_000


def write_past(session: Session, orders: int, file_scale: float = 1.0) -> None:
    """Give a new session a synthetic history of `orders` filled orders. `file_scale` scales the archive file sizes."""
    settings = session.settings()
    data = market_data(session, settings)
    state = genesis_state(settings, data.spec, session.roster())
    histories = [
        OrderHistoryWriter(session.folder(f"node-{node}") / HISTORY_FOLDER, int(FILE_BYTES * file_scale))
        for node in state.membership.voters
    ]
    with ExitStack() as stack:
        journal = OrderJournal(session.folder("gateway"), "NORMAL", int(SEGMENT_REPORTS * file_scale))
        stack.enter_context(closing(journal))
        journal.write(baseline=Balances(state.portfolio.cash, (0,) * state.portfolio.instruments))
        venue = stack.enter_context(closing(_PastVenue(session, state, int(SEGMENT_BYTES * file_scale))))
        unwritten: tuple[list[Order], list[OrderUpdate]] = ([], [])
        for step, closes, filled in _steps(data, orders):
            reports = _reports(filled, state.last_report)
            unwritten[0].extend(filled)
            unwritten[1].extend(reports)
            if len(unwritten[1]) >= SEGMENT_REPORTS * file_scale or reports[-1].sequence == 2 * orders:
                journal.write(*unwritten)
                journal.finish_archiving()
                unwritten = ([], [])
            venue.trade(step, closes, filled)
            _book(state, filled)
            entry = _entry(state, filled, reports)
            for history in histories:
                history.add(entry.entry, entry)
    for history in histories:
        history.sync()
    _write_logs(session, state)


def _steps(data: MarketData, orders: int) -> Iterator[tuple[int, tuple[int, ...], list[Order]]]:
    """Yield each market step with its closes and one order per instrument; every other step closes the positions."""
    prices, source, least = ReplayedPrices(data), random.Random(0), scale_of(data.spec).order_lots
    count, lots = len(least), list(least)
    for step, first in enumerate(range(0, orders, count)):
        closes = tuple(prices.advance_to(step))
        lots = lots if step % 2 else [each * source.randint(1, 300) for each in least]
        filled = []
        for at in range(min(count, orders - first)):
            name, number = client_order_id(1, step + 1, at, b""), first + at + 1
            side, value = -1 if step % 2 else 1, lots[at] * closes[at]
            request = OrderRequest(name, at, side, lots[at], closes[at] + side, TimeInForce.IOC, step, 1, step + 1, at)
            filled.append(
                Order(request, OrderState.FILLED, lots[at], value, value // 10**5, frozenset({number}), number)
            )
        yield step, closes, filled


def _reports(orders: list[Order], last_report: int) -> list[OrderUpdate]:
    """Return two reports per order: its acceptance and its fill."""
    reports: list[OrderUpdate] = []
    for order in orders:
        r, lots = order.request, order.cumulative_quantity
        time_ns = (START_MS + 1_000 * r.step + r.position) * 1_000_000
        fill = (OrderState.FILLED, order.venue_order_id, lots, order.value_quanta // lots, order.fee_quanta, lots)
        for change in ((OrderState.ACCEPTED, 0, 0, 0, 0, 0), fill):
            key = (last_report + len(reports) + 1, r.instrument, r.side, r.epoch, r.index, r.position)
            reports.append(OrderUpdate(r.client_order_id, *change, "", time_ns, *key))
    return reports


def _book(state: SwarmState, orders: list[Order]) -> None:
    fills = []
    for order in orders:
        r, price = order.request, order.value_quanta // order.cumulative_quantity
        terms = (r.instrument, r.side, r.quantity_lots, price, order.fee_quanta, r.step)
        fills.append(Fill(r.client_order_id, order.venue_order_id, *terms))
        state.marks[r.instrument] = price
    state.portfolio.apply(fills)
    state.decided_step[:] = orders[0].request.step
    state.applied_index += 1
    state.last_report += 2 * len(orders)
    state.orders_closed[OrderState.FILLED] = state.last_report // 2


def _entry(state: SwarmState, orders: list[Order], reports: list[OrderUpdate]) -> EntryOrders:
    requests = (order.request for order in orders)
    decisions = [
        DecisionRow(
            r.client_order_id, r.instrument, r.side, r.quantity_lots, r.limit_ticks, r.step, 0, Reason.OWN.value
        )
        for r in requests
    ]
    rows = list(map(log_row, reports))
    return EntryOrders(state.applied_index, 0, state.last_report, decisions, rows)


class _PastVenue:
    """Writes the venue's journal and order archive for the synthetic history, without matching any orders."""

    def __init__(self, session: Session, state: SwarmState, segment_bytes: int) -> None:
        self._journal = VenueJournal(journal_path(session.folder("venue")), segment_bytes=segment_bytes)
        self._archive = OrderArchive(session.folder("venue") / ARCHIVE_NAME)
        self._state = ExchangeState(state.portfolio.instruments, self._archive)
        self._append(AccountOpened(1, START_MS, TRADER, state.portfolio.cash))

    def trade(self, step: int, closes: tuple[int, ...], orders: list[Order]) -> None:
        self._append(StepAdvanced(self._state.events_total + 1, START_MS + 1_000 * step, step, closes))
        for order in orders:
            r, at, number = order.request, self._state.events_total + 1, order.venue_order_id
            time_ms = START_MS + 1_000 * step + r.position
            terms = (r.instrument, r.side, r.limit_ticks, r.quantity_lots, str(r.time_in_force), step)
            self._append(
                OrderAccepted(at, time_ms, number, r.client_order_id, TRADER, *terms),
                Traded(at + 1, time_ms, number, number, closes[r.instrument], r.quantity_lots, order.fee_quanta, False),
            )
        if step % STEPS_PER_VENUE_CHECKPOINT == 0:
            self._checkpoint()

    def _append(self, *events: VenueEvent) -> None:
        for event in events:
            self._state.apply(event)
        self._journal.append(events)

    def _checkpoint(self) -> None:
        self._state.checkpoint(self._journal.position)
        self._journal.rotate_if_large()

    def close(self) -> None:
        self._checkpoint()
        self._archive.close()
        self._journal.close()


def _write_logs(session: Session, state: SwarmState) -> None:
    """Start each node's log with a checkpoint of `state` that all nodes have signed."""
    settings, voters = session.settings(), state.membership.voters
    epoch = first_epoch(MODE_OF[parse_toggles(settings.toggles).consensus], 0, state.membership, settings.rules)
    state.recent.applied(state.applied_index, None)
    checkpoint = Checkpoint(epoch, state.applied_index, hashlib.sha256().digest(), 1, 0, (), take_snapshot(state))
    keys = {node: Identity.load_or_create(session.key_file(f"node-{node}"), node) for node in voters}
    signatures = tuple(sign_checkpoint(checkpoint, node, key.sign).signature for node, key in keys.items())
    certificate = CheckpointCertificate(checkpoint.index, checkpoint.statement, tuple(voters), signatures)
    for node in voters:
        with DurableLog(session.folder(f"node-{node}") / "log", "none") as log:
            log.rewrite([encode_record(CheckpointRecord(checkpoint.encode(), certificate))])
