"""Resource usage of this process, reported to monitors on request."""

from __future__ import annotations

import time

from core.model.records import ProcessUse
from core.runtime.process_care import resident_bytes


def process_use() -> ProcessUse:
    try:
        memory_bytes = resident_bytes()
    except OSError:  # a sandbox may hide it
        memory_bytes = 0
    return ProcessUse(memory_bytes / 1e6, time.process_time())
