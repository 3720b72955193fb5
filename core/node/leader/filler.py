"""Empty log entries that bring a checkpoint forward, so that no live cycle has to wait for it."""

from __future__ import annotations

from typing import Final

from core.model.state.entries import LateOpinions, encode_late_opinions
from core.model.state.machine import SwarmState

BATCHED_ENTRIES: Final = 6
"""Log entries that a cycle with batching may take: its batches, reports and late opinions."""
NO_PART: Final = 0xFFFF
"""An index that no payload of a log entry has."""


def is_checkpoint_near(state: SwarmState, interval_entries: int) -> bool:
    """Return whether the next cycle could reach a checkpoint's log index, and so wait for the checkpoint."""
    if not interval_entries:
        return False
    cycle_entries = BATCHED_ENTRIES
    if not state.toggles.batching:
        cycle_entries += len(state.spec.symbols)
    entries_to_checkpoint = -state.applied_index % interval_entries
    return 0 < entries_to_checkpoint <= min(cycle_entries, interval_entries // 4)


def filler_payload(state: SwarmState) -> bytes:
    """Return a payload that changes nothing: no opinions, on a payload that does not exist."""
    nothing = LateOpinions(state.applied_index, NO_PART, ())
    return encode_late_opinions(nothing, state.toggles.serialization)
