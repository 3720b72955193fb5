"""Keeps a monitor's results up to date, and completes them from the recording after an attach or a seek."""

from __future__ import annotations

import asyncio
import contextlib
from collections.abc import Sequence
from dataclasses import replace
from enum import Enum
from typing import Final

from core.model.records import SwarmSnapshot
from core.observe.analysis.experiment_log import ExperimentState
from core.observe.analysis.key_conditions import crowding
from core.observe.analysis.results.change import WARM_UP_CYCLES
from core.observe.analysis.results.log import ResultLog, disturbances_of
from core.observe.analysis.results.table import Results, build_results, former_cycles
from core.observe.analysis.statistics import newer_than
from core.session.store import Session

TABLE_INTERVAL_NS: Final = 1_000_000_000
"""Computing intervals for every frame would load the machine, and only after a key."""
START_CYCLES: Final = 50
"""A monitor whose first snapshot ends within this many cycles has seen the session from its start."""


class Past(Enum):
    """What a monitor knows of the cycles that it did not watch. The value is a note for the table."""

    KNOWN = ""
    UNREAD = "Earlier results are not read yet."
    READING = "Reading earlier results from the recording…"
    UNREADABLE = "The recording cannot be read, so earlier results may be missing."
    INCOMPLETE = "The recording lacks some cycles, so earlier results may be missing."
    ELSEWHERE = "The recording is not on this machine, so earlier results may be missing."


class ResultTracker:
    """Feeds each snapshot's new cycles to a `ResultLog`. The recording is read only once the results are wanted."""

    def __init__(self) -> None:
        self.past = Past.KNOWN
        self._log = ResultLog()
        self._results = Results()
        self._snapshot: SwarmSnapshot | None = None
        self._experiments: Sequence[ExperimentState] = ()
        self._built_events: object = None
        self._built_cycle = 0
        self._built_ns = 0
        self._is_whole = True
        """Whether the snapshots have held every cycle of the session."""
        self._reading = asyncio.Lock()

    def update(self, snapshot: SwarmSnapshot, experiments: Sequence[ExperimentState], *, at_once: bool) -> Results:
        """Add the new cycles, and return the results. Unless `at_once`, their figures may be a second old."""
        earlier = self._snapshot or snapshot
        if self._log.last is None or former_cycles(snapshot) != former_cycles(earlier):
            self._log = ResultLog(crowding(snapshot))
        self._snapshot = snapshot
        self._take_experiments(_as_of(snapshot, experiments))
        self._notice_missed_cycles(snapshot)
        # A fault that has just ended may still have slowed the new cycles.
        self._add(snapshot, max(_disturbances(snapshot), _disturbances(earlier), key=len))
        # A key's first cycle and an experiment's end are shown without delay.
        last_toggles = self._log.last and self._log.last.toggles
        events = (last_toggles, snapshot.toggles, snapshot.condition, [each.ended_ns for each in self._experiments])
        is_due = at_once or snapshot.taken_ns == earlier.taken_ns
        is_due = is_due or abs(snapshot.taken_ns - self._built_ns) >= TABLE_INTERVAL_NS
        if events != self._built_events or (is_due and self._last_cycle != self._built_cycle):
            self._built_events = events
            self._built_cycle = self._last_cycle
            self._built_ns = snapshot.taken_ns
            self._results = build_results(self._log, self._experiments, snapshot)
        return self.results

    @property
    def results(self) -> Results:
        if self.past is Past.KNOWN or self._is_whole:
            return self._results
        return replace(self._results, omissions=(self.past.value, *self._results.omissions))

    async def complete(self, source: object) -> Results:
        """Read the cycles that this monitor missed from the recording of `source`, and return the results."""
        async with self._reading:
            asked = self._snapshot
            if self.past is Past.UNREAD and asked is not None:
                self.past = Past.READING
                try:
                    found = await asyncio.to_thread(_read, source, asked, self._experiments)
                except asyncio.CancelledError:  # The monitor closes, and its conclusion will ask again.
                    self.past = Past.UNREAD
                    raise
                self.past = found if isinstance(found, Past) else self._continue_from(found, asked)
        return self.results

    def _continue_from(self, log: ResultLog, asked: SwarmSnapshot) -> Past:
        latest = self._snapshot or asked
        if former_cycles(latest) != former_cycles(asked):
            return Past.KNOWN
        # The cycle that a stop interrupts is never recorded, so a resumed session has a small gap.
        has_gap = log.last is not None and asked.cycles[0].cycle - log.last.cycle - 1 > WARM_UP_CYCLES
        past = Past.INCOMPLETE if has_gap and asked.program is None else Past.KNOWN
        if past is Past.INCOMPLETE and self._log.first is not None and self._log.first.cycle < asked.cycles[0].cycle:
            return past  # The recorder has stopped, and this monitor may have watched more than it.
        self._log = log
        for snapshot in (asked, latest):
            self._add(snapshot, _disturbances(snapshot))
        self._results = build_results(log, self._experiments, latest)
        return Past.UNREAD if self.past is Past.UNREAD else past

    @property
    def _last_cycle(self) -> int:
        return 0 if self._log.last is None else self._log.last.cycle

    def _add(self, snapshot: SwarmSnapshot, disturbances: tuple[str, ...]) -> None:
        fresh = newer_than(snapshot.cycles, max(self._last_cycle, former_cycles(snapshot)))
        self._log.add(fresh, self._experiments, disturbances)

    def _take_experiments(self, experiments: Sequence[ExperimentState]) -> None:
        """Ask for the recording if another client's experiment has ended, because its cycles counted as keys."""
        known = {each.started_ns for each in self._experiments}
        foreign = [each for each in experiments if not each.running and each.started_ns not in known]
        last = self._log.last
        if last is not None and any(each.started_ns <= last.started_ns for each in foreign):
            self.past = Past.UNREAD
        self._experiments = experiments

    def _notice_missed_cycles(self, snapshot: SwarmSnapshot) -> None:
        if not snapshot.cycles:
            return
        known = max(self._last_cycle, former_cycles(snapshot))
        if snapshot.cycles[0].cycle > known + 1:
            self._is_whole = False
            self.past = Past.UNREAD
        elif not known and snapshot.cycles_total > START_CYCLES:  # only the recording has the faults of those cycles
            self.past = Past.UNREAD


def _disturbances(snapshot: SwarmSnapshot) -> tuple[str, ...]:
    return disturbances_of(snapshot.captions, snapshot.trading)


def _as_of(snapshot: SwarmSnapshot, experiments: Sequence[ExperimentState]) -> Sequence[ExperimentState]:
    """Return the experiments as they stood at a replay's position, so that the table shows no future result."""
    if not snapshot.recorded_ns:
        return experiments
    begun = (each for each in experiments if each.started_ns <= snapshot.taken_ns)
    return [each if each.ended_ns <= snapshot.taken_ns else replace(each, running=True, ended_ns=0) for each in begun]


def _read(source: object, until: SwarmSnapshot, experiments: Sequence[ExperimentState]) -> ResultLog | Past:
    recording = getattr(source, "recording", None)
    session = getattr(source, "session", None)
    if recording is None and not isinstance(session, Session):
        return Past.ELSEWHERE
    # Imported late, so that a monitor that has watched every cycle does not load the database.
    from core.observe.recorder.recording import RecordingError, SessionRecording
    from core.observe.recorder.results import read_results

    try:
        if recording is not None:
            return read_results(recording, until, experiments)
        if session is None or not session.recording_file.exists():
            return Past.ELSEWHERE
        with contextlib.closing(SessionRecording(session.recording_file, read_only=True)) as opened:
            return read_results(opened, until, experiments)
    except RecordingError:
        return Past.UNREADABLE
