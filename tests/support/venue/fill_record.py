"""The time to the fill according to the embedded venue's own journal."""

from __future__ import annotations

from collections.abc import Sequence

from core.exchanges.local.events import OrderAccepted, Traded
from core.exchanges.local.journal import journal_path, read_events
from core.model.records import CycleRecord
from core.session.store import Session


def venue_events(session: Session) -> list:
    return list(read_events(journal_path(session.folder("venue"))))


def venue_fill_times_ms(session: Session, cycles: Sequence[CycleRecord]) -> list[float]:
    """Return the time from the cycle's start to the last trade, for each order of `cycles` on a recorded market."""
    started_ms = {cycle.step: cycle.started_ns / 1e6 for cycle in cycles}
    events = venue_events(session)
    steps = {event.order_id: event.step for event in events if isinstance(event, OrderAccepted)}
    traded_ms = {event.order_id: event.time_ms for event in events if isinstance(event, Traded)}
    return [time_ms - started_ms[steps[order]] for order, time_ms in traded_ms.items() if steps[order] in started_ms]
