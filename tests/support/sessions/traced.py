"""Builds traced cycles, and adds them to recordings."""

from __future__ import annotations

from collections.abc import Sequence
from contextlib import closing
from pathlib import Path

import duckdb

from core.model.traced_cycles import PROGRAM, CycleCause, Segment, StageCall, TracedCycle, Verdict
from core.observe.recorder.recording import SessionRecording
from tests.support.program import FakeProgram

USUAL_MS = 10.0


def usual(cycle: int, process: str = PROGRAM) -> TracedCycle:
    path = (Segment(0, round(USUAL_MS * 1e6), CycleCause.COMPUTING, process),)
    return TracedCycle(cycle, cycle * 10**9, USUAL_MS, USUAL_MS, process, {CycleCause.COMPUTING: USUAL_MS}, path)


def slow(
    cycle: int,
    excess_ms: float = 50.0,
    cause: CycleCause = CycleCause.DISK,
    *,
    process: str = PROGRAM,
    where: str = "bot:save:12",
    thread: str = "",
    usual_cycle: int = 0,
    skipped: int = 0,
) -> TracedCycle:
    """Return a cycle that computes as long as usual, and then loses `excess_ms` to `cause`."""
    base, ms = usual(cycle, process), USUAL_MS + excess_ms
    stall = Segment(base.path[0].end_ns, round(ms * 1e6), cause, process, thread, where)
    return TracedCycle(
        *(cycle, base.started_ns, ms, USUAL_MS, process),
        parts_ms=base.parts_ms | {cause: base.parts_ms.get(cause, 0.0) + excess_ms},
        path=(*base.path, stall),
        stages=(StageCall("work", 1, 0, stall.end_ns), StageCall("save", 2, stall.start_ns, stall.end_ns)),
        verdict=Verdict(cause, process, {cause: excess_ms}, thread, where),
        usual_cycle=usual_cycle,
        skipped=skipped,
    )


def untraced_program() -> FakeProgram:
    """Return a program whose snapshots and recordings have no traces, like those of an earlier release."""
    program = FakeProgram()
    program.tracer.kept = None
    return program


def add_traced(path: Path, traced: Sequence[TracedCycle]) -> None:
    with closing(SessionRecording(path)) as recording:
        recording.add_traced(traced)


def alter(path: Path, statement: str) -> None:
    """Run an SQL statement on a recording, for example to damage it."""
    with duckdb.connect(str(path)) as database:
        database.execute(statement)
