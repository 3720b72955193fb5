"""Measures the CPU time that other programs use during an experiment or an overload.

That time is the busy time of the cores that the session may use, minus the CPU time of the session's processes and of
this process. It is known only for a supervised swarm, or a profiled program, on this machine.
"""

from __future__ import annotations

import asyncio
import contextlib
import time
from collections.abc import Iterator, Sequence
from math import inf
from typing import Final, NamedTuple

import psutil

from core.model.cores import usable_cores
from core.observe.analysis.experiment_run import Experiment, ToggledSwarm
from core.observe.analysis.overload import OtherLoad
from core.session.store import Session

PERIOD_S: Final = 2.0
READING_AGE_MAX_S: Final = 30.0
"""An older reading says too little about the present load."""
ACCOUNTED_SHARE_MIN: Final = 0.5
"""If the cores report less than this share of our own CPU time, as in some sandboxes, their counters are useless."""


class CpuReading(NamedTuple):
    """Cumulative CPU times at one instant."""

    taken_s: float
    busy_s: float
    own_s: float
    cores: int


def read_cpu(pids: Sequence[int]) -> CpuReading | None:
    """Read the counters of the cores that the first of `pids` may use; None if they are not available.

    The processes `pids`, their descendants and this process count as our own.
    """
    try:
        roots = [psutil.Process(pid) for pid in pids]
        if not hasattr(roots[0], "cpu_affinity"):  # macOS, which reports no run-queue wait either
            return None
        cores = set(roots[0].cpu_affinity())
        family = {psutil.Process(), *roots}
        for root in roots:
            family.update(root.children(recursive=True))
        own_s = sum(_used_s(process, cores) for process in family)
        of_core = psutil.cpu_times(percpu=True)
        times = [of_core[core] for core in cores]
    except (psutil.Error, OSError, IndexError):
        return None
    # Interrupts are left out: most of them deliver the swarm's own packets.
    busy_s = sum(each.user + each.nice + each.system for each in times)
    return CpuReading(taken_s=time.monotonic(), busy_s=busy_s, own_s=own_s, cores=min(len(cores), usable_cores()))


def _used_s(process: psutil.Process, cores: set[int]) -> float:
    """Return the CPU time of a process and its ended children, or 0 if it may have been spent on other cores."""
    with contextlib.suppress(psutil.NoSuchProcess):
        if cores.issuperset(process.cpu_affinity()):
            times = process.cpu_times()
            return float(times.user + times.system + times.children_user + times.children_system)
    return 0.0


def load_between(first: CpuReading, last: CpuReading) -> OtherLoad | None:
    """Return the mean load of other programs between two readings; None if the counters contradict each other."""
    busy_s = last.busy_s - first.busy_s
    own_s = last.own_s - first.own_s
    if own_s < 0.0 or busy_s <= ACCOUNTED_SHARE_MIN * own_s:
        return None
    return OtherLoad(max(0.0, busy_s - own_s) / (last.taken_s - first.taken_s), last.cores)


class OwnLoadCheck:
    """Finds out whether a session has its cores to itself."""

    def __init__(self, source: ToggledSwarm) -> None:
        self._source = source
        self._checked_s = -inf
        self._reading: CpuReading | None = None
        self._load: OtherLoad | None = None

    def is_alone(self, now_s: float) -> bool:
        """Return whether other programs are known to be nearly idle. Reads the counters at most every `PERIOD_S`."""
        elapsed_s = abs(now_s - self._checked_s)
        if elapsed_s >= PERIOD_S:
            self._checked_s = now_s
            previous = self._reading
            pids = _own_pids(self._source)
            self._reading = read_cpu(pids) if pids else None
            self._load = None
            if previous is not None and self._reading is not None and elapsed_s <= READING_AGE_MAX_S:
                self._load = load_between(previous, self._reading)
        return self._load is not None and self._load.is_negligible


@contextlib.contextmanager
def measuring_other_load(source: ToggledSwarm, experiment: Experiment) -> Iterator[None]:
    """Report other programs' load to `experiment` while the block runs. Needs a running event loop."""
    task = asyncio.create_task(_report(_own_pids(source), experiment))
    try:
        yield
    finally:
        task.cancel()


def _own_pids(source: ToggledSwarm) -> list[int]:
    """Return the roots of the session's process trees; an empty list unless all of them are on this machine."""
    session = getattr(source, "session", None)
    snapshot = source.snapshot()
    if not isinstance(session, Session) or snapshot.hosts or (status := session.running()) is None:
        return []
    if snapshot.program is None:
        return [status.supervisor_pid]
    return [snapshot.program.pid, status.supervisor_pid]


async def _report(pids: Sequence[int], experiment: Experiment) -> None:
    if not pids or (first := read_cpu(pids)) is None:
        return
    while True:
        await asyncio.sleep(PERIOD_S)
        last = read_cpu(pids)
        if last is not None and (load := load_between(first, last)) is not None:
            experiment.observe_load(load)
