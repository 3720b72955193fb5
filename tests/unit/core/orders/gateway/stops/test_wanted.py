"""The gateway believes the newest stop on which f + 1 voters agree, and nothing from before the latest fill."""

from __future__ import annotations

from core.model.state.order_messages import StopsWanted
from core.model.state.stops import WantedStop
from core.orders.gateway.stops.wanted import WantedStops

VOTERS = (0, 1, 2, 3)
OLD = WantedStop(0, -1, 100, 1, 9_500)
NEW = OLD._replace(trigger_ticks=9_600)


def report(*stops: WantedStop, index: int = 1, last_report: int = 0) -> StopsWanted:
    return StopsWanted(list(stops), [], last_report, index)


def test_one_voter_and_a_stranger_decide_nothing() -> None:
    wanted = WantedStops(0)
    lie = StopsWanted([OLD, OLD], ["ts-1", "ts-1"], 99, 99)
    wanted.tally({0: lie, 9: lie, 1: report()}, VOTERS)
    assert (wanted.stops, wanted.unwanted, wanted.last_report) == ({}, set(), 0)


def test_a_liar_cannot_revive_the_stop_of_a_lagging_voter() -> None:
    wanted = WantedStops(0)
    stale = {2: report(OLD, index=4), 3: report(OLD, index=999)}
    wanted.tally({0: report(NEW, index=5), 1: report(NEW, index=6)} | stale, VOTERS)
    assert wanted.stops == {0: NEW}
    wanted.tally(stale, VOTERS)
    assert wanted.stops == {0: NEW}


def test_a_stop_is_outdated_until_the_voters_know_the_latest_fill() -> None:
    wanted = WantedStops(0)
    wanted.tally({0: report(OLD), 1: report(OLD)}, VOTERS)
    wanted.position_changed(0, report=7)
    wanted.tally({0: report(index=3, last_report=7), 1: report(index=2, last_report=6)}, VOTERS)
    assert (wanted.stops, wanted.outdated) == ({0: OLD}, {0})
    wanted.tally(dict.fromkeys((0, 1), report(index=3, last_report=7)), VOTERS)
    assert (wanted.stops, wanted.outdated) == ({}, set())
