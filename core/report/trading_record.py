"""A session's trades as events for `core.report.performance` to replay. They come from the session's own venue, or from
the gateway's journal if it traded at an external venue.
"""

from __future__ import annotations

import tempfile
from collections.abc import Iterator
from contextlib import closing
from functools import partial
from pathlib import Path

import numpy as np
from numpy.typing import NDArray

from core.client.recorder import recording_file
from core.client.recording import SessionRecording
from core.gateway.journal import JOURNAL_NAME, OrderJournal
from core.market.events import MarketData
from core.market.feed import Feed
from core.report.performance import Commission, EveryStep, Performance, Quote, performance
from core.report.verify import copy_journal
from core.runtime.session import Session, SessionError
from core.runtime.settings import Settings
from core.state.snapshot import starting_portfolio
from core.venue.events import AccountOpened, OrderAccepted, StepAdvanced, Traded, VenueEvent
from core.venue.journal import read_events
from core.venue.process import TRADER, ReplayedPrices, journal_path

REPORTS_PAGE = 10_000


def last_recorded_step(session: Session) -> int:
    """Return the last market step in the session's recording, or -1 if it has no cycle. Raises RecordingError."""
    with closing(SessionRecording(recording_file(session), read_only=True)) as recording:
        return recording.last_step()


def performance_of(
    session: Session, settings: Settings, data: MarketData, last_step: int = -1
) -> tuple[Performance, tuple[Commission, ...]]:
    """What the trading came to, and the commissions by asset and role. `last_step`: the last that was traded.

    Raises OSError, ValueError, JournalError, and SessionError where nothing was traded.
    """
    steps = EveryStep(partial(_closes, data), last_step, int(data.spec.is_live and not settings.venue_address))
    spec, quote = data.spec, quotes_of(data)
    count = len(spec.instruments)
    if not settings.venue_address:
        events = read_events(journal_path(session.directory / "venue"))
        found = performance(events, TRADER, count, quote, steps=steps)
        return found, _in_cash(found, spec.quantum)
    theirs = session.directory / "gateway" / JOURNAL_NAME
    if not theirs.is_file():
        raise SessionError(f"{session.directory.name} has no gateway/{JOURNAL_NAME}; nothing was traded")
    with tempfile.TemporaryDirectory(prefix="tradetui-pnl-") as folder:
        copy_journal(theirs, Path(folder))
        with closing(OrderJournal(Path(folder))) as journal:
            return _of_journal(journal, settings, data, quote, steps)


def _closes(data: MarketData, step: int) -> NDArray[np.int64]:
    row = data.layout.row_of(step)
    if data.spec.is_live:  # the venue outlives the recorder
        row = min(row, len(data.ts_ns) - 1)
    closes: NDArray[np.int64] = data.events.closes(row, row + 1)[0]
    return closes


def _of_journal(
    journal: OrderJournal, settings: Settings, data: MarketData, quote: Quote, steps: EveryStep
) -> tuple[Performance, tuple[Commission, ...]]:
    start = starting_portfolio(settings, data.spec)
    events = _events(journal, data, start.starting_cash)
    found = performance(events, TRADER, start.instruments, quote, start, steps)
    return found, _by_asset(journal) or _in_cash(found, data.spec.quantum)


def quotes_of(data: MarketData) -> Quote:
    """The middle of the recorded quote; where none is recorded, quotes are modelled around the close."""
    feed, has_depth = Feed(data), data.spec.has_depth

    def middle(step: int, instrument: int, close: int) -> float:
        if not has_depth:
            return close
        feed.advance_to(step)
        book = feed.book(instrument, 1)
        return (int(book.bids[0][0]) + int(book.asks[0][0])) / 2 if len(book.bids) and len(book.asks) else close

    return middle


def _events(journal: OrderJournal, data: MarketData, cash: int) -> Iterator[VenueEvent]:
    """The journal's fills among the steps of the recording that they were decided on."""
    prices, step, sequence, seen = ReplayedPrices(data), -1, 0, dict[str, int]()
    makers = {(cost.instrument, cost.trade_id) for cost in journal.costs() if cost.settlement.is_maker}
    yield AccountOpened(1, 0, TRADER, cash)
    while reports := journal.reports_since(sequence, REPORTS_PAGE):
        for report in reports:
            order = journal.order(report.client_order_id) if report.last_quantity else None
            if order is None:
                continue
            request, time_ms = order.request, report.ts_ns // 1_000_000
            if request.step > step:
                step = request.step
                yield StepAdvanced(report.sequence, time_ms, step, tuple(prices.advance_to(step)))
            name, at = request.client_order_id, request.instrument
            if name not in seen:
                seen[name] = len(seen) + 1
                terms = (at, request.side, request.limit_ticks, request.quantity_lots, str(request.time_in_force))
                yield OrderAccepted(report.sequence, time_ms, seen[name], name, TRADER, *terms, request.step)
            fill = (report.trade_id, report.last_price_ticks, report.last_quantity, report.fee_quanta)
            yield Traded(report.sequence, time_ms, seen[name], *fill, (at, report.trade_id) in makers)
        sequence = reports[-1].sequence


def _in_cash(found: Performance, quantum: float) -> tuple[Commission, ...]:
    """A session's own venue takes every commission in cash."""
    roles = zip((False, True), found.paid, strict=True)
    return tuple(Commission("", is_maker, fee * quantum, fee, worth) for is_maker, (fee, worth) in roles if worth)


def _by_asset(journal: OrderJournal) -> tuple[Commission, ...]:
    totals: dict[tuple[str, bool], Commission] = {}
    worth = journal.trade_values()
    for cost in journal.costs():
        paid = cost.settlement
        place, value = (paid.fee_asset, paid.is_maker), worth.get((cost.instrument, cost.trade_id), 0)
        before = totals.get(place, Commission(*place, 0.0, 0, 0))
        amount = before.amount + float(paid.fee)
        totals[place] = Commission(*place, amount, before.quanta + cost.quanta, before.turnover + value)
    return tuple(totals[place] for place in sorted(totals))
