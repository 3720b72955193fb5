"""A monitor's end of the link: a profiled program as a `CycleSource`."""

from __future__ import annotations

import asyncio
import contextlib
import itertools
from collections import deque
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any, Final

import msgspec

from core.model.messages import cycle_from_dict
from core.model.program import ProgramState, ProgramStatus
from core.model.records import CycleRecord, EventRow, SwarmSnapshot
from core.model.toggles import Toggles, pressed
from core.model.traced_cycles import TracedCycle, worth_keeping
from core.observe.analysis.experiment_log import read_experiments
from core.observe.client.place import append_experiment
from core.observe.client.profile_snapshot import TRACE_FILE, write_export
from core.observe.client.pushes import CYCLES_KEPT, EVENTS_KEPT
from core.observe.client.source import program_snapshot
from core.observe.program.monitors.link import Action, Push, Request, Update, receive, send
from core.observe.program.session import ProgramFile
from core.session.store import Session, SessionError
from core.timing.cycle_trace import CycleTrace, SwarmTrace, chrome_trace

CONNECT_TIMEOUT_S: Final = 30.0
RESPONSE_TIMEOUT_S: Final = 60.0
READ_ONLY: Final = "this monitor is read-only"
LOST: Final = "the collector of this session has gone, so nothing is measured any more; the program was not stopped"


class ProgramSource:
    """A profiled program as a `CycleSource`, read from its collector. Call `connect` before anything else."""

    seekable = False

    def __init__(self, session: Session, *, started_here: bool = False, read_only: bool = False) -> None:
        self.session = session
        self.owns_swarm = started_here
        self.read_only = read_only
        self._cycles: deque[CycleRecord] = deque(maxlen=CYCLES_KEPT)
        self._events: deque[EventRow] = deque(maxlen=EVENTS_KEPT)
        self._events_offset = 0
        self._traced: tuple[TracedCycle, ...] = ()
        self._numbers = itertools.count(1)
        self._waiting: dict[int, asyncio.Future[Push]] = {}
        self.is_attached = False
        self._changing = asyncio.Lock()
        self._latest: Update
        self._snapshot: SwarmSnapshot
        self._writer: asyncio.StreamWriter
        self._listening: asyncio.Task[None]

    async def connect(self) -> None:
        """Connect to the session's collector and wait for its first update. Raises SessionError."""
        try:
            async with asyncio.timeout(CONNECT_TIMEOUT_S):
                file = ProgramFile.read(self.session)
                self.is_attached = file.is_attached
                reader, self._writer = await asyncio.open_unix_connection(file.socket)
                self._take(await receive(reader, Push))
        except OSError as error:
            reason = error.strerror or str(error) or "it does not respond"
            raise SessionError(f"cannot reach the collector of {self.session.directory.name}: {reason}") from None
        self._listening = asyncio.create_task(self._listen(reader))

    async def _listen(self, reader: asyncio.StreamReader) -> None:
        with contextlib.suppress(OSError):
            while True:
                self._take(await receive(reader, Push))
        if not self.program.is_over:
            lost = replace(self.program, state=ProgramState.LOST, open_spans=(), warnings=(LOST,))
            self._update(replace(self._latest, program=lost, toggles=Toggles(), cycles=[]))
        for number in list(self._waiting):
            self._take(Push(number=number, error=LOST))

    def _take(self, push: Push) -> None:
        if push.update is not None:
            self._update(push.update)
        elif (response := self._waiting.pop(push.number, None)) is not None and not response.done():
            response.set_result(push)

    def _update(self, update: Update) -> None:
        if self._cycles and self._cycles[0].cycle <= update.program.former_cycles:
            self._cycles.clear()
            self._traced = ()
        if self._cycles and update.program.loop.spans == (known := self._cycles[-1].tree):
            # The known tree has its caches filled, and the screens recognise it by identity.
            update = replace(update, program=replace(update.program, loop=replace(update.program.loop, spans=known)))
        self._latest, tree = update, update.program.loop.spans
        self._cycles.extend(replace(cycle_from_dict(values), tree=tree) for values in update.cycles)
        events, self._events_offset = self.session.read_events(self._events_offset)
        self._events.extend(events)
        if update.traced:
            self._traced = worth_keeping((*self._traced, *update.traced))
        snapshot = program_snapshot(
            update.program,
            taken_ns=update.taken_ns,
            session=self.session.directory.name,
            toggles=update.toggles,
            cycles=tuple(self._cycles),
            cycles_total=update.cycles_total,
            events=tuple(self._events),
            captions=update.captions,
        )
        self._snapshot = replace(snapshot, traced=self._traced)

    async def _request(
        self, action: Action, toggles: Toggles | None = None, seconds: float = 0.0, name: str = ""
    ) -> Any:
        if self.read_only and action is not Action.TRACE:
            raise SessionError(READ_ONLY)
        if self._listening.done():
            raise SessionError("the program has ended" if self.program.state is ProgramState.ENDED else LOST)
        number = next(self._numbers)
        response = self._waiting[number] = asyncio.get_running_loop().create_future()
        send(self._writer, Request(number, action, toggles, seconds, name))
        try:
            push = await asyncio.wait_for(response, seconds + RESPONSE_TIMEOUT_S)
        except TimeoutError:
            raise SessionError(f"the collector did not respond within {RESPONSE_TIMEOUT_S:g} s") from None
        finally:
            self._waiting.pop(number, None)
        if push.error:
            raise SessionError(push.error)
        return push.value

    @property
    def program(self) -> ProgramStatus:
        return self._latest.program

    @property
    def may_stop(self) -> bool:
        return self.may_control and not self.is_attached

    @property
    def may_control(self) -> bool:
        return not self.read_only and self.program.state in (ProgramState.STARTING, ProgramState.RUNNING)

    def snapshot(self) -> SwarmSnapshot:
        return self._snapshot

    @property
    def cycles(self) -> Sequence[CycleRecord]:
        return self._snapshot.cycles

    async def press(self, key: str) -> str:
        if key not in self.program.loop.keys:
            return f"{key}: this program has no such switch"
        try:
            async with self._changing:
                return f"{key}: {await self.set_toggles(pressed(self._latest.toggles, key))}"
        except SessionError as error:
            return f"{key}: {error}"

    async def set_toggles(self, toggles: Toggles) -> str:
        outcome = str(await self._request(Action.SET_TOGGLES, toggles))
        self._latest = replace(self._latest, toggles=toggles)  # A second key press may precede the next update.
        return outcome

    async def choose_cycle(self, name: str) -> None:
        await self._request(Action.CHOOSE_CYCLE, name=name)

    async def trace(self) -> SwarmTrace:
        return SwarmTrace(msgspec.convert(await self._request(Action.TRACE), tuple[CycleTrace, ...]))

    async def export_profile(self, directory: Path, seconds: float) -> Path:
        """Export the profile and return its folder.

        The export has no stack samples if this monitor is read-only or the program has ended.
        """
        before = self.snapshot()
        files: dict[str, bytes] = await self._request(Action.SAMPLE, seconds=seconds) if self.may_control else {}
        if not self._listening.done():
            trace, seen = await self.trace(), self._latest
            while self._latest is seen and not self._listening.done():  # The trace may name spans of the next update.
                await asyncio.sleep(0.02)
            files[TRACE_FILE] = chrome_trace(trace, self.program.loop.spans).encode()
        return await asyncio.to_thread(write_export, directory, before, files)

    def keep_experiment(self, values: dict[str, Any]) -> None:
        append_experiment(self.session.experiments_file, values)

    def kept_experiments(self) -> list[dict[str, Any]]:
        """Return the session's finished experiments, oldest first. Raises OSError."""
        return read_experiments(self.session.experiments_file)[0]

    async def stop_swarm(self) -> None:
        """Interrupt the program as Ctrl-C would, or detach from it, and wait for that. Raises SessionError."""
        await self._request(Action.STOP)
        while self.may_control:  # The update with the exit code may follow the response.
            await asyncio.sleep(0.02)

    async def close(self) -> None:
        self._listening.cancel()
        self._writer.close()
