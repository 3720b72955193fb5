"""Blames a wait for several tasks, as in `asyncio.gather`, on the task that finished last."""

from __future__ import annotations

from collections.abc import Mapping, Sequence

from msgspec.structs import replace

from core.timing.causes.evidence import Branch, Reading
from core.timing.probe.agent.waits import Wait


def with_last_tasks(readings: Sequence[Reading], cycle: int) -> list[Reading]:
    """Return `readings`, in which each sample of the suspended `cycle` has the wait and place of its decisive task."""
    last_seen_ns = {branch.task: each.time_ns for each in readings if each.cycle == cycle for branch in each.branches}
    resolved = list(readings)
    decisive: Branch | None = None
    for index, reading in enumerate(readings):
        if reading.cycle != cycle:
            continue
        if reading.branches:
            decisive = _decisive(reading.branches, last_seen_ns)
        if decisive is not None and reading.awaiting and not reading.task:
            resolved[index] = replace(reading, wait=decisive.wait, where=decisive.where)
    return resolved


def _decisive(branches: Sequence[Branch], last_seen_ns: Mapping[int, int]) -> Branch | None:
    """Return the branch to blame; None if the cycle awaits only one chain of tasks, so that the sample is right."""
    if len({each.parent for each in branches}) == len(branches):
        return None
    # A parent precedes its children, so going backwards resolves the children first.
    resolved: list[Branch] = []
    for branch in reversed(branches):
        children = [each for each in resolved if each.parent == branch.task]
        latest_ns = max((last_seen_ns[each.task] for each in children), default=0)
        last = [each for each in children if last_seen_ns[each.task] == latest_ns] or [branch]
        # If the samples cannot tell which of several functions ended last, the line that awaits them is named.
        is_one_function = len({each.where.rpartition(":")[0] for each in last}) == 1
        is_one_wait = len({each.wait for each in last}) == 1
        where = last[0].where if is_one_function else branch.where
        resolved.append(replace(branch, wait=last[0].wait if is_one_wait else Wait.UNKNOWN, where=where))
    return resolved[-1]
