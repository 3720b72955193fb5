"""The collector's end of the link: pushes the program's state to every monitor, and carries out their requests."""

from __future__ import annotations

import asyncio
import contextlib
from typing import Any, Final, Protocol

from core.model.messages import cycle_to_dict
from core.model.records import SwarmSnapshot
from core.model.toggles import Toggles
from core.observe.analysis.statistics import newer_than
from core.observe.program.monitors.link import Action, Push, Request, Update, receive, send
from core.session.store import SessionError
from core.timing.cycle_trace import SwarmTrace

PUSH_INTERVAL_S: Final = 0.1
MONITORS_MAX: Final = 16
REQUESTS_MAX: Final = 16
"""Maximum number of requests in progress per monitor."""


class Served(Protocol):
    """The collector's operations that monitors can request. A method that fails raises SessionError."""

    def snapshot(self) -> SwarmSnapshot: ...

    def set_toggles(self, toggles: Toggles) -> str: ...

    def choose_cycle(self, name: str) -> None: ...

    def trace(self) -> SwarmTrace: ...

    async def sample(self, seconds: float) -> dict[str, bytes]: ...

    async def stop(self) -> None: ...

    def release_switches(self) -> None:
        """Turn all switches off, because the monitor that changed them has disconnected."""


class MonitorService:
    """Serves a collector's monitors. Updates are not queued, so a slow monitor skips some."""

    def __init__(self, served: Served) -> None:
        self._served = served
        self._monitors: set[asyncio.StreamWriter] = set()
        self._switched_by: asyncio.StreamWriter | None = None

    @property
    def has_monitors(self) -> bool:
        return bool(self._monitors)

    async def serve(self, reader: asyncio.StreamReader, writer: asyncio.StreamWriter) -> None:
        """Serve one monitor until it disconnects."""
        if len(self._monitors) == MONITORS_MAX:
            writer.close()
            return
        self._monitors.add(writer)
        tasks = {asyncio.create_task(self._push(writer))}
        try:
            with contextlib.suppress(OSError, asyncio.CancelledError):  # asyncio logs a cancelled handler.
                while len(tasks) <= REQUESTS_MAX:
                    request = await receive(reader, Request)
                    tasks = {task for task in tasks if not task.done()}
                    tasks.add(asyncio.create_task(self._respond(request, writer)))
        finally:
            for task in tasks:
                task.cancel()
            self._monitors.remove(writer)
            writer.close()
            if self._switched_by is writer:
                self._served.release_switches()

    async def _push(self, writer: asyncio.StreamWriter) -> None:
        sent = 0
        sent_traces: set[int] = set()
        with contextlib.suppress(OSError):
            while True:
                now = self._served.snapshot()
                assert now.program is not None
                fresh = newer_than(now.cycles, sent)
                sent = fresh[-1].cycle if fresh else sent
                cycles = [cycle_to_dict(record) for record in fresh]
                traced = tuple(each for each in now.traced or () if each.cycle not in sent_traces)
                sent_traces = {each.cycle for each in now.traced or ()}
                update = Update(now.program, now.taken_ns, now.toggles, now.cycles_total, now.captions, cycles, traced)
                send(writer, Push(update))
                await writer.drain()
                await asyncio.sleep(PUSH_INTERVAL_S)

    async def _respond(self, request: Request, writer: asyncio.StreamWriter) -> None:
        try:
            response = Push(number=request.number, value=await self._carry_out(request, writer))
        except SessionError as error:
            response = Push(number=request.number, error=str(error))
        except Exception as error:  # Without a response the monitor would wait for a minute.
            response = Push(number=request.number, error=f"the collector failed: {type(error).__name__}: {error}")
        with contextlib.suppress(OSError):
            send(writer, response)
            await writer.drain()

    async def _carry_out(self, request: Request, writer: asyncio.StreamWriter) -> Any:
        match request.action:
            case Action.SET_TOGGLES:
                self._switched_by = writer
                return self._served.set_toggles(request.toggles or Toggles())
            case Action.CHOOSE_CYCLE:
                return self._served.choose_cycle(request.name)
            case Action.TRACE:
                return self._served.trace().cycles
            case Action.SAMPLE:
                return await self._served.sample(request.seconds)
            case Action.STOP:
                await self._served.stop()
                return None
