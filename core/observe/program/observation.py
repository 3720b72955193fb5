"""Everything that is known about a profiled program, built from the messages of its probes.

A command may start several Python processes. The first that completes a cycle is the one that is measured; when it
ends, the next one takes over, and the cycle numbers continue.
"""

from __future__ import annotations

import sys
import time
from collections import Counter, deque
from dataclasses import dataclass, field, replace
from typing import Final

import numpy as np
from numpy.typing import NDArray

from core.model.loop import Loop, Span, SpanTree, span_name
from core.model.program import OpenSpan, RunPart
from core.model.records import CycleRecord
from core.model.toggles import SWITCH_OF_KEY, OwnSwitch, Toggles
from core.model.tries import TryResult
from core.observe.analysis.tries import TryTally
from core.observe.client.pushes import CYCLES_KEPT
from core.observe.program import messages, wire
from core.observe.program.choice import Chooser
from core.observe.program.cycles import CycleBuilder, described, mask_of, timeline, toggles_of
from core.observe.program.explanations import candidate_lines, name_errors, one_sentence
from core.observe.program.finder import Finder
from core.observe.program.hangs import ProgramHangs
from core.observe.program.plan import Plan, recipes
from core.observe.program.samples import SampleTotals
from core.observe.program.slow_cycles import ProgramTracer
from core.observe.program.slowdowns.tracker import SlowdownTracker
from core.observe.program.totals import LARGE_SHARE, Summary, Totals
from core.observe.program.whole_run import run_parts
from core.timing import cycle_trace
from core.timing.probe.agent.recording import FIRST_CYCLES
from core.timing.probe.agent.spans import Role, State

NOTICES_MAX: Final = 50
RUNS_MAX: Final = 100
LATER_CALLS_MIN: Final = 100
KNOWN_WAIT_S: Final = 15.0
"""How long a recipe's or a marked cycle may take to begin before another is chosen meanwhile."""
GUESS_PERIOD_NS_MIN: Final = 200_000
"""An automatic choice that repeats faster is given up after `FIRST_CYCLES`, because timing would slow it too much."""
ANY_CYCLE: Final = "cycle"
"""The root's name while no cycle function is known, or if there are several."""

_Traced = tuple[CycleRecord, NDArray[np.int64]]


@dataclass(slots=True)
class _Process:
    """One Python process with a probe."""

    program: wire.Program
    finder: Finder
    sampled_ns: int = 0
    progress: tuple[OpenSpan, ...] = ()
    dropped: int = 0
    ended: int = 0
    choices: set[str] = field(default_factory=set)
    """The candidates that this process has been told to time as its cycle."""
    background_ns: Counter[int] = field(default_factory=Counter)
    """By span, the time outside cycles that is kept until this process has reported its first cycle."""


@dataclass(slots=True)
class _Trial:
    """The results of one `--try`, with the totals needed to compute the old function's share of the cycle time."""

    tally: TryTally
    first_calls: int = 0
    """Number of initial calls that each follow a fork.

    Page faults slow these calls, so the function's share of the cycle is taken from later calls if there are enough.
    """
    calls: int = 0
    old_ms: float = 0.0
    wall_ms: float = 0.0
    early: tuple[int, float, float] = (0, 0.0, 0.0)
    """The values of `calls`, `old_ms` and `wall_ms` after the cycle that completed the `first_calls`."""
    span: str = field(init=False)

    def __post_init__(self) -> None:
        self.span = span_name(self.tally.old)

    def add(self, record: CycleRecord) -> None:
        is_early = self.calls < self.first_calls
        self.wall_ms += record.wall_ms
        if (at := record.tree.index.get(self.span)) is not None:
            self.calls += int(record.count.item(at))
            self.old_ms += record.inclusive_ms.item(at)
        if is_early:
            self.early = self.calls, self.old_ms, self.wall_ms

    def result(self) -> TryResult:
        _, old_ms, wall_ms = self.early if self.calls - self.early[0] >= LATER_CALLS_MIN else (0, 0.0, 0.0)
        return self.tally.result((self.old_ms - old_ms) / (self.wall_ms - wall_ms) if self.old_ms > old_ms else None)


@dataclass(slots=True)
class _LateStage:
    """Tracks the share of cycle time of a stage that was discovered after the first cycle.

    If the share is large, the statistics omit the cycles from before the discovery.
    """

    first_cycle: int
    stage_ms: float = 0.0
    wall_ms: float = 0.0

    def is_large_with(self, record: CycleRecord, name: str) -> bool:
        """Add `record` to the totals, and return whether stage `name` exceeds `LARGE_SHARE` of the cycle time."""
        if record.cycle >= self.first_cycle:
            self.wall_ms += record.wall_ms
            self.stage_ms += record.inclusive_ms.item(record.tree.index[name]) if name in record.tree else 0.0
        return self.stage_ms > LARGE_SHARE * self.wall_ms


class Observation:
    def __init__(self, plan: Plan) -> None:
        self._plan = plan
        self._name = plan.label
        self._processes: dict[wire.Program, _Process] = {}
        self._main: _Process | None = None
        """The measured process; before the first cycle, the best guess at it."""
        self._builder: CycleBuilder | None = None
        self._placeholder = SpanTree((Span(span_name(ANY_CYCLE if plan.more_cycles else plan.cycle or ANY_CYCLE)),))
        self._totals = Totals()
        self._trials = [
            _Trial(TryTally(old, new, key, plan.tolerance), plan.try_calls)
            for (old, new), key in zip(plan.tries, SWITCH_OF_KEY, strict=False)
        ]
        self._traced: deque[_Traced] = deque(maxlen=cycle_trace.CYCLES_KEPT)
        self._slowest: _Traced | None = None
        self._earlier_cycles = self._measured_from = self._ended = 0
        self._late: dict[str, _LateStage] = {}
        self._changes: set[int] = set()
        """The numbers of the cycles at which timing of a large, newly found stage began."""
        self._runs: dict[wire.Program, messages.Run] = {}
        """The latest totals of each measured process."""
        self.samples = SampleTotals()
        self.tracer = ProgramTracer()
        self.hangs = ProgramHangs()
        self.slowdowns = SlowdownTracker()
        self.cycles: deque[CycleRecord] = deque(maxlen=CYCLES_KEPT)
        self.toggles = Toggles()
        self.dropped = 0
        self.has_bursts = False
        self.notices: list[str] = []
        self.removed: dict[str, str] = {}
        """For each automatically chosen stage that is no longer timed, a sentence with the reason."""
        self.chooser: Chooser[wire.Program] = Chooser(plan.loop)
        self.chosen = ""
        """The candidate whose cycles are being measured; empty for a named or marked cycle."""
        self.former_cycles = 0
        self._known_since_s: float | None = None
        """Since when a recipe's cycle or the marks have been loaded."""

    # Input

    def take(self, program: wire.Program, message: messages.Message) -> list[CycleRecord]:
        """Process a probe's message, and return the records of the cycles in it."""
        process = self._processes.get(program)
        if process is None:
            process = self._processes[program] = _Process(program, Finder(program, stages=not self._plan.spans))
            self._main = self._main or process
        process.finder.take(message)
        if not self.cycles and self._main is not None and self._likelihood(process) > self._likelihood(self._main):
            self._main = process
        if process is self._main:
            self.hangs.take(program, message, self._earlier_cycles)
        match message:
            case messages.Cycles():
                return self._take_cycles(process, message)
            case messages.Span() if process is self._main:
                self._take_span(message)
            case messages.Progress():
                self._take_progress(process, message)
            case messages.Samples():
                self._take_samples(process, message)
            case messages.Candidates():
                self.chooser.take(program, message, time.monotonic())
                cycles = {span.name for span in program.spans.values() if span.is_timed_as(Role.CYCLE)}
                if self._known_since_s is None and (message.has_marks or cycles - process.choices):
                    self._known_since_s = time.monotonic()
                    self._withdraw_untimed_guess()
            case messages.Run() if process is self._main:
                self._runs[program] = message
                if len(self._runs) > RUNS_MAX:
                    del self._runs[next(iter(self._runs))]
                    self._notice(f"the whole run covers only the last {RUNS_MAX} processes")
            case messages.Evidence() if process is self._main:
                self.tracer.take(message, self._earlier_cycles, self._last_cycle)
            case messages.Try() if message.index < len(self._trials):
                self._trials[message.index].tally.add(message.report)
            case messages.Notice():
                self._notice(message.text)
            case messages.Closed():
                process.progress = ()
                self.chooser.close(program)
                del self._processes[program]
        return []

    def steer(self, now_s: float) -> None:
        """Send each probe its pending commands, which say which functions to start or stop timing."""
        if self.chooser.wanted or self._may_guess(now_s):
            previous, best = self.chooser.current, self.chooser.decide(now_s)
            if best is not None:
                if previous is not None and previous.process is not best.process:
                    previous.process.set_cycle("")
                best.process.set_cycle(best.row.name, is_only=bool(self.chooser.wanted))
                self._processes[best.process].choices.add(best.row.name)
        for process in self._processes.values():
            if not self.cycles or process is self._main:
                for command in process.finder.commands(now_s):
                    process.program.send(command)

    def _withdraw_untimed_guess(self) -> None:
        """Drop a choice that has had no cycle yet. During a slow start, even a logger's function may be the best."""
        guess = self.chooser.current
        if guess is not None and not (self.cycles or self.chooser.wanted):
            guess.process.set_cycle("")
            self.chooser.current = None

    def _may_guess(self, now_s: float) -> bool:
        has_known_cycle = (self.cycles or self.open_spans) and self.chooser.current is None
        if has_known_cycle or self._ended >= self._last_cycle:
            return False
        if self.hangs.is_cycle_overdue:  # Another loop would replace the hung one, and so hide it.
            return False
        # `--cycles` would interrupt the program before its real cycle has begun.
        return self._known_since_s is None or (not self._plan.cycles and now_s > self._known_since_s + KNOWN_WAIT_S)

    def set_toggles(self, toggles: Toggles) -> None:
        """Make the measured process use these switches from its next cycle on."""
        self.toggles = toggles_of(mask_of(toggles) & ((1 << len(self.switches)) - 1))
        if self._main is not None:
            self._main.program.set_switches(mask_of(self.toggles))

    def _likelihood(self, process: _Process) -> tuple[int, int]:
        """Return a sort key for how likely `process` is the one that the user wants to profile.

        The functions named on the command line that it contains count first, then its sampled time.
        """
        flags = self._plan.flags
        named = [span for span in process.program.spans.values() if span.name in flags]
        known = sum(2 if span.state in (State.TIMED, State.REFUSED) else bool(span.near) for span in named)
        return known, process.sampled_ns.bit_length()

    def _notice(self, text: str) -> None:
        if (text := one_sentence(text)) not in self.notices and len(self.notices) < NOTICES_MAX:
            self.notices.append(text)

    def _take_samples(self, process: _Process, samples: messages.Samples) -> None:
        process.sampled_ns += samples.ns
        if process is self._main:
            self.samples.add(samples)

    def _take_span(self, span: messages.Span) -> None:
        name = span_name(span.name)
        first_cycle = self._earlier_cycles + span.first_cycle
        if span.state == State.TIMED and span.role in (Role.FOUND, Role.NAMED):
            self.slowdowns.watch.note_timed(name, first_cycle)
        elif span.state in (State.REMOVED, State.REFUSED):
            self.slowdowns.watch.note_removed(name, self._ended + 1)
        if span.role != Role.FOUND:
            return
        if span.state == State.TIMED and first_cycle > self._measured_from + 1:
            self._late[name] = _LateStage(first_cycle)
            self._totals.split(first_cycle)
        elif span.state == State.REMOVED and name in self.tree:
            self._late.pop(name, None)
            self.removed[name] = one_sentence(
                f"{name} is no longer timed from cycle {self._ended + 1:,}: {span.reason}"
            )
        if self._builder is not None:
            self._builder.forget_callers()

    def _take_progress(self, process: _Process, progress: messages.Progress) -> None:
        spans, now_ns = process.program.spans, time.time_ns()
        opened = sorted(progress.open, key=lambda each: (spans[each[0]].role != Role.CYCLE, -each[1]))
        if opened and spans[opened[0][0]].role == Role.CYCLE:
            names = {self.tree.root: opened[0][1]} | {span_name(spans[id_].name): ns for id_, ns in opened[::-1]}
            ordered = sorted(names.items(), key=lambda each: -each[1])
            process.progress = tuple(OpenSpan(name, now_ns - min(max(ns, 0), now_ns)) for name, ns in ordered)
        else:
            process.progress = ()
        for span, _, time_ns in progress.background:
            process.background_ns[span] += time_ns
        self._take_background(process)

    def _take_background(self, process: _Process) -> None:
        while self._builder is not None and process is self._main and process.background_ns:
            span, time_ns = process.background_ns.popitem()
            self._builder.add_background(process.program.spans[span], time_ns)

    def _take_cycles(self, process: _Process, cycles: messages.Cycles) -> list[CycleRecord]:
        spans, ended, process.ended = process.program.spans, process.ended, cycles.total
        timed = [each for each in cycles.cycles if self._is_wanted(process, spans[each.span].name)]
        if timed:
            entry = spans[timed[-1].span]
            chosen = entry.name if entry.name in process.choices else ""
            timed = [each for each in timed if chosen or spans[each.span].name not in process.choices]
            ended = timed[0].number - 1 if process.choices else 0
        elif self._builder is None or (process.choices and process is not self._main):
            return []
        if self._builder is None or (timed and chosen != self.chosen):
            self._start_over(entry, chosen)
            self._measure(process, ended)
        elif process is not self._main and process.choices:
            self._measure(process, ended)
        elif process is not self._main:
            if self._main is not None and not self._main.program.closed:
                self._notice(f"process {process.program.pid} runs cycles too, but only {self.pid} is measured")
                return []
            self._measure(process)
        self._ended = self._earlier_cycles + cycles.total
        self.dropped, process.dropped = self.dropped + max(cycles.dropped - process.dropped, 0), cycles.dropped
        self.has_bursts |= cycles.skipped > 0
        assert self._builder is not None
        wanted = (each for each in timed if self._earlier_cycles + each.number <= self._last_cycle)
        records = [self._add(self._builder, cycle, spans) for cycle in wanted]
        if records and self.is_guess and self.cycles_counted >= FIRST_CYCLES and not self._plan.cycles:
            self._give_up_if_short(process)
        return records

    def _is_wanted(self, process: _Process, name: str) -> bool:
        """Return whether a cycle of `name` counts. A recipe's or a marked cycle ends any automatic choice."""
        chooser, current = self.chooser, self.chooser.current
        if current is None:
            return name not in process.choices
        if (current.process, current.row.name) == (process.program, name):
            current.note_activity(time.monotonic())
            return True
        if chooser.wanted or name in process.choices:
            return False
        if current.process is not process.program:
            current.process.set_cycle("")
        chooser.current = None
        return True

    def _give_up_if_short(self, process: _Process) -> None:
        first, last = self.cycles[0], self.cycles[-1]
        is_short = last.started_ns - first.started_ns < GUESS_PERIOD_NS_MIN * (last.cycle - first.cycle)
        if is_short and self.chosen not in self.chooser.refused:
            self.chooser.refused.add(self.chosen)
            process.program.set_cycle("")
            self._notice(
                f"{self.chosen} repeats so fast that timing slows it, so only its first cycles were measured; "
                "name it with --cycle to time all of them"
            )

    def _start_over(self, entry: messages.Span, chosen: str) -> None:
        """Begin the figures, for the first cycle or for one that replaces it."""
        self.chosen, self.former_cycles = chosen, self._ended
        if self._builder is None:
            self._builder = self._first_builder(entry)
            return
        self._builder.rename_root(Span(ANY_CYCLE, meaning="one pass of the function or loop that was chosen last"))
        self.former_cycles = self._ended = max(self._ended, self.cycles[-1].cycle if self.cycles else 0)
        self._totals, self.samples, self.tracer = Totals(), SampleTotals(), ProgramTracer()
        self._slowest, self._late, self._changes, self._runs = None, {}, {self._ended + 1}, {}
        self._trials, self.has_bursts = [_Trial(each.tally) for each in self._trials], False
        self.slowdowns = SlowdownTracker()
        self.hangs.forget_usual_times()
        self._traced.clear()
        self.cycles.clear()
        for process in self._processes.values():
            process.finder = Finder(process.program, stages=not self._plan.spans)

    def _first_builder(self, entry: messages.Span) -> CycleBuilder:
        recipe = next(
            (each for each in recipes() if entry.name in each.cycles or entry.base in each.cycle_overrides), None
        )
        self._name = recipe.name if recipe else self._name
        if recipe and (len(recipe.cycles) > 1 or recipe.cycle_overrides) and not self._plan.cycle:
            return CycleBuilder(Span(ANY_CYCLE, meaning=f"one pass of {recipe.name}'s loop"))
        if self._plan.more_cycles:
            return CycleBuilder(Span(ANY_CYCLE, meaning="one call of any function named with --cycle"))
        return CycleBuilder(described(entry))

    def _measure(self, process: _Process, ignored_cycles: int = 0) -> None:
        if process is not self._main or self.cycles:
            self.toggles = Toggles()
            self.tracer.start_over()
        self._main, self._earlier_cycles = process, self._ended - ignored_cycles
        self._measured_from = self._ended
        self.slowdowns.follow(process.program.pid)
        for span in sorted(process.program.spans.values(), key=lambda span: span.first_cycle):
            self._take_span(span)
        self._take_background(process)

    def _add(self, builder: CycleBuilder, cycle: messages.Cycle, spans: dict[int, messages.Span]) -> CycleRecord:
        record, calls = builder.build(cycle, spans, self._earlier_cycles + cycle.number)
        for name, stage in list(self._late.items()):
            if stage.is_large_with(record, name):
                self._changes.add(self._late.pop(name).first_cycle)
        self.cycles.append(record)
        self._totals.add(record)
        self.slowdowns.watch.add(record)
        self.tracer.add_record(cycle.number, record, calls)
        self._traced.append((record, calls))
        if self._slowest is None or record.wall_ms > self._slowest[0].wall_ms:
            self._slowest = record, calls
        for bit, trial in enumerate(self._trials):
            if not cycle.switches >> bit & 1:
                trial.add(record)
        return record

    # Output

    @property
    def program(self) -> wire.Program | None:
        """The measured process; None until a probe has connected."""
        return self._main.program if self._main else None

    @property
    def pid(self) -> int:
        return self._main.program.pid if self._main else 0

    @property
    def cycles_total(self) -> int:
        """The number of cycles that have ended, timed or not."""
        return min(self._ended, self._last_cycle)

    @property
    def cycles_counted(self) -> int:
        """The part of `cycles_total` since the cycle last changed."""
        return self.cycles_total - self.former_cycles

    @property
    def _last_cycle(self) -> int:
        return self.former_cycles + self._plan.cycles if self._plan.cycles else sys.maxsize

    @property
    def is_guess(self) -> bool:
        return bool(self.chosen) and self.chosen != self.chooser.wanted

    @property
    def counted_from_cycle(self) -> int:
        """The first cycle in which all large stages were timed."""
        return max(self._changes, default=0)

    @property
    def tree(self) -> SpanTree:
        return self._builder.tree if self._builder else self._placeholder

    @property
    def switches(self) -> tuple[OwnSwitch, ...]:
        """The program's switches: one for each `--try`, then those that the program declares."""
        tried = [(old, "old", "new") for old, _ in self._plan.tries]
        declared = [(span_name(name), "off", "on") for name in (self._main.program.switches if self._main else ())]
        labels = (*tried, *declared[len(tried) :])
        return tuple(OwnSwitch(key, *each) for key, each in zip(SWITCH_OF_KEY, labels, strict=False))

    @property
    def loop(self) -> Loop:
        return Loop(self._name, self.tree, self.switches)

    @property
    def open_spans(self) -> tuple[OpenSpan, ...]:
        return self._main.progress if self._main else ()

    def shared_helpers(self) -> set[str]:
        return self._builder.shared_helpers() if self._builder else set()

    def run_parts(self) -> tuple[RunPart, ...]:
        return run_parts(self._runs.values())

    def tries(self) -> tuple[TryResult, ...]:
        return tuple(each.result() for each in self._trials)

    def errors(self, *, has_ended: bool) -> list[str]:
        """Return a sentence for each function on the command line that cannot be timed or tried."""
        program = self.program
        # While the command runs, a process that exited without a cycle may have been only a helper.
        counts = program is not None and (has_ended or bool(self.cycles) or not program.closed)
        errors = name_errors(self._plan, program.spans.values()) if program is not None and counts else []
        if has_ended and self._plan.loop and not self.cycles:
            found = ", ".join(each.name for each in self.chooser.listed() if each.repeats) or "none"
            errors.append(one_sentence(f"--cycle {self._plan.loop}: no pass was timed; the candidates were: {found}"))
        return errors + [f"--try {each.old}={each.new}: {each.error}" for each in self.tries() if each.error]

    def suggestions(self) -> list[str]:
        """Return lines with candidates for `--cycle`; none once a cycle has begun."""
        if self.cycles or self.open_spans or self._main is None:
            return []
        candidates = self.chooser.listed()
        # A first call that hangs is the likely cycle, unlike the scheduler that waits for it in another thread.
        hung = {place.rpartition(":")[0] for hang in self.hangs.log.hangs for place in hang.stack}
        return candidate_lines([each for each in candidates if each.name in hung] or candidates)

    def trace(self) -> cycle_trace.SwarmTrace:
        """Return the timelines of the slowest cycle and the latest ones."""
        slowest = [self._slowest] if self._slowest and self._slowest[0].cycle < self._traced[0][0].cycle else []
        return cycle_trace.SwarmTrace(tuple(timeline(*each) for each in (*slowest, *self._traced)))

    def summary(self) -> Summary:
        """Return the whole run's statistics. A function named on the command line is listed even if it never ran."""
        if self._builder is None or self._main is None:
            return Summary(1, 0.0, {})
        flags = self._plan.flags
        for span in self._main.program.spans.values():
            if span.name in flags and span.state == State.TIMED:
                self._builder.index_of(span)
        self._totals.add_background(self._builder.take_background_ms())
        summary = self._totals.summary(self._builder.tree, self._changes, self.removed)
        for name in [name for name, span in summary.spans.items() if self.former_cycles and not span["count"]]:
            if name not in flags:
                del summary.spans[name]
        return replace(summary, has_bursts=self.has_bursts, dropped_cycles=self.dropped)
