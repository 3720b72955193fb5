"""The collector for `tradetui profile --pid`. It is not the program's parent, and never sends it a signal."""

from __future__ import annotations

import asyncio
import contextlib
import math
import time
from collections.abc import Mapping
from dataclasses import replace
from typing import Final

import psutil

from core.model.program import ProgramState, ProgramStatus
from core.model.records import Severity
from core.observe.program import attaching
from core.observe.program.collector import Collector

LEAVE_S: Final = 10.0
"""How long the probe may take to confirm that it has left."""
UNCONFIRMED: Final = "the program is suspended or busy in native code; the probe leaves it as soon as it continues"


class AttachedCollector(Collector):
    """Measures a running program. Its own `exit_code` is 0 once that is over, because the program's is unknown."""

    _no_probe = "the probe has not entered the program; it can only when the main thread next runs Python code"
    _leave_by_s = math.inf
    _last_state = ProgramState.DETACHED
    _leaving: asyncio.Event | None = None

    def _start(self, environment: Mapping[str, str]) -> None:
        self._target = attaching.enter(self.plan.pid, self._listener.folder, self.session.directory / "entry.py")
        self._file = replace(self._file, pid=self.plan.pid, started_s=self._target.create_time(), is_attached=True)
        self._tell(Severity.INFO, f"attaching to process {self.plan.pid}: {self._file.command}")

    async def follow(self, leaving: asyncio.Event | None = None) -> None:
        self._leaving = leaving
        await super().follow()

    def detach(self) -> None:
        """Ask the probe to send its last figures and to leave the program."""
        if self._leave_by_s == math.inf:
            self._leave_by_s = time.monotonic() + LEAVE_S
            for program in self._listener.programs:
                program.send({"type": "leave"})

    def _poll(self) -> int | None:
        program, is_leaving, is_alive = self.observation.program, self._leave_by_s < math.inf, False
        with contextlib.suppress(psutil.Error):
            is_alive = self._target.is_running() and self._target.status() != psutil.STATUS_ZOMBIE
        with contextlib.suppress(OSError):
            if reason := (self._listener.folder / "refusal").read_text(encoding="utf-8"):
                self._failures = (attaching.refusal(self.plan.pid, reason),)
        if not is_alive or (program is not None and program.exited and not is_leaving):
            self._last_state = ProgramState.ENDED
        elif time.monotonic() > self._leave_by_s:
            self.observation.notices.append(UNCONFIRMED)
        elif not self._failures and not (is_leaving if program is None else program.closed):
            return None
        return 0

    def _end_at_limit(self) -> None:
        if 0 < self.plan.cycles <= self.observation.cycles_counted or (self._leaving and self._leaving.is_set()):
            self.detach()

    def status(self) -> ProgramStatus:
        status = replace(super().status(), exit_code=None, log_file="")
        return status if self.exit_code is None else replace(status, state=self._last_state)

    async def stop(self) -> None:
        self.detach()
        await super().stop()
