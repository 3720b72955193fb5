"""Executes the runs that a sweep's result file still lacks, locally or on a Dask cluster, and stores the results.

The file is DuckDB: `runs` has one row per run and one column per factor; `effects` has the estimates. Runs that
failed, or ran in part on numpy because kernels were not compiled, are not stored and are retried by the next call.
"""

from __future__ import annotations

import json
import time
from collections.abc import Callable, Iterator, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Protocol

import duckdb
import numpy as np

from core.commands.launch.sweep_run import Run, SweepSpec, execute, runs_of
from core.market import sql
from core.model.spans import ROOT
from core.observe.analysis.designs import EffectEstimate, effects
from core.observe.recorder.recording import STORED_FOR_ALL
from core.session.store import SessionError

FIGURES: dict[str, Callable[[dict[str, Any]], float]] = {
    "cycle_ms_p50": lambda result: result["spans"][ROOT]["p50_ms"],
    "cycle_ms_p99": lambda result: result["spans"][ROOT]["p99_ms"],
    "cycles_per_s": lambda result: result["cycles_per_s"],
    "quic_ms_p50": lambda result: result["spans"]["quic_coordination"]["p50_ms"],
    "order_ms_p50": lambda result: result["spans"]["order_execution"]["p50_ms"],
    "decisions": lambda result: float(result["decisions"]["committed"]),
    "orders": lambda result: float(result["orders"]["sent"]),
}
"""The columns of `runs` that are copied from a run's JSON result, which is also stored whole."""


class Executor(Protocol):
    """Executes runs, and yields each result with its run's number, in any order."""

    def results(self, tasks: Sequence[Any]) -> Iterator[tuple[int, Any]]: ...

    def close(self) -> None: ...


class OneAfterAnother:
    """Executes runs on this machine one at a time, because two swarms would slow each other."""

    def results(self, tasks: Sequence[Any]) -> Iterator[tuple[int, Any]]:
        for number, task in enumerate(tasks):
            yield number, execute(task)

    def close(self) -> None:
        return


@dataclass(frozen=True, slots=True)
class Finished:
    """A run that is stored in the result file."""

    cell: tuple[int, ...]
    replicate: int
    cycle_ms_p50: float
    decisions: int
    cycle_ms_mean: float | None = None


class SweepFile:
    """The DuckDB file with the results of one sweep specification."""

    def __init__(self, path: Path, spec: SweepSpec) -> None:
        """Open or create the file. Raises SessionError if it is not a result file of this specification."""
        self._spec = spec
        self._names = [sql.identifier(factor.name) for factor in spec.factors]
        wanted = json.dumps(spec.as_dict(), sort_keys=True)
        try:
            self._db = sql.connect(path, config=STORED_FOR_ALL)
            self._db.execute("CREATE TABLE IF NOT EXISTS sweep (spec VARCHAR)")
            kept = self._db.execute("SELECT spec FROM sweep").fetchone()
            unmasked = json.dumps(spec.as_dict(masked=False), sort_keys=True)  # as earlier releases stored it
            if kept is not None and kept[0] not in (wanted, unmasked):
                raise SessionError(
                    f"{path} was written for another sweep specification: choose another --db, or delete the file"
                )
            if kept is None:
                self._make(wanted)
        except duckdb.Error as error:
            raise SessionError(f"{path} cannot be used: {error}") from None

    def _make(self, spec: str) -> None:
        factors = ", ".join(f"{name} VARCHAR" for name in self._names)
        figures = ", ".join(f"{name} DOUBLE" for name in FIGURES)
        self._db.execute("INSERT INTO sweep VALUES (?)", (spec,))
        self._db.execute(
            f"CREATE TABLE runs (cell VARCHAR, replicate INTEGER, {factors}, taken VARCHAR, took_s DOUBLE,"
            f" host VARCHAR, pid BIGINT, {figures}, result VARCHAR, PRIMARY KEY (cell, replicate))"
        )
        self._db.execute("CREATE TABLE effects (name VARCHAR, ratio DOUBLE, low DOUBLE, high DOUBLE)")

    def keep(self, run: Run, found: dict[str, Any]) -> None:
        """Store a finished run durably."""
        result = found["result"]
        levels = [str(f.labels[place]) for f, place in zip(self._spec.factors, run.cell, strict=True)]
        figures = [take(result) for take in FIGURES.values()]
        values = [
            " ".join(map(str, run.cell)),
            run.replicate,
            *levels,
            time.strftime("%Y-%m-%dT%H:%M:%S%z"),
            found["took_s"],
        ]
        values += [found["host"], found["pid"], *figures, json.dumps(result)]
        self._db.execute(f"INSERT INTO runs VALUES ({', '.join('?' * len(values))})", values)
        self._db.execute("CHECKPOINT")

    def finished(self) -> list[Finished]:
        """Return the stored runs, ordered by combination of factor levels and then by replicate."""
        rows = self._db.execute(
            "SELECT cell, replicate, cycle_ms_p50, decisions, 1e3 / cycles_per_s FROM runs ORDER BY cell, replicate"
        ).fetchall()
        return [
            Finished(tuple(map(int, cell.split())), replicate, ms, int(decisions), mean_ms)
            for cell, replicate, ms, decisions, mean_ms in rows
        ]

    def write_effects(self) -> list[EffectEstimate]:
        """Estimate and store the effects on the mean cycle time from all finished runs. Raises ValueError."""
        done = self.finished()
        factors = [(factor.name, [str(level) for level in factor.labels]) for factor in self._spec.factors]
        found = effects(
            np.array([each.cell for each in done], np.int64).reshape(-1, len(factors)),
            np.array([each.replicate for each in done], np.int64),
            np.array([each.cycle_ms_mean for each in done], np.float64),
            factors,
        )
        self._db.execute("DELETE FROM effects")
        for each in found:
            self._db.execute("INSERT INTO effects VALUES (?, ?, ?, ?)", (each.name, each.ratio, each.low, each.high))
        return found

    def close(self) -> None:
        self._db.close()


def sweep(spec: SweepSpec, file: SweepFile, executor: Executor, report: Callable[[int, int], None]) -> list[str]:
    """Execute the runs that `file` lacks, and return a message for each failure. `report` gets (done, total)."""
    every = runs_of(spec)
    done = {(each.cell, each.replicate) for each in file.finished()}
    left = [run for run in every if (run.cell, run.replicate) not in done]
    finished, failed = len(every) - len(left), []
    report(finished, len(every))
    for number, found in executor.results(left):
        run = left[number]
        error = found["error"] or _not_comparable(found["result"])
        if error:
            failed.append(f"{describe(spec, run)}: {error}")
        else:
            file.keep(run, found)
        finished += 1
        report(finished, len(every))
    return failed


def _not_comparable(result: dict[str, Any]) -> str:
    """Return why a completed run's figures cannot be compared with the others, or an empty string."""
    numpy = result["numpy_kernel_cycles"]
    if not numpy:
        return ""
    return (
        f"{numpy} of {result['cycles']} cycles ran on numpy because kernels were not compiled: run tradetui"
        " doctor --warm on that machine"
    )


def describe(spec: SweepSpec, run: Run) -> str:
    """Return a run's label, such as `b=on p=off, replicate 1`."""
    words = (f"{f.name}={f.labels[place]}" for f, place in zip(spec.factors, run.cell, strict=True))
    return f"{' '.join(words)}, replicate {run.replicate}"
