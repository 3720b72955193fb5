"""Takes the time to the fill from a local venue's journal.

`CycleRecord.order_times` would not do: it includes the way back to the gateway.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final

from core.exchanges.local.events import OrderAccepted, Traded, VenueEvent
from core.model.records import CycleRecord

TRUNCATION_MS: Final = 0.5
"""Mean error of the venue's timestamps, which are rounded down to whole milliseconds."""


def times_to_fill_ms(records: Sequence[CycleRecord], events: Iterable[VenueEvent]) -> list[float]:
    """Return the time from its cycle's start to its last trade, for each order of `records` that traded."""
    start_ms_by_step = {record.step: record.started_ns / 1e6 for record in records}
    return [
        time_ms - start_ms_by_step[order.step]
        for order, time_ms in fill_times_ms(events)
        if order.step in start_ms_by_step
    ]


def fill_times_ms(events: Iterable[VenueEvent]) -> list[tuple[OrderAccepted, float]]:
    """Return each order that traded, with the Unix time of its last trade."""
    orders: dict[int, OrderAccepted] = {}
    times_ms: dict[int, float] = {}
    for event in events:
        if isinstance(event, OrderAccepted):
            orders[event.order_id] = event
        elif isinstance(event, Traded) and event.order_id in orders:
            times_ms[event.order_id] = event.time_ms + TRUNCATION_MS
    return [(orders[order_id], time_ms) for order_id, time_ms in times_ms.items()]
