"""The prices and instrument states of a live market that the swarm has agreed on.

A node that was offline uses the prices to fill its history.
"""

from __future__ import annotations

from collections import deque
from dataclasses import dataclass
from itertools import islice
from typing import Any, Final

import numpy as np
from numpy.typing import NDArray

from core.model.instrument_state import Cause
from core.model.proposals import BAR_DTYPE, BAR_VALUES, absent_bar, bar_rows

BARS_KEPT: Final = 252
"""Number of recent steps whose bars are kept: as many as strategies look back."""
_UNKNOWN: Final = -1


@dataclass(slots=True)
class _Step:
    number: int
    bars: NDArray[np.int64]
    """Open, high, low, close and volume of each instrument, int64[n, 5]; `_UNKNOWN` if it was not decided at this
    step."""


class AgreedBars:
    """The agreed bars of the latest steps. They are the same on all nodes that applied the same entries."""

    def __init__(self, instruments: int) -> None:
        self._instruments = instruments
        self._steps: deque[_Step] = deque(maxlen=BARS_KEPT)
        self.first_step = -1
        """The first step with a decision; -1 until there is one."""
        self.steps_traded = 0
        """Number of steps with at least one decision."""
        self.causes = [Cause.NONE] * instruments
        """Why each instrument was not traded at its latest decision."""
        self.since_steps = [0] * instruments
        """The step at which each instrument last stopped trading; 0 while it trades."""

    @property
    def newest_step(self) -> int:
        return self._steps[-1].number if self._steps else -1

    @property
    def newest_bars(self) -> NDArray[np.int64] | None:
        """The bars of `newest_step`, as in `_Step.bars`."""
        return self._steps[-1].bars if self._steps else None

    @property
    def steps_missed(self) -> int:
        """Number of steps without a decision between the first step and the newest."""
        return self.newest_step - self.first_step + 1 - self.steps_traded if self._steps else 0

    def take(self, rows: NDArray[np.void]) -> None:
        """Record the BAR_DTYPE rows of one step. An instrument's first agreed bar for a step is never replaced."""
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
        fresh = rows.compress(step.bars[rows["instrument"], 0] == _UNKNOWN)
        step.bars[fresh["instrument"]] = np.array([fresh[name] for name in BAR_VALUES]).T
        volumes = fresh["volume"].tolist()
        if min(volumes, default=0) >= 0 and not any(self.causes):
            return
        for at, volume in zip(fresh["instrument"].tolist(), volumes, strict=True):
            if (volume < 0) != bool(self.causes[at]):
                self.since_steps[at] = number if volume < 0 else 0
            self.causes[at] = Cause(-volume) if volume < 0 else Cause.NONE

    def late_steps(self, instrument: int, steps: int) -> int:
        """Count the steps, among the last `steps` decided ones, at which the instrument's bar had not arrived."""
        late = list(absent_bar(Cause.NO_BAR))
        return sum(step.bars[instrument].tolist() == late for step in islice(reversed(self._steps), steps))

    def rows(self, steps: int = BARS_KEPT) -> NDArray[np.void]:
        """Return the bars of the newest `steps` steps as BAR_DTYPE rows, oldest first."""
        found = []
        for step in list(self._steps)[-steps:]:
            instruments = np.flatnonzero(step.bars[:, 0] != _UNKNOWN)
            numbers = np.full(len(instruments), step.number, np.int64)
            found.append(bar_rows(numbers, instruments, step.bars[instruments]))
        return np.concatenate([np.zeros(0, BAR_DTYPE), *found])

    def to_row(self) -> tuple[Any, ...]:
        """Return plain values for a snapshot; they are the same on every node."""
        numbers = np.array([step.number for step in self._steps], "<i8").tobytes()
        tables = b"".join(step.bars.astype("<i8").tobytes() for step in self._steps)
        row = self.first_step, self.steps_traded, numbers, tables
        # Omit the states while all instruments trade, so that state hashes of earlier log versions stay the same.
        return (*row, tuple(map(int, self.causes)), tuple(self.since_steps)) if any(self.causes) else row

    @classmethod
    def from_row(cls, row: Any, instruments: int) -> AgreedBars:
        """Undo `to_row`. Raises ValueError or TypeError for invalid values."""
        made = cls(instruments)
        made.first_step, made.steps_traded, numbers, tables, *states = row
        if states:
            made.causes, made.since_steps = list(map(Cause, states[0])), list(map(int, states[-1]))
            if {len(made.causes), len(made.since_steps)} != {instruments}:
                raise ValueError(f"damaged snapshot: expected the states of {instruments} instruments")
        steps = np.frombuffer(numbers, "<i8").tolist()
        bars = np.frombuffer(tables, "<i8").astype(np.int64).reshape(len(steps), instruments, 5)
        made._steps.extend(_Step(number, table) for number, table in zip(steps, bars, strict=True))
        return made
