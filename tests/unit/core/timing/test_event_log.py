from __future__ import annotations

from core.timing.event_log import EVENTS_MAX, WORK_KEPT, EventLog
from core.timing.events import Event, EventKind


def test_the_latest_work_outlasts_the_messages() -> None:
    log = EventLog()
    for at_ns in range(1, WORK_KEPT + 11):
        log.events += [Event(EventKind.SENT, 0, at_ns), Event(EventKind.PLACE, 0, at_ns, orders=(str(at_ns),))]
        if at_ns % 1_000 == 0:
            log.trim(needed_from_ns=at_ns - 500, now_ns=at_ns)
    log.trim(needed_from_ns=WORK_KEPT + 10, now_ns=WORK_KEPT + 10)
    assert [each.kind for each in log.events] == [*[EventKind.PLACE] * WORK_KEPT, EventKind.SENT, EventKind.PLACE]
    assert (log.of_order("9"), log.of_order("10")) == ([], log.events[:1])


def test_a_flood_of_events_shortens_the_complete_period() -> None:
    log = EventLog()
    log.events += [Event(EventKind.SENT, 0, at_ns) for at_ns in range(EVENTS_MAX + 10)]
    log.trim(needed_from_ns=0, now_ns=EVENTS_MAX + 10)
    assert (len(log.events), log.complete_from_ns) == (EVENTS_MAX, 10)


def test_an_orders_round_trip_is_recorded_once_for_both_the_trace_and_the_path() -> None:
    log = EventLog()
    log.events += [Event(kind, 0, 5) for kind in (EventKind.RECEIVED, EventKind.EXECUTE, EventKind.PLACE)]
    received, execute, place = log.events
    assert log.trace(0, 10).work == (execute, place)
    assert log.path_events(0, 10) == [received, place]
