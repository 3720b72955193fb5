"""`tradetui run` says why it makes no progress."""

from dataclasses import replace

from core.commands.launch.run import ClockNotices, ProcessErrors, WaitNotices, early_end_text
from core.model.node_status import MarketStatus
from core.model.records import Severity
from core.model.state.signed_changes import FOLDER_LOST
from core.session.store import Session
from tests.support.tui.fixtures import FakeSession


def test_a_long_first_bar_and_a_halt_are_each_reported_once():
    snapshot = FakeSession(seed=3, cycles=1).snapshot()
    market = MarketStatus(60_000, 0.0, 0, 0, 0, "", next_close_ms=30_000)
    waiting = replace(snapshot, cycles=(), nodes=tuple(replace(node, market=market) for node in snapshot.nodes))
    halted = replace(waiting, trading="halted", trading_reason="by hand")
    notices = WaitNotices()
    assert [line for each in (waiting, waiting, halted, halted, waiting) for line in notices.lines(each, 0)] == [
        "the first bar closes in 30 s",
        "trading is halted (by hand); `tradetui resume` ends it",
        "trading is active again",
    ]


def test_losing_a_halted_gateway_does_not_end_its_halt():
    active = FakeSession(seed=3, cycles=1).snapshot()
    notices = WaitNotices()
    (line,) = notices.lines(replace(active, trading="halted", trading_reason=FOLDER_LOST), 0)
    assert "move it back" in line
    assert notices.lines(replace(active, gateway_connected=False), 0) == []


def test_a_crash_during_the_start_is_reported_at_once_and_its_repetitions_are_not(tmp_path):
    trading = FakeSession(seed=3, cycles=1).snapshot()
    starting = replace(trading, leader=None, cycles=())
    session = Session(tmp_path)
    errors = ProcessErrors(session)
    session.add_event(Severity.INFO, "supervisor", "started")
    for snapshot, count in ((starting, 1), (starting, 0), (trading, 1)):
        session.add_event(Severity.ERROR, "node-1", "ended with code 1")
        assert errors.lines(snapshot) == ["node-1: ended with code 1"] * count


def test_a_wrong_clock_is_not_right_again_when_the_nodes_stop():
    snapshot = FakeSession(seed=3, cycles=1).snapshot()
    notices = ClockNotices()

    def lines(skew_ms, reachable):
        market = MarketStatus(60_000, 0.0, 0, 0, 0, "", clock_skew_ms=skew_ms, is_clock_skewed=bool(skew_ms))
        nodes = tuple(replace(node, market=market, reachable=reachable) for node in snapshot.nodes)
        return notices.lines(replace(snapshot, nodes=nodes))

    assert "check NTP" in lines(5_000, reachable=True)[0]
    assert lines(5_000, reachable=False) == []
    assert lines(0, reachable=True) == ["the clock agrees with the exchange's again"]


def test_a_requested_stop_is_one_sentence():
    snapshot = FakeSession(seed=3, cycles=1).snapshot()
    assert early_end_text("stopped", snapshot, 5) == "the swarm was stopped after 1 of 5 cycles"
