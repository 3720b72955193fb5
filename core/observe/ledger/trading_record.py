"""Reads one session's part of the ledger.

The trades come from the embedded venue or, for an outside venue, from the gateways' journals and the nodes' logs.
"""

from __future__ import annotations

import contextlib
import logging
import sqlite3
import sys
from collections.abc import Mapping, Sequence
from contextlib import closing
from typing import Final

from core.exchanges.local.journal import JournalError, journal_path, read_events
from core.market.live.market_file import NAME, read_closes
from core.model.market.symbols import plain_symbol
from core.model.state.portfolio import Portfolio
from core.observe.ledger.entries import EntryWriter
from core.observe.ledger.records import ZERO, SessionRecord
from core.observe.ledger.session_closes import SessionCloses
from core.observe.ledger.totals import SymbolTotals
from core.orders.accounting.orders.sources import OrderSources, complete_reports, order_sources
from core.orders.gateway.release import GatewayJournalError
from core.orders.gateway.storage.rows import JOURNAL_NAME
from core.session.genesis import starting_portfolio
from core.session.settings import Settings
from core.session.store import Session, SessionError
from core.session.store.market import live_market, market_data
from core.session.store.takeover import SettledOrder, read_takeover

ALL_BARS: Final = sys.maxsize
"""The `last_step` that stands for the last live bar in the session's market file."""

_log = logging.getLogger(__name__)


def read_record(
    session: Session,
    inherited: Mapping[str, SymbolTotals],
    last_step: int | None = None,
    *,
    may_be_empty: bool = False,
    ended: Sequence[SettledOrder] = (),
) -> SessionRecord:
    """Return a session's record up to `last_step`, by default the last one in its recording.

    `inherited` is what its predecessors left, by symbol, and `ended` is for `order_sources`. Raises SessionError if the
    trades are missing or damaged, or, unless `may_be_empty`, if the session never ran. Raises MarketDataError.
    """
    settings = session.settings()
    data = market_data(session, settings)
    stored = None
    if data.spec.is_live:
        before = data.closes(len(data.ts_ns) - 1, len(data.ts_ns))[:, 0]
        stored = read_closes(session.directory / NAME, live_market(session), before)
    prices = SessionCloses(data, stored)
    why_unknown = ""
    if last_step is None:
        last_step, why_unknown = _last_recorded_step(session)
    if data.spec.is_live and (why_unknown or last_step == ALL_BARS):
        last_step = prices.stored_steps - 1
        why_unknown = ""
    elif last_step == ALL_BARS:
        last_step = -1
    start = starting_portfolio(settings, data.spec)
    writer = EntryWriter(prices, last_step)
    _write_opening(writer, start, inherited)
    try:
        lack = _write_trades(session, settings, writer, ended)
    except (OSError, ValueError, sqlite3.Error, JournalError, GatewayJournalError) as error:
        raise SessionError(f"{session.directory.name}: {error}") from error
    if lack and not may_be_empty:
        raise SessionError(f"{session.directory.name} has no {lack}; nothing was traded")
    step = max(writer.step, last_step, 0)
    takeover = read_takeover(session)
    closes = prices.take_until(step, writer.shift_ns)
    if writer.entries:
        closes.times_ns[-1] = max(closes.times_ns[-1], writer.entries[-1].time_ns)
    return SessionRecord(
        name=session.directory.name,
        token=session.directory.name if takeover is None else takeover.token,
        symbols=data.spec.symbols,
        began_ns=writer.began_ns,
        step_ms=data.spec.step_ms,
        starting_cash=start.cash * writer.scale.quantum.step,
        entries=writer.entries,
        closes=closes,
        notes=prices.notes(step, why_unknown),
    )


def _last_recorded_step(session: Session) -> tuple[int, str]:
    """Return the last market step in the session's recording; or -1, and why there is none."""
    # The recorder's libraries are slow to import, and a takeover does not need them.
    from core.observe.recorder.recording import RecordingError, SessionRecording

    try:
        with closing(SessionRecording(session.recording_file, read_only=True)) as recording:
            step = recording.last_step()
    except RecordingError as error:
        return -1, str(error)
    return step, "the recording holds no cycle" if step < 0 else ""


def _write_opening(writer: EntryWriter, start: Portfolio, inherited: Mapping[str, SymbolTotals]) -> None:
    """Enter the differences between the session's first positions and those that its predecessors left."""
    scale = writer.scale
    left = {plain_symbol(symbol): (symbol, totals) for symbol, totals in inherited.items()}
    for at, symbol in enumerate(scale.instruments):
        _, before = left.pop(plain_symbol(symbol), (symbol, None))
        lots = start.positions.item(at) - (ZERO if before is None else before.position / scale.lots[at].step)
        if abs(lots) >= 1:  # A fraction of a lot is still in the account, although the books cannot hold it.
            price_ticks = round(start.average_price(at)) if before is None else writer.closes(-1)[at]
            writer.add_opening(symbol, lots * scale.lots[at].step, price_ticks * scale.ticks[at].step)
    for symbol, before in left.values():
        if before.position:
            writer.add_opening(symbol, -before.position, before.price)


def _write_trades(session: Session, settings: Settings, writer: EntryWriter, ended: Sequence[SettledOrder]) -> str:
    """Enter the session's fills and transfers. If it never ran, return the name of the file that it lacks."""
    spec = writer.data.spec
    if settings.venue_address:
        with order_sources(session, every_log=False, ended=ended, spec=spec) as sources:
            if not sources.journals and not sources.books and not sources.covered():
                return f"gateway/{JOURNAL_NAME}"
            _learn_orders(writer, sources)
            writer.add_reports(complete_reports(sources))
            for name, text in sources.damage:
                _log.warning("%s is damaged (%s); another copy of its orders was used", name, text)
        return ""
    journal = journal_path(session.directory / "venue")
    if not journal.is_file():
        if session.is_spread():
            raise SessionError("the trades are recorded on the gateway's host, and its records could not be fetched")
        return f"venue/{journal.name}"
    # Without the nodes' records the exit reasons are unknown, but the venue's events are enough for all else.
    with (
        contextlib.suppress(OSError, ValueError, RuntimeError, sqlite3.Error),
        order_sources(session, every_log=False, spec=spec) as sources,
    ):
        _learn_orders(writer, sources)
    writer.add_events(read_events(journal))
    return ""


def _learn_orders(writer: EntryWriter, sources: OrderSources) -> None:
    grids = () if sources.longest is None else sources.longest.state.venue_rules.grids
    writer.learn(dict(sources.reasons()), grids)
