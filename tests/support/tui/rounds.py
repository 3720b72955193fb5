"""Invented rounds of voting for the tests of screen 3. Nothing here is a measurement."""

from __future__ import annotations

from core.model.toggles import Consensus, Toggles
from core.timing.rounds.model import Lane, LaneState, MessageKind, Quorum, Round, RoundMessage, RoundWork, WorkKind
from net.consensus.membership import byzantine_quorum

_CHECK = (MessageKind.CHECK_REQUEST, WorkKind.CHECK, MessageKind.OPINION)
_RAFT = (_CHECK, (MessageKind.PROPOSAL, WorkKind.SYNC, MessageKind.ACKNOWLEDGEMENT))
_BYZANTINE = (
    _CHECK,
    (MessageKind.PROPOSAL, WorkKind.SYNC, MessageKind.VOTE),
    (MessageKind.CERTIFICATE, WorkKind.SYNC, MessageKind.FINAL_VOTE),
)
_HOP_NS = 400_000
_WORK_NS = 600_000
_STAGGER_NS = 100_000


def invented_round(toggles: Toggles, started_ns: int, leader: int = 2, nodes: int = 4) -> Round:
    """Return a round in which each follower is a little later than the one before."""
    followers = [node for node in range(nodes) if node != leader]
    decisive = followers[byzantine_quorum(nodes) - 2]
    work = {node: [] for node in range(nodes)}
    messages = []
    quorums = []
    begin_ns = 0
    for request, task, reply in _BYZANTINE if toggles.consensus is Consensus.BFT else _RAFT:
        for rank, node in enumerate(followers):
            arrived_ns = begin_ns + _HOP_NS + rank * _STAGGER_NS
            done_ns = arrived_ns + _WORK_NS
            work[node].append(RoundWork(task, arrived_ns, done_ns))
            messages.append(RoundMessage(request, leader, node, begin_ns, arrived_ns, is_on_path=node == decisive))
            messages.append(RoundMessage(reply, node, leader, done_ns, done_ns + _HOP_NS, is_on_path=node == decisive))
        quorums.append(Quorum(reply, leader, work[decisive][-1].end_ns + _HOP_NS, decisive))
        begin_ns = quorums[-1].at_ns + _STAGGER_NS
    return Round(
        leader=leader,
        term=4,
        toggles=toggles,
        started_unix_ns=started_ns,
        length_ns=begin_ns,
        delays=2 * len(quorums),
        lanes=tuple(Lane(node, LaneState.MEASURED, tuple(work[node]), clock_error_ns=0) for node in range(nodes)),
        messages=tuple(sorted(messages, key=lambda message: message.sent_ns)),
        quorums=tuple(quorums),
        step=3325,
        proposals=20,
    )
