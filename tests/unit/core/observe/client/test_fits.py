"""What alerts, notifications, `status` and the monitor say about fits."""

from __future__ import annotations

from dataclasses import replace
from unittest.mock import Mock

import pytest

from core.model.fit_events import fitted_text
from core.model.messages import Telemetry, node_report
from core.model.node_status import FitStatus, MarketStatus
from core.model.records import Severity, StopState, SwarmSnapshot
from core.node.events import EventLog
from core.node.telemetry import NodeTelemetry
from core.observe.client.alerts import alerts
from core.observe.client.fits import fit_summary
from core.observe.client.positions.protection import stops_off
from core.observe.client.pushes import SwarmNews
from core.observe.client.trading_verdict import Activity, trading_verdict
from core.observe.recorder.notify.watch import IDLE_LOOKS, STANDS_LOOKS, AlertWatch
from tests.support.sessions.node_reports import report
from tests.support.tui.fits import FAILED, LATE, ON_TIME, READY, fitted_swarm
from tui.view import ViewBuilder
from tui.widgets.chrome import Mode, trading_word
from tui.widgets.overview.headline import headline


def notified(watch: AlertWatch, snapshot: SwarmSnapshot, looks: int = STANDS_LOOKS) -> list[str]:
    return [alert.text for _ in range(looks) for alert in watch.look(snapshot, (), snapshot.taken_ns)]


def test_held_positions_notify_once_for_each_cause_and_the_alert_clears() -> None:
    watch = AlertWatch()
    assert notified(watch, fitted_swarm(ON_TIME)) == []
    (late,) = notified(watch, fitted_swarm(LATE))
    assert late == "positions are held, because Forecast has had no model for 2 bars; its current fit began 42 s ago"
    assert notified(watch, fitted_swarm(replace(LATE, held_steps=3))) == []
    (failed,) = notified(watch, fitted_swarm(FAILED))
    assert failed.endswith(FAILED.problem)
    for next_period in (ON_TIME, LATE, FAILED):
        assert notified(watch, fitted_swarm(next_period)) == []
    assert notified(watch, fitted_swarm(READY)) == ["the model of Forecast is now ready"]
    assert not watch.standing


@pytest.mark.parametrize(("failures", "activity"), [(1, Activity.TRADING), (2, Activity.NO_MODEL)])
def test_failures_on_followers_hold_positions_only_without_a_quorum(failures: int, activity: Activity) -> None:
    failing = fitted_swarm(READY, followers=FAILED)
    snapshot = replace(failing, nodes=failing.nodes[:failures] + fitted_swarm(READY).nodes[failures:])
    assert trading_verdict(snapshot).activity is activity
    assert sum("cannot verify plans" in alert.text for alert in alerts(snapshot, snapshot.taken_ns)) == failures


@pytest.mark.parametrize(
    ("fit", "waits", "activity"), [(ON_TIME, True, Activity.FITTING), (FAILED, False, Activity.NO_MODEL)]
)
def test_stops_stay_on(fit: FitStatus, waits: bool, activity: Activity) -> None:
    snapshot = fitted_swarm(fit, waits=waits)
    snapshot = replace(snapshot, positions=tuple(replace(row, stop=StopState.SET) for row in snapshot.positions))
    assert trading_verdict(snapshot).activity is activity
    assert not stops_off(snapshot)
    assert stops_off(replace(snapshot, trading="halted"))


def test_a_swarm_whose_strategy_is_starting_does_not_count_as_trading() -> None:
    snapshot = fitted_swarm(ON_TIME)
    nodes = tuple(replace(node, strategies=(), awaits_start=True) for node in snapshot.nodes)
    verdict = trading_verdict(replace(snapshot, nodes=nodes))
    assert verdict.activity is Activity.STRATEGY_SILENT
    assert "still starting" in verdict.reason


@pytest.mark.parametrize("market", [None, MarketStatus(3_600_000, 500.0, 0, 0, 0, is_overdue=True)])
def test_a_wait_for_a_fit_is_not_a_stall(market: MarketStatus | None) -> None:
    snapshot = fitted_swarm(ON_TIME, waits=True)
    snapshot = replace(snapshot, nodes=tuple(replace(node, market=market) for node in snapshot.nodes))
    watch = AlertWatch()
    assert notified(watch, snapshot, 3 * IDLE_LOOKS) == []
    assert watch.is_trading
    view = ViewBuilder().update(snapshot, snapshot.taken_ns)
    assert trading_word(view) == "fitting"
    assert "waits while Forecast is being fitted" in headline(view, Mode(), 80)[0].text


def test_a_wait_without_a_running_fit_is_a_stall() -> None:
    (text,) = notified(AlertWatch(), fitted_swarm(READY, waits=True), 3 * IDLE_LOOKS)
    assert "no cycle completes" in text


def test_the_summary_names_each_strategy_once() -> None:
    snapshot = fitted_swarm(READY, followers=ON_TIME)
    expected = f"the model of Forecast is ready; node {snapshot.leader} has completed 3 fits, the last in 61.5 s"
    assert fit_summary(snapshot) == [expected]


def test_a_fit_is_shown_once_whatever_it_took_on_each_node() -> None:
    fits = [(-1_200, 0.02), (-1_200, 1_234.5), (300, 0.02)]
    texts = [fitted_text("Forecast", bars=5_000, last_bar_ns=at * 10**9, duration_s=took_s) for at, took_s in fits]
    assert texts[2].endswith("on the 5,000 bars up to 1970-01-01 00:05:00 UTC")
    news = SwarmNews()
    for node, text in enumerate(texts):
        status = node_report(report(node))
        log = EventLog(f"node {node}")
        telemetry = NodeTelemetry(log, Mock(), lambda events, status=status: replace(status, events=events), Mock())
        log.add(Severity.INFO, "other")
        log.add(Severity.INFO, text)
        news.hear(node, Telemetry.STATUS, telemetry._status_with(log.rows()).body)
    assert [event.text for event in news.snapshot().events] == ["other", texts[0], "other", "other", texts[2]]
