"""The usable cores follow the CPU affinity and the cgroup's quota, and the usable memory the cgroup's limit."""

from __future__ import annotations

import os
from pathlib import Path

import psutil
import pytest

from core.commands.backtest.search.workers import processes_that_fit
from core.commands.doctor.machine import CHECKS, DoctorError
from core.model.cores import usable_cores, usable_memory_bytes
from core.session.process.machine import machine
from core.session.settings import Settings
from tests.support.paths import REPOSITORY


@pytest.fixture(autouse=True)
def eight_of_64_cores(monkeypatch: pytest.MonkeyPatch, tmp_path: Path) -> None:
    monkeypatch.setattr(os, "cpu_count", lambda: 64)
    monkeypatch.setattr(os, "sched_getaffinity", lambda _: set(range(8)), raising=False)
    monkeypatch.setattr("core.model.cores._OWN_PROCESS", tmp_path)


def write(folder: Path, files: dict[str, str]) -> None:
    for name, text in files.items():
        (folder / name).parent.mkdir(parents=True, exist_ok=True)
        (folder / name).write_text(f"{text}\n", encoding="utf-8")


def test_without_cgroups_the_affinity_counts_and_without_that_the_machine(monkeypatch: pytest.MonkeyPatch) -> None:
    assert usable_cores() == 8
    monkeypatch.delattr(os, "sched_getaffinity")
    assert usable_cores() == 64


@pytest.mark.parametrize(
    ("parent", "own", "cores"),
    [("max", "max", 8), ("max", "150000", 2), ("300000", "400000", 3), ("1000", "", 1), ("max", "1600000", 8)],
)
def test_the_smallest_quota_of_cgroup_v2_counts(tmp_path: Path, parent: str, own: str, cores: int) -> None:
    files = {
        "cgroup": "0::/pod/job",
        "mountinfo": f"46 36 0:42 / {tmp_path}/v2 rw shared:9 - cgroup2 cgroup2 rw",
        "v2/pod/cpu.max": f"{parent} 100000",
        "v2/pod/job/cpu.max": f"{own} 100000",
    }
    write(tmp_path, files)
    assert usable_cores() == cores


@pytest.mark.parametrize(("quota_us", "cores"), [("-1", 8), ("200000", 2)])
def test_a_container_on_cgroup_v1_finds_its_quota_at_the_mount_point(tmp_path: Path, quota_us: str, cores: int) -> None:
    files = {
        "cgroup": "3:cpu,cpuacct:/docker/abc\n2:cpuset:/\n0::/",
        "mountinfo": f"37 36 0:33 /docker/abc {tmp_path}/v1 rw - cgroup cgroup rw,cpu,cpuacct",
        "v1/cpu.cfs_quota_us": quota_us,
        "v1/cpu.cfs_period_us": "100000",
    }
    write(tmp_path, files)
    assert usable_cores() == cores


@pytest.mark.parametrize(
    ("group", "kind", "name", "unlimited"),
    [
        ("0::/pod/job", "cgroup2", "memory.max", "max"),
        ("4:memory:/pod/job\n3:cpu:/other\n0::/", "cgroup", "memory.limit_in_bytes", "9223372036854771712"),
    ],
    ids=["v2", "v1"],
)
def test_the_smallest_memory_limit_counts(tmp_path: Path, group: str, kind: str, name: str, unlimited: str) -> None:
    physical_bytes = psutil.virtual_memory().total
    assert usable_memory_bytes() == physical_bytes
    files = {
        "cgroup": group,
        "mountinfo": f"46 36 0:42 / {tmp_path}/mount rw - {kind} {kind} rw",
        f"mount/pod/job/{name}": unlimited,
    }
    write(tmp_path, files)
    assert usable_memory_bytes() == physical_bytes
    write(tmp_path, {f"mount/pod/job/{name}": "3000000", f"mount/pod/{name}": "2000000"})
    assert usable_memory_bytes() == 2_000_000
    assert processes_that_fit() == 1


def test_doctor_and_results_state_the_usable_cores(monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(os, "sched_getaffinity", lambda _: {0})
    assert machine()["cores"] == 1
    with pytest.raises(DoctorError, match="only one core"):
        dict(CHECKS)["cores"](Settings())


def test_no_other_module_counts_the_hosts_cores() -> None:
    sources = [file for package in ("core", "kernels", "net", "tui") for file in (REPOSITORY / package).rglob("*.py")]
    assert [file.name for file in sources if b"cpu_count(" in file.read_bytes()] == ["cores.py"]
