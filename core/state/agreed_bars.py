"""Live market prices that the swarm has agreed on. A node that was offline uses them to fill its history."""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray

from core.model.proposals import BAR_DTYPE, BAR_VALUES, bar_rows

BARS_KEPT: Final = 252
"""Steps, the newest: as many as strategies look back on."""
_UNKNOWN: Final = -1


@dataclass(slots=True)
class _Step:
    number: int
    bars: NDArray[np.int64]
    """int64 [n, 5]; `_UNKNOWN` where nothing of the instrument was decided."""


class AgreedBars:
    """By step; the same on every node that applied the same entries."""

    def __init__(self, instruments: int) -> None:
        self._instruments = instruments
        self._steps: deque[_Step] = deque(maxlen=BARS_KEPT)
        self.first_step = -1
        """The first that anything was decided at; -1: none yet."""
        self.steps_traded = 0
        """At which anything was decided."""

    @property
    def newest_step(self) -> int:
        return self._steps[-1].number if self._steps else -1

    @property
    def steps_missed(self) -> int:
        """Between the first step and the newest, those at which nothing was decided."""
        return self.newest_step - self.first_step + 1 - self.steps_traded if self._steps else 0

    def take(self, rows: NDArray[np.void]) -> None:
        """BAR_DTYPE rows of one step; the first bar that was agreed on stands."""
        if not len(rows):
            return
        number = int(rows["step"][0])
        if number > self.newest_step:
            if self.first_step < 0:
                self.first_step = number
            self.steps_traded += 1
            self._steps.append(_Step(number, np.full((self._instruments, 5), _UNKNOWN, np.int64)))
        step = next((each for each in reversed(self._steps) if each.number == number), None)
        if step is None:
            return
        fresh = rows[step.bars[rows["instrument"], 0] == _UNKNOWN]
        step.bars[fresh["instrument"]] = np.stack([fresh[name] for name in BAR_VALUES], axis=1)

    def rows(self, steps: int = BARS_KEPT) -> NDArray[np.void]:
        """Return the bars of the newest `steps` steps as BAR_DTYPE rows, oldest first."""
        found = []
        for step in list(self._steps)[-steps:]:
            instruments = np.flatnonzero(step.bars[:, 0] != _UNKNOWN)
            numbers = np.full(len(instruments), step.number, np.int64)
            found.append(bar_rows(numbers, instruments, step.bars[instruments]))
        return np.concatenate([np.zeros(0, BAR_DTYPE), *found])

    def to_row(self) -> tuple[Any, ...]:
        """Plain values for a snapshot, the same on every node."""
        numbers = np.array([step.number for step in self._steps], "<i8").tobytes()
        tables = b"".join(step.bars.astype("<i8").tobytes() for step in self._steps)
        return self.first_step, self.steps_traded, numbers, tables

    @classmethod
    def from_row(cls, row: Any, instruments: int) -> AgreedBars:
        """The inverse of `to_row`. Raises ValueError or TypeError for other values."""
        made = cls(instruments)
        made.first_step, made.steps_traded, numbers, tables = row
        steps = np.frombuffer(numbers, "<i8").tolist()
        bars = np.frombuffer(tables, "<i8").astype(np.int64).reshape(len(steps), instruments, 5)
        made._steps.extend(_Step(number, table) for number, table in zip(steps, bars, strict=True))
        return made
