"""Rebuilds the results of a session's keys from its recording, reading only the cycles near a change."""

from __future__ import annotations

from bisect import bisect_right
from collections.abc import Iterator, Sequence
from itertools import groupby
from typing import Final

import duckdb
import msgspec
import numpy as np

from core.model.records import CycleRecord, SwarmSnapshot
from core.observe.analysis.experiment_log import ExperimentState
from core.observe.analysis.key_conditions import crowding
from core.observe.analysis.results.change import CYCLES_KEPT, WARM_UP_CYCLES
from core.observe.analysis.results.log import ResultLog, disturbances_of
from core.observe.analysis.results.table import former_cycles
from core.observe.recorder.cycle_table import cycles_of
from core.observe.recorder.recording import RecordingError, SessionRecording, read_state_notes

NEAR_CYCLES: Final = CYCLES_KEPT + WARM_UP_CYCLES
CYCLES_PER_READ: Final = 2_000
_RUN_COLUMNS: Final = ("toggles", "condition", "leader", "numpy_kernels")
"""The columns whose change ends a run. A program's recording, or that of an earlier release, lacks some."""


class _Disturbances:
    """The faults and trading states over time. One counts from the last state without it to the next such state."""

    def __init__(self, database: duckdb.DuckDBPyConnection) -> None:
        self.changes_ns: list[int] = []
        self._values: list[tuple[str, ...]] = [()]
        previous_ns = 0
        previous = None
        for taken_ns, notes in read_state_notes(database):
            if notes != previous:
                found = disturbances_of(notes.captions, notes.trading)
                if found != self._values[-1]:
                    has_ended = len(found) < len(self._values[-1])
                    self.changes_ns.append(taken_ns if has_ended else previous_ns)
                    self._values.append(found)
            previous_ns = taken_ns
            previous = notes

    def during(self, record: CycleRecord) -> tuple[str, ...]:
        return self._values[bisect_right(self.changes_ns, record.started_ns)]


def read_results(
    recording: SessionRecording, until: SwarmSnapshot, experiments: Sequence[ExperimentState]
) -> ResultLog:
    """Return the log of the recorded cycles up to the snapshot `until`. Raises RecordingError.

    Another thread may use `recording` meanwhile.
    """
    log = ResultLog(crowding(until))
    try:
        with recording.cursor() as database:
            disturbances = _Disturbances(database)
            changes_ns = [time_ns for each in experiments for time_ns in (each.started_ns, each.ended_ns)]
            for bounds in _ranges_to_read(database, until, changes_ns + disturbances.changes_ns):
                found = database.execute("FROM cycles WHERE cycle BETWEEN ? AND ? ORDER BY cycle", bounds)
                for during, cycles in groupby(cycles_of(found.fetchnumpy(), recording.tree), disturbances.during):
                    log.add(list(cycles), experiments, during)
    except (duckdb.Error, msgspec.DecodeError, TypeError, ValueError) as error:
        raise RecordingError(f"{recording.path} cannot be read: {' '.join(str(error).split())}") from None
    return log


def _ranges_to_read(
    database: duckdb.DuckDBPyConnection, until: SwarmSnapshot, changes_ns: Sequence[int]
) -> Iterator[tuple[int, int]]:
    """Yield the first and last number of each stretch of cycles near an end of a run, or near one of `changes_ns`."""
    columns = [name for name, *_ in database.execute("DESCRIBE cycles").fetchall() if name in _RUN_COLUMNS]
    found = database.execute(
        f"SELECT cycle, started_ns, hash({', '.join(columns)}) AS run FROM cycles"
        " WHERE cycle > ? AND cycle <= ? ORDER BY cycle",
        (former_cycles(until), until.cycles[-1].cycle if until.cycles else 0),
    ).fetchnumpy()
    numbers = np.asarray(found["cycle"])
    run_starts = np.flatnonzero(np.diff(found["run"])) + 1
    is_near = np.zeros(len(numbers), bool)
    for at in (0, len(numbers), *run_starts, *np.searchsorted(found["started_ns"], changes_ns)):
        is_near[max(0, at - NEAR_CYCLES) : at + NEAR_CYCLES] = True
    edges = np.flatnonzero(np.diff(is_near, prepend=False, append=False))
    for start, end in edges.reshape(-1, 2).tolist():
        for at in range(start, end, CYCLES_PER_READ):
            yield int(numbers[at]), int(numbers[min(end, at + CYCLES_PER_READ) - 1])
