"""When a streamed bar counts as final."""

from __future__ import annotations

from core.market.live.source import OpenedBar
from core.market.live.streamed_bars import SETTLING_MS, StreamedBars

LENGTH_MS = 60_000
SHIFT_MS = 7_000
"""Some exchanges' bars do not open at multiples of their length."""


def at(minute: int, later_ms: int = 0) -> int:
    return SHIFT_MS + minute * LENGTH_MS + later_ms


def bar(minute: int, close: int, volume: int = 1) -> OpenedBar:
    return OpenedBar(at(minute), (close, close, close, close, volume))


class Told(list[tuple[int, OpenedBar]]):
    def closed(self, instrument: int, opened: OpenedBar) -> None:
        self.append((instrument, opened))


def test_a_bar_closes_once_by_the_clock_and_an_interval_without_a_trade_is_empty() -> None:
    bars = StreamedBars(LENGTH_MS, told := Told())
    bars.update(0, bar(0, 10), at(0, 30_000))
    bars.settle(at(1, SETTLING_MS - 1))
    assert told == []
    for minute in (1, 1, 2):
        bars.settle(at(minute, SETTLING_MS))
    bars.update(0, bar(3, 11), at(3, 500))
    assert told == [(0, bar(0, 10)), (0, bar(1, 10, 0)), (0, bar(2, 10, 0))]


def test_no_bar_closes_by_the_clock_while_any_ended_bar_still_changes() -> None:
    bars = StreamedBars(LENGTH_MS, told := Told())
    bars.update(0, bar(0, 10), at(0))
    for second in range(10):
        bars.update(1, bar(0, 20 + second), at(1, 1_000 * second))
        bars.settle(at(1, 1_000 * second + 999))
    assert told == []
    bars.update(1, bar(0, 29), at(1, 10_000))  # A repetition is no change.
    bars.settle(at(1, 9_000 + SETTLING_MS))
    assert told == [(0, bar(0, 10)), (1, bar(0, 29))]


def test_an_old_bar_vouches_only_for_the_interval_that_has_just_ended() -> None:
    bars = StreamedBars(LENGTH_MS, told := Told())
    bars.update(0, bar(0, 10), at(1_000))
    bars.settle(at(1_000, SETTLING_MS))
    assert told == [(0, bar(0, 10)), (0, bar(999, 10, 0))]
