"""Lanes of the timeline, read without colour."""

from __future__ import annotations

from core.model.traced_cycles import CycleCause, Segment
from tui.widgets.cycle.causes import SYMBOLS, cause_lane


def test_every_cause_has_symbols_of_its_own():
    assert len(set("".join(SYMBOLS[cause] for cause in CycleCause))) == 2 * len(CycleCause)


def test_a_lane_tells_the_critical_path_from_other_work_and_idle_time():
    path = [Segment(0, 20, CycleCause.COMPUTING, "node-1"), Segment(20, 120, CycleCause.DISK, "node-1")]
    others = [Segment(-50, 10, CycleCause.DISK, "node-1"), Segment(140, 900, CycleCause.CPU_QUEUE, "node-1")]
    assert "".join(part.text for part in cause_lane(path, others, (0, 160), 16)) == "▇▇D  disk  D··qq"
