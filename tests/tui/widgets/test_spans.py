"""Plain names and identifiers in the table of stages."""

from __future__ import annotations

from dataclasses import replace

from core.model.loop import UNTIMED, Span, SpanTree
from core.model.spans import INDEX, NAMES
from core.observe.analysis.stages import plain_name
from tests.support.tui.fixtures import FakeSession
from tui.view import ViewBuilder
from tui.widgets.spans import SpansPanel


def unfolded_row(session: FakeSession, span: str, width: int) -> str:
    view = replace(ViewBuilder().update(session.snapshot(), session.now_ns), is_unfolded=True)
    lines = ("".join(part.text for part in row) for row in SpansPanel().rows(view, width, 40))
    return next(line for line in lines if span in line)


def test_every_span_of_a_swarm_has_a_short_unique_plain_name():
    names = {plain_name(span) for span in (*NAMES, UNTIMED)}
    assert len(names) == len(NAMES) + 1
    assert all(len(name) <= 16 and "_" not in name for name in names)


def test_a_programs_span_keeps_its_name():
    assert plain_name("order_execution", SpanTree((Span("order_execution"),))) == "order_execution"


def test_identifiers_and_plain_names_never_share_a_column():
    session = FakeSession(cycles=5)
    assert unfolded_row(session, "news_sentiment", 82).startswith(" news_sentiment_analysis  ")
    column = unfolded_row(session, "p50 ms", 116).index("name")
    assert unfolded_row(session, "risk_var", 116).index("value at risk") == column


def test_work_after_the_cycle_shows_no_time_among_those_of_the_cycle():
    session = FakeSession(cycles=5)
    for record in session.cycles:
        record.inclusive_ms[INDEX["order_confirmation"]] = 0.0
        record.background_ms[INDEX["order_confirmation"]] = 178.0
    assert unfolded_row(session, "order_confirmation", 82).split()[1:] == ["–", "–", "in", "background"]


def test_sorting_and_filtering_keep_the_plain_names():
    session = FakeSession(cycles=5)
    panel = SpansPanel()
    panel._view = ViewBuilder().update(session.snapshot(), session.now_ns)
    panel.table.sort_by("span")
    for words, names in (
        ("voting", ["voting"]),
        ("risk_", ["limit checks", "position sizing", "risk", "value at risk"]),
    ):
        panel.table.words = words
        assert [row[0].text for row in panel.rows(panel._view, 116, 40)[1:]] == names
