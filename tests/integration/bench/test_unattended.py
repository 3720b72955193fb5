"""`python -m tests.bench idle` and `memory` on real swarms, cut short."""

from __future__ import annotations

import asyncio
import json
import signal
import sys
from collections.abc import Callable
from pathlib import Path

import psutil
import pytest

from tests.bench.commands import main

pytestmark = [pytest.mark.swarm, pytest.mark.timeout(480)]

PROCESSES = ("node-0", "node-3", "gateway", "recorder", "supervisor")
Bench = Callable[..., dict[str, float]]


@pytest.fixture
def bench(tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch) -> Bench:
    """Return a function that runs a benchmark, and returns its figures by name."""
    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path / "home"))
    file = tmp_path / "bench.json"

    def run(*words: str) -> dict[str, float]:
        assert main([*words, "--json", str(file)]) == 0, capsys.readouterr().err
        return {row["name"]: row["ours"] for row in json.loads(file.read_text(encoding="utf-8"))["rows"]}

    return run


def test_idle_reports_the_cpu_time_of_each_process(bench: Bench, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr("tests.bench.unattended.SETTLE_S", 0.0)
    figures = bench("idle", "--seconds", "1")
    assert "idle.swarm" in figures
    assert sum(figures[f"idle.{process}"] for process in PROCESSES) > 0


@pytest.mark.parametrize("flags", [(), ("--pace", "3/s")], ids=["live", "recorded"])
def test_memory_reports_the_total_and_the_growth_of_each_process(bench: Bench, flags: tuple[str, ...]) -> None:
    figures = bench("memory", "--minutes", "0.05", *flags)
    if sys.platform == "linux":
        resident_mb = [figures[f"memory.{process}.end"] for process in PROCESSES]
        assert max(resident_mb) < figures["memory.anonymous.end"] < figures["memory.swarm.end"] < sum(resident_mb)
        assert figures["memory.swarm.end"] <= figures["memory.swarm.peak"]
    for process in (*PROCESSES, "monitor"):
        middle_mb = figures[f"memory.{process}.middle"]
        end_mb = figures[f"memory.{process}.end"]
        assert end_mb > 0
        assert figures[f"memory.{process}.growth"] == pytest.approx(100 * (end_mb / middle_mb - 1))


def test_sigterm_stops_the_swarm_of_a_monitor(
    tmp_path: Path, capsys: pytest.CaptureFixture[str], monkeypatch: pytest.MonkeyPatch
) -> None:
    processes = []

    async def terminate(swarm, seconds):
        processes.extend(map(psutil.Process, swarm.pids.values()))
        signal.raise_signal(signal.SIGTERM)
        await asyncio.sleep(seconds)

    monkeypatch.setenv("TRADETUI_HOME", str(tmp_path / "home"))
    monkeypatch.setattr("tests.bench.unattended._memory_readings", terminate)
    assert main(["memory", "--pace", "3/s"]) != 0
    assert "stopped by SIGTERM" in capsys.readouterr().err
    ended, alive = psutil.wait_procs(processes, timeout=30)
    assert ended
    assert not alive
