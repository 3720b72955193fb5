"""Divides a program's whole run into parts that add up to it. It does no I/O.

The start-up, the cycles and the time between them are measured. Samples then divide the time between cycles.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Collection
from typing import Final

from core.model.loop import span_name
from core.model.program import RunKind, RunPart
from core.observe.program.messages import Run

PARTS_MAX: Final = 12
SHARE_MIN: Final = 0.005
"""A function with less than this share of the run is counted as `RunKind.OTHER`."""


def run_parts(runs: Collection[Run]) -> tuple[RunPart, ...]:
    """Return the parts of the runs of all measured processes together, the largest first."""
    times_ms: defaultdict[tuple[RunKind, str], list[float]] = defaultdict(lambda: [0.0, 0.0, 0.0])
    inner: defaultdict[tuple[RunKind, str], Counter[str]] = defaultdict(Counter)
    total_ms = sum(run.run_ns for run in runs) / 1e6
    if not total_ms:
        return ()
    for run in runs:
        start_up_ns = min(run.start_up_ns, run.run_ns)
        cycles_ns = min(run.cycles_ns, run.run_ns - start_up_ns)
        times_ms[RunKind.START_UP, ""][0] += start_up_ns / 1e6
        times_ms[RunKind.CYCLES, ""][0] += cycles_ns / 1e6
        sampled_ns = max(run.sampled_ns, sum(row.ns for row in run.rows), 1)
        for row in run.rows:
            key = RunKind(row.activity.value), row.name and span_name(row.name)
            times_ms[key][0] += row.ns / sampled_ns * (run.run_ns - start_up_ns - cycles_ns) / 1e6
            times_ms[key][1] += row.overlapping_ns / 1e6
            times_ms[key][2] += row.computing_ns / 1e6
            inner[key][row.innermost and span_name(row.innermost)] += row.ns + row.overlapping_ns
    parts = []
    for (kind, name), (ms, overlapping_ms, computing_ms) in times_ms.items():
        mostly_in, sampled_ms = "", inner[kind, name].total() / 1e6
        if name and (largest := inner[kind, name].most_common(1)[0][0]) != name:
            mostly_in = largest
        if not name or ms + overlapping_ms >= SHARE_MIN * total_ms:
            is_waiting = bool(name) and computing_ms < sampled_ms / 4
            parts.append(RunPart(kind, name, ms, overlapping_ms, mostly_in, is_waiting))
    parts.sort(key=lambda part: -part.ms - part.overlapping_ms)
    parts = [part for rank, part in enumerate(parts) if rank < PARTS_MAX or not part.function]
    parts.append(RunPart(RunKind.OTHER, "", total_ms - sum(part.ms for part in parts)))
    return tuple(part for part in parts if part.ms + part.overlapping_ms > 1e-6)
