"""How many cycles of a fast loop are timed."""

from __future__ import annotations

import pytest

from core.probe.agent.recording import Recorder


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
    assert (recorder._burst, recorder.rest) == (burst, rest)
