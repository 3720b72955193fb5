"""Mining on a Dask cluster: a scheduler and workers as processes, one of them killed midway, the same library."""

from __future__ import annotations

import subprocess
import time
from collections.abc import Iterator
from dataclasses import asdict, dataclass
from pathlib import Path

import numpy as np
import pytest

from core.strategy.patterns.mining.clustering import MiningSettings, mine
from core.strategy.patterns.mining.workers import DaskCluster, LocalProcesses, WorkersError
from kernels import cache
from tests.released.ports import free_port
from tests.support.market.large_panel import LIMITED, write_panel
from tests.support.processes.dask_cluster import dask_cluster

distributed = pytest.importorskip("distributed", reason="Dask is not installed: pip install '.[mining]'")
pytestmark = pytest.mark.xdist_group("mining")

SETTINGS = MiningSettings("us-stocks", window=32, patterns=60, stride=3, iterations=2)


@dataclass(frozen=True)
class Cluster:
    """Two workers of one thread each, with caches of their own and bounded memory."""

    address: str
    processes: list[subprocess.Popen[bytes]]
    caches: tuple[Path, ...]


@pytest.fixture(scope="module")
def cluster(tmp_path_factory: pytest.TempPathFactory) -> Iterator[Cluster]:
    """For both tests: the second one kills a worker."""
    folder, kernels = tmp_path_factory.mktemp("dask"), {cache.VARIABLE: str(cache.use())}
    caches = tuple(folder / f"worker-{number}" for number in range(2))
    environments = [kernels | {"XDG_CACHE_HOME": str(each)} for each in caches]
    with dask_cluster(folder, prelude=LIMITED, environments=environments) as (address, processes):
        yield Cluster(address, processes, caches)


@pytest.mark.swarm
def test_data_larger_than_a_workers_memory_is_read_by_each_and_gives_the_same_library(
    cluster: Cluster, tmp_path: Path
) -> None:
    path = tmp_path / "large.parquet"
    write_panel(path)
    settings = MiningSettings(str(path), window=16, patterns=20, stride=20, iterations=1)
    expected = mine(settings, LocalProcesses(1), tmp_path / "local", lambda stage, done, total: None)
    workers = DaskCluster(cluster.address)
    workers._client.wait_for_workers(2, timeout=60)
    try:
        found = mine(settings, workers, tmp_path / "dask", lambda stage, done, total: None)
    finally:
        workers.close()
    for (name, one), other in zip(asdict(found).items(), asdict(expected).values(), strict=True):
        np.testing.assert_array_equal(one, other, err_msg=name)
    # each worker had partitions of its own, within its bound: nothing of the recording came with a task
    for own in cluster.caches:
        assert list(own.rglob("closes.npy"))


@pytest.mark.swarm
def test_dask_with_a_worker_killed_midway_gives_the_same_library(cluster: Cluster, tmp_path: Path) -> None:
    expected = mine(SETTINGS, LocalProcesses(1), tmp_path / "local", lambda stage, done, total: None)
    workers = DaskCluster(cluster.address)
    workers._client.wait_for_workers(2, timeout=60)
    killed: list[float] = []

    def kill_one(stage: str, done: int, total: int) -> None:
        if stage == "assign-1" and done >= 1 and not killed:
            cluster.processes[0].kill()
            killed.append(time.monotonic())

    try:
        found = mine(SETTINGS, workers, tmp_path / "dask", kill_one)
    finally:
        workers.close()
    assert killed
    for (name, one), other in zip(asdict(found).items(), asdict(expected).values(), strict=True):
        np.testing.assert_array_equal(one, other, err_msg=name)


@pytest.mark.slow
def test_no_scheduler_is_said_so() -> None:
    with pytest.raises(WorkersError, match="no Dask scheduler answers"):
        DaskCluster(f"tcp://127.0.0.1:{free_port()}", patience_s=0.5)
