"""The parent of a profiled program: it receives the probe's messages, records them and serves monitors.

With a monitor the collector is a detached process (`core.observe.program.detached`), so that the program outlives the
terminal. With `--json` it is the command itself. However a collector ends, the program keeps running its original code.
"""

from __future__ import annotations

import asyncio
import contextlib
import os
import shutil
import signal
import subprocess
import tempfile
import time
from collections import deque
from collections.abc import AsyncIterator, Mapping
from dataclasses import replace
from pathlib import Path
from typing import Any, Final

import psutil

from core.model.hangs import HangState
from core.model.loop import span_name
from core.model.program import ProgramState, ProgramStatus, RunPart, SampledLine
from core.model.records import CycleRecord, EventRow, Severity, SwarmSnapshot
from core.model.text.masking import mask_command, mask_text
from core.model.toggles import Toggles
from core.observe.analysis.rhythm import counted_cycles
from core.observe.client.hangs.description import hang_text
from core.observe.client.pushes import EVENTS_KEPT
from core.observe.client.source import program_snapshot
from core.observe.program import wire
from core.observe.program.cycles import load_kernel
from core.observe.program.explanations import DAEMONISED, NO_PROBE, name_delays, one_sentence, untimed_sentence
from core.observe.program.monitors.service import PUSH_INTERVAL_S, MonitorService
from core.observe.program.observation import Observation
from core.observe.program.plan import Plan
from core.observe.program.samples import profile_files
from core.observe.program.session import ProgramFile, log_file
from core.observe.program.workers import Workers
from core.observe.recorder.process import RecordingWriter
from core.session.store import Session, SessionError, SupervisorStatus
from core.session.store.use import in_use
from core.timing.cycle_trace import SwarmTrace
from core.timing.probe.agent.spans import Role, State
from net.storage.rotation import rotate_logs

POLL_S: Final = 0.02
REVIEW_S: Final = 1.0
"""Interval at which the state is recorded and the warnings are updated."""
PROBE_WAIT_S: Final = 10.0
"""How long a command may take to start Python before the user is warned."""
SUGGEST_AFTER_S: Final = 2.0
STOP_S: Final = 45.0
"""How long an interrupted program may take to end; `--try` alone may need 30 s to finish its comparisons."""
SAMPLE_S_MAX: Final = 60.0
SOCKET_PATH_BYTES_MAX: Final = 100
RECENT_CYCLES: Final = 8_000
"""Maximum cycles buffered for the recording; a probe sends at most 3,000 at once, and then 500 per second."""


class Collector:
    """Runs and measures one program. Start it with `async with running(...)`, and await `follow` inside that block."""

    _no_probe = NO_PROBE

    def __init__(self, plan: Plan, session: Session, recording_mb_max: int) -> None:
        self.plan, self.session = plan, session
        self.observation = Observation(plan)
        self.monitors = MonitorService(self)
        self.exit_code: int | None = None
        self.errors: list[str] = []
        self.warnings: list[str] = []
        self.notes: list[str] = []
        self.delays: list[str] = []
        """The `warnings` about a late attach, and names that may be mistyped or whose module is yet to be imported."""
        self._untimed_note = self._choice_told = ""
        self._run_parts: tuple[RunPart, ...] = ()
        self._lines: tuple[SampledLine, ...] = ()
        self._workers = Workers()
        self._recording_mb_max = recording_mb_max
        self._file = ProgramFile(mask_command(plan.command))
        self._is_detached = self._is_finished = False
        self._started_s = time.monotonic()
        self._failures: tuple[str, ...] = ()
        self._interrupted_s: float | None = None
        self._recent: deque[CycleRecord] = deque(maxlen=RECENT_CYCLES)
        self._events: deque[EventRow] = deque(maxlen=EVENTS_KEPT)
        self._events_offset = self._removals_told = 0
        self._process: subprocess.Popen[bytes]
        self._listener: wire.Listener

    @contextlib.asynccontextmanager
    async def running(self, environment: Mapping[str, str], *, detached: bool) -> AsyncIterator[None]:
        """Start the program and serve monitors. Raises SessionError if it cannot be started.

        A `detached` program gets its own process group, no input, and a log file for its output. Otherwise it inherits
        all of these from this process.
        """
        self._is_detached = detached
        load_kernel()
        with contextlib.ExitStack() as stack:
            stack.enter_context(in_use(self.session.directory))
            folder = self.session.directory / "probe"
            if len(os.fsencode(folder / "monitors.sock")) > SOCKET_PATH_BYTES_MAX or os.pathsep in str(folder):
                folder = Path(tempfile.mkdtemp(prefix="tradetui-", dir="/tmp"))
            elif folder.exists():
                raise SessionError(f"{folder} is in the way; choose another --session")
            stack.callback(shutil.rmtree, folder, ignore_errors=True)
            self._listener = stack.enter_context(contextlib.closing(wire.Listener(folder, self.plan.probe_config())))
            server = await asyncio.start_unix_server(self.monitors.serve, folder / "monitors.sock")
            stack.callback(server.close)
            try:
                self._start(self._listener.environment(environment))
            except SessionError as error:
                self.errors = [str(error)]
                self._write_state(f"failed: {error}", is_running=False)
                raise
            self._file = replace(self._file, socket=str(folder / "monitors.sock"))
            self._write_state("running", is_running=True)
            yield
            if self.monitors.has_monitors and not detached:
                await asyncio.sleep(3 * PUSH_INTERVAL_S)  # Let a final update deliver the exit code.

    def _start(self, environment: Mapping[str, str]) -> None:
        with contextlib.ExitStack() as stack:
            options: dict[str, Any] = {"close_fds": False}
            if self._is_detached:
                self.session.folder("log")
                log_file(self.session).touch(mode=0o600)
                log = stack.enter_context(log_file(self.session).open("ab"))
                options = {"stdin": subprocess.DEVNULL, "stdout": log, "stderr": log, "start_new_session": True}
            try:
                self._process = subprocess.Popen(self.plan.command, env=environment, **options)
            except OSError as error:
                problem = f"{mask_command(self.plan.command[:1])} cannot be started: {error.strerror}"
                raise SessionError(problem) from None
        self._started_s, self._file = time.monotonic(), replace(self._file, pid=self._process.pid)
        with contextlib.suppress(psutil.Error):
            self._file = replace(self._file, started_s=psutil.Process(self._process.pid).create_time())
        self._tell(Severity.INFO, f"started process {self._process.pid}: {self._file.command}")

    def _write_state(self, phase: str, *, is_running: bool) -> None:
        exit_code = None if self._file.is_attached else self.exit_code
        with contextlib.suppress(OSError):  # A full disk must not end the profile.
            replace(self._file, exit_code=exit_code, errors=tuple(self.errors)).write(self.session)
            self.session.write_swarm(SupervisorStatus(os.getpid(), time.time_ns(), phase, is_running))

    def _tell(self, severity: Severity, text: str) -> None:
        self.session.add_event(severity, "profile", text)

    @property
    def child_pid(self) -> int | None:
        """The process id of the command; None unless it is running."""
        return self._process.pid if hasattr(self, "_process") and self._process.returncode is None else None

    # Collecting

    async def follow(self, leaving: asyncio.Event | None = None) -> None:
        """Collect until the program ends or `leaving` is set, then complete the recording."""
        writer = RecordingWriter(self.session, self._recording_mb_max, lambda text: self._tell(Severity.WARNING, text))
        reviewed_s, exit_code = time.monotonic(), None
        try:
            while exit_code is None and not (leaving and leaving.is_set()):
                await asyncio.sleep(POLL_S)
                exit_code = self._poll()
                while self._receive() and exit_code is not None and time.monotonic() < reviewed_s + STOP_S:
                    pass
                self.observation.hangs.look_if_silent(self._is_in_family)
                self._end_at_limit()
                if exit_code is None and time.monotonic() >= reviewed_s + REVIEW_S:
                    reviewed_s = time.monotonic()
                    self._review(writer.problem)
                    self._record(writer)
                    await self._rotate_logs()
            self._listener.close()
            self.observation.toggles = Toggles()
            self.observation.hangs.end_all(HangState.UNFINISHED)
            self.exit_code = exit_code
            self._review(writer.problem)
            if exit_code is None:
                self._tell(Severity.WARNING, "the collector was told to end; the program runs on without the probe")
            else:
                self._tell(Severity.WARNING if exit_code else Severity.INFO, f"the program {self.status().outcome}")
            self._record(writer)
        finally:
            await writer.close()
            self._write_state(f"failed: {self.errors[0]}" if self.errors else "stopped", is_running=False)
            self._is_finished = True
        if writer.problem and writer.problem not in self.warnings:
            self.warnings.append(writer.problem)

    async def _rotate_logs(self) -> None:
        with contextlib.suppress(OSError):  # A full disk must not end the profile.
            await asyncio.to_thread(rotate_logs, log_file(self.session).parent)

    def _poll(self) -> int | None:
        return self._process.poll()

    def _receive(self) -> bool:
        """Process what the probes have sent, and return whether there was anything."""
        try:
            messages = [] if self._failures else self._listener.poll()
            for program, message in messages:
                self._recent.extend(self.observation.take(program, message))
            self.observation.steer(time.monotonic())
            if measured := self.observation.program:
                self.observation.slowdowns.read_gauges(time.monotonic(), measured.probe_thread)
        except Exception as error:  # Whatever went wrong, the program still needs its signals and its exit code.
            self._failures = (one_sentence(f"measuring has stopped: {type(error).__name__}: {error}"),)
            self.observation.hangs.end_all(HangState.UNFINISHED)
            self._listener.close()
            self.observation.toggles = Toggles()
            return False
        return bool(messages)

    def _record(self, writer: RecordingWriter) -> None:
        """Offer the recorder a snapshot with all recent cycles and events.

        Only the new ones would not do: a snapshot replaces any earlier one that is still waiting to be written.
        """
        events, self._events_offset = self.session.read_events(self._events_offset)
        self._events.extend(events)
        writer.offer(replace(self.snapshot(), cycles=tuple(self._recent), events=tuple(self._events)), ())

    def _review(self, recording_problem: str) -> None:
        """Recompute the errors, warnings and notes, and log the new ones."""
        seen, has_ended = self.observation, self.exit_code is not None
        age_s = time.monotonic() - self._started_s
        errors, warnings = (
            [*seen.errors(has_ended=has_ended), *self._failures],
            [*seen.notices, *filter(None, [recording_problem])],
        )
        if seen.program is None and has_ended and not self._failures:
            errors.append(self._no_probe)
        elif seen.program is None and age_s > PROBE_WAIT_S:
            warnings.append(self._no_probe)
        spans = seen.program.spans.values() if seen.program and not seen.program.closed else ()
        self.delays = name_delays(self.plan, spans)
        warnings += self.delays
        self.delays += [self._no_probe] * (self._file.is_attached and self._no_probe in warnings)
        if seen.dropped:
            warnings.append("some cycles are missing from the figures, because the collector did not keep up")
        is_named, named = bool(self.plan.cycle) and not errors, " or ".join(self.plan.cycle_names)
        is_daemon = has_ended and not seen.cycles and seen.program is not None and seen.program.left_fork
        if is_daemon:
            warnings.append(DAEMONISED)
        elif is_named and has_ended and not seen.cycles:
            lost = "" if seen.program and seen.program.exited else ", unless in the last moment before it was killed"
            warnings.append(f"the program completed no call of {named}{lost}")
        is_due = not is_daemon and (has_ended or age_s > SUGGEST_AFTER_S)
        waiting = [f"Waiting for the first call of {named}."] * (is_named and not has_ended)
        self.notes = waiting or (seen.suggestions() if is_due and not errors and not is_named else [])
        self._run_parts = seen.run_parts()
        if self._run_parts and not self.plan.tries:  # The copies of `--try` would count as workers.
            self._run_parts += self._workers.parts(seen.pid)
        self._explain_stages()
        seen.slowdowns.review(seen.tree, self._lines, seen.shared_helpers())
        errors, warnings = list(map(mask_text, errors)), list(map(mask_text, warnings))
        for severity, texts in ((Severity.ERROR, errors), (Severity.WARNING, warnings)):
            for text in texts:
                if text not in self.errors and text not in self.warnings:
                    self._tell(severity, text)
        self.errors, self.warnings = errors, warnings
        for text in list(seen.removed.values())[self._removals_told :]:
            self._tell(Severity.INFO, text)
        self._removals_told = len(seen.removed)
        while seen.hangs.news:
            self._tell(Severity.WARNING, hang_text(seen.hangs.news.popleft()))
        if seen.chosen != self._choice_told:
            self._choice_told = seen.chosen
            self._tell(Severity.INFO, " ".join(self.status().choice_notes))

    def _explain_stages(self) -> None:
        seen = self.observation
        spans = seen.program.spans.values() if seen.program and seen.cycles else ()
        if any(span.role == Role.MARKED for span in spans):  # A sample does not show which block is open.
            spans = ()
        stages = {span.name for span in spans if span.state == State.TIMED}
        self._lines, self._untimed_note = seen.samples.lines(stages), ""
        if stages:
            self._untimed_note = untimed_sentence(seen.samples.outside_stages(stages), seen.samples.inside.total())

    def _end_at_limit(self) -> None:
        """Interrupt the program once it has run `--cycles`; terminate it if that does not end it."""
        if not self.plan.cycles or self.observation.cycles_counted < self.plan.cycles or self.child_pid is None:
            return
        if self._interrupted_s is None:
            self._interrupted_s = time.monotonic()
            self._tell(Severity.INFO, f"interrupting the program after {self.plan.cycles:,} cycles")
            self._listener.announce_interrupt()
            self._interrupt()
        elif time.monotonic() > self._interrupted_s + STOP_S:
            self._interrupted_s = time.monotonic()
            self._signal(signal.SIGTERM)

    @property
    def has_reached_limit(self) -> bool:
        """Whether the program was interrupted because of `--cycles`."""
        return self._interrupted_s is not None

    def _interrupt(self) -> None:
        # A shell script starts background jobs with SIGINT ignored, and the program has inherited that.
        self._signal(signal.SIGTERM if signal.getsignal(signal.SIGINT) is signal.SIG_IGN else signal.SIGINT)

    def _signal(self, number: int) -> None:
        """Send a signal to the program's process group if it has its own, or else to the measured process."""
        with contextlib.suppress(ProcessLookupError, psutil.Error):
            if self._is_detached:
                os.killpg(self._process.pid, number)
                return
            os.kill(self.observation.pid if self._is_in_family(self.observation.pid) else self._process.pid, number)

    def _is_in_family(self, pid: int) -> bool:
        """Return whether a process id that a probe has reported is that of the command or one of its descendants."""
        if pid == self._file.pid:
            return True
        try:
            return any(child.pid == pid for child in psutil.Process(self._file.pid).children(recursive=True))
        except psutil.Error:
            return False

    # Requests from monitors

    def status(self) -> ProgramStatus:
        seen = self.observation
        state = ProgramState.STARTING if seen.program is None else ProgramState.RUNNING
        return ProgramStatus(
            seen.loop,
            state if self.exit_code is None else ProgramState.ENDED,
            self._file.command,
            self._file.pid,
            self.exit_code,
            seen.open_spans if self.exit_code is None else (),
            seen.counted_from_cycle,
            () if seen.cycles else tuple(self.notes),
            (*self.errors, *self.warnings),
            str(log_file(self.session)) if self._is_detached else "",
            seen.tries(),
            tuple(self.errors),
            self._untimed_note,
            self._run_parts,
            self._lines,
            seen.chooser.listed(),
            seen.chosen and span_name(seen.chosen),
            seen.is_guess,
            seen.former_cycles,
            slowdowns=seen.slowdowns.found,
            hangs=seen.hangs.log.hangs,
            unclear_growth=seen.slowdowns.unclear,
        )

    def snapshot(self) -> SwarmSnapshot:
        seen = self.observation
        snapshot = program_snapshot(
            self.status(),
            taken_ns=time.time_ns(),
            session=self.session.directory.name,
            toggles=seen.toggles,
            cycles=tuple(seen.cycles),
            cycles_total=seen.cycles_total,
            captions=("an automatically chosen cycle",) * seen.is_guess
            + ("only bursts of cycles timed",) * seen.has_bursts,
        )
        return replace(snapshot, traced=seen.tracer.traced)

    def set_toggles(self, toggles: Toggles) -> str:
        if self.exit_code is not None or self.observation.program is None:
            raise SessionError("the program is not running" if self.exit_code is not None else self._no_probe)
        self.observation.set_toggles(toggles)
        return f"from the next cycle on: {self.observation.loop.in_words(self.observation.toggles)}"

    def choose_cycle(self, name: str) -> None:
        if self.exit_code is not None:
            raise SessionError("the program is not running")
        self.observation.chooser.wanted = name

    def release_switches(self) -> None:
        if self.observation.toggles != Toggles():
            self.observation.set_toggles(Toggles())
            self._tell(Severity.INFO, "the monitor has left, so all switches are off and the original code decides")

    def trace(self) -> SwarmTrace:
        return self.observation.trace()

    async def sample(self, seconds: float) -> dict[str, bytes]:
        """Sample more often for `seconds`, and return the profile of the whole run as files."""
        if (program := self.observation.program) is not None and not program.closed and seconds > 0:
            program.sample_finely(min(seconds, SAMPLE_S_MAX))
            await asyncio.sleep(min(seconds, SAMPLE_S_MAX))
        seen = self.observation
        cycles = counted_cycles(list(seen.cycles), seen.toggles, seen.counted_from_cycle)  # the cycles of screen 1
        return await profile_files(
            seen.samples, cycles, tree=seen.tree, removed=seen.removed, description=self._file.command
        )

    async def stop(self) -> None:
        """Interrupt the program as Ctrl-C would, and wait until the recording is complete."""
        if self.child_pid is not None:
            self._tell(Severity.INFO, "interrupting the program on request")
            self._interrupt()
        deadline_s = time.monotonic() + STOP_S
        while not self._is_finished:
            if time.monotonic() > deadline_s:
                raise SessionError(
                    f"the program is still running {STOP_S:g} s after its interrupt; `kill {self._file.pid}` ends it"
                )
            await asyncio.sleep(POLL_S)
