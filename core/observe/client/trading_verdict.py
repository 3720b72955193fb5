"""Decides whether a swarm is trading, for the monitor's top line, `tradetui status` and the recorder's heartbeat."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass, replace
from enum import Enum, StrEnum
from typing import Final, NamedTuple

from core.model.node_status import FOLLOWING, Duty, NodeStatus, why_no_signals
from core.model.orders import FINAL
from core.model.orders.ends import Cause, cause_of, was_overtaken_by_stop
from core.model.phase import RunState, stop_text
from core.model.records import OrderRow, OrderState, SwarmSnapshot, VenueState
from core.model.state.signed_changes import TradingState
from core.model.text.plain_text import age
from core.observe.client.fits import awaited_fit, holding_fits
from core.observe.client.releases import outdated_members, upgrade_advice
from core.observe.client.swarm_facts import (
    STALE_AFTER_S,
    has_failed,
    has_started,
    market_of,
    reached_daily_loss,
    voters,
)
from core.session.process.disk_trouble import FullDisk
from net.consensus.membership import byzantine_quorum, majority
from net.messages import Mode

ALL_REFUSED: Final = "every recent order was either not sent, or rejected by the venue"
REFUSED: Final = frozenset({OrderState.REJECTED, OrderState.DENIED})
REFUSED_STEPS: Final = 10
"""A swarm is not trading once all its orders of this many steps were refused."""


class TradingStatus(StrEnum):
    TRADING = "trading"
    NOT_TRADING = "not trading"
    UNKNOWN = "unknown"
    """This machine reaches too few members to tell; the swarm may be trading."""


class Activity(Enum):
    """What a swarm is doing. The value is the word in the monitor's top line."""

    TRADING = "trading"
    REDUCING = "reducing"
    NO_UPDATES = "no updates"
    OUT_OF_REACH = "unknown"
    STARTING = "starting"
    STOPPING = "stopping"
    STOPPED = "stopped"
    FAILED = "failed"
    DONE = "done"
    HALTED = "halted"
    PAUSED = "paused"
    NO_LEADER = "no leader"
    NO_QUORUM = "no quorum"
    DISK_FULL = "disk full"
    NO_PRICES = "no prices"
    NO_CYCLES = "no cycles"
    STRATEGY_SILENT = "strategy silent"
    ORDERS_BLOCKED = "orders blocked"
    FITTING = "fitting"
    """The next step waits for a fit, and is then traded as usual."""
    NO_MODEL = "no model"


class TradingVerdict(NamedTuple):
    activity: Activity
    reason: str
    """A clause for the user. It may contain untrusted text."""

    @property
    def status(self) -> TradingStatus:
        if self.activity in (Activity.TRADING, Activity.REDUCING, Activity.FITTING):
            return TradingStatus.TRADING
        if self.activity in (Activity.NO_UPDATES, Activity.OUT_OF_REACH):
            return TradingStatus.UNKNOWN
        return TradingStatus.NOT_TRADING


@dataclass(frozen=True, slots=True, kw_only=True)
class Observed:
    """Trouble that no single snapshot shows, and that only a client which keeps watching can report."""

    silent_s: float = 0.0
    """Time since the last message from the swarm."""
    is_stalled: bool = False
    """Whether cycles are due, but none completes."""
    are_strategies_silent: bool = False
    """Whether all of the user's strategies failed at the latest steps."""
    outdated: frozenset[int] = frozenset()
    """The nodes and gateways that have told this client that they run an earlier release."""


class RefusalStreak:
    """Follows a gateway's orders to find `SwarmSnapshot.are_orders_refused`."""

    def __init__(self) -> None:
        self._steps: set[int] = set()
        """The steps with a refused order since the last order that was not refused; at most `REFUSED_STEPS`."""

    @property
    def is_long(self) -> bool:
        return len(self._steps) >= REFUSED_STEPS

    def add(self, order: OrderRow) -> None:
        """Record a change of `order`. Changes must be added in the order in which they happened."""
        if not _shows_whether_orders_pass(order):
            return
        if order.state not in REFUSED:
            self._steps.clear()
        elif not self.is_long:
            self._steps.add(order.step)


def latest_refusal(snapshot: SwarmSnapshot) -> str:
    """Return the reason for which the latest order was refused, while `snapshot.are_orders_refused`."""
    return next((order.reason for order in snapshot.orders if _shows_whether_orders_pass(order)), "")


def _shows_whether_orders_pass(order: OrderRow) -> bool:
    """Return False for an open order, for a stop, which has its own alerts, and for an order withheld on purpose."""
    is_intended = cause_of(order.reason) is Cause.KILL_SWITCH or was_overtaken_by_stop(order.reason)
    return order.state in FINAL and not order.trigger_price and not is_intended


def trading_verdict(snapshot: SwarmSnapshot, observed: Observed | None = None) -> TradingVerdict:
    """Return whether orders can be decided and sent right now, and the reason."""
    observed = observed or Observed()
    fit = awaited_fit(snapshot)
    if fit is not None:
        observed = replace(observed, is_stalled=False)
    outdated = outdated_members(snapshot) | observed.outdated
    obstacle = _obstacle(snapshot, observed, outdated)
    if obstacle is not None and outdated:
        obstacle = obstacle._replace(reason=f"{obstacle.reason}; {upgrade_advice(snapshot, outdated)}")
    if obstacle is not None:
        # A failure alone decides nothing, because the members can trade on without their supervisor.
        return TradingVerdict(Activity.FAILED, snapshot.phase) if has_failed(snapshot) else obstacle
    if snapshot.trading == TradingState.REDUCING:
        return TradingVerdict(Activity.REDUCING, f"only orders that reduce positions: {snapshot.trading_reason}")
    if loss := reached_daily_loss(snapshot):
        return TradingVerdict(Activity.REDUCING, f"only orders that reduce positions, for this UTC day: {loss.text}")
    if fit is not None:
        return TradingVerdict(Activity.FITTING, f"the next step waits while {fit.text}")
    return TradingVerdict(Activity.TRADING, f"node {snapshot.leader} leads")


def _obstacle(snapshot: SwarmSnapshot, observed: Observed, outdated: frozenset[int]) -> TradingVerdict | None:
    """Return what keeps the swarm from trading. A cause takes precedence over its consequences."""
    if observed.is_stalled and not has_started(snapshot):
        return TradingVerdict(Activity.STARTING, "the swarm is starting")
    if snapshot.run_state is RunState.STOPPING:
        return TradingVerdict(Activity.STOPPING, "the swarm is being stopped")
    if snapshot.run_state is RunState.STOPPED:
        return TradingVerdict(Activity.STOPPED, stop_text(snapshot.phase))
    if observed.silent_s > STALE_AFTER_S:
        return TradingVerdict(Activity.NO_UPDATES, f"no update from the swarm for {age(observed.silent_s)}")
    nodes = [node for node in snapshot.nodes if node.reachable and node.replica is not None]
    if snapshot.trading == TradingState.HALTED and (nodes or snapshot.gateway_connected):
        return TradingVerdict(Activity.HALTED, f"halted: {snapshot.trading_reason}")
    if disk := FullDisk.in_phase(snapshot.phase):
        return TradingVerdict(Activity.DISK_FULL, disk.message)
    voting = voters(snapshot)
    if _is_split(nodes, voting, outdated):
        reason = f"no quorum: {byzantine_quorum(len(voting))} of {len(voting)} voting nodes must run the same release"
        return TradingVerdict(Activity.NO_QUORUM, reason)
    leader = next((node for node in nodes if node.node == snapshot.leader), None)
    if leader is None or not _has_quorum(leader, voting):
        return _without_leader(nodes, voting)
    needed = byzantine_quorum(len(voting))
    if _linked_voters(leader, voting) < needed:  # Raft commits with fewer nodes than a decision needs opinions
        reason = f"no quorum: {needed} of {len(voting)} voting nodes must check each decision"
        return TradingVerdict(Activity.NO_QUORUM, reason)
    return _pause(snapshot, leader) or _price_trouble(snapshot, nodes) or _cycle_trouble(snapshot, leader, observed)


def _is_split(nodes: Sequence[NodeStatus], voting: Sequence[int], outdated: frozenset[int]) -> bool:
    """Return whether some voters are outdated, and neither they nor the others are enough to decide."""
    needed = byzantine_quorum(len(voting))
    current = [node for node in voting if node not in outdated]
    if not 0 < len(voting) - len(current) < needed:
        return False
    linked = [_linked_voters(node, current) for node in nodes if node.node in current]
    return max(linked, default=len(current)) < needed


def _pause(snapshot: SwarmSnapshot, leader: NodeStatus) -> TradingVerdict | None:
    if leader.duty is Duty.DONE:
        return TradingVerdict(Activity.DONE, leader.activity)
    if leader.activity.startswith(FOLLOWING):
        return TradingVerdict(Activity.PAUSED, "the leader is changing")
    if leader.duty is None:
        return TradingVerdict(Activity.PAUSED, leader.activity)
    if snapshot.gateway_connected and snapshot.venue in (VenueState.DOWN, VenueState.RECONCILING):
        return TradingVerdict(Activity.PAUSED, f"the venue is {snapshot.venue}")
    return None


def _price_trouble(snapshot: SwarmSnapshot, nodes: Sequence[NodeStatus]) -> TradingVerdict | None:
    market = market_of(snapshot)
    if market is None:
        return None
    if market.is_all_out:
        return TradingVerdict(Activity.NO_PRICES, market.problem or "every instrument is late, halted or delisted")
    # A leader whose own feed fails trades on the bars of its peers.
    if all(node.market.problem for node in nodes if node.market is not None):
        return TradingVerdict(Activity.NO_PRICES, market.problem)
    if market.is_overdue:
        return TradingVerdict(Activity.NO_CYCLES, market.problem or "a bar has closed, but no cycle has decided it")
    return None


def _cycle_trouble(snapshot: SwarmSnapshot, leader: NodeStatus, observed: Observed) -> TradingVerdict | None:
    if leader.denied_cycles:
        return TradingVerdict(Activity.ORDERS_BLOCKED, leader.denied_cycles)
    if reason := why_no_signals(leader):
        return TradingVerdict(Activity.STRATEGY_SILENT, reason)
    if leader.awaits_start:
        return TradingVerdict(Activity.STRATEGY_SILENT, "the strategy is still starting; only stops and exits act")
    if observed.is_stalled:
        return TradingVerdict(Activity.NO_CYCLES, "no cycle completes")
    holding = holding_fits(snapshot)
    if holding and len(holding) == len(leader.strategies):
        return TradingVerdict(Activity.NO_MODEL, f"positions are held, because {holding[0].text}")
    if observed.are_strategies_silent:
        return TradingVerdict(Activity.STRATEGY_SILENT, "the strategy failed at the latest steps")
    if snapshot.are_orders_refused:
        latest = latest_refusal(snapshot)
        reason = f"{ALL_REFUSED}; the latest reason was: {latest}" if latest else ALL_REFUSED
        return TradingVerdict(Activity.ORDERS_BLOCKED, reason)
    return None


def _without_leader(nodes: Sequence[NodeStatus], voting: Sequence[int]) -> TradingVerdict:
    if not nodes:
        return TradingVerdict(Activity.OUT_OF_REACH, "no node responded")
    newest = max(nodes, key=lambda node: node.replica.commit_index if node.replica else 0)
    needed = _quorum(newest, voting)
    heard = [node for node in nodes if node.node in voting]
    # The silent voters may be trading without those that responded.
    if len(voting) - len(heard) >= needed:
        return TradingVerdict(Activity.OUT_OF_REACH, f"only {len(heard)} of {len(voting)} voting nodes responded")
    with_quorum = [node for node in heard if _has_quorum(node, voting)]
    for node in with_quorum:
        leader = node.replica.leader if node.replica else None
        if leader not in {each.node for each in nodes} and any(to.peer == leader and to.connected for to in node.links):
            return TradingVerdict(Activity.OUT_OF_REACH, f"the leader, node {leader}, did not respond to this machine")
    if with_quorum:
        return TradingVerdict(Activity.NO_LEADER, "the nodes are electing a leader")
    return TradingVerdict(
        Activity.NO_QUORUM, f"no quorum: {needed} of {len(voting)} voting nodes must reach each other"
    )


def _quorum(node: NodeStatus, voting: Sequence[int]) -> int:
    assert node.replica is not None
    return byzantine_quorum(len(voting)) if node.replica.mode is Mode.BFT else majority(len(voting))


def _has_quorum(node: NodeStatus, voting: Sequence[int]) -> bool:
    return _linked_voters(node, voting) >= _quorum(node, voting)


def _linked_voters(node: NodeStatus, voting: Sequence[int]) -> int:
    linked = {node.node, *(link.peer for link in node.links if link.connected)}
    return len(linked.intersection(voting))
