"""What nodes send each other about their plans, on `Channel.OPINION`."""

from __future__ import annotations

from enum import IntEnum

import msgspec
import numpy as np
from numpy.typing import NDArray

from core.model.node_status import FitState
from core.model.proposals import BAR_DTYPE, PROPOSAL_DTYPE
from core.model.state.entries import plan_terms
from core.model.state.remembered import carries_values, digest_of
from core.model.stops import Distances


class StepPlan(msgspec.Struct, frozen=True, array_like=True):
    """One node's plan for the undecided instruments of a step, however it is then split into batches."""

    step: int
    index: int
    """The log entry after which the plan was made."""
    rows: bytes
    """PROPOSAL_DTYPE[k], sorted by instrument."""
    bars: bytes
    """The step's bar of every instrument, BAR_DTYPE[n]."""
    missed: tuple[int, ...]
    """`DecisionBatch.missed` for `rows`."""
    numbers: bytes
    """The strategy's result (`core.node.plans.numbers`)."""
    history_checksum: int
    """A checksum of the recent and the missed closes, which tells a late bar from a wrong result."""
    holds_entries: bool = False
    """Whether only exits are ordered, because the gateway has a backlog."""
    distances: tuple[Distances, ...] = ()
    """`DecisionBatch.distances` for `rows`."""
    last_report: int | None = None
    """See `DecisionBatch.last_report`."""
    is_held: bool = False
    """Whether the plan was made without the strategy's model, so that only stops and exits trade."""
    own_limits: tuple[int, ...] | None = None
    """`DecisionBatch.own_limits` for `rows`."""
    remembered: bytes | None = None
    """`DecisionBatch.remembered` for the batches that carry the values."""
    follows_failure: bool = False
    """Whether the strategy has failed at this step before it gave this result, so that a peer repeats its call too."""

    @property
    def proposals(self) -> NDArray[np.void]:
        return np.frombuffer(self.rows, PROPOSAL_DTYPE)

    @property
    def bar_rows(self) -> NDArray[np.void]:
        return np.frombuffer(self.bars, BAR_DTYPE)

    def is_well_formed(self, instruments: int) -> bool:
        count, rest = divmod(len(self.rows), PROPOSAL_DTYPE.itemsize)
        if not count or rest or len(self.bars) != instruments * BAR_DTYPE.itemsize:
            return False
        if len(self.missed) not in (0, 2 * count) or len(self.distances) not in (0, count):
            return False
        named: list[int] = self.proposals["instrument"].tolist()
        return named == sorted(set(named)) and named[-1] < instruments

    def has_prices_of(self, other: StepPlan) -> bool:
        return self.bars == other.bars and self.history_checksum == other.history_checksum

    def missed_of(self, proposals: NDArray[np.void]) -> tuple[int, ...]:
        """Return `DecisionBatch.missed` for some of this plan's rows."""
        if not self.missed:
            return ()
        return tuple(price for row in self._rows_of(proposals).tolist() for price in self.missed[2 * row : 2 * row + 2])

    def distances_of(self, proposals: NDArray[np.void]) -> tuple[Distances, ...]:
        """Return `DecisionBatch.distances` for some of this plan's rows."""
        if not self.distances:
            return ()
        return tuple(self.distances[row] for row in self._rows_of(proposals).tolist())

    def own_limits_of(self, proposals: NDArray[np.void]) -> tuple[int, ...] | None:
        """Return `DecisionBatch.own_limits` for some of this plan's rows."""
        if not self.own_limits:
            return self.own_limits
        limited = set(self.own_limits)
        return tuple(at for at in proposals["instrument"].tolist() if at in limited)

    def remembered_of(self, proposals: NDArray[np.void]) -> bytes | None:
        """Return `DecisionBatch.remembered` for some of this plan's rows."""
        if self.remembered is None or not carries_values(proposals, len(self.bar_rows)):
            return None
        return self.remembered

    def contains(self, proposals: NDArray[np.void], bars: NDArray[np.void], claim: Claim) -> bool:
        """Return whether a batch with these rows, one bar per row, and this claim is a part of this plan."""
        if claim.last_report != self.last_report or claim.remembered_digest != digest_of(self.remembered_of(proposals)):
            return False
        if claim.own_limits != self.own_limits_of(proposals):
            return False
        if proposals.tobytes() == self.rows and bars.tobytes() == self.bars:
            return claim.missed == self.missed and claim.distances == self.distances
        return (
            self.proposals.take(self._rows_of(proposals), mode="clip").tobytes() == proposals.tobytes()
            and self.bar_rows.take(proposals["instrument"]).tobytes() == bars.tobytes()
            and claim.missed == self.missed_of(proposals)
            and claim.distances == self.distances_of(proposals)
        )

    def _rows_of(self, proposals: NDArray[np.void]) -> NDArray[np.intp]:
        return np.searchsorted(self.proposals["instrument"], proposals["instrument"])


class Claim(msgspec.Struct, frozen=True, array_like=True):
    """What a request for opinions says about the plan from which its proposals come."""

    kind: int
    """The `OpinionKind` of the request: REQUEST or RECALL."""
    index: int
    missed: tuple[int, ...]
    plan: StepPlan | None = None
    """Left out once a quorum has it, because a step can take hundreds of requests."""
    distances: tuple[Distances, ...] = ()
    last_report: int | None = None
    own_limits: tuple[int, ...] | None = None
    remembered_digest: bytes | None = None

    @property
    def terms(self) -> bytes:
        return plan_terms(
            self.index,
            missed=self.missed,
            distances=self.distances,
            last_report=self.last_report,
            own_limits=self.own_limits,
            remembered_digest=self.remembered_digest,
        )

    def encode(self) -> bytes:
        return msgspec.msgpack.encode(self)


class Objection(IntEnum):
    """Why a node gives no opinions on a batch."""

    OTHER_PLAN = 1
    """It has the leader's prices, and it and f other followers agree on another plan; or a hold is needless."""
    OTHER_PRICES = 2
    """It has another plan, but the nodes do not all have the same prices yet."""
    UNCHECKED = 3
    """It cannot plan that step from that log entry, or the batch is no part of the leader's plan."""
    NO_STRATEGY = 4
    """Its strategy did not start, so it cannot tell whether the leader may leave out the plan."""


class Refusal(msgspec.Struct, frozen=True, array_like=True):
    objection: Objection
    bars: bytes = b""
    """The node's own bars, BAR_DTYPE, if they differ from the leader's."""


class Poll(msgspec.Struct, frozen=True, array_like=True):
    """A follower's request to the other followers, when its plan differs from the leader's."""

    leaders: StepPlan
    own: StepPlan


class Stance(msgspec.Struct, frozen=True, array_like=True):
    """The response to a `Poll`: which of its two plans the responding node has computed too."""

    shares_leaders: bool
    shares_pollers: bool
    has_pollers_prices: bool


class FitReport(msgspec.Struct, frozen=True, array_like=True):
    """Whether a node has the model that serves its next step."""

    model: int | None
    """None if the node knows no schedule, because its strategy is starting, did not load or is not fitted."""
    state: FitState
    is_response: bool = False
    """Whether the node reports only on request. Such a report gets no response."""


class PlanRefusedError(RuntimeError):
    """The leader got no quorum of opinions, because peers refused its plan."""

    def __init__(self, refusals: dict[int, Refusal], *, is_final: bool) -> None:
        """`is_final` means that too few peers are left for a quorum. Otherwise those have not responded in time."""
        super().__init__("too few nodes confirmed this node's plan")
        self.refusals = refusals
        self.is_final = is_final
