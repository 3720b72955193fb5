"""Finds the hangs of a profiled program: from its probe's sightings, or from outside once the probe falls silent."""

from __future__ import annotations

import time
from collections import deque
from collections.abc import Callable
from dataclasses import dataclass, replace
from typing import Final, NamedTuple

from core.model.hangs import Hang, HangState
from core.model.traced_cycles import PROGRAM, CycleCause
from core.observe.client.hangs.frozen import SilentProcess, printable_places
from core.observe.program import messages
from core.timing.hangs.log import HangLog, UsualPauses, UsualTimes, cause_of

SILENCE_S: Final = 0.75
LOOK_S: Final = 0.25
NEWS_MAX: Final = 100
MISSES_MAX: Final = 2
"""Work has ended once it is absent from this many messages. Meanwhile its cycle arrives, with the exact duration."""


class _Key(NamedTuple):
    cycle: int = 0
    call: int = 0


_SILENCE: Final = _Key()


@dataclass(slots=True)
class _Followed:
    sighting: Hang
    seen_s: float
    misses: int = 0


class ProgramHangs:
    """Follows the measured process."""

    def __init__(self) -> None:
        self.news: deque[Hang] = deque(maxlen=NEWS_MAX)
        """The hangs that have begun or ended, until the collector takes them for the event log."""
        self.log = HangLog(self.news.append)
        self._program: messages.Decoder | None = None
        self._followed: dict[_Key, _Followed] = {}
        self._cycles = UsualTimes()
        self._pauses = UsualPauses()
        self._cycle_end_ns = 0
        self._calls: dict[str, tuple[int, float]] = {}
        """For each candidate for the cycle, its number of calls or passes, and when that last changed."""
        self._thread = 0
        self._heard_s = 0.0
        self._look_due_s = 0.0
        self._silent: SilentProcess | None = None

    @property
    def is_cycle_overdue(self) -> bool:
        return any(each.cycle is not None and each.usual_ms is not None for each in self.log.open)

    def take(self, program: messages.Decoder, message: messages.Message, earlier_cycles: int) -> None:
        """Process a message of the measured process, whose cycle numbers continue from `earlier_cycles`."""
        if program is not self._program:
            self.end_all(HangState.ENDED)
            self._program = program
            self._thread = 0
        self._heard_s = time.monotonic()
        self._look_due_s = self._heard_s + SILENCE_S
        self._silent = None
        match message:
            case messages.Sightings():
                self._take_sightings(message, earlier_cycles)
            case messages.Cycles():
                for cycle in message.cycles:
                    self._take_cycle(cycle, earlier_cycles)
            case messages.Candidates():
                self._take_candidates(message)
            case messages.Closed():
                self.end_all(HangState.UNFINISHED)

    def forget_usual_times(self) -> None:
        """Call this when another function or loop becomes the cycle."""
        self._cycles = UsualTimes()
        self._pauses = UsualPauses()
        self._cycle_end_ns = 0

    def end_all(self, state: HangState) -> None:
        """Stop following the process."""
        for key, followed in list(self._followed.items()):
            self._end(key, HangState.ENDED if followed.misses else state)
        self._program = None

    def look_if_silent(self, is_ours: Callable[[int], bool]) -> None:
        """Inspect the process if its probe is silent. `is_ours` checks the process id, which the probe reported."""
        program = self._program
        now_s = time.monotonic()
        if program is None or program.exited or now_s < self._look_due_s:
            return
        self._look_due_s = now_s + LOOK_S
        if self._silent is None and is_ours(program.pid):
            self._silent = SilentProcess(program.pid)
        freeze = None if self._silent is None else self._silent.look(self._thread or program.pid)
        if freeze is None:
            return
        stack = freeze.places({each.file: each.name.partition(":")[0] for each in program.frames})
        key = next((key for key, each in self._followed.items() if not each.misses), _SILENCE)
        if key in self._followed:
            last = self._followed[key].sighting
            seen_s = self._followed[key].seen_s
        else:
            seen_s = self._heard_s
            last = Hang(PROGRAM, None, time.time_ns() - int(1e9 * (now_s - self._heard_s)), 0.0, freeze.cause)
        age_ms = last.ms + 1e3 * (time.monotonic() - seen_s)  # Unix time would jump after a suspend.
        sighting = replace(last, ms=age_ms, cause=freeze.cause, stack=stack)
        self._see(key, sighting, self._cycles if self._cycle_end_ns else UsualTimes())

    def _take_sightings(self, message: messages.Sightings, earlier_cycles: int) -> None:
        self._thread = message.thread
        for followed in self._followed.values():
            followed.misses += 1
        for row in message.rows:
            key = _Key(row.cycle, row.call)
            if row.is_pause and key not in self._followed and not self._pauses.is_unusual(row.age_ns / 1e6, row.wait):
                continue
            age_ns = row.age_ns if row.cycle or row.is_pause else self._untimed_age_ns(row)
            sighting = Hang(
                process=PROGRAM,
                cycle=earlier_cycles + row.cycle if row.cycle else None,
                started_ns=time.time_ns() - age_ns,
                ms=age_ns / 1e6,
                cause=CycleCause.EVENT_LOOP if row.is_other_task else cause_of(row.wait),
                stack=printable_places(row.stack),
                is_pause=row.is_pause,
                is_on_pipe=row.is_on_pipe,
            )
            if row.cycle:
                self._identify_silence(row.cycle, earlier_cycles, range(sighting.started_ns, time.time_ns()))
            elif key in self._followed and sighting.ms < self._followed[key].sighting.ms:
                self._end(key, HangState.ENDED)
            self._see(key, sighting, self._usual_times(row))
        for key in [key for key, each in self._followed.items() if each.misses >= MISSES_MAX]:
            self._end(key, HangState.ENDED)

    def _usual_times(self, row: messages.Sighting) -> UsualTimes:
        if row.is_between or row.is_pause:
            return self._pauses
        if row.cycle or (row.loop and not self._cycle_end_ns):
            return self._cycles
        return UsualTimes()  # Start-up, or another loop than the timed one, cannot be compared with cycles.

    def _untimed_age_ns(self, row: messages.Sighting) -> int:
        """Return the age of an untimed call. A busy loop can look like one long call, but its counts rise."""
        names = [row.loop] if row.loop else [place.rpartition(":")[0] for place in row.stack]
        changes_s = [self._calls[name][1] for name in names if name in self._calls]
        return min([row.age_ns, *(int(1e9 * (self._heard_s - each)) for each in changes_s)])

    def _take_candidates(self, message: messages.Candidates) -> None:
        before = self._calls
        self._calls = {}
        for row in message.rows:
            is_same = row.name in before and before[row.name][0] == row.calls
            self._calls[row.name] = before[row.name] if is_same else (row.calls, self._heard_s)

    def _take_cycle(self, cycle: messages.Cycle, earlier_cycles: int) -> None:
        end_ns = cycle.started_ns + cycle.wall_ns
        if self._followed:
            self._identify_silence(cycle.number, earlier_cycles, range(cycle.started_ns, end_ns))
            self._end(_Key(cycle.number), HangState.FAILED if cycle.failed else HangState.ENDED, cycle.wall_ns / 1e6)
        self._cycles.add(cycle.wall_ns / 1e6)
        if self._cycle_end_ns:
            self._pauses.add(max(cycle.started_ns - self._cycle_end_ns, 0) / 1e6)
        self._cycle_end_ns = end_ns

    def _identify_silence(self, number: int, earlier_cycles: int, during_ns: range) -> None:
        """Attribute a silence that has just ended to the cycle `number`, if that was running in the middle of it."""
        silence = self._followed.get(_SILENCE)
        if silence is not None and silence.sighting.started_ns + int(1e6 * silence.sighting.ms / 2) in during_ns:
            self._followed[_Key(number)] = self._followed.pop(_SILENCE)
            self.log.identify(_SILENCE, _Key(number), earlier_cycles + number, self._cycles)

    def _see(self, key: _Key, sighting: Hang, usual: UsualTimes) -> None:
        self._followed[key] = _Followed(sighting, time.monotonic())
        self.log.see(key, sighting, usual)

    def _end(self, key: _Key, state: HangState, ms: float | None = None) -> None:
        self._followed.pop(key, None)
        self.log.end(key, state, ms)
