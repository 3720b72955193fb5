"""Keeps the day's equity and loss on disk, so that a restart does not reset the daily loss limit on a live market."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Final

import msgspec

from core.model.records import Severity
from core.node.events import EventLog
from core.session.store.day_record import DayRecord, read_day
from core.strategy.judgement import PreTradeLimits, PreTradeRisk
from net.storage.files import replace_file, sync_file, sync_folder

SYNC_DELAY_S: Final = 0.5
"""The file is synced this long after it was written, so that the cycle's own writes do not wait for the disk."""


class LastingRisk(PreTradeRisk):
    """Pre-trade checks that measure a day's loss from the equity that was first recorded for that day."""

    def __init__(self, limits: PreTradeLimits, file: Path, events: EventLog) -> None:
        super().__init__(limits)
        self._file = file
        self._events = events
        self._syncing: asyncio.Task[None] | None = None
        self._stored = stored = self._read()
        if stored is not None:
            super().open_day(stored.time_ns, 0, stored.equity_quanta, paid_in=stored.paid_in_quanta)
            self.worst_loss = stored.worst_loss
            self.resumed_ns = stored.resumed_ns

    def open_day(
        self, time_ns: int, lap: int, equity: int, *, paid_in: int | None = None, worst_loss: float = 0.0
    ) -> None:
        stored = self._stored
        if stored is not None and (time_ns < stored.time_ns or not self.begins_day(time_ns, lap)):
            return
        super().open_day(time_ns, lap, equity, paid_in=paid_in, worst_loss=worst_loss)
        if stored is not None:
            self._leave_out_deposits(since=stored)
        self._write(int(time_ns), lifted_share=1.0)

    def _leave_out_deposits(self, since: DayRecord) -> None:
        """Open the day without the deposits of its first bar, so that `follow_transfers` counts them like any other."""
        if self._paid_in is None or since.paid_in_quanta is None:
            return
        deposited = self._paid_in - since.paid_in_quanta
        if 0 < deposited < self._day_equity:
            self._day_equity -= deposited
            self._paid_in -= deposited
            self._last_equity = self._day_equity

    def follow_transfers(self, *, paid_in: int, equity: int, cash: int) -> None:
        super().follow_transfers(paid_in=paid_in, equity=equity, cash=cash)
        if self._stored is not None and self._paid_in != self._stored.paid_in_quanta:
            self._write(self._stored.time_ns, self._stored.lifted_share)

    def note_close(self, equity: float) -> None:
        super().note_close(equity)
        if self._stored is not None and self.is_daily_loss_reached and self.worst_loss != self._stored.worst_loss:
            self._write(self._stored.time_ns, self._stored.lifted_share)

    def _lift(self, equity: int, paid_in: int) -> None:
        share = 1.0 - self._loss(equity - self._transferred(paid_in))
        super()._lift(equity, paid_in)
        if self._stored is not None:
            self._write(self._stored.time_ns, self._stored.lifted_share * share)

    def _read(self) -> DayRecord | None:
        try:
            return read_day(self._file)
        except FileNotFoundError:
            return None
        except (OSError, ValueError) as error:
            self._events.add(Severity.WARNING, f"cannot read {self._file} ({error}); the daily loss counts from now")
            return None

    def _write(self, time_ns: int, lifted_share: float) -> None:
        self._stored = DayRecord(
            time_ns=time_ns,
            equity_quanta=int(self._day_equity),
            paid_in_quanta=self._paid_in,
            worst_loss=self.worst_loss,
            lifted_share=lifted_share,
            resumed_ns=self.resumed_ns,
        )
        try:
            replace_file(self._file, msgspec.json.encode(self._stored), durable=False)
            self._sync_later()
        except OSError as error:
            self._events.add(Severity.WARNING, f"cannot write {self._file} ({error}); a restart forgets today's loss")

    def _sync_later(self) -> None:
        try:
            loop = asyncio.get_running_loop()
        except RuntimeError:
            self._sync()
        else:
            self._syncing = loop.create_task(self._sync_after_cycle())

    async def _sync_after_cycle(self) -> None:
        await asyncio.sleep(SYNC_DELAY_S)
        try:
            await asyncio.to_thread(self._sync)
        except OSError as error:
            self._events.add(Severity.WARNING, f"cannot sync {self._file} ({error}); a power cut may lose today's loss")

    def _sync(self) -> None:
        with self._file.open("rb") as file:
            sync_file(file.fileno())
        sync_folder(self._file.parent)
