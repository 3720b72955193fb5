"""The limits and the exposure they are checked against, after each of the most recent log entries.

In a Byzantine vote, every replica must check a proposal against the same state as its leader did, or honest replicas
would disagree. So the leader names the index of that state, and every node keeps the few arrays that the check reads.
"""

from __future__ import annotations

from collections import deque
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray

from core.model.state.limits import LIMITS_OF_RELEASE_0_1, Limits, limit_values
from core.model.state.portfolio import Portfolio
from net.frozen import dataclass
from net.storage.compressed import DamagedFileError

KEPT_INDICES: Final = 96
"""Number of recent log entries for which the exposure is kept."""


@dataclass(frozen=True, slots=True)
class Exposure:
    """A copy of the inputs of the limit check: each instrument's lots held and in flight, its mark, and the limits."""

    positions: NDArray[np.int64]
    reserved_buy: NDArray[np.int64]
    reserved_sell: NDArray[np.int64]
    marks: NDArray[np.int64]
    limits: Limits

    def to_bytes(self) -> bytes:
        arrays = (self.positions, self.reserved_buy, self.reserved_sell, self.marks)
        limits = np.array(limit_values(self.limits), "<i8").tobytes()
        return b"".join(array.astype("<i8").tobytes() for array in arrays) + limits


def exposure_of(portfolio: Portfolio, marks: NDArray[np.int64], limits: Limits) -> Exposure:
    return Exposure(
        portfolio.positions.copy(), portfolio.reserved_buy.copy(), portfolio.reserved_sell.copy(), marks.copy(), limits
    )


class RecentExposure:
    """Exposure by log index, for the last `KEPT_INDICES` entries."""

    def __init__(self, first: Exposure) -> None:
        """Start with `first`, the exposure at index 0, before any entry."""
        self._changes: deque[tuple[int, Exposure]] = deque([(0, first)])
        self._newest = 0

    def applied(self, index: int, changed: Exposure | None) -> None:
        """Record that entry `index` was applied. `changed` is the exposure after it, or None if it did not change."""
        self._newest = index
        if changed is not None:
            self._changes.append((index, changed))
        while len(self._changes) > 1 and self._changes[1][0] <= index - KEPT_INDICES:
            self._changes.popleft()

    def at(self, index: int) -> Exposure | None:
        """Return the exposure after entry `index`; None if that entry is too old or not applied yet."""
        if index > self._newest or index < self._newest - KEPT_INDICES:
            return None
        for changed_at, exposure in reversed(self._changes):
            if changed_at <= index:
                return exposure
        return None

    def to_rows(self) -> list[tuple[int, bytes]]:
        """Return plain values for a snapshot; they are the same on every node."""
        return [(index, exposure.to_bytes()) for index, exposure in self._changes]

    @classmethod
    def from_rows(cls, rows: list[Any], newest: int, instruments: int) -> RecentExposure:
        """Undo `to_rows`. Raises ValueError if a row is truncated, out of order or newer than index `newest`."""
        changes: deque[tuple[int, Exposure]] = deque()
        for index, data in rows:
            values = np.frombuffer(data, "<i8").astype(np.int64)
            if len(values) < 4 * instruments + LIMITS_OF_RELEASE_0_1:
                raise DamagedFileError(f"the stored exposure for log index {index} is truncated")
            held, bought, sold, marks = values[: 4 * instruments].reshape(4, instruments)
            limits = Limits(*values[4 * instruments :].tolist())
            if not (changes[-1][0] if changes else -1) < index <= newest:
                raise DamagedFileError(f"the stored exposure for log index {index} is out of order")
            changes.append((index, Exposure(held.copy(), bought.copy(), sold.copy(), marks.copy(), limits)))
        if not changes:
            raise ValueError("no exposure")
        recent = cls(changes[0][1])
        recent._changes, recent._newest = changes, newest
        return recent
