"""Prices of one instrument by market step, with the account's equity and our fills."""

from __future__ import annotations

from collections.abc import Iterable
from dataclasses import dataclass, replace
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray

STEPS_MAX: Final = 2_048
_ARRAYS: Final[dict[str, Any]] = {"steps": np.int64, "times_ns": np.int64, "closes": np.float64, "equity": np.float64}


@dataclass(frozen=True, slots=True)
class ChartFill:
    """The fills of one order; price and quantity are in units, not ticks and lots."""

    step: int
    bought: bool
    quantity: float
    price: float


@dataclass(frozen=True, slots=True, eq=False)
class PriceChart:
    """The price and equity history of one instrument. Each array has one item per step, oldest first."""

    instrument: str
    steps: NDArray[np.int64]
    """Market steps, ascending; negative for the warm-up before the first trading step."""
    times_ns: NDArray[np.int64]
    """Unix time at which each step was complete, in the recording or at the exchange."""
    closes: NDArray[np.float64]
    equity: NDArray[np.float64]
    """Equity in the quote currency after each step's decisions; NaN where it is unknown."""
    fills: tuple[ChartFill, ...] = ()

    def until(self, step: int) -> PriceChart:
        """Return the chart up to `step` of the same pass through the data. Raises ValueError if `step` is too old."""
        count = int(np.searchsorted(self.steps, step, side="right"))
        if not count or self.steps[count - 1] < min(step, 0):
            raise ValueError("cannot draw the chart: prices that old are no longer available")
        arrays = {name: getattr(self, name)[:count] for name in _ARRAYS}
        return replace(self, **arrays, fills=tuple(fill for fill in self.fills if fill.step <= step))

    def ending_at(self, step: int, close: float) -> PriceChart:
        """Return the chart with this close as its last point, so that it ends at the same step as a snapshot."""
        count = int(np.searchsorted(self.steps, step))
        last = {"steps": step, "times_ns": self.times_ns[min(count, len(self.steps) - 1)], "closes": close}
        arrays: dict[str, Any] = {
            name: np.append(getattr(self, name)[:count], last.get(name, np.nan)) for name in _ARRAYS
        }
        return replace(self, **arrays)

    def to_dict(self) -> dict[str, object]:
        """Return plain values for MessagePack, without the fills."""
        arrays = {name: getattr(self, name).astype(kind).tobytes() for name, kind in _ARRAYS.items()}
        return {"instrument": self.instrument, **arrays}

    @classmethod
    def from_dict(cls, values: dict[str, Any], fills: Iterable[ChartFill] = ()) -> PriceChart:
        """Decode the result of `to_dict`. Raises KeyError, TypeError or ValueError for invalid values."""
        arrays = {name: np.frombuffer(values[name], kind) for name, kind in _ARRAYS.items()}
        if len({len(array) for array in arrays.values()}) != 1 or not arrays["steps"].size:
            raise ValueError("a chart's arrays must be non-empty and of equal length")
        return cls(str(values["instrument"]), **arrays, fills=tuple(fills))
