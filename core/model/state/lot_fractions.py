"""What a session owns beyond its positions, if its lots are too coarse for what a commission in coins leaves.

Only sessions that began before log version 8 have such lots. No order can trade a fraction, but it is equity.
"""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from typing import Any, Final

from core.model.orders.reports import PARTS_PER_LOT, Fraction


@dataclass(frozen=True, slots=True)
class LotFractions:
    parts: Mapping[int, int] = field(default_factory=dict)
    """By instrument, in `PARTS_PER_LOT`. It is negative if the position was rounded up by a fraction of the owner."""
    cost_quanta: Mapping[int, int] = field(default_factory=dict)
    restated_quanta: int = 0
    """The part of the costs that corrects earlier figures, and so is no gain or loss of the day of its report."""

    def after(self, change: Fraction) -> LotFractions:
        at = change.instrument
        return LotFractions(
            parts={**self.parts, at: self.parts.get(at, 0) + change.parts},
            cost_quanta={**self.cost_quanta, at: self.cost_quanta.get(at, 0) + change.cost_quanta},
            restated_quanta=self.restated_quanta + (change.cost_quanta if change.is_restated else 0),
        )

    def lots(self, at: int) -> float:
        return self.parts.get(at, 0) / PARTS_PER_LOT

    def value_quanta(self, marks: Sequence[int]) -> int:
        return sum(parts * marks[at] // PARTS_PER_LOT for at, parts in self.parts.items())

    def unrealised_quanta(self, at: int, mark: int) -> int:
        return self.parts[at] * mark // PARTS_PER_LOT - self.cost_quanta[at]

    def to_row(self) -> list[Any]:
        """Return plain values for the state hash and for snapshots."""
        return [self.restated_quanta, *([at, self.parts[at], self.cost_quanta[at]] for at in sorted(self.parts))]

    @classmethod
    def from_row(cls, row: Sequence[Any]) -> LotFractions:
        """Undo `to_row`. Raises TypeError or ValueError for other values."""
        restated, *rows = row
        parts = {int(at): int(each) for at, each, _ in rows}
        return cls(parts, {int(at): int(cost) for at, _, cost in rows}, int(restated))


NO_FRACTIONS: Final = LotFractions()
