"""What a node stores about the current UTC day of a live market, for its own restart and for a takeover."""

from __future__ import annotations

from pathlib import Path
from typing import Final

import msgspec

from net.bounded import read_bytes

DAY_FILE: Final = "day.json"
FILE_BYTES_MAX: Final = 1_024


class DayRecord(msgspec.Struct, frozen=True):
    time_ns: int
    """The market time of the first step that the node saw on that day."""
    equity_quanta: int
    paid_in_quanta: int | None = None
    """None in a file that release 0.5 wrote."""
    worst_loss: float = 0.0
    """The largest fraction that the day had lost at a close. It is kept up to date only while it exceeds the limit."""
    lifted_share: float = 1.0
    """`equity_quanta` as a share of the day's opening equity; below 1 after an operator has lifted the limit."""
    resumed_ns: int = 0
    """The timestamp of the last `resume` that these figures include."""


def read_day(file: Path) -> DayRecord:
    """Read a node's record. Raises OSError, or ValueError if it is damaged."""
    return msgspec.json.decode(read_bytes(file, FILE_BYTES_MAX), type=DayRecord)
