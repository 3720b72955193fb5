"""The time to the fill, the pace, the backlog and the advice, as the screens show them."""

from __future__ import annotations

from dataclasses import replace

import pytest

from core.model.order_times import OrderTimes
from core.model.spans import INDEX
from tests.support.recorded.key_gains import snapshot_of
from tui.view import ViewBuilder
from tui.widgets.compare.results import ResultsPanel
from tui.widgets.overview.headline import HeadlinePanel
from tui.widgets.panel import row_cells
from tui.widgets.profile.ranking import RankingPanel
from tui.widgets.spans import SpansPanel
from tui.widgets.throughput import ThroughputPanel


def shown(panel, snapshot, width=80, height=4, is_unfolded=False):
    view = replace(ViewBuilder().update(snapshot, snapshot.taken_ns), is_unfolded=is_unfolded)
    rows = panel.rows(view, width, height)[:height]
    assert max(map(row_cells, rows)) <= width
    return " ".join(" ".join("".join(part.text for part in row) for row in rows).split())


@pytest.mark.parametrize("bars_ms", [None, 5.0], ids=["recorded", "live"])
@pytest.mark.parametrize(
    ("times", "text"),
    [
        (OrderTimes((100.0, 200.0)), "cycle 79.1 ms to fill 150 ms"),
        (None, "to fill not recorded"),
        (OrderTimes(), "to fill no orders"),
        (OrderTimes((100.0,), expired_ms=(8_000.0,)), "to fill ≥4.05 s"),
        (OrderTimes(expired_ms=(8e3, 8e3), waiting_ms=(9e3,)), "57 orders, 38 expired and 19 were left waiting."),
    ],
)
def test_the_time_to_the_fill_is_beside_the_cycle_time(times, text, bars_ms):
    assert text in shown(HeadlinePanel(), snapshot_of("b@NONE", order_times=times, bars_ms=bars_ms))


def test_a_missed_pace_shows_in_the_smallest_layout():
    snapshot = replace(snapshot_of("b@NONE", late_ms=40_000.0), settings={"pace": "100/s"})
    assert "steps/s; the last step was 40.0 s late." in shown(HeadlinePanel(), snapshot)
    assert "of 100/s, 40.0 s late" in shown(ThroughputPanel(), snapshot, 28, 2)


def test_back_pressure_is_named_when_it_matters():
    snapshot = snapshot_of("b,s,m=raft,c@SLOW_EXCHANGE")
    assert "Slowest: order backlog, 89% of the cycle. Next: press p" in shown(HeadlinePanel(), snapshot)
    assert "orders + backlog" in shown(SpansPanel(), snapshot, 51, 9)
    assert "backlog" not in shown(SpansPanel(), snapshot_of("b@NONE"), 51, 9)


def test_a_stage_that_runs_in_few_cycles_is_not_shown_as_zero():
    snapshot = snapshot_of("b,s,o,p@REGION")
    for record in snapshot.cycles:
        record.inclusive_ms[INDEX["order_execution"]] = 0.0 if record.cycle % 5 else 50.0
    panel = SpansPanel()
    assert "orders 10.0 ms" in shown(panel, snapshot, 51, 9)
    assert "order_execution rare" in shown(panel, snapshot, 60, 40, is_unfolded=True)


def test_overload_does_not_hide_the_advice_about_a_slow_venue():
    snapshot = snapshot_of("b,s,m=raft,c@SLOW_EXCHANGE")
    cycles = tuple(replace(each, run_queue_ms=0.3 * each.wall_ms, cpu_ms=1.0) for each in snapshot.cycles)
    text = shown(HeadlinePanel(), replace(snapshot, cycles=cycles))
    assert "Next: press p" in text
    assert "The machine is overloaded: cycles wait 30%" in text


@pytest.mark.parametrize(
    ("name", "key"), [("b,s,m=raft,c@SLOW_EXCHANGE", "p"), ("b,p@SLOW_EXCHANGE", "m"), ("b@NONE", "c")]
)
def test_all_screens_advise_the_same_key(name, key):
    snapshot = snapshot_of(name)
    assert f"Next: press {key}" in shown(HeadlinePanel(), snapshot)
    assert f"Next: press {key}" in shown(ResultsPanel(), snapshot, 80, 20)
    ranking = shown(RankingPanel(), snapshot, 80, 20)
    assert ranking.count("→") == ranking.count(f"{key} →") > 0
