"""Times a live step from its bar's close to the exchange's first acknowledgement, on the exchange's clock."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from dataclasses import replace
from math import inf
from typing import Final

from core.market.live.exchange_clock import ExchangeClock
from core.model.order_times import Acknowledgement
from core.model.records import CycleRecord
from core.timing.histogram import Histogram

HOLD_S: Final = 1.0
"""Longest wait of a record for its acknowledgement. After two seconds, `tradetui run` counts a record as lost."""
BOUNDS_MS: Final = (5, 10, 15, 20, 30, 50, 75, 100, 150, 250, 500, 1_000, 2_500, inf)


class OrderLatency:
    """Adds the times to each cycle's record and publishes it. The record waits for the gateway; trading does not."""

    def __init__(self, clock: ExchangeClock, publish: Callable[[CycleRecord], None]) -> None:
        self._clock = clock
        self._publish = publish
        self._latest: Acknowledgement | None = None
        self._held: tuple[CycleRecord, asyncio.TimerHandle] | None = None
        self.histogram = Histogram(BOUNDS_MS)
        """The time of each step's first acknowledgement, including those too late for their record."""

    def add_cycle(self, record: CycleRecord, start_ns: int) -> None:
        """Take the record of a cycle that began at `start_ns` (perf_counter_ns)."""
        self.release()
        if self._clock.is_known:
            bars_ns = self._clock.now_ns() - record.market_ns - (time.perf_counter_ns() - start_ns)
            record = replace(record, bars_ms=max(0.0, bars_ns / 1e6))
        self._held = record, asyncio.get_running_loop().call_later(HOLD_S, self.release)
        if not record.orders_sent or (self._latest is not None and self._latest.step == record.step):
            self.release()

    def acknowledged(self, first: Acknowledgement) -> None:
        self._latest = first
        self.histogram.add([first.since_close_ms])
        if self._held is not None and self._held[0].step == first.step:
            self.release()

    def restart(self) -> None:
        """Publish the waiting record, if any, and empty the histogram."""
        self.release()
        self.histogram = Histogram(BOUNDS_MS)

    def release(self) -> None:
        """Publish the waiting record, if any, with the times that are known by now."""
        if self._held is None:
            return
        (record, timer), first, self._held = self._held, self._latest, None
        timer.cancel()
        if first is not None and first.step == record.step:
            record = replace(record, acknowledged_ms=first.since_close_ms, exchange_ms=first.round_trip_ms)
        self._publish(record)
