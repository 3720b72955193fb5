"""Reads a profiled program's recording, and computes the values for its report."""

from __future__ import annotations

import contextlib
import time
from dataclasses import asdict, dataclass, replace
from typing import Any, Final

from core.model.hangs import hangs_json
from core.model.program import ProgramStatus
from core.model.records import CycleRecord, SwarmSnapshot
from core.model.text.formats import TimeForm, format_time
from core.model.toggles import BASELINE, Toggles
from core.observe.analysis import experiment_log
from core.observe.analysis.direction import from_off_to_on
from core.observe.analysis.experiment_log import ExperimentState
from core.observe.analysis.prediction.gains import Gains, span_gains
from core.observe.analysis.results.table import Results, build_results
from core.observe.analysis.rhythm import HeavyCycles, counted_cycles, heavy_cycles, slowest_cycles
from core.observe.analysis.statistics import SpanTable, by_toggles, cycle_parts, span_table
from core.observe.client.slowdowns import slowdowns_json, unclear_growth_notes
from core.observe.recorder.recording import SessionRecording
from core.observe.recorder.results import read_results
from core.observe.report.evidence import CYCLES_MIN, CYCLES_READ
from core.observe.report.profile import RankedSpan, ranking
from core.observe.report.results.document import results_values
from core.observe.report.stored_experiments import read_stored_experiments
from core.session.store import Session, SessionError

SLOWEST_SHOWN: Final = 5


@dataclass(frozen=True, slots=True)
class ProgramRun:
    """The final snapshot and status in a program's recording."""

    end: SwarmSnapshot
    program: ProgramStatus
    cycles_recorded: int

    def cycles_by_setting(self) -> dict[Toggles, list[CycleRecord]]:
        """Return the usable cycles for each setting of the switches, the setting with the most cycles first."""
        groups = by_toggles(self.end.cycles)
        counted = {key: counted_cycles(group, key, self.program.counted_from_cycle) for key, group in groups.items()}
        return dict(sorted(counted.items(), key=lambda item: -len(item[1])))


def read_run(session: Session) -> ProgramRun:
    """Read the recording of a profiled program.
    Raises RecordingError if it is unreadable or empty, and SessionError if the session is a swarm."""
    with contextlib.closing(SessionRecording(session.recording_file, read_only=True)) as recording:
        end = recording.snapshot(recording.span_ns()[1], CYCLES_READ, 0, 0)
        if end.program is None:
            raise SessionError(f"the recording in {session.directory} is not that of a profiled program")
        cycles = tuple(each for each in end.cycles if each.cycle > end.program.former_cycles)
        return ProgramRun(replace(end, cycles=cycles), end.program, recording.cycle_count())


@dataclass(frozen=True, slots=True)
class ProgramReport:
    session: str
    made: str
    machine: dict[str, Any]
    run: ProgramRun
    toggles: Toggles
    cycles: tuple[CycleRecord, ...]
    """The cycles used for `table` and `ranking`: those under `toggles` in which every stage was timed."""
    table: SpanTable
    ranking: tuple[RankedSpan, ...]
    """The stages and `untimed`, ranked by their exclusive share of the total time."""
    gains: Gains
    heavy: HeavyCycles | None
    slowest: tuple[CycleRecord, ...]
    experiments: tuple[ExperimentState, ...]
    experiments_damaged: int
    results: Results

    @property
    def has_intervals(self) -> bool:
        return len(self.cycles) >= CYCLES_MIN


def make_program_report(session: Session, toggles: Toggles | None = None) -> ProgramReport:
    """Report on the cycles that ran under `toggles`.

    The default is all switches off or, if no such cycle ran, the setting with the most cycles. Raises SessionError if
    no cycle ran under `toggles`, and the exceptions of `read_run`.
    """
    run = read_run(session)
    loop, groups = run.program.loop, run.cycles_by_setting()
    if toggles is None:
        toggles = BASELINE if BASELINE in groups else next(iter(groups), BASELINE)
    if toggles not in groups:
        found = "; ".join(f"{len(found):,} with {loop.in_words(setting)}" for setting, found in groups.items())
        raise SessionError(f"no cycle of {session.directory.name} ran with these --toggles; it has {found or 'none'}")
    cycles = groups[toggles]
    table = span_table(cycles, loop.spans)
    ran = {row.name for row in table.rows if row.inclusive_ms}
    stored = read_stored_experiments(session.experiments_file)
    experiments = tuple(from_off_to_on(each, loop.switches) for each in stored.states)
    with contextlib.closing(SessionRecording(session.recording_file, read_only=True)) as recording:
        log = read_results(recording, run.end, experiments)
    return ProgramReport(
        session=session.directory.name,
        made=format_time(time.time_ns(), TimeForm.MINUTE, with_zone=False),
        machine=session.machine(),
        run=run,
        toggles=toggles,
        cycles=tuple(cycles),
        table=table,
        ranking=tuple(
            each for each in ranking(cycles, table)[:-1] if each.name in ran or not run.program.former_cycles
        ),
        gains=span_gains(cycles, {}, loop.spans),
        heavy=heavy_cycles(cycles),
        slowest=slowest_cycles((each for each in run.end.cycles if each.toggles == toggles), SLOWEST_SHOWN),
        experiments=experiments,
        experiments_damaged=stored.damaged,
        results=build_results(log, experiments, run.end),
    )


def to_dict(report: ProgramReport) -> dict[str, Any]:
    """Convert the report to JSON values. Times are ms per cycle, shares are 0 to 1; a ratio above 1 means faster."""
    program, table = report.run.program, report.table
    return {
        "session": report.session,
        "made": report.made,
        "machine": report.machine,
        "command": program.command,
        "exit_code": program.exit_code,
        "captions": list(report.run.end.captions),
        "switches": {each.name: report.toggles.is_on(each.key) for each in program.loop.switches},
        "confidence": 0.95,
        "summary": {
            "cycle": table.tree.root,
            "cycles": table.cycles,
            "cycles_total": report.run.end.cycles_total,
            "cycle_ms_mean": table.wall_ms / table.cycles,
            "cycle_ms_p50": table.root.p50_ms,
            "cycle_ms_p99": table.root.p99_ms,
            "cycle_ms_max": table.root.max_ms,
            "heavy_cycles": None if report.heavy is None else asdict(report.heavy),
        },
        "results": results_values(report.results, program.loop),
        "run": [asdict(part) for part in program.run],
        "sampled_lines": [asdict(line) for line in program.lines],
        "ranking": [_stage(report, stage) for stage in report.ranking],
        "slowest_cycles": [
            {
                "cycle": each.cycle,
                "started_ns": each.started_ns,
                "wall_ms": each.wall_ms,
                "own_ms": dict(cycle_parts(each)),
            }
            for each in report.slowest
        ],
        "slowdowns": slowdowns_json(program.slowdowns),
        "notes": unclear_growth_notes(program),
        "tries": [asdict(each) for each in program.tries],
        "experiments": [experiment_log.to_dict(each) for each in report.experiments],
        "hangs": hangs_json(program.hangs),
    }


def _stage(report: ProgramReport, stage: RankedSpan) -> dict[str, Any]:
    halved = report.gains[stage.name].halved
    values = asdict(stage) | {"gain_if_halved": halved.cycle, "gain_if_halved_is_bound": halved.is_bound}
    if not report.has_intervals:
        values |= {"low": None, "high": None}
    return values | asdict(report.table.tree[stage.name]) if stage.name in report.table.tree else values
