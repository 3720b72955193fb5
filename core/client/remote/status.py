"""Judges from the members' reports whether a swarm is trading, and what state each member is in."""

from __future__ import annotations

from collections.abc import Sequence
from dataclasses import dataclass
from enum import StrEnum

from core.client.remote.contacts import Contact
from core.model.node_status import Duty, NodeStatus, why_no_signals
from core.model.records import SwarmSnapshot, VenueState
from core.state.signed_changes import TradingState
from net.consensus.membership import byzantine_quorum, majority
from net.messages import Mode

UNKNOWN = "unknown"


class TradingStatus(StrEnum):
    TRADING = "trading"
    NOT_TRADING = "not trading"
    UNKNOWN = "unknown"
    """This machine reaches too few members to tell; the swarm may be trading."""


@dataclass(frozen=True, slots=True)
class MemberStatus:
    """One member's row in the output of `tradetui status`."""

    id: int
    name: str
    role: str
    host: str
    state: str
    """A node is `leader`, `voter`, `learner` or `removed`; a gateway `active` or `standby`; a recorder `recording`.
    A member that does not respond is `unknown`."""
    lag_entries: int | None
    version: str
    detail: str


def swarm_state(snapshot: SwarmSnapshot) -> tuple[TradingStatus, str]:
    """Return whether orders can be decided and sent right now, and the reason."""
    nodes = [node for node in snapshot.nodes if node.reachable and node.replica is not None]
    if snapshot.trading == TradingState.HALTED and (nodes or snapshot.gateway_connected):
        return TradingStatus.NOT_TRADING, f"halted: {snapshot.trading_reason}"
    leader = next((node for node in nodes if node.node == snapshot.leader), None)
    if leader is None or not _has_quorum(leader):
        return _without_leader(nodes)
    voters = len(leader.replica.voters) if leader.replica else 0
    needed = byzantine_quorum(voters)
    if _linked_voters(leader) < needed:  # Raft commits with fewer nodes than a decision needs opinions
        return TradingStatus.NOT_TRADING, f"no quorum: {needed} of {voters} voting nodes must check each decision"
    if leader.duty not in (Duty.LEADING, Duty.RECONCILING, Duty.SWITCHING):
        return TradingStatus.NOT_TRADING, leader.activity
    if snapshot.gateway_connected and snapshot.venue in (VenueState.DOWN, VenueState.RECONCILING):
        return TradingStatus.NOT_TRADING, f"the venue is {snapshot.venue}"
    market_problem = leader.market.problem if leader.market is not None else ""
    if leader.market is not None and leader.market.is_all_out:
        market_problem = market_problem or "every instrument is late, halted or delisted"
    if leader.market is not None and leader.market.is_overdue:
        market_problem = market_problem or "a bar has closed, but no cycle has decided it"
    if problem := leader.denied_cycles or market_problem or why_no_signals(leader):
        return TradingStatus.NOT_TRADING, problem
    if snapshot.trading == TradingState.REDUCING:
        return TradingStatus.TRADING, f"only orders that reduce positions: {snapshot.trading_reason}"
    return TradingStatus.TRADING, f"node {leader.node} leads"


def _without_leader(nodes: Sequence[NodeStatus]) -> tuple[TradingStatus, str]:
    if not nodes:
        return TradingStatus.UNKNOWN, "no node responded"
    newest = max(nodes, key=lambda node: node.replica.commit_index if node.replica else 0)
    assert newest.replica is not None
    voters = newest.replica.voters
    heard = [node for node in nodes if node.node in voters]
    # The silent voters may be trading without those that responded.
    if len(voters) - len(heard) >= _quorum(newest):
        return TradingStatus.UNKNOWN, f"only {len(heard)} of {len(voters)} voting nodes responded"
    for node in filter(_has_quorum, heard):
        leader = node.replica.leader if node.replica else None
        if leader not in {each.node for each in nodes} and any(to.peer == leader and to.connected for to in node.links):
            return TradingStatus.UNKNOWN, f"the leader, node {leader}, did not respond to this machine"
    if any(map(_has_quorum, heard)):
        return TradingStatus.NOT_TRADING, "the nodes are electing a leader"
    return (
        TradingStatus.NOT_TRADING,
        f"no quorum: {_quorum(newest)} of {len(voters)} voting nodes must reach each other",
    )


def _quorum(node: NodeStatus) -> int:
    assert node.replica is not None
    voters = len(node.replica.voters)
    return byzantine_quorum(voters) if node.replica.mode is Mode.BFT else majority(voters)


def _has_quorum(node: NodeStatus) -> bool:
    return node.replica is not None and _linked_voters(node) >= _quorum(node)


def _linked_voters(node: NodeStatus) -> int:
    linked = {node.node, *(link.peer for link in node.links if link.connected)}
    return 0 if node.replica is None else len(linked.intersection(node.replica.voters))


def member_status(contact: Contact, snapshot: SwarmSnapshot) -> MemberStatus:
    """Describe one member. The state of a member that does not respond is unknown, whatever it last reported."""
    entry, state, lag, detail = contact.entry, UNKNOWN, None, contact.problem or "it has not reported yet"
    node = next((each for each in snapshot.nodes if each.node == entry.id and each.reachable), None)
    gateway = next((each for each in snapshot.gateways if each.id == entry.id and each.state != "away"), None)
    if node is not None and (replica := node.replica) is not None:
        lag, detail = node.lag_entries, "; ".join(filter(None, (node.activity, node.history_problem)))
        state = "voter" if entry.id in replica.voters else "learner" if entry.id in replica.learners else "removed"
        state = "leader" if entry.id == snapshot.leader else state
    elif gateway is not None:
        state, detail = gateway.state, f"venue {snapshot.venue}" if gateway.state == "active" else ""
        if gateway.state == "active" and snapshot.orders_in_doubt:
            detail += f", orders in doubt: {snapshot.orders_in_doubt:,}"
    elif contact.role == "recorder" and not contact.problem:
        state, detail = "recording", ""
    return MemberStatus(
        entry.id, entry.name, contact.role, contact.host, state, lag, contact.version or UNKNOWN, detail
    )
