"""Lanes of the timeline, with and without colour."""

from __future__ import annotations

import pytest

from core.model.traced_cycles import CycleCause, Segment
from tui.widgets.cycle.lanes import SYMBOLS, cause_lane


def test_every_cause_has_symbols_of_its_own():
    assert len(set("".join(SYMBOLS[cause] for cause in CycleCause))) == 2 * len(CycleCause)


def test_a_lane_tells_the_critical_path_from_other_work_and_idle_time():
    path = [Segment(0, 30, CycleCause.COMPUTING, "node-1"), Segment(30, 120, CycleCause.DISK, "node-1")]
    others = [Segment(-50, 10, CycleCause.DISK, "node-1"), Segment(140, 900, CycleCause.CPU_QUEUE, "node-1")]
    lane = cause_lane(path, others, (0, 160), 16, has_letters=True)
    assert "".join(part.text for part in lane) == "▇▇▇[  disk ]··qq"


def path_of(letters: str) -> list[Segment]:
    """Return a critical path with one segment of 10 ns per letter; a space is idle time."""
    causes = {symbols[0]: cause for cause, symbols in SYMBOLS.items()}
    return [Segment(10 * at, 10 * at + 10, causes[each], "node-1") for at, each in enumerate(letters) if each != " "]


@pytest.mark.parametrize(
    ("letters", "without_colour", "with_colour"),
    [
        ("QQDQQQDQ", "[no CPU]", " no CPU "),
        ("DQDFFFFFFFFFFFFFFFF", "DDD[process frozen]", "▇▇▇ process frozen "),
        ("D Q", "D·Q", "▇·▇"),
    ],
)
def test_short_segments_are_merged_and_long_ones_are_named(letters, without_colour, with_colour):
    for has_letters, text in ((True, without_colour), (False, with_colour)):
        lane = cause_lane(path_of(letters), (), (0, 10 * len(letters)), len(letters), has_letters=has_letters)
        assert "".join(part.text for part in lane) == text


def test_zooming_in_separates_merged_segments():
    lane = cause_lane(path_of("QQDQQQDQ"), (), (10, 40), 9, has_letters=True)
    assert "".join(part.text for part in lane) == "QQQDDDQQQ"


def test_a_long_wait_off_the_path_is_named_without_colour():
    (part,) = cause_lane((), path_of("Q" * 10), (0, 100), 10, has_letters=True)
    assert part.text == "( no CPU )"
