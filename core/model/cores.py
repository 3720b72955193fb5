"""The cores and the memory that this process may use. In a container, `os` reports those of the host."""

from __future__ import annotations

import math
import os
from collections.abc import Iterator
from contextlib import suppress
from functools import cache
from pathlib import Path, PurePosixPath
from typing import Final

_OWN_PROCESS: Final = Path("/proc/self")
_MEMORY_LIMIT_FILES: Final = ("memory.max", "memory.limit_in_bytes")
"""The names in cgroup v2 and v1."""


def usable_cores() -> int:
    """Return the number of cores in the CPU affinity, or the cgroup's CPU quota, rounded up, if that is smaller."""
    return min([_affinity_cores(), *_quota_cores(_OWN_PROCESS)])


def usable_memory_bytes() -> int:
    """Return the size of the machine's memory, or the cgroup's memory limit if that is smaller."""
    sizes = [os.sysconf("SC_PAGE_SIZE") * os.sysconf("SC_PHYS_PAGES")]
    with suppress(OSError, ValueError):
        for folder in _cgroup_folders(_OWN_PROCESS, "memory"):
            for name in _MEMORY_LIMIT_FILES:
                with suppress(OSError, ValueError):  # Without a limit, v2 has `max`, and v1 a huge number.
                    sizes.append(int(_read(folder / name)))
    return min(sizes)


def _affinity_cores() -> int:
    if hasattr(os, "sched_getaffinity"):
        with suppress(OSError):
            return len(os.sched_getaffinity(0))
    return os.cpu_count() or 1


@cache
def _quota_cores(process: Path) -> tuple[int, ...]:
    """Return each quota that applies to `process`, a folder in /proc. Cached, as the monitor asks for every frame."""
    try:
        folders = list(_cgroup_folders(process, "cpu"))
    except (OSError, ValueError):
        return ()
    return tuple(cores for cores in map(_read_quota, folders) if cores is not None)


def _cgroup_folders(process: Path, controller: str) -> Iterator[Path]:
    """Yield the folders of the process's cgroups and of their ancestors, whose limits apply too. See cgroups(7)."""
    groups = _groups(process, controller)
    for line in _read(process / "mountinfo").splitlines():
        mount, _, source = line.partition(" - ")
        group = groups.get(source.partition(" ")[0])
        if group is None:
            continue
        # A container may mount only its own part of the hierarchy.
        root, mount_point = mount.split()[3:5]
        if group.is_relative_to(root):
            visible = group.relative_to(root)
            for ancestor in (visible, *visible.parents):
                yield Path(mount_point, ancestor)


def _groups(process: Path, controller: str) -> dict[str, PurePosixPath]:
    """Return the cgroups in which `controller` can limit the process, keyed by the type of their file system."""
    groups = {}
    for line in _read(process / "cgroup").splitlines():
        _, controllers, path = line.split(":", 2)
        if not controllers:
            groups["cgroup2"] = PurePosixPath(path)
        elif controller in controllers.split(","):
            groups["cgroup"] = PurePosixPath(path)
    return groups


def _read_quota(folder: Path) -> int | None:
    """Return a cgroup's quota in cores, or None if it is unreadable or unlimited (`max` in v2, -1 in v1)."""
    try:
        if (folder / "cpu.max").exists():
            quota_us, period_us = _read(folder / "cpu.max").split()
        else:
            quota_us = _read(folder / "cpu.cfs_quota_us")
            period_us = _read(folder / "cpu.cfs_period_us")
        cores = math.ceil(int(quota_us) / int(period_us))
    except (OSError, ValueError, ZeroDivisionError):
        return None
    return cores if cores > 0 else None


def _read(file: Path) -> str:
    return os.fsdecode(file.read_bytes())
