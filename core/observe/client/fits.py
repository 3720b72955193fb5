"""What a client shows of strategies' fits: whether the swarm waits for one or lacks a model, and the alerts."""

from __future__ import annotations

from dataclasses import asdict, dataclass
from typing import Any, Final, NamedTuple

from core.model.fit_events import FitId, fit_duration
from core.model.node_status import FitState, FitStatus
from core.model.records import Severity, SwarmSnapshot
from core.model.text.masking import mask_text
from core.model.text.plain_text import age, counted, one_line, plain
from core.model.verification import Verification
from core.observe.client.witnesses import Witnesses
from net.consensus.membership import byzantine_quorum

NO_MODEL: Final = "no model"
"""Begins the kind of each alert about a fit. Webhooks receive it, so it must not change."""
FITS_KEPT: Final = 1_000
"""More fits than a node's own event log holds, which the node repeats to each new subscriber."""


@dataclass(frozen=True, slots=True)
class NodeFit:
    """The latest fit of one strategy on one node."""

    node: int
    strategy: str
    status: FitStatus

    @property
    def is_holding(self) -> bool:
        """Whether this node can only hold positions, for lack of a model. A fit that is on time holds nothing."""
        if self.status.state is FitState.FITTING:
            return self.status.held_steps > 0
        return self.status.state is not FitState.READY

    @property
    def text(self) -> str:
        """A clause about the fit's state, which is safe to print."""
        status = self.status
        if status.state is FitState.READY:
            text = f"the model of {self.strategy} is ready"
        elif status.state is FitState.TOO_FEW_BARS:
            text = f"{self.strategy} has too few bars for a fit"
        elif status.state is FitState.FAILED:
            text = f"{self.strategy} has no model"
        elif status.held_steps:
            text = f"{self.strategy} has had no model for {counted(status.held_steps, 'bar')}"
        else:
            text = f"{self.strategy} is being fitted"
        if status.state is FitState.FITTING and status.running_s is not None:
            # The held bars can span several fits, of which the earlier ones failed or were abandoned.
            running = age(status.running_s)
            text += f"; its current fit began {running} ago" if status.held_steps else f" ({running} so far)"
        if status.problem:
            text += f": {one_line(mask_text(status.problem))}"
        return plain(text)

    def as_dict(self) -> dict[str, Any]:
        return {"node": self.node, "strategy": self.strategy, "is_holding": self.is_holding, **asdict(self.status)}


def node_fits(snapshot: SwarmSnapshot, *, with_unreachable: bool = False) -> list[NodeFit]:
    """Return the fit of each fitted strategy on each reachable node, the leader's first."""
    fits = [
        NodeFit(node.node, strategy.name, strategy.fit)
        for node in snapshot.nodes
        for strategy in node.strategies
        if strategy.fit is not None and (node.reachable or with_unreachable)
    ]
    return sorted(fits, key=lambda fit: fit.node != snapshot.leader)


def awaited_fit(snapshot: SwarmSnapshot) -> NodeFit | None:
    """Return the running fit for which the leader postpones a step; None if it postpones none."""
    leader = snapshot.leader_status
    if leader is None or not leader.reachable or not leader.awaits_fit:
        return None
    return next((fit for fit in node_fits(snapshot) if fit.status.state is FitState.FITTING), None)


def holding_fits(snapshot: SwarmSnapshot) -> list[NodeFit]:
    """Return, for each strategy that holds its positions, one fit that is to blame.

    A leader uses a model only if it has the model itself and, where plans are verified, a quorum has it too.
    """
    fits = node_fits(snapshot)
    if not fits:
        return []
    witnesses = Witnesses.of(snapshot)
    voters = {node.node for node in witnesses.reachable}
    spare = len(voters) - byzantine_quorum(witnesses.voters)
    is_verified = any(node.verification is Verification.PLANS for node in witnesses.reachable)
    found = []
    for own in (fit for fit in fits if fit.node == snapshot.leader):
        lacking = [fit for fit in fits if fit.strategy == own.strategy and fit.node in voters and fit.is_holding]
        if own.is_holding:
            found.append(own)
        elif is_verified and len(lacking) > spare >= 0:
            found.append(lacking[0])
    return found


def failed_follower_fits(snapshot: SwarmSnapshot) -> list[NodeFit]:
    """Return the failed fits of followers, for the strategies whose model the leader has."""
    fits = node_fits(snapshot)
    ready = {fit.strategy for fit in fits if fit.node == snapshot.leader and fit.status.state is FitState.READY}
    return [fit for fit in fits if fit.strategy in ready and fit.status.state is FitState.FAILED]


def fit_summary(snapshot: SwarmSnapshot, *, with_unreachable: bool = False) -> list[str]:
    """Return a sentence about each fitted strategy, preferably from the leader's status."""
    sentences: dict[str, str] = {}
    for fit in node_fits(snapshot, with_unreachable=with_unreachable):
        text = fit.text
        if fit.status.last_duration_s is not None:
            count = counted(fit.status.fits, "fit")
            text += f"; node {fit.node} has completed {count}, the last in {fit_duration(fit.status.last_duration_s)}"
        sentences.setdefault(fit.strategy, text)
    return list(sentences.values())


class FitAlert(NamedTuple):
    severity: Severity
    text: str
    kind: str
    strategy: str
    follower: int | None = None
    """The node that alone lacks the model; None if positions are held."""


def fit_alerts(snapshot: SwarmSnapshot) -> list[FitAlert]:
    """Return an alert for each strategy that holds its positions, and for each follower whose fit alone has failed."""
    found = []
    for fit in holding_fits(snapshot):
        state = fit.status.state
        severity = Severity.ERROR if state is FitState.FAILED else Severity.WARNING
        # The state is part of the kind, so that the failure of a late fit notifies again.
        kind = f"{NO_MODEL} ({state}): {plain(fit.strategy)}"
        found.append(FitAlert(severity, f"positions are held, because {fit.text}", kind, fit.strategy))
    for fit in failed_follower_fits(snapshot):
        kind = f"{NO_MODEL} on node {fit.node}: {plain(fit.strategy)}"
        text = f"node {fit.node} cannot verify plans, because {fit.text}"
        found.append(FitAlert(Severity.WARNING, text, kind, strategy=fit.strategy, follower=fit.node))
    return found


class FitEvents:
    """Remembers the latest fits that were reported, so that each is shown once although every node reports it."""

    def __init__(self) -> None:
        self._reported: dict[int, None] = {}
        """The hashes of the fits, because a faulty node could send names of any length."""

    def admit(self, fit: FitId | None) -> bool:
        """Record the fit that an event reports, if any. Return False if an earlier event has reported it."""
        if fit is None:
            return True
        key = hash(fit)
        if key in self._reported:
            return False
        self._reported[key] = None
        if len(self._reported) > FITS_KEPT:
            del self._reported[next(iter(self._reported))]
        return True
