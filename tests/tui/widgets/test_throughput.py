"""The marks below the throughput chart."""

from dataclasses import replace

from core.analysis.captions import profiled_cycles_text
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
