"""How many cycles of a fast loop are timed, and which others are reported."""

from __future__ import annotations

import pytest

from core.timing.causes.selection import EXCESS_MIN_MS
from core.timing.probe.agent.recording import Recorder


@pytest.mark.parametrize(
    ("cycles_per_s", "calls", "burst", "rest"),
    [(1_000, 0, 32, 32), (1_000, 5, 32, 32), (1_000, 10, 16, 48), (1_000, 200, 8, 56), (500, 200, 32, 0)],
)
def test_many_calls_shorten_only_the_bursts_of_a_fast_loop(
    monkeypatch: pytest.MonkeyPatch, cycles_per_s: int, calls: int, burst: int, rest: int
) -> None:
    recorder = Recorder()
    monkeypatch.setattr(recorder.points, "jitter", lambda: 1.0)
    recorder.begun = cycles_per_s
    recorder._plan_rest(now=1_000_000_000, calls=calls)
    assert (recorder.clock.burst, recorder.rest) == (burst, rest)


@pytest.mark.parametrize(
    ("computed_ns", "wall_ms", "rows"), [(1_000_000, 1.5, 0), (1_000_000, EXCESS_MIN_MS, 1), (0, 1.5, 1)]
)
def test_a_skipped_cycle_is_reported_if_it_could_be_slow_or_the_loop_waits(
    computed_ns: int, wall_ms: float, rows: int
) -> None:
    recorder = Recorder()
    recorder.watched.computed_ns = computed_ns
    recorder.watch_skipped(number=1, start=0, end=int(wall_ms * 1e6), switches=0)
    assert len(recorder.watched.rows) == len(recorder.watch.readings) == rows
