"""A strategy's result at one step, together with everything that it was computed from."""

from __future__ import annotations

from collections.abc import Sequence

import numpy as np
from numpy.typing import NDArray

from core.model.state.remembered import UNCHANGED, ByStrategy, pack
from core.model.stops import Distances
from core.strategy.ensemble import Said
from core.strategy.inputs import StepPrices
from core.strategy.plan.basis import Basis
from core.strategy.plan.books import Books
from core.strategy.stops import changed_distances
from net.frozen import dataclass


@dataclass(frozen=True, slots=True, kw_only=True)
class StepInputs:
    """What a user's strategy and the planner read at one step. Later steps and entries change none of it."""

    basis: Basis
    books: Books
    prices: StepPrices
    states: Sequence[str]
    """Each instrument's `InstrumentState`; may be empty if all are trading."""
    repeats_recording: bool = False
    """Whether the step begins a recording's second or later lap."""

    @property
    def logged_values(self) -> ByStrategy:
        return self.basis.remembered.before(self.books.step)

    @property
    def remembered(self) -> ByStrategy:
        """The values from which the strategies start. Those of an earlier lap would come from the future."""
        return {} if self.repeats_recording else self.logged_values

    def looks_like(self, other: StepInputs) -> bool:
        """Return whether a strategy cannot tell the two apart, so that one call serves both."""
        return (
            self.prices is other.prices
            and self.books == other.books
            and self.states == other.states
            and self.basis.toggles == other.basis.toggles
            and self.basis.parameters == other.basis.parameters
            and self.remembered == other.remembered
        )


@dataclass(frozen=True, slots=True)
class Computation:
    inputs: StepInputs
    said: Said
    is_held: bool = False
    """Whether a fitted strategy was not called, on request or for lack of its model, so that it keeps its positions."""

    @property
    def remembered_values(self) -> ByStrategy:
        """The values after this step. A strategy that gave no result keeps its own."""
        return {**self.inputs.remembered, **(self.said.remembered or {})}

    @property
    def remembered(self) -> bytes | None:
        """`StepPlan.remembered`: None if the step has nothing to do with any values."""
        values = self.remembered_values
        if values != self.inputs.logged_values:
            return pack(values)
        return UNCHANGED if self.said.remembered else None

    def own_limits(self, proposals: NDArray[np.void]) -> tuple[int, ...] | None:
        """Return `DecisionBatch.own_limits` for some of this step's proposals."""
        if not self.inputs.basis.is_live:
            return None
        if self.said.limit_prices is None:
            return ()
        instruments = proposals["instrument"]
        return tuple(instruments[~np.isnan(self.said.limit_prices[instruments])].tolist())

    def changed_distances(self, proposals: NDArray[np.void]) -> tuple[Distances, ...]:
        """Return `DecisionBatch.distances` for some of this step's proposals."""
        return changed_distances(self.said, self.inputs.books, self.inputs.basis.tick_sizes, proposals)
