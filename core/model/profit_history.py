"""The profit of a whole session as a curve of bounded size, which nodes send with their status."""

from __future__ import annotations

import math
import struct
from collections.abc import Sequence
from dataclasses import dataclass
from typing import Final

import msgspec
import numpy as np
from numpy.typing import NDArray

POINTS_MAX: Final = 128
"""Maximum number of points; must be even. Beyond it, every second point is dropped."""
_POINT: Final = np.dtype(("<f2", 3))
"""Profit, buy-and-hold and drawdown as fractions; NaN if unknown. Three significant digits are enough to draw them."""
_POINT_LAYOUT: Final = struct.Struct("<3e")
_UNKNOWN_POINT: Final = _POINT_LAYOUT.pack(math.nan, math.nan, math.nan)
_VALUE_MAX: Final = 6e4
"""Values are clipped to this size, which is within the range of float16."""


@dataclass(frozen=True, slots=True)
class ProfitHistory:
    """Time series of the profit, the buy-and-hold return and the drawdown, from the first market step to the latest."""

    stride: int
    """Market steps between two points."""
    packed: bytes
    """The encoded points. Point i belongs to step i * stride; the last point belongs to the latest step."""
    buy_and_hold: float | None
    """The latest return of buying and holding; None if the node missed the first prices of a live market."""
    first_ns: int
    last_ns: int
    """Market time of the first and the latest step."""
    lap: int
    """Completed passes through recorded prices."""

    def points(self) -> NDArray[np.float64]:
        """Return float64 [points, 3]: profit, buy-and-hold return, and deepest drawdown since the last point."""
        return np.frombuffer(self.packed, _POINT, len(self.packed) // _POINT.itemsize).astype(np.float64)


class ProfitSampler(msgspec.Struct):
    """Collects the points of a `ProfitHistory`. A node saves it with its results."""

    stride: int = 1
    packed: bytes = b""
    high: float = 0.0
    drawdown: float = 0.0
    """Deepest drawdown since the last point."""

    def see(self, equity: float) -> None:
        self.high = max(self.high, equity)
        self.drawdown = max(self.drawdown, 1.0 - equity / self.high if self.high > 0.0 else 0.0)

    def is_due(self, step: int) -> bool:
        return step // self.stride >= len(self.packed) // _POINT.itemsize

    def add(self, step: int, profit: float, buy_and_hold: float | None) -> None:
        """Add the point for `step` if one is due. The points of skipped steps are NaN."""
        while step // self.stride >= POINTS_MAX:
            self._halve()
        if self.is_due(step):
            self.packed = self._padded(step // self.stride) + self.point(profit, buy_and_hold)
            self.drawdown = 0.0

    def point(self, profit: float, buy_and_hold: float | None) -> bytes:
        return _pack((profit, math.nan if buy_and_hold is None else buy_and_hold, self.drawdown))

    def _padded(self, count: int) -> bytes:
        return self.packed + _UNKNOWN_POINT * (count - len(self.packed) // _POINT.itemsize)

    def _halve(self) -> None:
        """Drop every second point, and pass its drawdown on to the next."""
        count = -(-len(self.packed) // _POINT.itemsize // 2)
        points = np.frombuffer(self._padded(2 * count), _POINT)
        kept, dropped = np.where(np.isnan(points[::2]), points[1::2], points[::2]), points[1::2]
        kept[1:, 2] = np.fmax(kept[1:, 2], dropped[:-1, 2])
        self.drawdown = float(np.fmax.reduce(dropped[-1:, 2], initial=self.drawdown))
        self.stride *= 2
        self.packed = kept.astype(_POINT.base).tobytes()


def _pack(point: Sequence[float]) -> bytes:
    clipped = [math.copysign(_VALUE_MAX, value) if abs(value) > _VALUE_MAX else value for value in point]
    return _POINT_LAYOUT.pack(*clipped)
