"""`python -m tests.bench timers` on a real swarm, cut short."""

from __future__ import annotations

import pytest
from rich.console import Console

from core.lab.bench.harness import Run
from tests.bench.overhead.timers import FUNCTIONS, bench_timers

pytestmark = [pytest.mark.swarm, pytest.mark.timeout(240)]


def test_the_timers_of_a_running_swarm_go_off_and_on_again(tmp_path, monkeypatch):
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path))
    # With the default library the steps are so short that one preemption in another step outweighs all of DTW.
    monkeypatch.setenv("TRADETUI_PATTERN_COUNT", "20000")
    monkeypatch.setenv("TRADETUI_RECORDING_MB_MAX", "0")
    run = Run(Console(quiet=True))
    rows = {row.name: row for row in run.execute(bench_timers(run, "optimised", 1, 5, 3.0), tmp_path / "timers.json")}
    assert rows["timers.spans_per_cycle"].ours > 29
    assert 0.0 < rows["timers.expected_share"].ours < 0.2
    assert rows["otlp.off_order_ns"].ours > 0
    assert rows["otlp.request_bytes"].ours > 1_000, "traces of whole cycles were exported"
    for side in ("ours", "theirs"):
        assert sum(getattr(rows[f"timers.share.{span}"], side) for span in FUNCTIONS) == pytest.approx(1.0)
    assert rows["timers.share.pattern_matching_dtw"].theirs > 0.05
