"""What a reader of a report meets first: its headline, its totals, its files."""

from __future__ import annotations

import sys
import tarfile
from contextlib import closing
from dataclasses import replace

import pytest
from rich.console import Console

from core.client.recorder import recording_file
from core.client.recording import Moment, SessionRecording
from core.commands.pnl import show_performance
from core.model.records import StrategyStatus
from core.model.toggles import BASELINE, pressed
from core.model.trade_changes import ChangeCount
from core.report.document import document_of
from core.report.evidence import read_evidence
from core.report.layout import to_markdown
from core.report.profit import equity_curve
from core.report.report import make_report, to_dict
from core.runtime.session import Session, SessionError
from tests.support.paths import RELEASED
from tests.support.recorded.sitting import load
from tests.support.sessions.recorded import experiment, recorded_session
from tui.cli.commands import build_parser


@pytest.mark.slow
def test_report_and_pnl_say_at_which_close_they_value_what_is_held(tmp_path, capsys):
    with tarfile.open(RELEASED / "0.1-optimised.tar.xz") as archive:
        archive.extractall(tmp_path / "traded", filter="data")
    session = Session(tmp_path / "traded")
    SessionRecording(recording_file(session)).close()
    earned = equity_curve(session)
    text = to_markdown(document_of(make_report(read_evidence(recorded_session(tmp_path / "timed")), {}, earned)))
    assert f"valued at the close of step {earned.steps[-2]:,}" in text
    # Without a recorded cycle the curve ends at the last order, too.
    show_performance(session, Console(width=200))
    out = capsys.readouterr().out
    assert f"valued at the close of step {earned.steps[-2]:,}" in out
    assert "leave out any later steps, because the recording holds no cycle" in out


@pytest.mark.slow
def test_the_summary_counts_decisions_and_orders_under_all_toggles(tmp_path):
    evidence = read_evidence(recorded_session(tmp_path / "session"), BASELINE)
    text, cycles = to_markdown(document_of(make_report(evidence, {}))), evidence.end.cycles
    assert f"decided {sum(each.decisions_committed for each in cycles):,} proposals" in text
    assert f"{sum(each.orders_sent for each in cycles):,} orders were sent" in text
    assert f"In all {len(cycles)} recorded cycles" in text


@pytest.mark.slow
def test_a_report_begins_with_what_was_measured(tmp_path):
    cycles = [each for each in load()[0].cycles if each.toggles == BASELINE]
    batching = experiment(BASELINE, pressed(BASELINE, "b"), 4.0, {"quic_consensus": (80.0, 20.0)})
    evidence = read_evidence(recorded_session(tmp_path / "session", cycles, [batching]))
    text = to_markdown(document_of(make_report(evidence, {})))
    assert text.index("**Batching on") < text.index("all optimisations was not measured")


@pytest.mark.slow
def test_without_matplotlib_the_other_forms_are_written(tmp_path, monkeypatch):
    monkeypatch.setitem(sys.modules, "matplotlib", None)
    session, text = recorded_session(tmp_path / "session"), tmp_path / "report.md"
    words = ["report", str(session.directory), "--html", str(tmp_path / "report.html"), "--md", str(text)]
    arguments = build_parser().parse_args(words)
    with pytest.raises(SessionError, match=r"need matplotlib: .*python.* '?matplotlib"):
        arguments.run(arguments, Console())
    assert text.exists()


@pytest.mark.slow
def test_a_report_says_that_a_strategy_was_silent(tmp_path):
    evidence = read_evidence(recorded_session(tmp_path / "session"))
    told = (StrategyStatus("mine.py", "", 357, 62, "mine.py, line 7: ValueError", 0),)
    end = replace(evidence.end, nodes=tuple(replace(node, strategies=told) for node in evidence.end.nodes))
    assert "no signals at 62 of 357 steps" in to_markdown(document_of(make_report(replace(evidence, end=end), {})))


@pytest.mark.slow
def test_pnl_and_report_agree_when_the_session_went_on_after_its_last_order(tmp_path, capsys):
    with tarfile.open(RELEASED / "0.1-optimised.tar.xz") as archive:
        archive.extractall(tmp_path, filter="data")
    session, (snapshot, *_) = Session(tmp_path), load()
    with closing(SessionRecording(recording_file(session))) as recording:
        recording.append([Moment(snapshot, (replace(snapshot.cycles[0], step=400),))])
    earned = equity_curve(session)
    show_performance(session, Console(width=200))
    out = capsys.readouterr().out
    assert f"equity {earned.equity[-1]:,.2f}," in out
    assert f"({earned.drawdown.max():.2%})" in out
    assert "valued at the close of step 400 (" in out


@pytest.mark.slow
def test_a_report_names_the_setting_behind_each_changed_trade(tmp_path):
    evidence = read_evidence(recorded_session(tmp_path / "session"))
    report = make_report(replace(evidence, changes=(ChangeCount("cut", "position limit", 20),)), {})
    text = to_markdown(document_of(report)).replace("\\", "")
    assert "position_notional_max" in text
    assert "The counts are incomplete" in text, "an earlier release recorded this session"
    assert to_dict(report)["changes"]["cut"] == 20
