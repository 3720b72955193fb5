"""The time to the fill, the pace and the key to try next in a report."""

from __future__ import annotations

from dataclasses import replace

import pytest

from core.model.order_times import OrderTimes
from core.model.toggles import pressed
from core.observe.analysis.results.table import Results
from core.observe.report.document import document_of
from core.observe.report.evidence import read_evidence
from core.observe.report.layout import to_html, to_markdown
from core.observe.report.profile import summary_of_all
from core.observe.report.report import make_report, to_dict
from tests.support.recorded.key_gains import snapshot_of
from tests.support.sessions.recorded import experiment, recorded_session, with_experiments


@pytest.fixture(scope="module")
def evidence(tmp_path_factory):
    return read_evidence(recorded_session(tmp_path_factory.mktemp("promptness") / "session"))


def report_on(evidence, snapshot, experiments=()):
    setting = {"toggles": snapshot.toggles, "condition": snapshot.condition}
    evidence = replace(evidence, end=snapshot, cycles=snapshot.cycles, **setting)
    return make_report(with_experiments(evidence, *experiments), {})


def test_an_earlier_recording_has_no_time_to_the_fill(evidence):
    report = make_report(evidence, {})
    assert "Time to the fill: not recorded." in to_markdown(document_of(report))
    assert to_dict(report)["fills"] is None
    assert to_dict(report)["pace"] is None


def test_lost_orders_the_backlog_and_lateness_are_in_every_format(evidence):
    times = OrderTimes((100.0,), expired_ms=(8_000.0,))
    report = report_on(evidence, snapshot_of("b,s,m=raft,c@SLOW_EXCHANGE", order_times=times, late_ms=2_500.0))
    for text in (to_markdown(document_of(report)), to_html(document_of(report))):
        assert "≥4.05 s on average" in text
        assert "Of 30 orders, 15 expired, 0 were still waiting" in text
        assert "backlog in 89% of the cycle time" in text
        assert "median step was 2.50 s late" in text
    assert to_dict(report)["fills"]["expired"] == 15
    assert to_dict(report)["pace"]["late_last_ms"] == 2_500.0


def test_the_report_names_the_next_key(evidence):
    report = report_on(replace(evidence, results=Results()), snapshot_of("b,p@SLOW_EXCHANGE"))
    (advice,) = to_dict(report)["recommendations"]
    assert advice["text"].startswith("Next: press m to use Raft, which trusts every node (predicted: ")
    assert advice["text"] in to_markdown(document_of(report))


def test_an_experiment_that_found_later_fills_overrules_the_estimate(evidence):
    snapshot = snapshot_of("b@NONE")
    assert to_dict(report_on(evidence, snapshot))["keys_to_try"][0]["key"] == "c"
    found = experiment(snapshot.toggles, pressed(snapshot.toggles, "c"), 2.0, {"untimed": (2.0, 1.0)})
    orders = {"orders": 100, "unfilled": 0, "expired": 0, "waiting": 0}
    sides = {"first": orders | {"mean_ms": 50.0}, "second": orders | {"mean_ms": 100.0}}
    found["contrasts"][0]["fills"] = sides | {"ratio": 0.5, "ratio_lo": 0.4, "ratio_hi": 0.6}
    report = report_on(evidence, snapshot, (found,))
    assert to_dict(report)["keys_to_try"][0]["key"] == "p"


def test_the_totals_cover_all_conditions_but_the_times_only_one(evidence):
    plain = snapshot_of("b@NONE")
    cycles = plain.cycles + snapshot_of("b,s,m=raft@CONTINENTS").cycles
    summary = summary_of_all(replace(evidence, end=replace(plain, cycles=cycles)))
    assert summary.cycles == len(cycles)
    assert summary.cycle_ms_mean == pytest.approx(79.1, abs=0.1)
