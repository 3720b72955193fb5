"""The throughput chart, its marks, and its form on a live market."""

from dataclasses import replace

import pytest

from core.model.node_status import MarketStatus
from core.timing.profile.messages import profiled_cycles_text
from tests.support.tui.fixtures import FakeSession
from tui.trackers import History, _missing_cycles
from tui.view import ViewBuilder
from tui.widgets.throughput import ThroughputPanel, cycle_rates


def test_a_key_just_before_a_profile_is_not_marked_after_it():
    session = FakeSession(cycles=20)
    session.press("m")
    session.advance(100)
    snapshot = session.snapshot()
    cycles = snapshot.cycles[:20] + snapshot.cycles[-10:]
    event = replace(snapshot.events[-1], text=profiled_cycles_text(_missing_cycles(*cycles[19:21])))
    view = ViewBuilder().update(replace(snapshot, cycles=cycles, events=(event,)), session.now_ns)
    marks = "".join(part.text for part in ThroughputPanel().rows(view, 60, 8)[-2])
    assert marks.strip(" ↑") == "m+profile"


def test_long_after_a_live_cycle_its_time_and_orders_are_still_shown():
    snapshot = FakeSession(cycles=1).snapshot()
    nodes = tuple(replace(node, market=MarketStatus(3_600_000, 5.0, 0, 0, 0)) for node in snapshot.nodes)
    snapshot = replace(snapshot, nodes=nodes, cycles=(replace(snapshot.cycles[0], wall_ms=25.0, orders_sent=3),))
    builder = ViewBuilder()
    builder.update(snapshot, snapshot.taken_ns)
    later_ns = snapshot.taken_ns + 600 * 10**9
    view = builder.update(replace(snapshot, taken_ns=later_ns), later_ns)
    lines = ["".join(part.text for part in row) for row in ThroughputPanel().rows(view, 60, 8)]
    assert lines[0].split() == ["25.0", "ms", "▇"]
    assert lines[-1] == "1 cycle so far; 20.0 decisions and 3.0 orders per cycle"


def rates(period_s, *, until_s, is_running):
    """Return the chart's values for 20 s of cycles that begin every `period_s`."""
    (record,) = FakeSession(cycles=1).snapshot().cycles
    start_ns = 1_700_000_000 * 10**9
    cycles = [replace(record, started_ns=start_ns + round(at * period_s * 1e9)) for at in range(int(20 / period_s))]
    return cycle_rates(History().update(cycles, start_ns + until_s * 10**9), is_running=is_running)


@pytest.mark.parametrize("period_s", [0.02, 0.7, 1.3, 2.5])
def test_a_steady_rate_is_a_flat_line_however_slow(period_s):
    known = [each for each in rates(period_s, until_s=20, is_running=True) if each is not None]
    assert len(known) >= 17
    assert known == pytest.approx([1 / period_s] * len(known))


def test_a_halt_shows_as_no_cycles():
    assert rates(0.02, until_s=30, is_running=False) == [50] * 20 + [0] * 10


def test_the_title_has_the_slow_rate_that_the_chart_shows():
    snapshot = FakeSession(cycles=20).snapshot()
    cycles = tuple(
        replace(record, started_ns=snapshot.taken_ns - round((20 - at) / 0.7 * 1e9))
        for at, record in enumerate(snapshot.cycles)
    )
    view = ViewBuilder().update(replace(snapshot, cycles=cycles), snapshot.taken_ns)
    assert ThroughputPanel().heading(view) == "Throughput: 0.70 cycles/s"
