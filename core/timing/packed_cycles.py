"""Keeps a leader's cycle records for its subscribers, compressed to about a third of their size as objects."""

from __future__ import annotations

import zlib
from collections import deque
from collections.abc import Iterable
from itertools import takewhile
from typing import Final, NamedTuple

import msgspec

from core.model.messages import Telemetry, cycle_to_dict, pack
from core.model.records import CycleRecord
from net.messages import Application, Channel

RECORDS_KEPT: Final = 4_096
ALWAYS_KEPT: Final = 1_200
AGE_MAX_NS: Final = 10 * 60 * 10**9
_WINDOW_BITS: Final = 11
"""A record fits into this window, and zlib sets up a small window faster."""


class PackedCycle(NamedTuple):
    cycle: int
    started_ns: int
    compressed: bytes


class PackedCycles:
    """The latest `RECORDS_KEPT` records. At a few cycles per second those would gather for hours, so records that began
    `AGE_MAX_NS` before the newest are dropped too, except the last `ALWAYS_KEPT`."""

    def __init__(self) -> None:
        self._records: deque[PackedCycle] = deque(maxlen=RECORDS_KEPT)

    def append(self, record: CycleRecord) -> None:
        compressed = zlib.compress(pack(cycle_to_dict(record)), level=1, wbits=_WINDOW_BITS)
        records = self._records
        records.append(PackedCycle(record.cycle, record.started_ns, compressed))
        while len(records) > ALWAYS_KEPT and record.started_ns - records[0].started_ns > AGE_MAX_NS:
            records.popleft()

    def since(self, first_cycle: int) -> list[PackedCycle]:
        """Return the kept records from `first_cycle` on, oldest first."""
        return list(takewhile(lambda each: each.cycle >= first_cycle, reversed(self._records)))[::-1]


def cycles_message(records: Iterable[PackedCycle]) -> Application:
    """Build the `Telemetry.CYCLES` message with `records`."""
    rows = [msgspec.Raw(zlib.decompress(each.compressed)) for each in records]
    return Application(Channel.TELEMETRY, Telemetry.CYCLES, 0, 0, 0, b"", msgspec.msgpack.encode(rows))
