"""The state of a program under `tradetui profile`, as monitors and recordings see it."""

from __future__ import annotations

import signal
from dataclasses import dataclass
from enum import StrEnum
from typing import Final

from core.model.hangs import Hang, HangState
from core.model.loop import Loop, function_of
from core.model.tries import TryResult

MEMORY_GROWTH_BYTES_MIN: Final = 1_000_000
MEMORY_GROWTH_SHARE_MIN: Final = 0.02
_SIGNAL_NAMES: Final = {each.value: each.name for each in signal.Signals}


class ProgramState(StrEnum):
    STARTING = "starting"
    """The probe has not reported yet."""
    RUNNING = "running"
    ENDED = "ended"
    LOST = "lost"
    """The connection is gone, and the program may still run."""
    DETACHED = "detached"
    """The probe has left a program that `--pid` named."""


@dataclass(frozen=True, slots=True)
class OpenSpan:
    """A cycle or stage that has begun and not ended."""

    name: str
    started_ns: int


class RunKind(StrEnum):
    START_UP = "start-up"
    """From the start of Python to the first cycle."""
    CYCLES = "cycles"
    HANDLER = "handler"
    """A function that runs outside cycles in their thread, as a callback, task or greenlet."""
    THREAD = "thread"
    WORKERS = "workers"
    """The processes that the measured one has started. Their processor time is `overlapping_ms`."""
    IDLE = "idle"
    OTHER = "other"
    """Small functions, and time that no sample has seen."""


@dataclass(frozen=True, slots=True)
class RunPart:
    """A part of a program's whole run. The `ms` of all parts add up to the run."""

    kind: RunKind
    function: str
    ms: float
    overlapping_ms: float = 0.0
    """Further time that the function ran during a cycle or another part."""
    mostly_in: str = ""
    """The user's function below `function` that has the most samples, if any has more than `function` itself."""
    is_waiting: bool = False
    """Whether the function mostly waits."""

    @property
    def name(self) -> str:
        return self.function or self.kind.value

    @property
    def is_sampled(self) -> bool:
        return self.kind not in (RunKind.START_UP, RunKind.CYCLES)

    @property
    def remark(self) -> str:
        """Describe a function's part, as in `thread, in fit, +1.2 s parallel`."""
        words = (
            "thread" * (self.kind is RunKind.THREAD),
            "waits" * self.is_waiting,
            self.mostly_in and f"in {function_of(self.mostly_in)}",
            f"+{self.overlapping_ms / 1e3:,.1f} s parallel" * (self.overlapping_ms >= 50),
        )
        return ", ".join(filter(None, words))


@dataclass(frozen=True, slots=True)
class SampledLine:
    """What stack samples found on one line of a stage, or of the cycle's function."""

    stage: str
    line: int
    """0 if the line is unknown."""
    call: str
    """The untimed function that the line was calling, such as a library's or a generator; empty if there was none."""
    share: float
    """The share of the stage's own time; for the cycle's function, of the untimed time."""


@dataclass(frozen=True, slots=True)
class CycleCandidate:
    """A function, or a loop named `MODULE:FUNCTION@LINE`, that could be the cycle."""

    name: str
    share: float
    """Its sampled share of the run, without the pauses of loops."""
    repeats: bool


@dataclass(frozen=True, slots=True)
class Slowdown:
    """A stage whose own time per cycle has grown over the run. The cycle's name stands for its untimed time."""

    stage: str
    before_ms: float
    after_ms: float
    before_cycle: int
    after_cycle: int
    """The two times are means over the cycles around these two."""
    memory_before_bytes: int | None = None
    memory_after_bytes: int | None = None
    """The resident memory of the process at those cycles; None if it could not be read."""
    is_before_a_bound: bool = False
    """Whether the stage was not timed at first, so that `before_ms` is only an upper bound."""
    mostly_in: str = ""
    """The function that most of the growth is in, if the stage's figures include the time of that function."""
    inside: str = ""
    """The enclosing stage; empty directly below the cycle."""
    cpu_queue_before_ms: float | None = None
    cpu_queue_after_ms: float | None = None
    """The whole cycle's wait for a processor, part of which is in the stage's times; None if small or unknown."""

    @property
    def growth_ms(self) -> float:
        return self.after_ms - self.before_ms

    @property
    def memory_grew(self) -> bool | None:
        if self.memory_before_bytes is None or self.memory_after_bytes is None:
            return None
        notable_bytes = max(MEMORY_GROWTH_BYTES_MIN, MEMORY_GROWTH_SHARE_MIN * self.memory_before_bytes)
        return self.memory_after_bytes - self.memory_before_bytes >= notable_bytes


@dataclass(frozen=True, slots=True)
class ProgramStatus:
    """Everything about a program that is not in its cycle records."""

    loop: Loop
    state: ProgramState = ProgramState.STARTING
    command: str = ""
    """The program, with its arguments masked."""
    pid: int = 0
    exit_code: int | None = None
    """None while the program runs, or if the code is unknown; negative for a signal."""
    open_spans: tuple[OpenSpan, ...] = ()
    """The oldest open cycle, under the root's name, followed by its open stages from the outermost to the innermost."""
    counted_from_cycle: int = 0
    """The first cycle in which all current stages were timed. Once it has ended, time shares ignore earlier cycles."""
    notes: tuple[str, ...] = ()
    """Lines to show until the first cycle has ended, such as candidates for `--cycle`."""
    warnings: tuple[str, ...] = ()
    """Sentences to show above every screen for as long as they are listed."""
    log_file: str = ""
    """Where the program's output goes."""
    tries: tuple[TryResult, ...] = ()
    errors: tuple[str, ...] = ()
    """The `warnings` that make the command fail, such as a name that was not found."""
    untimed_note: str = ""
    """A sentence that says, from stack samples, where the time outside all spans went; empty if there is little."""
    run: tuple[RunPart, ...] = ()
    """The parts of the whole run, the largest first; empty before the first cycle."""
    lines: tuple[SampledLine, ...] = ()
    """The lines with the most time in the whole run, the largest first."""
    candidates: tuple[CycleCandidate, ...] = ()
    chosen: str = ""
    """The candidate that is timed as the cycle; empty if a recipe, a mark or a flag has named a function."""
    is_guess: bool = False
    """Whether `chosen` was chosen automatically."""
    former_cycles: int = 0
    """The number of cycles from before the cycle last changed. The figures leave them out."""
    slowdowns: tuple[Slowdown, ...] = ()
    """The stages that have become slower over the run, the largest growth first."""
    hangs: tuple[Hang, ...] = ()
    """The overdue cycles, by their start."""
    unclear_growth: Slowdown | None = None
    """The largest growth that is not in `slowdowns` because the machine may have caused it."""

    @property
    def choice_notes(self) -> list[str]:
        """Sentences that say which cycle was chosen, and what that leaves out."""
        notes = []
        if self.chosen:
            function, _, line = self.chosen.partition("@")
            what = f"one pass of the loop on line {line} of {function}" if line else f"one call of {function}"
            how = "It was chosen automatically" if self.is_guess else "It was chosen"
            notes.append(f"A cycle is {what}. {how} during the run, so earlier passes count as start-up.")
        others = [each.name for each in self.candidates if each.repeats and each.name != self.chosen]
        if self.is_guess and others:
            notes.append(f"Other candidates for --cycle: {', '.join(others[:3])}.")
        if self.former_cycles:
            notes.append(f"The figures leave out {self.former_cycles:,} cycles of an earlier choice.")
        return notes

    @property
    def busiest_outside(self) -> tuple[str, float] | None:
        """The function outside cycles that computes for longer than all cycles take, with its share of the run."""
        for part in self.run:
            if part.kind is RunKind.CYCLES:
                break
            if part.function and not part.is_waiting:
                return part.function, min((part.ms + part.overlapping_ms) / sum(each.ms for each in self.run), 1.0)
        return None

    @property
    def open_hang(self) -> Hang | None:
        """The oldest hang that still lasts."""
        return next((each for each in self.hangs if each.state is HangState.OPEN), None)

    @property
    def is_over(self) -> bool:
        """Whether the figures are final."""
        return self.state in (ProgramState.ENDED, ProgramState.DETACHED)

    @property
    def outcome(self) -> str:
        """Describe how the program ended: `ended with code 0`, `was interrupted`, `ended by SIGKILL` or `ended`."""
        if self.state is ProgramState.DETACHED:
            return "runs on without the probe"
        if self.exit_code is None:
            return "ended"
        if self.exit_code >= 0:
            return f"ended with code {self.exit_code}"
        number = -self.exit_code
        name = _SIGNAL_NAMES.get(number, f"signal {number}")
        return "was interrupted" if number == signal.SIGINT else f"ended by {name}"
