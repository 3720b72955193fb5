"""What `Trader` asks of the built-in agents and of a user's strategy alike, and the values that its stages return."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass
from typing import Generic, NamedTuple, Protocol, TypeVar

import numpy as np
from numpy.typing import NDArray

from core.model.state.limits import Limits
from core.model.state.portfolio import Portfolio
from core.model.stops import Distances
from core.strategy.decide import Combined
from core.strategy.ensemble import Said
from core.strategy.market_view import Levels
from core.strategy.memory.bank import Trajectories
from core.strategy.model_process.fitter import LiveWindow
from core.strategy.patterns.library import PatternForecast
from core.strategy.plan.basis import Basis
from core.strategy.plan.books import Books
from core.strategy.plan.orders import Plan
from core.strategy.planner import Wishes
from core.strategy.risk import Sizing
from core.timing.tracer import CycleTracer

Targets = TypeVar("Targets")
Voted = TypeVar("Voted")
Sized = TypeVar("Sized")


@dataclass(slots=True)
class LiveSources:
    """What only a node's price source knows. That source is built after the trader, and then fills these in."""

    states: Callable[[int], Sequence[str]] | None = None
    """Returns the state of each instrument at a step."""
    books: Callable[[int], Levels] | None = None
    """Returns an instrument's order book on a live market."""
    window: LiveWindow | None = None
    """Fetches the bars of a fit on a live market. It must be set before `Trader.start`."""
    missed: Callable[[int], Mapping[int, list[int]]] | None = None
    """Returns `Books.missed` for the current books, at a step of a live market that this node leads."""

    def states_at(self, step: int) -> Sequence[str]:
        return self.states(step) if self.states else ()


@dataclass(slots=True)
class Intent(Generic[Targets]):
    """The positions that a step wants, with the signals and the remembered trades that they come from."""

    signals: Said
    memory: Trajectories | None
    targets: Targets


class DayAccount(NamedTuple):
    """The account from which a new day's loss is measured."""

    account: Basis | Portfolio
    lost_within_bar: int
    """What stops have lost within this bar, in quanta. It belongs to the new day, although the books have it."""


class Method(Protocol[Voted, Sized]):
    """Turns a step's analysis into orders. The leader calls `consult`, `vote`, `limit_risk` and `plan` in turn."""

    @property
    def captions(self) -> tuple[str, ...]:
        """Notes that must be shown with every result."""

    @property
    def weighs_by_memory(self) -> bool:
        """Whether the latest signals are those of several user strategies, which the trade memory weights."""

    @property
    def vetoes_by_memory(self) -> bool:
        """Whether a follower may veto a proposal because of similar past trades."""

    async def consult(
        self, patterns: PatternForecast | None, news: NDArray[np.float64], tracer: CycleTracer, *, held: bool
    ) -> Said:
        """Return the leader's signals for the current step. With `held`, a user's strategy keeps its positions."""

    def vote(self, signals: Said, memory: Trajectories | None) -> Voted:
        """Combine the agents' signals into one per instrument."""

    def limit_risk(self, voted: Voted, tracer: CycleTracer) -> Sized:
        """Size the positions, and scale them down to the value-at-risk limit."""

    def plan(self, sized: Sized, *, last_of_lap: bool) -> Plan:
        """Return the orders that reach these positions."""

    def account_of(self, plan: Plan) -> tuple[Books, Limits]:
        """Return the books and the limits from which `plan` was just made."""

    def explained(self, sized: Sized) -> Wishes | tuple[Combined, Sizing]:
        """Return `StepFacts.intent`."""

    def day_account(self) -> DayAccount: ...

    def logged_cuts(self, plan: Plan) -> dict[int, int]:
        """Return, by instrument, a bit mask of the `Cut` rules that reduced its order."""

    def logged_distances(self, proposals: NDArray[np.void]) -> tuple[Distances, ...]:
        """Return `DecisionBatch.distances` for some of the rows of the last plan."""

    async def foresee(self, step: int) -> None:
        """Compute a follower's signals for `step`, unless the feed is past it."""

    def follower_signals(self) -> Said:
        """Return the signals by which a follower judges the current step."""

    def forget_signals(self) -> None:
        """Discard the current step's signals, because its prices have changed."""
