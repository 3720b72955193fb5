"""Decides from the states of the voters' models what a leader does with a step. No I/O."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass
from enum import Enum, auto

from core.model.node_status import FitState


class Outlook(Enum):
    READY = auto()
    """A quorum that includes the leader has the model."""
    PENDING = auto()
    """A quorum may have the model once the running fits end, under this leader or another."""
    FAILED = auto()
    """Too many fits have failed for that."""


@dataclass(frozen=True, slots=True)
class Readiness:
    """What one node knows about the model that serves a step."""

    states: Mapping[int, FitState]
    """The model's state on each connected voter, including this node."""
    quorum: int

    @property
    def is_unanimous(self) -> bool:
        return all(state is FitState.READY for state in self.states.values())

    def outlook(self, leader: int | None) -> Outlook:
        ready = self._nodes(FitState.READY)
        if leader in ready and len(ready) >= self.quorum:
            return Outlook.READY
        possible = len(ready) + len(self._nodes(FitState.FITTING))
        has_failures = possible < len(self.states)
        return Outlook.FAILED if has_failures and possible < self.quorum else Outlook.PENDING

    def successors(self, leader: int | None) -> list[int]:
        """Return the followers that have the model, if they are a quorum. Nothing that `leader` claims affects this."""
        ready = [node for node in self._nodes(FitState.READY) if node != leader]
        return ready if len(ready) >= self.quorum else []

    def _nodes(self, state: FitState) -> list[int]:
        return [node for node, each in self.states.items() if each is state]


class LeaderLag:
    """Measures for how long the followers could have traded without the leader. Times are monotonic seconds.

    The time adds up over several models while the leader keeps holding. Otherwise frequent refits would let it hold
    for ever.
    """

    def __init__(self) -> None:
        self._since_s: float | None = None
        self._earlier_s = 0.0

    def update(self, now_s: float, *, has_successors: bool, is_holding: bool) -> None:
        """`is_holding` says whether the current leader held at the last decided step."""
        if has_successors and self._since_s is None:
            self._since_s = now_s
        elif not has_successors and self._since_s is not None:
            self._earlier_s += now_s - self._since_s
            self._since_s = None
        if not is_holding:
            self._earlier_s = 0.0

    def seconds(self, now_s: float) -> float:
        """Return the lag, or 0 while no other leader could trade either."""
        return 0.0 if self._since_s is None else self._earlier_s + now_s - self._since_s
