"""Takes the time to the fill from the embedded venue's journal, which earlier releases write in the same way.

`CycleRecord.order_times` would not do: release 0.4 lacks it, and it includes the way back to the gateway.
"""

from __future__ import annotations

from collections.abc import Iterable, Sequence
from typing import Final

from core.model.records import CycleRecord
from core.venue.events import OrderAccepted, Traded, VenueEvent

TRUNCATION_MS: Final = 0.5
"""Mean error of the venue's timestamps, which are rounded down to whole milliseconds."""


def times_to_fill_ms(records: Sequence[CycleRecord], events: Iterable[VenueEvent]) -> list[float]:
    """Return the time from its cycle's start to its last trade, for each order of `records` that traded."""
    start_ms_by_step = {record.step: record.started_ns / 1e6 for record in records}
    start_ms_by_order: dict[int, float] = {}
    times_ms: dict[int, float] = {}
    for event in events:
        if isinstance(event, OrderAccepted) and event.step in start_ms_by_step:
            start_ms_by_order[event.order_id] = start_ms_by_step[event.step]
        elif isinstance(event, Traded) and event.order_id in start_ms_by_order:
            times_ms[event.order_id] = event.time_ms + TRUNCATION_MS - start_ms_by_order[event.order_id]
    return list(times_ms.values())
