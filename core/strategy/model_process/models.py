"""The models of a node's fitted strategies, as the rest of the node sees them."""

from __future__ import annotations

from collections.abc import Sequence
from typing import TYPE_CHECKING, Final

from core.model.node_status import FitState

if TYPE_CHECKING:
    from core.strategy.model_process.fitter import Fitter

_WORST_FIRST: Final = (FitState.FITTING, FitState.FAILED, FitState.TOO_FEW_BARS, FitState.READY)


class Models:
    """Begins and awaits fits; a call of the strategies does neither.

    Without a fitted strategy, this object is false and every step is READY.
    """

    def __init__(self, fitters: Sequence[Fitter] = ()) -> None:
        self._fitters = fitters

    def __bool__(self) -> bool:
        return bool(self._fitters)

    def model_id(self, step: int) -> int:
        """Return the first of the consecutive steps that are served by the same models as `step`."""
        return max((each.first_step(step) for each in self._fitters), default=0)

    def state(self, step: int) -> FitState:
        """Return the state of the model that serves `step`; of several models, the one that is least ready."""
        return min((each.state(step) for each in self._fitters), key=_WORST_FIRST.index, default=FitState.READY)

    def begin(self, step: int) -> None:
        """Begin the fit that serves `step` in the background, unless it is the current one.

        This discards the previous model, and abandons its fit if that still runs. A failed fit is tried again
        without another call.
        """
        for each in self._fitters:
            each.begin(step)

    async def wait(self, step: int) -> FitState:
        """Begin the fit that serves `step`, and wait until it ends or is abandoned. Cancelling leaves it running."""
        self.begin(step)
        for each in self._fitters:
            await each.wait(step)
        return self.state(step)
