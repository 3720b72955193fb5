"""Keeps the day's opening equity on disk, so that a restart does not reset the daily loss limit on a live market."""

from __future__ import annotations

import asyncio
from pathlib import Path
from typing import Final

import msgspec

from core.model.records import Severity
from core.node.events import EventLog
from core.strategy.judgement import PreTradeLimits, PreTradeRisk
from net.bounded import read_bytes
from net.storage.files import replace_file, sync_file, sync_folder

FILE_BYTES_MAX: Final = 1_024
SYNC_DELAY_S: Final = 0.5
"""The file is synced this long after it was written, so that the cycle's own writes do not wait for the disk."""


class _Day(msgspec.Struct, frozen=True):
    time_ns: int
    """The market time of the first step that the node saw on that day."""
    equity_quanta: int
    paid_in_quanta: int | None = None
    """None in a file that release 0.5 wrote."""


class LastingRisk(PreTradeRisk):
    """Pre-trade checks that measure a day's loss from the equity that was first recorded for that day."""

    def __init__(self, limits: PreTradeLimits, file: Path, events: EventLog) -> None:
        super().__init__(limits)
        self._file = file
        self._events = events
        self._syncing: asyncio.Task[None] | None = None

    def open_day(self, time_ns: int, lap: int, equity: int, *, paid_in: int | None = None) -> None:
        super().open_day(time_ns, lap, equity, paid_in=paid_in)
        stored = self._read()
        if stored is not None and not self.begins_day(stored.time_ns, lap):
            super().open_day(time_ns, lap, stored.equity_quanta, paid_in=stored.paid_in_quanta)
        elif stored is None or stored.time_ns < time_ns:
            if stored is not None:
                self._leave_out_deposits(since=stored)
            self._write(_Day(int(time_ns), int(self._day_equity), self._paid_in))

    def has_reached_daily_loss(self, equity: int, *, paid_in: int) -> bool:
        # After a restart, an entry can be due before any step has opened the day.
        if self._market_day is None and (stored := self._read()) is not None:
            super().open_day(stored.time_ns, 0, stored.equity_quanta, paid_in=stored.paid_in_quanta)
        return super().has_reached_daily_loss(equity, paid_in=paid_in)

    def _leave_out_deposits(self, since: _Day) -> None:
        """Open the day without the deposits of its first bar, so that `follow_transfers` counts them like any other."""
        if self._paid_in is None or since.paid_in_quanta is None:
            return
        deposited = self._paid_in - since.paid_in_quanta
        if 0 < deposited < self._day_equity:
            self._day_equity -= deposited
            self._paid_in -= deposited
            self._last_equity = self._day_equity

    def follow_transfers(self, *, paid_in: int, equity: int, cash: int) -> None:
        known = self._paid_in
        super().follow_transfers(paid_in=paid_in, equity=equity, cash=cash)
        if self._paid_in == known:
            return
        stored = self._read()
        if stored is not None and not self.begins_day(stored.time_ns, lap=0):
            self._write(_Day(stored.time_ns, int(self._day_equity), paid_in))

    def _read(self) -> _Day | None:
        try:
            return msgspec.json.decode(read_bytes(self._file, FILE_BYTES_MAX), type=_Day)
        except FileNotFoundError:
            return None
        except (OSError, ValueError, msgspec.MsgspecError) as error:
            self._events.add(Severity.WARNING, f"cannot read {self._file} ({error}); the daily loss counts from now")
            return None

    def _write(self, day: _Day) -> None:
        try:
            replace_file(self._file, msgspec.json.encode(day), durable=False)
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
