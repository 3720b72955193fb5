"""Queues closed trades for the trade memory, so that neither the log nor a cycle waits for its file."""

from __future__ import annotations

import time
from collections.abc import Callable, Sequence
from typing import Final

from core.model.records import Severity
from core.model.state.portfolio import ClosedTrade
from core.strategy.memory.bank import ReasoningBank
from core.strategy.memory.file import MemoryFileError

TRADES_WAITING_MAX: Final = 10_000
MEMORY_RETRY_S: Final = 5.0


class Lessons:
    """The memory is only advisory: a write failure is reported once, the trades stay queued, and trading continues."""

    def __init__(self, bank: ReasoningBank, event: Callable[[Severity, str], None]) -> None:
        self._bank = bank
        self._event = event
        self._trades: list[ClosedTrade] = []
        self._retry_s = 0.0
        """The monotonic time before which a failed write is not repeated."""
        self._problem = ""

    def add(self, trades: Sequence[ClosedTrade]) -> None:
        self._trades += trades
        del self._trades[:-TRADES_WAITING_MAX]

    def absorb(self) -> None:
        """Add the queued trades to the memory, without writing its file."""
        self._bank.absorb(self._trades)
        self._trades = []

    def save(self) -> None:
        """Add the queued trades to the memory, and write all unsaved trades to its file."""
        problem = self._bank.problem
        if self._trades or not self._bank.is_saved:
            if time.monotonic() < self._retry_s:
                return
            try:
                self._bank.learn(self._trades)
                self._trades = []
            except MemoryFileError as error:
                self._retry_s = time.monotonic() + MEMORY_RETRY_S
                problem = str(error)
        if problem != self._problem:
            self._problem = problem
            if problem:
                self._event(Severity.WARNING, problem)
