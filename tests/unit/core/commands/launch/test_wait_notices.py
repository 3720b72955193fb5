"""`tradetui run` says why it makes no progress."""

from dataclasses import replace

from core.commands.launch.run import FirstBarNotice, ProcessErrors, early_end_text
from core.model.node_status import MarketStatus
from core.model.records import Severity
from core.session.store import Session
from tests.support.tui.fixtures import FakeSession


def test_a_long_first_bar_is_reported_once():
    snapshot = FakeSession(seed=3, cycles=1).snapshot()
    market = MarketStatus(60_000, 0.0, 0, 0, 0, "", next_close_ms=30_000)
    waiting = replace(snapshot, cycles=(), nodes=tuple(replace(node, market=market) for node in snapshot.nodes))
    notice = FirstBarNotice()
    assert notice.lines(waiting, 0) + notice.lines(waiting, 0) == ["the first bar closes in 30 s"]


def test_a_crash_during_the_start_is_reported_at_once_and_its_repetitions_are_not(tmp_path):
    trading = FakeSession(seed=3, cycles=1).snapshot()
    starting = replace(trading, leader=None, cycles=())
    session = Session(tmp_path)
    errors = ProcessErrors(session)
    session.add_event(Severity.INFO, "supervisor", "started")
    for snapshot, count in ((starting, 1), (starting, 0), (trading, 1)):
        session.add_event(Severity.ERROR, "node-1", "ended with code 1")
        assert errors.lines(snapshot) == ["node-1: ended with code 1"] * count


def test_a_requested_stop_is_one_sentence():
    snapshot = FakeSession(seed=3, cycles=1).snapshot()
    assert early_end_text("stopped", snapshot, 5) == "the swarm was stopped after 1 of 5 cycles"
