"""Keeps a buffer of cycle records that is sized for full speed from filling for hours at a few cycles per second."""

from __future__ import annotations

from collections import deque
from typing import Final

from core.model.records import CycleRecord

ALWAYS_KEPT: Final = 1_200
AGE_MAX_NS: Final = 10 * 60 * 10**9


def drop_old_records(records: deque[CycleRecord]) -> None:
    """Drop the records that began `AGE_MAX_NS` before the newest, except the last `ALWAYS_KEPT`."""
    while len(records) > ALWAYS_KEPT and records[-1].started_ns - records[0].started_ns > AGE_MAX_NS:
        records.popleft()
