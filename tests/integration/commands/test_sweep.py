"""A sweep on real swarms: here and on a Dask cluster of which one worker is killed, the same cells."""

from __future__ import annotations

import os
import subprocess
import sys
import time
from pathlib import Path

import pytest

from core.commands.launch.sweep import OneAfterAnother, SweepFile, sweep
from core.commands.launch.sweep_run import Run, execute, read_spec, runs_of
from core.strategy.patterns.mining.workers import DaskCluster
from tests.support.processes.dask_cluster import dask_cluster
from tests.support.waiting import block_until

pytestmark = [pytest.mark.swarm, pytest.mark.timeout(1_800)]

SPEC = """
cycles = 10
replicates = 1
[settings]
toggles = "optimised"
[factors]
b = ["on", "off"]
p = ["on", "off"]
venue_latency_ms = [0, 1]
"""


def test_two_by_two_by_two_here_and_on_dask_with_a_worker_killed(tmp_path: Path) -> None:
    pytest.importorskip("distributed", reason="Dask is not installed: pip install '.[mining]'")
    path = tmp_path / "spec.toml"
    path.write_text(SPEC, encoding="utf-8")
    spec = read_spec(path)
    here = SweepFile(tmp_path / "here.duckdb", spec)
    assert sweep(spec, here, OneAfterAnother(), lambda done, of: None) == []
    there = SweepFile(tmp_path / "dask.duckdb", spec)
    with dask_cluster(tmp_path) as (address, processes):
        workers = DaskCluster(address, run=execute)
        workers._client.wait_for_workers(2, timeout=60)
        killed: list[float] = []

        def kill_one(done: int, of: int) -> None:
            if done >= 1 and not killed:
                processes[0].kill()
                killed.append(time.monotonic())

        try:
            assert sweep(spec, there, workers, kill_one) == []
        finally:
            workers.close()
    assert killed
    one, other = here.finished(), there.finished()
    assert [each.cell for each in one] == [each.cell for each in other] == list(spec.cells())
    assert {each.decisions for each in one + other} == {10 * 20}
    assert len(there.write_effects()) == len(here.write_effects()) == 6
    here.close()
    there.close()


def test_a_run_ends_with_whoever_started_it(tmp_path: Path) -> None:
    """The starter is killed while the run trades; the run stops its swarm and goes."""
    path = tmp_path / "spec.toml"
    path.write_text(SPEC.replace("cycles = 10", "cycles = 100000"), encoding="utf-8")
    run: Run = runs_of(read_spec(path))[0]
    code = f"import sys; from core.commands.launch.sweep_run import Run, execute; execute({run!r})"
    environment = os.environ | {"TMPDIR": str(tmp_path)}
    starter = subprocess.Popen([sys.executable, "-c", code], env=environment)
    try:
        block_until(lambda: _processes(tmp_path, "core.commands.launch.process"), 120, "the swarm")
        assert _processes(tmp_path, "core.commands.launch.sweep_run")
    finally:
        starter.kill()
        starter.wait()
    block_until(lambda: not _processes(tmp_path, "core."), 60, "the end of every process")


def _processes(folder: Path, module: str) -> list[int]:
    """Running processes whose command line names the module and something in `folder`."""
    found = []
    for entry in Path("/proc").glob("[0-9]*"):
        try:
            command = (entry / "cmdline").read_bytes().decode(errors="replace")
            state = (entry / "stat").read_text(encoding="utf-8").rsplit(")", 1)[1].split()[0]
        except OSError:
            continue
        if module in command and str(folder) in command and state != "Z":
            found.append(int(entry.name))
    return found
