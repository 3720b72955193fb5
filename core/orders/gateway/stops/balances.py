"""Reads the account's free coins for the stop orders that the venue might refuse for a lack of them."""

from __future__ import annotations

import asyncio
import time
from typing import Final, NamedTuple

from core.orders.gateway.exits.balances import READING_PAUSE_S, read_free_lots
from core.orders.gateway.reconciliation.reconciler import Reconciler
from core.orders.gateway.stops.findings import Keeper
from core.orders.gateway.stops.policy import Verdict
from core.session.process.process_care import essential
from net.tasks import cancel_all

FIRST_LIFETIME_S: Final = 1.0
"""A reading that shows too few coins is repeated after this time, because balances may lag behind a fill."""
LIFETIME_MAX_S: Final = 30.0


class _Reading(NamedTuple):
    lots: int | None
    read_s: float
    lifetime_s: float


class FreeCoins:
    """The free lots of each instrument, if they were read since its position last changed."""

    def __init__(self, reconciler: Reconciler, keeper: Keeper) -> None:
        self._reconciler = reconciler
        self._keeper = keeper
        self._readings: dict[int, _Reading] = {}
        self._suspected: set[int] = set()
        self._waiting: set[int] = set()
        self._being_read: set[int] = set()
        self._task: asyncio.Task[None] | None = None

    def lots(self, instrument: int) -> int | None:
        reading = self._readings.get(instrument)
        return None if reading is None else reading.lots

    def forget(self, instrument: int) -> None:
        self._readings.pop(instrument, None)
        self._being_read.discard(instrument)

    def suspect(self, instrument: int) -> None:
        """Have the balance read before the instrument's next stop order."""
        self.forget(instrument)
        self._suspected.add(instrument)

    def prepare(self, verdict: Verdict) -> bool:
        """Start any reading that the verdict needs, and return whether its order may be signed meanwhile.

        A position's first stop does not wait, unless a lock is known. A larger successor does, because its refusal
        would cost the order that rests.
        """
        situation = verdict.situation
        at = situation.wanted.instrument
        if (reading := self._readings.get(at)) is not None:
            is_short = reading.lots is not None and reading.lots < situation.whole.lots
            if is_short and time.monotonic() >= reading.read_s + reading.lifetime_s:
                self._read_soon(at)
            return True
        if verdict.order is None or verdict.order.side > 0:
            return True
        grows = situation.resting is not None and verdict.order.lots > situation.resting.quantity_lots
        if grows or at in self._suspected or at in self._reconciler.free_lots:
            self._read_soon(at)
            return False
        return True

    async def close(self) -> None:
        await cancel_all(self._task)

    def _read_soon(self, instrument: int) -> None:
        if instrument not in self._being_read:
            self._waiting.add(instrument)
        if self._task is None or self._task.done():
            self._task = essential(self._read())

    async def _read(self) -> None:
        while self._waiting:
            self._being_read = self._waiting
            self._waiting = set()
            free_lots = await read_free_lots(self._reconciler)
            for at in self._being_read:
                before = self._readings.get(at)
                lifetime_s = FIRST_LIFETIME_S if before is None else min(2 * before.lifetime_s, LIFETIME_MAX_S)
                self._readings[at] = _Reading(free_lots.get(at), time.monotonic(), lifetime_s)
            self._suspected -= self._being_read
            self._being_read = set()
            self._keeper.review_soon()
            await asyncio.sleep(READING_PAUSE_S)
