"""The throughput chart, its marks, and its form on a live market."""

from dataclasses import replace

from core.analysis.captions import profiled_cycles_text
from core.model.node_status import MarketStatus
from tests.support.tui.fixtures import FakeSession
from tui.trackers import _missing_cycles
from tui.view import ViewBuilder
from tui.widgets.throughput import ThroughputPanel


def test_a_key_just_before_a_profile_is_not_marked_after_it():
    session = FakeSession(cycles=20)
    session.press("m")
    session.advance(100)
    snapshot = session.snapshot()
    cycles = snapshot.cycles[:20] + snapshot.cycles[-10:]
    event = replace(snapshot.events[-1], text=profiled_cycles_text(_missing_cycles(*cycles[19:21])))
    view = ViewBuilder().build(replace(snapshot, cycles=cycles, events=(event,)), session.now_ns)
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
