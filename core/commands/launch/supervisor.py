"""Starts the processes of a local swarm, restarts those that die or hang, and leaves none behind.

The supervisor is a separate process, so closing the monitor does not stop trading. Each child holds the read end of a
pipe. When the supervisor is gone, for whatever reason, the pipe closes and the child ends. In the same way, a
supervisor that `tradetui run` started ends with that command.

A process that cannot run is left out, and tried again later. The swarm has failed only while it cannot trade.
"""

from __future__ import annotations

import asyncio
import contextlib
import itertools
import os
import signal
import sys
import time
from collections.abc import Awaitable, Callable
from dataclasses import replace
from pathlib import Path
from typing import BinaryIO

from core.commands.launch.forking import ForkedProcess, Forking
from core.commands.launch.hangs import CHECK_INTERVAL_S, HEARTBEAT, HangWatch, allowance_s, is_watched
from core.commands.launch.host import host_processes
from core.exchanges.connectors.live_venue import take_leave_away
from core.model.phase import COMPILING, RunState
from core.model.records import Fault, Severity
from core.session.hosts.systemd import EXIT_NEEDS_REPAIR
from core.session.process.disk_trouble import explained, is_full, names_full_disk
from core.session.process.kernel_compiling import CompilerError, all_compiled, compile_in_subprocess
from core.session.process.module_command import environment_of, module_command
from core.session.process.process_care import children_processor_s, processor_s
from core.session.process.waiting import is_set_within
from core.session.registry.index import register_or_warn
from core.session.settings import Settings
from core.session.store import ProcessState, Session, SessionError, SupervisorStatus
from core.session.store.ending import read_end
from core.session.store.presence import FolderWatch
from core.session.store.use import in_use
from net.consensus.membership import byzantine_quorum
from net.consensus.replica.incarnation import is_log_damaged, retire_log
from net.storage.rotation import rotate_logs
from net.tasks import cancel_all

STOP_GRACE_S = 5.0
"""Time between SIGTERM and SIGKILL. A gateway gets `gateway_drain_s` more, to finish its orders."""
STOP_AT_WORK_S = 20.0
"""Maximum extra time for a stopping process that still uses the processor, as it may on a busy machine."""
LAST_WORD_S = 1.0
"""How long to wait for the last output of an ended process, whose own child may hold the pipe open."""
ENDED_BY = b"ended by "
"""Prefix of the output line in which a child reports its fatal exception."""
GATEWAY_BACK_S = 10.0
"""How long a stopping swarm waits for a restarting gateway, which may have orders whose outcome is unknown."""
APPOINTMENT_S = 2.0
"""How long the nodes keep running after such a gateway is back. It cannot query its orders until they appoint it."""
STUCK_S = 60.0
"""A starting process that has used no processor time for this long is considered stuck."""
PROGRESS_INTERVAL_S = 1.0
RECORDER_BACK_S = 10.0
"""How long a stopping swarm waits for a starting recorder, which must receive the last cycles."""
QUICK_DEATHS_MAX = 5
"""A process is left out after this many consecutive exits within `QUICK_DEATH_S`, or during the swarm's start."""
QUICK_DEATH_S = 5.0
RESTART_DELAY_MAX_S = 60.0
RETRY_DELAYS_S = (60.0, 300.0, 900.0)
"""The pauses before each further try of a process that was left out. The last one repeats."""
ROTATE_INTERVAL_S = 5.0
"""How often the sizes of the processes' logs are checked."""
DISK_AGAIN_S = 1.0
"""Interval for retrying what failed because the disk is full."""
LAST_WORDS_BYTES = 4_096
"""Bytes read from the end of a process's log to find its last line."""
CAUSE_CHARACTERS_MAX = 1_000
"""Length limit for the cause of an exit. It is generous, because the advice comes last, after any long path."""


class StartError(RuntimeError):
    """The swarm could not start; the message says why."""


class Child:
    def __init__(self, name: str) -> None:
        self.name = name
        self.process: asyncio.subprocess.Process | ForkedProcess | None = None
        self.reader: asyncio.Task[None] | None = None
        """Task that reads the process's standard output."""
        self.state = "starting"
        self.restarts = 0
        self.quick_deaths = 0
        self.started = 0.0
        self.processor_s = -1.0
        self.moved = 0.0
        """Monotonic time at which the process's CPU time was last seen to grow."""
        self.log_from = 0
        """Offset in the log file at which the current process's output begins."""
        self.cause = ""
        """The exception that ended the process, as the process reported it."""
        self.ready = asyncio.Event()
        self.is_stopping = False
        self.failure = ""
        """Why the process was left out. It is empty again once a later try is ready."""
        self.retries = 0
        self.is_retry_due = asyncio.Event()
        self.is_damaged = False
        """Whether the last exit had a cause that a restart cannot fix, such as a damaged file."""
        self.hang_watch: HangWatch | None = None
        """Set while the process of a member runs, and has not been killed for hanging."""

    async def last_word(self) -> None:
        """Wait until the output of an ended process has been read."""
        if self.reader is not None:
            await asyncio.wait({self.reader}, timeout=LAST_WORD_S)

    def idle_s(self, forking: int) -> float:
        """Return the seconds since the process last used the CPU.

        If the process does not exist yet, the helper that forks it is measured instead; `forking` is the helper's pid.
        """
        used_s = -1.0
        with contextlib.suppress(OSError):
            used_s = processor_s(self.process.pid if self.process else forking)
            if self.is_stopping and self.process:  # A node waits for the shutdown of its model processes.
                used_s += children_processor_s(self.process.pid)
        if used_s != self.processor_s or used_s < 0.0:
            self.processor_s = used_s
            self.moved = time.monotonic()
        return time.monotonic() - self.moved

    def forget_failure(self) -> None:
        self.failure = ""
        self.quick_deaths = 0

    def row(self) -> ProcessState:
        pid = self.process.pid if self.process else 0
        return ProcessState(self.name, pid, state=self.state, restarts=self.restarts, failure=self.failure)


class Supervisor:
    """Runs one session until it is asked to stop."""

    def __init__(self, session: Session, settings: Settings, forking: Forking | None = None) -> None:
        """Without `forking`, each process is started as a new interpreter."""
        self._session = session
        self._settings = settings
        self._folder = FolderWatch(session)
        self._children = [Child(name) for name in host_processes(session, settings)]
        self._is_spread = session.is_spread()
        self._watchers: dict[str, asyncio.Task[None]] = {}
        self._forking = forking
        self._leaving: list[tuple[str, asyncio.Task[None]]] = []
        """The tasks that stop processes which are no longer wanted, with the processes' names."""
        self._stopping = asyncio.Event()
        self._phase = "starting"
        self._failure = ""
        """Why the swarm is stopping by itself. The final status keeps this text."""
        self._cause = ""
        """What told the supervisor to stop."""
        self._compiling = ""
        """The kernel compiler's progress, while it runs."""
        self._started_ns = time.time_ns()
        told = session.read_swarm()
        if told is not None and told.supervisor_pid == os.getpid():
            self._started_ns = told.started_ns  # The command's timestamp, so that start-up includes our imports.
        self._ready = False
        self._unsaid: asyncio.TimerHandle | None = None
        """The timer for retrying a failed write of the status."""

    def stop(self, cause: str = "") -> None:
        """End the swarm. Given a `cause`, that raises an alert, unless a command has recorded its order."""
        if not self._stopping.is_set():
            self._cause = self._phase if cause and RunState.of(self._phase) is RunState.FAILED else cause
        self._stopping.set()

    def look_again(self) -> None:
        """Start this host's configured nodes that are missing or have failed, and stop any other nodes."""
        if not self._ready or self._stopping.is_set():
            return
        wanted = {name for name in host_processes(self._session, self._settings) if name.startswith("node")}
        for child in [child for child in self._group("node") if child.name not in wanted]:
            self._children.remove(child)
            end = asyncio.create_task(self._end(child, self._watchers.pop(child.name, None), STOP_GRACE_S))
            self._leaving = [(name, task) for name, task in self._leaving if not task.done()] + [(child.name, end)]
            self._session.add_event(Severity.INFO, "supervisor", f"{child.name} is no longer needed and was stopped")
        for name in sorted(wanted - {child.name for child in self._children}):
            self._children.append(Child(name))
            self._watch(self._children[-1:])
        for child in [child for child in self._children if child.name in wanted and child.failure]:
            child.forget_failure()
            child.is_retry_due.set()
        self._say_health()

    def _say_health(self) -> None:
        """Write the status. Between the start and the stop, its phase says whether the swarm can trade."""
        if not self._ready or self._stopping.is_set():
            self._say(self._phase)
            return
        failures = [child.failure for child in self._children if child.failure and self._is_needed(child)]
        self._say(f"failed: {failures[0]}" if failures else "running")

    def _is_needed(self, child: Child) -> bool:
        """Return whether the swarm cannot trade without `child`. One of several hosts must assume so."""
        if child.name == "recorder":  # Positions are safer in a swarm that nobody records than in none.
            return False
        peers = self._peers(child)
        needed = byzantine_quorum(len(peers) + 1) if child.name.startswith("node") else 1
        return self._is_spread or sum(not each.failure for each in peers) < needed

    def _peers(self, child: Child) -> list[Child]:
        """Return this host's other processes with the role of `child`."""
        return [each for each in self._group(child.name.partition("-")[0]) if each is not child]

    def _watch(self, children: list[Child]) -> None:
        for child in children:
            self._watchers[child.name] = asyncio.create_task(self._keep_alive(child))

    async def run(self) -> None:
        """Start all processes, compile kernels in the background, supervise, and stop everything at the end."""
        self._session.forget_pauses()
        compiler: asyncio.Task[None] | None = None
        rotating = asyncio.create_task(self._rotate_logs())
        checking = asyncio.create_task(self._kill_hung_members())
        try:
            times = [("", self._started_ns / 1e9), ("imports", time.time())]
            for group in ("venue", "gateway", "nodes"):
                members = self._group(group)
                if self._stopping.is_set():
                    break
                self._say(f"starting {group}")
                # A node dials those with higher numbers, and waits 0.2 s for each that is not listening yet.
                due = members[::-1] if group == "nodes" else members
                if group == "venue" and not self._gateway_needs_venue():
                    due = members + self._group("gateway")
                self._watch([child for child in due if child.name not in self._watchers])
                await self._until_stopped(self._all_ready(members))
                times.append((group, time.time()))
            if not self._stopping.is_set():
                self._ready = True
                self._say_health()
                took = ", ".join(f"{name} {at - before:.2f} s" for (_, before), (name, at) in itertools.pairwise(times))
                self._session.add_event(Severity.INFO, "supervisor", f"started: {took}")
                self._watch(self._group("recorder"))
                if self._group("node"):
                    # The compiler takes a whole core, so it starts last.
                    compiler = asyncio.create_task(self._compile_kernels())
            await self._stopping.wait()
        except Exception as error:
            cause = str(error) if isinstance(error, StartError) else in_words(error)
            self._session.add_event(Severity.ERROR, "supervisor", cause)
            self._failure = f"failed: {cause}"
            raise
        finally:
            self._stopping.set()
            rotating.cancel()
            checking.cancel()
            await cancel_all(compiler)
            self._compiling = ""
            await self._stop_children()
            if self._forking is not None:
                self._forking.end()
            if self._failure or (self._cause and read_end(self._session) is None):
                from core.observe.recorder.notify.last_word import report_end

                await report_end(self._session, self._failure or self._cause)

    def _group(self, group: str) -> list[Child]:
        return [child for child in self._children if child.name.startswith(group.removesuffix("s"))]

    def _gateway_needs_venue(self) -> bool:
        """Return whether a gateway may connect to the venue before this host's nodes have started and appointed it.

        On a live market it reads the venue's clock, and other hosts' nodes may be up.
        """
        return bool(self._settings.market) or self._is_spread

    async def _rotate_logs(self) -> None:
        while True:
            await asyncio.sleep(ROTATE_INTERVAL_S)
            with contextlib.suppress(OSError):  # a full disk, which monitors report
                rotated = await asyncio.to_thread(rotate_logs, self._session.directory / "log")
                for child in self._children:
                    if self._log_file(child) in rotated:
                        child.log_from = 0

    async def _kill_hung_members(self) -> None:
        """Kill each hung member. `_keep_alive` replaces it, but only once the system has reported its exit."""
        while True:
            await asyncio.sleep(CHECK_INTERVAL_S)
            if not self._ready:  # `_all_ready` watches the first start.
                continue
            for child in self._children:
                self._kill_if_hung(child)

    def _kill_if_hung(self, child: Child) -> None:
        if child.hang_watch is None or child.process is None:
            return
        symptom = child.hang_watch.check(is_starting=not child.ready.is_set())
        if not symptom:
            return
        if self._is_paused_on_purpose(child):
            child.hang_watch.reset()
            return
        child.hang_watch = None
        child.cause = f"it hung ({symptom})"
        with contextlib.suppress(ProcessLookupError):
            child.process.kill()
        text = f"{child.name} hangs ({symptom}); it is replaced as soon as process {child.process.pid} has ended"
        self._session.add_event(Severity.ERROR, "supervisor", text)

    def _is_paused_on_purpose(self, child: Child) -> bool:
        try:
            faults = self._session.read_faults()
        except (SessionError, OSError):
            return False
        return any(child.name == f"node-{node}" and fault is Fault.PAUSED for node, fault in faults.items())

    async def _until_folder_is_back(self) -> None:
        """Wait while the session's folder is lost, because a member must not restart without its records."""
        while self._folder.is_lost():
            if not any(child.ready.is_set() for child in self._children):
                self.stop()
            await asyncio.sleep(DISK_AGAIN_S)

    async def _until_stopped(self, work: Awaitable[None]) -> None:
        task = asyncio.ensure_future(work)
        stop = asyncio.create_task(self._stopping.wait())
        await asyncio.wait({task, stop}, return_when=asyncio.FIRST_COMPLETED)
        stop.cancel()
        if not task.done():
            await cancel_all(task)
        else:
            await task

    async def _all_ready(self, children: list[Child]) -> None:
        """Wait for `children` without a timeout. Raises StartError if a needed one has failed or is stuck."""
        while late := [c for c in children if not c.ready.is_set() and not (c.failure and self._may_start_without(c))]:
            for child in late:
                if child.failure:
                    raise StartError(child.failure)
                if self._folder.is_lost():
                    raise StartError("the session's folder was deleted or moved")
                if child.idle_s(self._forking.pid if self._forking else 0) > STUCK_S:
                    self._leave_out_stuck(child)
            await is_set_within(late[0].ready, PROGRESS_INTERVAL_S)

    def _may_start_without(self, child: Child) -> bool:
        """Return whether the other processes can trade or, on one of several hosts, at least send alerts."""
        if self._is_spread:
            return any(other is not child and not other.failure and other.name != "venue" for other in self._children)
        return not self._is_needed(child)

    def _leave_out_stuck(self, child: Child) -> None:
        """Kill `child`, so that `_keep_alive` leaves it out. Raises StartError if the swarm needs it."""
        symptom = f"stuck: not ready, and idle for {STUCK_S:g} s"
        if child.process is None or self._is_needed(child):
            raise StartError(f"{child.name} is {symptom}; see {self._log_file(child)}")
        child.cause = f"it was {symptom}"
        child.quick_deaths = QUICK_DEATHS_MAX
        with contextlib.suppress(ProcessLookupError):
            child.process.kill()

    async def _compile_kernels(self) -> None:
        """Compile the uncached kernels in a separate process. Nodes use numpy until the cache has them."""
        if all_compiled():
            return
        self._compiler_says("")
        try:
            await compile_in_subprocess(self._compiler_says)
        except CompilerError as error:
            text = f"the kernels failed to compile, so numpy is used instead: {error}"
            self._session.add_event(Severity.ERROR, "supervisor", text)
        self._compiling = ""
        self._say(self._phase)

    def _compiler_says(self, line: str) -> None:
        self._compiling = f"{COMPILING} {line}".rstrip()
        self._say(self._phase)

    async def _keep_alive(self, child: Child) -> None:
        before = [task for name, task in self._leaving if name == child.name]
        if before:  # The previous process of this name holds its files until it has ended.
            await asyncio.wait(before)
        while True:
            await self._until_folder_is_back()
            cause = await self._lives(child)
            if child.is_stopping:
                return
            child.state = "restarting"
            child.ready.clear()
            # A full disk does not count as a crash loop in a running swarm.
            waits_for_room = self._ready and (names_full_disk(cause) or is_full(self._session.directory))
            if waits_for_room:
                cause += "; it restarts once disk space is available"
            lived_s = time.monotonic() - child.started
            # On a busy machine, even a process that fails at once can outlive `QUICK_DEATH_S`.
            is_quick = (lived_s < QUICK_DEATH_S or not self._ready or bool(child.failure)) and not waits_for_room
            child.quick_deaths = child.quick_deaths + 1 if is_quick else 0
            child.retries = child.retries if is_quick else 0
            if not child.failure:
                self._session.add_event(Severity.ERROR, child.name, cause)
            needs_repair = child.is_damaged and not waits_for_room
            if needs_repair and await self._rebuild(child):
                needs_repair = False
                if child.failure:  # A quorum has returned since the node was left out.
                    child.forget_failure()
            if needs_repair or child.quick_deaths >= QUICK_DEATHS_MAX:
                await self._leave_out(child, cause)
                child.restarts += 1
            else:
                child.restarts += 1
                self._say(self._phase)
                await asyncio.sleep(DISK_AGAIN_S if waits_for_room else self._restart_delay_s(child))

    async def _leave_out(self, child: Child, cause: str) -> None:
        """Report that `child` cannot run, and wait until its next try is due."""
        what = "cannot run" if child.is_damaged else "keeps dying"
        failure = f"{child.name} {what} ({cause}); see {self._log_file(child)}"
        if failure != child.failure and not self._is_needed(child):
            text = f"{failure}. The swarm trades without it, and tries it again later"
            if child.name.startswith("node"):
                text += "; if it cannot be repaired, `tradetui members add` replaces it"
            self._session.add_event(Severity.ERROR, "supervisor", text)
        child.state = "stopped"
        child.failure = failure
        self._say_health()
        child.is_retry_due.clear()
        if child.name == "recorder" and not child.retries:  # A recorder that is killed cannot report that itself.
            from core.observe.recorder.notify.last_word import report_failure

            await report_failure(self._session, child.name, cause)
        if self._is_spread and child.is_damaged:  # Its key may have been revoked, which an operator must undo.
            await child.is_retry_due.wait()
        else:
            await is_set_within(child.is_retry_due, RETRY_DELAYS_S[min(child.retries, len(RETRY_DELAYS_S) - 1)])
        child.retries += 1

    async def _rebuild(self, child: Child) -> bool:
        """Set a node's damaged log aside, so that it fetches its peers'. Return False if that is not done.

        Only a quorum of the others can readmit the node. Without one, it would never vote again, and the damaged file
        may hold the only copy of an entry. One of several hosts cannot tell whether the others run.
        """
        log = self._session.directory / child.name / "log"
        if self._is_spread or not child.name.startswith("node") or not await asyncio.to_thread(is_log_damaged, log):
            return False
        peers = self._peers(child)
        quorum = byzantine_quorum(len(peers) + 1)
        while sum(each.ready.is_set() for each in peers) < quorum:
            if sum(not (each.failure or each.is_damaged) for each in peers) < quorum:
                return False
            await asyncio.sleep(PROGRESS_INTERVAL_S)
        try:
            kept = retire_log(log, self._session.started_file(child.name))
        except OSError as error:
            self._session.add_event(Severity.ERROR, "supervisor", f"{child.name} cannot be rebuilt: {explained(error)}")
            return False
        text = f"{child.name} is being rebuilt from its peers, so nothing needs to be done; its damaged log is {kept}"
        self._session.add_event(Severity.ERROR, "supervisor", text)  # It follows the node's error, wherever that shows.
        return True

    def _restart_delay_s(self, child: Child) -> float:
        """Double the delay with each further quick death, so that a transient fault can clear before the last try."""
        doublings = max(0, child.quick_deaths - 1)
        return min(self._settings.restart_delay_ms / 1e3 * 2.0**doublings, RESTART_DELAY_MAX_S)

    async def _lives(self, child: Child) -> str:
        """Start the process and wait for it. Return why it ended or could not start."""
        child.started = time.monotonic()
        try:
            await self._start(child)
        except OSError as error:
            return f"cannot be started: {explained(error)}"
        assert child.process is not None
        code = await child.process.wait()
        child.hang_watch = None
        child.is_damaged = code == EXIT_NEEDS_REPAIR
        await child.last_word()
        cause = f"killed by {signal.Signals(-code).name}" if code < 0 else f"ended with code {code}"
        words = child.cause or last_line(self._log_file(child), child.log_from)
        return cause + (f": {words}" if words else "")

    async def _start(self, child: Child) -> None:
        self._session.folder("log")
        with self._log_file(child).open("ab") as log:
            child.log_from = log.tell()
            child.process = await self._fork(child, log) or await asyncio.create_subprocess_exec(
                *module_command("core.commands.launch.process", child.name, str(self._session.directory)),
                stdin=asyncio.subprocess.PIPE,
                stdout=asyncio.subprocess.PIPE,
                stderr=log,
                env=environment_of(child.name),
            )
        child.started = time.monotonic()
        child.state = "starting"
        child.cause = ""
        child.is_damaged = False
        if is_watched(child.name):
            child.hang_watch = HangWatch(child.process.pid, allowance_s(child.name, self._settings))
        child.reader = asyncio.create_task(self._read(child, child.process))
        self._say(self._phase)

    async def _fork(self, child: Child, log: BinaryIO) -> ForkedProcess | None:
        """Fork the process, or return None if it must be started as a new interpreter."""
        if self._forking is None:
            return None
        try:
            return await self._forking.start(child.name, log)
        except OSError as error:
            if self._forking is not None:  # Report the failure only once.
                self._forking = None
                text = f"processes start more slowly from now on: {error}"
                self._session.add_event(Severity.WARNING, "supervisor", text)
            return None

    async def _read(self, child: Child, process: asyncio.subprocess.Process | ForkedProcess) -> None:
        assert process.stdout is not None
        async for line in process.stdout:
            if child.process is not process:
                return
            if line.startswith(ENDED_BY):
                child.cause = line.removeprefix(ENDED_BY).decode(errors="replace").strip()
            elif line.endswith(HEARTBEAT) and child.hang_watch is not None:
                child.hang_watch.reset()
            elif line.strip() == b"ready":
                child.state = "running"
                child.failure = ""
                child.ready.set()
                self._say_health()
                if child.restarts:
                    self._session.add_event(Severity.INFO, child.name, "started again")

    def _log_file(self, child: Child) -> Path:
        return self._session.directory / "log" / f"{child.name}.log"

    async def _stop_children(self) -> None:
        """Stop the processes in an order that loses no report. Each one is supervised until its turn.

        The nodes stop first, once a recorder can receive their last cycles. The gateway follows after its open orders
        have ended, and then the recorder and the venue.
        """
        self._say(self._failure or "stopping")
        for recorder in self._group("recorder"):
            await self._until_back(recorder, RECORDER_BACK_S)
        gateways = self._group("gateway")
        if gateways and not any(child.state == "running" for child in gateways):
            await self._until_back(gateways[0], GATEWAY_BACK_S)
            if self._ready and gateways[0].state == "running":
                await asyncio.sleep(APPOINTMENT_S)
        await asyncio.gather(self._stop_stage(self._group("node")), *(task for _, task in self._leaving))
        await self._stop_stage(gateways, self._settings.gateway_drain_s)
        await self._stop_stage(self._group("recorder") + self._group("venue"))
        take_leave_away(self._session)
        self._session.add_event(Severity.INFO, "supervisor", "stopped")
        self._say(self._failure or "stopped")

    async def _until_back(self, child: Child, timeout_s: float) -> None:
        """During shutdown, wait up to `timeout_s` for `child` to become ready if it is starting or restarting."""
        is_starting = child.name in self._watchers and child.state in ("restarting", "starting")
        if is_starting and self._ready and not self._folder.is_lost():
            await is_set_within(child.ready, timeout_s)

    async def _stop_stage(self, children: list[Child], more_s: float = 0.0) -> None:
        """Ask `children` to stop, and kill those that still run after `STOP_GRACE_S + more_s` seconds."""
        grace_s = STOP_GRACE_S + more_s
        await asyncio.gather(*(self._end(child, self._watchers.get(child.name), grace_s) for child in children))
        self._say(self._phase)

    async def _end(self, child: Child, watcher: asyncio.Task[None] | None, grace_s: float) -> None:
        child.is_stopping = True
        await cancel_all(watcher)
        process = child.process
        if process is not None and process.returncode is None:
            process.send_signal(signal.SIGCONT)  # A paused process would not handle SIGTERM.
            process.terminate()
            ended = asyncio.ensure_future(process.wait())
            await asyncio.wait({ended}, timeout=grace_s)
            deadline = time.monotonic() + STOP_AT_WORK_S
            while not ended.done() and time.monotonic() < deadline and child.idle_s(0) < PROGRESS_INTERVAL_S:
                await asyncio.wait({ended}, timeout=PROGRESS_INTERVAL_S / 2)
            if not ended.done():
                self._session.add_event(
                    Severity.WARNING, "supervisor", f"{child.name} did not stop in time and was killed"
                )
                process.kill()
            await ended
            await child.last_word()
        child.state = "stopped"

    def _say(self, phase: str) -> None:
        self._phase = phase
        rows = tuple(child.row() for child in self._children)
        words = f"{phase}; {self._compiling}" if self._compiling else phase
        if self._unsaid is not None:
            self._unsaid.cancel()
            self._unsaid = None
        try:
            self._session.write_swarm(SupervisorStatus(os.getpid(), self._started_ns, words, self._ready, rows))
        except OSError:  # A full disk must not end the supervisor.
            self._unsaid = asyncio.get_running_loop().call_later(DISK_AGAIN_S, lambda: self._say(self._phase))


def in_words(error: BaseException) -> str:
    """Return an exception's type and message on one line."""
    return " ".join(f"{type(error).__name__}: {error}".split())[:CAUSE_CHARACTERS_MAX]


def last_line(file: Path, begin: int = 0) -> str:
    """Return the last line of a log after byte `begin`, or an empty string."""
    try:
        with file.open("rb") as log:
            log.seek(max(begin, log.seek(0, os.SEEK_END) - LAST_WORDS_BYTES))
            lines = log.read().decode(errors="replace").strip().splitlines()
    except OSError:
        return ""
    return lines[-1][:CAUSE_CHARACTERS_MAX] if lines else ""


async def _main(session: Session, owned: bool, forking: Forking | None) -> None:
    supervisor = Supervisor(session, session.settings(to_run=True), forking)
    loop = asyncio.get_running_loop()
    for number in (signal.SIGTERM, signal.SIGINT, signal.SIGHUP):
        loop.add_signal_handler(number, supervisor.stop, f"it received {number.name}")
    loop.add_signal_handler(signal.SIGUSR1, supervisor.look_again)
    if owned:
        stop_when_closed(loop, lambda: supervisor.stop("its command was killed, or its terminal was closed"))
    await supervisor.run()


def stop_when_closed(loop: asyncio.AbstractEventLoop, stop: Callable[[], object]) -> None:
    """Call `stop` once standard input is closed, which happens when the parent process exits."""

    def readable() -> None:
        if not os.read(sys.stdin.fileno(), 4096):
            loop.remove_reader(sys.stdin.fileno())
            stop()

    loop.add_reader(sys.stdin.fileno(), readable)


def main(directory: Path, *, owned: bool, forking: Forking | None = None) -> None:
    """Run the session in `directory` until asked to stop. Exit with a message if another supervisor runs it."""
    session = Session(directory)
    try:
        with in_use(directory), session.supervised():
            register_or_warn(session, "supervisor", os.getpid())
            try:
                asyncio.run(_main(session, owned, forking))
            except Exception as error:
                state = session.read_swarm() or SupervisorStatus(os.getpid(), time.time_ns(), "", False)
                if state.run_state is not RunState.FAILED:
                    with contextlib.suppress(OSError):
                        session.write_swarm(replace(state, phase=f"failed: {in_words(error)}"))
                raise
    except SessionError as error:
        sys.exit(f"supervisor: {error}")


if __name__ == "__main__":
    main(Path(sys.argv[1]), owned="--owned" in sys.argv[2:])
