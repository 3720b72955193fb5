"""The queue is bounded, keeps halts, and never gives two occurrences one id."""

from __future__ import annotations

from core.model.records import Severity
from core.observe.client.alerts import HALTED, Alert
from core.observe.recorder.notify.ledger import KINDS_MAX, AlertLedger, alert_id
from core.observe.recorder.notify.watch import RESUMED

HALT = Alert(Severity.ERROR, "HALTED", HALTED)


def deliver_all(ledger):
    waiting = ledger.waiting()
    for kind, entry in waiting:
        ledger.delivered(kind, entry)
    return [alert_id(*each) for each in waiting]


def test_a_flood_displaces_no_halt_and_what_is_dropped_is_named():
    ledger = AlertLedger(0)
    for number in range(KINDS_MAX):
        ledger.add(Alert(Severity.ERROR, f"error {number}", f"kind {number}"), number)
    ledger.add(HALT, 100)
    for _ in range(1_000):
        ledger.add(Alert(Severity.ERROR, "again", "kind 0"), 101)
    waiting = ledger.waiting()
    assert (len(waiting), waiting[0][0]) == (KINDS_MAX, HALTED)
    assert dict(waiting)["kind 0"].left_out == 1_000
    assert ledger.dropped == [f"error {KINDS_MAX - 1}"]


def test_after_an_outage_the_last_message_tells_the_present_state():
    ledger = AlertLedger(0)
    ledger.add(HALT, 1)
    ledger.add(Alert(Severity.WARNING, "trading has resumed", RESUMED), 2)
    assert [kind for kind, _ in ledger.waiting()] == [HALTED, RESUMED]
    ledger.add(HALT, 3)
    assert [kind for kind, _ in ledger.waiting()] == [RESUMED, HALTED]


def test_an_alert_that_replaces_one_in_flight_still_waits():
    ledger = AlertLedger(0)
    ledger.add(HALT, 1)
    (first,) = ledger.waiting()
    ledger.add(HALT, 2)
    ledger.delivered(*first)
    ((_, second),) = ledger.waiting()
    assert (second.raised_s, second.left_out) == (2, 0)


def test_a_recorder_that_was_away_does_not_take_a_new_halt_for_a_delivered_one():
    active, away = AlertLedger(0), AlertLedger(0)
    active.add(HALT, 10)
    delivered = deliver_all(active)
    away.add(HALT, 5_000)
    away.merge(active.state())
    (new,) = deliver_all(away)
    assert new not in delivered


def test_a_recorder_that_lost_its_queue_reuses_no_id():
    ids = []
    for start_s in (0, 60):
        ledger = AlertLedger(start_s)
        for _ in range(50):
            ledger.add(HALT, start_s)
            ids += deliver_all(ledger)
    assert len(set(ids)) == 100
