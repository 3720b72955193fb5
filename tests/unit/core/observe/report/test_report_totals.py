"""What a reader of a report meets first: its headline, its totals, its files."""

from __future__ import annotations

import tarfile
from contextlib import closing
from dataclasses import replace

import pytest
from rich.console import Console

from core.commands.results.ledger_page import read_trading
from core.model.node_status import StrategyStatus
from core.model.orders.ends import LATE_VETO_REASONS, NEVER_COMMITTED
from core.model.proposals import Veto
from core.model.records import OrderState, ResultsRow
from core.model.toggles import BASELINE
from core.model.trade_changes import ChangeCount
from core.observe.ledger.profit import equity_curve
from core.observe.recorder.recording import Moment, SessionRecording
from core.observe.report.document import document_of
from core.observe.report.evidence import read_evidence
from core.observe.report.layout import to_markdown
from core.observe.report.profile import summary_of_all
from core.observe.report.report import make_report, to_dict
from core.session.store import Session
from tests.support.paths import RELEASED
from tests.support.recorded.sitting import load
from tests.support.sessions.pnl import pnl_text
from tests.support.sessions.recorded import recorded_session
from tui.cli.commands import build_parser


@pytest.mark.slow
def test_report_and_pnl_say_at_which_close_they_value_what_is_held(tmp_path):
    with tarfile.open(RELEASED / "0.2-strategy.tar.xz") as archive:
        archive.extractall(tmp_path / "traded", filter="data")
    session = Session(tmp_path / "traded")
    session.recording_file.unlink(missing_ok=True)
    SessionRecording(session.recording_file).close()
    earned = equity_curve(session)
    report = make_report(read_evidence(recorded_session(tmp_path / "timed")), {})
    text = to_markdown(document_of(report, ledger=read_trading(session, None).sections))
    assert f"valued at the close of step {earned.steps[-2]:,}" in text
    # Without a recorded cycle the curve ends at the last order, too.
    out = pnl_text(session)
    assert f"valued at the close of step {earned.steps[-2]:,}" in out
    assert "leave out any later steps, because the recording holds no cycle" in out


@pytest.mark.slow
def test_the_demonstration_s_page_takes_its_totals_from_the_recording_and_reads_no_ledger(tmp_path, monkeypatch):
    session = recorded_session(tmp_path / "session")
    sitting = load()[0]
    results = ResultsRow(12.5, 3_456.0, 78.0, 0.0912, 0, 0, is_drawdown_exact=True)
    with closing(SessionRecording(session.recording_file)) as recording:
        after_ns = recording.span_ns()[1] + 10**9
        recording.append([Moment(replace(sitting, taken_ns=after_ns, equity=9_876.5, results=results))])
    monkeypatch.delattr("core.commands.results.ledger_page.read_ledger")
    page = tmp_path / "report.md"
    arguments = build_parser().parse_args(["report", str(session.directory), "--md", str(page)])
    assert arguments.run(arguments, Console()) == 0
    folded = page.read_text(encoding="utf-8").partition("\n---\n")[2]
    for text in ("equity: **9,876.50**", "drawdown: **9.12%**", "fees: **12.50**", "turnover: **3,456.00**"):
        assert text in folded
    assert "`tradetui pnl` has the final profit" in folded


@pytest.mark.slow
def test_the_summary_counts_decisions_and_orders_under_all_toggles(tmp_path):
    evidence = read_evidence(recorded_session(tmp_path / "session"), BASELINE)
    text, cycles = to_markdown(document_of(make_report(evidence, {}))), evidence.end.cycles
    assert f"decided {sum(each.decisions_committed for each in cycles):,} proposals" in text
    assert f"{sum(each.orders_sent for each in cycles):,} orders were sent" in text
    assert f"In all {len(cycles)} recorded cycles" in text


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
    with closing(SessionRecording(session.recording_file)) as recording:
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
