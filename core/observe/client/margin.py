"""Counts the nodes that vote, and how many more the swarm can lose before it stops trading."""

from __future__ import annotations

from dataclasses import dataclass
from enum import Enum
from typing import Final

from core.model.records import Fault, SwarmSnapshot
from core.observe.client.alerts import UNHEARD_S, accused, differing_nodes, has_fault
from core.observe.client.pushes import LAG_ENTRIES_MAX
from core.observe.client.swarm_facts import voters
from net.consensus.membership import byzantine_quorum
from net.messages import Mode

HEARD_LATELY_S: Final = 3.0
"""Maximum age of gossip that shows a node to be alive."""


class Standing(Enum):
    """Whether a voter's vote can be counted on, or why not."""

    VOTING = "voting"
    UNREACHABLE = "unreachable"
    UNHEARD = "not heard by the leader"
    ABSTAINING = "not voting in this view"
    NOT_READY = "not ready to vote"
    HIDDEN = "heard by other nodes, but not by this monitor"
    ACCUSED = "caught lying"
    LYING = "made to lie"
    DIFFERING = "a plan that differed"
    BEHIND = "catching up"
    RAFT_ONLY = "not voting on critical decisions"


_DOUBTFUL: Final = (
    Standing.HIDDEN,
    Standing.ACCUSED,
    Standing.LYING,
    Standing.DIFFERING,
    Standing.BEHIND,
    Standing.RAFT_ONLY,
)
_LIES: Final = (Fault.LYING, Fault.EQUIVOCATING, Fault.INVENTING, Fault.OVERLIMIT)


@dataclass(frozen=True, slots=True)
class Margin:
    mode: Mode
    standings: dict[int, Standing]
    """The standing of every voter."""
    learners: tuple[int, ...]

    @property
    def needed(self) -> int:
        """Number of nodes that trading needs. Raft commits with a majority, but in every mode a decision also needs
        the opinions of a Byzantine quorum."""
        return byzantine_quorum(len(self.standings))

    @property
    def voting(self) -> int:
        return len(self.nodes(Standing.VOTING))

    @property
    def doubtful(self) -> int:
        """Number of nodes that may be voting, but cannot be counted on."""
        return len(self.nodes(*_DOUBTFUL))

    @property
    def spare(self) -> int:
        """Number of further nodes that the swarm can lose; negative if too few can be counted on."""
        return self.voting - self.needed

    @property
    def may_trade(self) -> bool:
        """Whether there are enough nodes if the doubtful ones vote."""
        return self.spare + self.doubtful >= 0

    def nodes(self, *standings: Standing) -> list[int]:
        return [node for node, standing in self.standings.items() if standing in standings]


def margin_of(snapshot: SwarmSnapshot) -> Margin | None:
    """Return the swarm's margin; None if so many nodes are out of reach that they could be trading by themselves."""
    replicas = [node.replica for node in snapshot.nodes if node.reachable and node.replica is not None]
    if not replicas:
        return None
    newest = max(replicas, key=lambda replica: (replica.epoch, replica.commit_index))
    differing = differing_nodes(snapshot)
    standings = {node: _standing(node, snapshot, newest.mode, differing) for node in voters(snapshot)}
    margin = Margin(newest.mode, standings, newest.learners)
    if len(margin.nodes(Standing.UNREACHABLE)) >= margin.needed:
        return None
    return margin


def _standing(node: int, snapshot: SwarmSnapshot, mode: Mode, differing: list[int]) -> Standing:
    status = next((each for each in snapshot.nodes if each.node == node), None)
    if status is None or not status.reachable:
        return Standing.HIDDEN if _is_heard_by_peers(node, snapshot) else Standing.UNREACHABLE
    if status.replica is None or status.replica.role in ("learner", "removed"):
        return Standing.NOT_READY
    if has_fault(node, snapshot, Fault.CUT, Fault.SILENT, Fault.PAUSED) or _is_lost_to_leader(node, snapshot):
        return Standing.UNHEARD
    if status.abstains:
        return Standing.ABSTAINING if mode is Mode.BFT else Standing.RAFT_ONLY
    if node in accused(snapshot):
        return Standing.ACCUSED
    if has_fault(node, snapshot, *_LIES):
        return Standing.LYING
    if node in differing:
        return Standing.DIFFERING
    if (status.lag_entries or 0) > LAG_ENTRIES_MAX:
        return Standing.BEHIND
    return Standing.VOTING


def _is_heard_by_peers(node: int, snapshot: SwarmSnapshot) -> bool:
    for peer in snapshot.nodes:
        is_linked = any(link.peer == node and link.connected for link in peer.links)
        has_gossip = any(news.node == node and news.age_s < HEARD_LATELY_S for news in peer.news)
        if peer.reachable and is_linked and has_gossip:
            return True
    return False


def _is_lost_to_leader(node: int, snapshot: SwarmSnapshot) -> bool:
    leader = snapshot.leader_status
    if leader is None:
        return False
    is_unlinked = any(link.peer == node and not link.connected for link in leader.links)
    return is_unlinked or any(news.node == node and news.age_s > UNHEARD_S for news in leader.news)
