"""What a reader of a report meets first: its headline, its totals, its files."""

from __future__ import annotations

import re
import sys
import tarfile
from contextlib import closing
from dataclasses import replace

import pytest
from rich.console import Console

from core.accounting.profit import equity_curve
from core.model.node_status import StrategyStatus
from core.model.orders.ends import LATE_VETO_REASONS, NEVER_COMMITTED
from core.model.proposals import Veto
from core.model.records import OrderState
from core.model.toggles import BASELINE, pressed
from core.model.trade_changes import ChangeCount
from core.recorder.process import recording_file
from core.recorder.recording import Moment, SessionRecording
from core.report.document import document_of
from core.report.evidence import read_evidence
from core.report.layout import to_markdown
from core.report.profile import summary_of_all
from core.report.report import make_report, to_dict
from core.runtime.session import Session
from tests.support.paths import RELEASED
from tests.support.recorded.sitting import load
from tests.support.sessions.pnl import pnl_text
from tests.support.sessions.recorded import experiment, recorded_session
from tui.cli.commands import build_parser


@pytest.mark.slow
def test_report_and_pnl_say_at_which_close_they_value_what_is_held(tmp_path):
    with tarfile.open(RELEASED / "0.1-optimised.tar.xz") as archive:
        archive.extractall(tmp_path / "traded", filter="data")
    session = Session(tmp_path / "traded")
    SessionRecording(recording_file(session)).close()
    earned = equity_curve(session)
    text = to_markdown(document_of(make_report(read_evidence(recorded_session(tmp_path / "timed")), {}, earned)))
    assert f"valued at the close of step {earned.steps[-2]:,}" in text
    # Without a recorded cycle the curve ends at the last order, too.
    out = pnl_text(session)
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
def test_without_matplotlib_the_page_is_written_and_says_how_to_get_its_plots(tmp_path, monkeypatch, capsys):
    monkeypatch.setitem(sys.modules, "matplotlib", None)
    session, text = recorded_session(tmp_path / "session"), tmp_path / "report.md"
    words = ["report", str(session.directory), "--html", str(tmp_path / "report.html"), "--md", str(text)]
    arguments = build_parser().parse_args(words)
    assert arguments.run(arguments, Console(width=500)) == 0
    assert re.search(r"has no plots; .*need matplotlib: .*python.* '?matplotlib", capsys.readouterr().out)
    page = (tmp_path / "report.html").read_text(encoding="utf-8")
    assert "install matplotlib" in page
    assert "quic_consensus" in page
    assert "<svg" not in page
    assert "matplotlib" not in text.read_text(encoding="utf-8")


@pytest.mark.slow
def test_a_report_opens_with_where_the_time_goes(tmp_path):
    cycles = [each for each in load()[0].cycles if each.toggles == BASELINE]
    document = document_of(make_report(read_evidence(recorded_session(tmp_path / "session", cycles)), {}))
    first, second, *_ = document.sections
    assert re.match(r"The mean cycle takes [\d.]+ ms. The largest parts are consensus \(", first.blocks[0].text)
    assert "not measured" not in str(first)
    assert second.title == "The cycle in eight steps"


@pytest.mark.slow
@pytest.mark.parametrize(
    ("state", "reason", "sent_by_cycles", "counts"),
    [
        (OrderState.DENIED, LATE_VETO_REASONS[Veto.MEMORY], 2, (2, 2, 0)),
        (OrderState.DENIED, "no fresh quote", 3, (2, 2, 1)),
        (OrderState.DENIED, NEVER_COMMITTED, 2, (2, 2, 1)),
        (OrderState.FILLED, "", 2, (3, 3, 0)),
    ],
    ids=["vetoed after the commit", "denied by the gateway", "never committed", "its cycle died with the leader"],
)
def test_orders_are_counted_as_verify_counts_them(state, reason, sent_by_cycles, counts, tmp_path):
    sitting = load()[0]
    cycles = [replace(each, orders_sent=0 if k else sent_by_cycles) for k, each in enumerate(sitting.cycles)]
    filled = replace(sitting.orders[0], step=cycles[0].step, state=OrderState.FILLED, reason="")
    third = replace(filled, client_order_id="c", step=cycles.pop(9).step, state=state, reason=reason)
    orders = [filled, replace(filled, client_order_id="b"), third]
    summary = summary_of_all(read_evidence(recorded_session(tmp_path / "session", cycles, orders=orders)))
    assert (summary.orders_sent, summary.orders_filled, summary.orders_denied) == counts


@pytest.mark.slow
def test_a_report_says_that_a_strategy_was_silent(tmp_path):
    evidence = read_evidence(recorded_session(tmp_path / "session"))
    told = (StrategyStatus("mine.py", "", 357, 62, "mine.py, line 7: ValueError", 0),)
    end = replace(evidence.end, nodes=tuple(replace(node, strategies=told) for node in evidence.end.nodes))
    assert "no signals at 62 of 357 steps" in to_markdown(document_of(make_report(replace(evidence, end=end), {})))


@pytest.mark.slow
def test_pnl_and_report_agree_when_the_session_went_on_after_its_last_order(tmp_path):
    with tarfile.open(RELEASED / "0.1-optimised.tar.xz") as archive:
        archive.extractall(tmp_path, filter="data")
    session, (snapshot, *_) = Session(tmp_path), load()
    with closing(SessionRecording(recording_file(session))) as recording:
        recording.append([Moment(snapshot, (replace(snapshot.cycles[0], step=400),))])
    earned = equity_curve(session)
    out = pnl_text(session)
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
