"""Encodes and decodes the records inside the log's payloads, and counts that time as serialization.

The transport times the messages, but to it a payload is opaque bytes. Payloads are decoded wherever they are first
needed, so the timer is found through the context instead of being passed to every caller.
"""

from __future__ import annotations

import time
from collections.abc import Callable
from contextvars import ContextVar
from typing import Final

import numpy as np
from numpy.typing import NDArray

from net.wire import layouts
from net.wire.kinds import CodecKind

RECORD_TIMER: Final[ContextVar[Callable[[int, int], None] | None]] = ContextVar("record_timer", default=None)
"""Receives the start and the end (`perf_counter_ns`) of each call. A node sets it before it starts its tasks."""


def encode_records(array: NDArray[np.void], codec: CodecKind) -> bytes:
    start_ns = time.perf_counter_ns()
    data = layouts.encode_records(array, codec)
    _count_since(start_ns)
    return data


def decode_records(data: bytes, layout: int) -> NDArray[np.void]:
    start_ns = time.perf_counter_ns()
    array = layouts.decode_records(data, layout)
    _count_since(start_ns)
    return array


def _count_since(start_ns: int) -> None:
    if (timer := RECORD_TIMER.get()) is not None:
        timer(start_ns, time.perf_counter_ns())
