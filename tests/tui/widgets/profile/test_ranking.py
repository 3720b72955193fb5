"""The ranking of spans: its verdicts, and which figures it shows together."""

from __future__ import annotations

import re
from dataclasses import replace

import pytest

from core.model.toggles import BASELINE, OPTIMISED, pressed
from core.observe.analysis.percentiles import Percentiles
from core.observe.analysis.prediction.gains import Prediction, SpanGain
from core.observe.analysis.statistics import SpanRow
from tests.support.tui.fixtures import FakeSession
from tui.figures import percent
from tui.view import ViewBuilder
from tui.widgets.profile.ranking import RankingPanel, _tail, remedy, verdict

CYCLE = Percentiles(100.0, 150.0, 400.0, 900.0, 900.0)


@pytest.mark.parametrize(
    ("share", "p99_ms", "own", "word"),
    [
        (0.18, 10.0, 1.0, "worth it"),
        (0.05, 10.0, 1.0, "small"),
        (0.01, 300.0, 1.0, "leave it"),
        (0.05, 60.0, 1.0, "small"),  # a long tail, as every span has on a busy machine
        (0.05, 300.0, 0.1, "small"),  # the tail of a nested span
        (0.05, 300.0, 1.0, "stalls"),
    ],
)
def test_only_the_span_that_makes_cycles_slow_stalls(share, p99_ms, own, word):
    row = SpanRow("span", 1, 1, 5.0, 5.0, p99_ms, 100.0, 100.0 * own, 0.0, share, share)
    tail = _tail(row, Percentiles(5.0, 6.0, p99_ms, 800.0, 800.0), CYCLE)
    assert verdict(SpanGain(Prediction(1 / (1 - share / 2))), is_best=False, tail=tail)[0] == word


def test_only_a_toggle_that_is_off_is_suggested():
    assert remedy("quic_consensus", BASELINE, "b") == "b → on"
    assert remedy("quic_consensus", pressed(BASELINE, "b"), "m") == "m → Raft"
    assert remedy("quic_consensus", OPTIMISED, "b") == ""


@pytest.fixture(scope="module")
def view():
    snapshot = FakeSession(cycles=230).snapshot()
    return ViewBuilder().update(snapshot, snapshot.taken_ns, with_percentiles=True)


def lines_of(panel, view) -> list[str]:
    return [" ".join("".join(part.text for part in row).split()) for row in panel.rows(view, 116, 14)]


@pytest.mark.parametrize(
    ("is_unfolded", "cycles", "header"),
    [
        (False, "200", "part own ms share if halved if removed fill if halved verdict try"),
        (True, "230", "span p50 p90 p99 p99.9 max"),
    ],
)
def test_a_table_has_one_kind_of_time_and_one_count_of_cycles(view, is_unfolded, cycles, header):
    view = replace(view, is_unfolded=is_unfolded)
    panel = RankingPanel()
    assert header in lines_of(panel, view)
    assert re.findall(r"\d+", panel.heading(view)) == [cycles]
    saved = [column.name for column in panel.table.columns]
    assert saved == ["span", "own ms", "share", "p50", "p90", "p99", "p99.9", "max", "part"]


def test_small_parts_are_summed_up_and_can_be_found_by_their_plain_names(view):
    panel = RankingPanel()
    shares = sorted((row.exclusive_share for row in view.table.rows), reverse=True)
    assert lines_of(panel, view)[-1].startswith(f"19 more (↓), together {percent(sum(shares[10:]))}")
    panel.table.words = "rest of memory"
    lines_of(panel, view)
    assert [row.name for row in panel.table.rows] == ["reasoningbank_query"]


def test_an_overloaded_machine_does_not_hide_the_verdicts(view):
    lines = lines_of(RankingPanel(), replace(view, overload_share=0.9))
    assert lines[0].startswith("Largest part: ")
    assert lines[2].startswith("The machine is overloaded")
    assert "start here" in lines[4]


def test_a_swarm_that_fills_the_cores_itself_keeps_its_verdicts(view):
    lines = lines_of(RankingPanel(), replace(view, overload_share=0.55, is_own_load=True))
    assert lines[0].startswith("Largest part: ")
    assert lines[2] == "The swarm itself fills the cores: cycles wait 55% of their time for a CPU."
    assert "start here" in lines[4]
