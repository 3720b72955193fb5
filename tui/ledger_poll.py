"""Keeps the bot's results fresh while screen 4 is shown, at a small share of one core."""

from __future__ import annotations

import math
import time
from dataclasses import dataclass
from typing import Final

from core.model.records import SwarmSnapshot
from core.observe.ledger.bot_results import BotResults, LedgerReader
from core.session.store import SessionError

PAUSE_NS_MIN: Final = 10_000_000_000
PAUSE_FACTOR: Final = 10
"""The pause after a reading is at least this many times as long as the reading took."""
IDLE_PAUSES: Final = 6
"""Number of pauses between two readings while only prices change."""


@dataclass(frozen=True, slots=True)
class LedgerReading:
    results: BotResults | None = None
    problem: str = ""
    """Why `results` is missing; empty while the first reading is under way."""
    read_ns: int = 0
    turnover: float = 0.0
    """The session's turnover when the reading began. A different turnover means that there are newer trades."""
    paid_in: float = 0.0
    """The session's first equity and transfers when the reading began."""

    def has_transfers_of(self, snapshot: SwarmSnapshot) -> bool:
        """Return whether every change of equity since the reading is profit or loss."""
        return math.isclose(_paid_in(snapshot), self.paid_in, rel_tol=1e-7)


def _paid_in(snapshot: SwarmSnapshot) -> float:
    return snapshot.equity - sum(row.realised + row.unrealised for row in snapshot.positions)


class LedgerPoll:
    def __init__(self, reader: LedgerReader | None, *, is_replay: bool) -> None:
        """`reader` is None if the session's folder is not on this host, or the monitor does not show the present."""
        self._reader = reader
        self._is_in_flight = False
        self._ended_ns = 0
        self._pause_ns = 0
        self._read_step = -1
        self.latest = LedgerReading()
        if reader is None:
            self.latest = LedgerReading(problem="this is a replay" if is_replay else "it is on another host")

    def begin_if_due(self, snapshot: SwarmSnapshot, now_ns: int) -> bool:
        """Return whether the caller is to call `read` now."""
        results = snapshot.results
        if self._reader is None or self._is_in_flight or results is None:
            return False
        latest = self.latest
        has_all_trades = latest.results is not None and latest.turnover == results.turnover
        is_idle = has_all_trades and latest.has_transfers_of(snapshot)
        if is_idle and self._read_step == results.step:
            return False
        pause_ns = IDLE_PAUSES * self._pause_ns if is_idle else self._pause_ns
        self._is_in_flight = abs(now_ns - self._ended_ns) >= pause_ns
        return self._is_in_flight

    async def read(self, snapshot: SwarmSnapshot, now_ns: int) -> None:
        results = snapshot.results
        assert self._reader is not None
        assert results is not None
        began_ns = time.monotonic_ns()
        try:
            found = await self._reader.read(results.step)
        except (SessionError, OSError) as error:
            self.latest = LedgerReading(problem=str(error))
        else:
            self.latest = LedgerReading(found, read_ns=now_ns, turnover=results.turnover, paid_in=_paid_in(snapshot))
            self._read_step = results.step
        took_ns = time.monotonic_ns() - began_ns
        self._ended_ns = now_ns + took_ns
        self._pause_ns = max(PAUSE_NS_MIN, PAUSE_FACTOR * took_ns)
        self._is_in_flight = False
