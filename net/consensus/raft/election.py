"""Raft's elections: randomised timeouts (§5.2), the up-to-date rule (§5.4.1), pre-vote (thesis §9.6)."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from random import Random

from net.consensus.effects import LeaderChanged, Sync
from net.consensus.outbox import Outbox
from net.consensus.raft.reads import RaftReads
from net.consensus.raft.state import RaftState
from net.consensus.settings import ConsensusSettings
from net.messages import RequestVote, RequestVoteReply, TimeoutNow


@dataclass
class RaftElection:
    """Runs leader elections. A non-voting node neither requests nor grants votes."""

    _state: RaftState
    _reads: RaftReads
    """The pending reads, which are failed when the leader changes."""
    _random: Random
    _settings: ConsensusSettings
    _out: Outbox
    _lead: Callable[[float], None]
    """Called with the time when this node is elected."""
    _votes: set[int] = field(default_factory=set, init=False)
    _leader_heard_at: float = field(default=float("-inf"), init=False)
    elections: int = field(default=0, init=False)
    """Number of elections in which this node was a candidate."""
    due_at: float = field(default=0.0, init=False)
    """When this node starts the next election, unless a leader contacts it first."""

    def start(self, now: float) -> None:
        state = self._state
        if state.term > 0:
            # The node may have acknowledged a leader just before it went down, and that leader's lease relies on it not
            # voting for one timeout (thesis §6.4.1). A node in term 0 has never replied to a leader of this epoch.
            self._leader_heard_at = now
        self._reset_timer(now)
        # The previous epoch's leader campaigns at once, since there is no leader to disrupt yet.
        hinted = state.epoch.leader_hint == state.node and state.term == 0
        if state.voting and (hinted or not state.peers):
            self._campaign(now)

    def _reset_timer(self, now: float) -> None:
        low, high = self._settings.election_timeout_min_s, self._settings.election_timeout_max_s
        self.due_at = now + self._random.uniform(low, high)

    def on_timeout(self, now: float) -> None:
        state = self._state
        if state.voting:
            self._pre_campaign(now)
        else:
            self.set_leader(None)
            self.due_at = float("inf")

    def _pre_campaign(self, now: float) -> None:
        """Start a pre-vote: find out whether an election could be won, without increasing any node's term."""
        state = self._state
        state.role = "pre-candidate"
        self.set_leader(None)
        self._votes = {state.node}
        self._reset_timer(now)
        if len(self._votes) >= state.quorum:
            self._campaign(now)
            return
        self._request_votes(state.term + 1, pre_vote=True)

    def _campaign(self, now: float, transfer: bool = False) -> None:
        state = self._state
        state.role = "candidate"
        self.elections += 1
        self.set_leader(None)
        state.set_term(state.term + 1, state.node)
        self._votes = {state.node}
        self._reset_timer(now)
        self._out.add(Sync())
        if len(self._votes) >= state.quorum:
            self._lead(now)
            return
        self._request_votes(state.term, pre_vote=False, transfer=transfer)

    def stand_again(self, now: float) -> None:
        """End this leader's term, and campaign for the next one."""
        self.become_follower(self._state.term, None, now)
        self._campaign(now)

    def _request_votes(self, term: int, pre_vote: bool, transfer: bool = False) -> None:
        state = self._state
        log = state.log
        request = RequestVote(state.epoch.number, term, state.node, log.last_index, log.last_term, pre_vote, transfer)
        self._out.send_all([request])

    def on_timeout_now(self, message: TimeoutNow, now: float) -> None:
        """Start an election at the leader's request (thesis §3.10). No pre-vote is needed, as the leader yields."""
        state = self._state
        asked_by_leader = message.term == state.term and message.leader == state.leader
        if state.voting and state.role == "follower" and asked_by_leader:
            self._campaign(now, transfer=True)

    def _may_be_deposed(self, request: RequestVote, now: float) -> bool:
        """Return whether to consider the vote `request`; False while a leader seems alive (thesis §4.2.3, §6.4.1).

        The leader's lease depends on this: a node that replied to the leader rejects every other candidate for
        `election_timeout_min_s`. A transfer is exempt, because the leader gave up its lease before requesting it.
        """
        state = self._state
        if request.transfer or request.candidate == state.leader:
            return True
        return state.role != "leader" and now >= self._leader_heard_at + self._settings.election_timeout_min_s

    def on_request_vote(self, request: RequestVote, now: float) -> None:
        state = self._state
        if not state.voting:
            return
        up_to_date = (request.last_log_term, request.last_log_index) >= (state.log.last_term, state.log.last_index)
        unbound = self._may_be_deposed(request, now)
        if request.pre_vote:
            granted = unbound and up_to_date and request.term > state.term
            self._reply_vote(request.candidate, request.term if granted else state.term, granted, pre_vote=True)
            return
        if request.term > state.term and unbound:
            self.become_follower(request.term, None, now)
        promised = state.voted_for == request.candidate
        granted = request.term == state.term and up_to_date and (unbound or promised) and self._grant(request, now)
        self._reply_vote(request.candidate, state.term, granted, pre_vote=False)

    def _grant(self, request: RequestVote, now: float) -> bool:
        """Vote for the candidate and return True, unless this node leads or voted for another in this term (§5.2).

        The vote is synced to disk before the reply is sent.
        """
        state = self._state
        if state.role == "leader" or state.voted_for not in (None, request.candidate):
            return False
        state.role = "follower"
        if state.voted_for is None:
            state.set_term(state.term, request.candidate)
        self._out.add(Sync())
        self._reset_timer(now)
        return True

    def _reply_vote(self, candidate: int, term: int, granted: bool, pre_vote: bool) -> None:
        state = self._state
        self._out.send(candidate, RequestVoteReply(state.epoch.number, term, state.node, granted, pre_vote))

    def on_vote_reply(self, reply: RequestVoteReply, now: float) -> None:
        state = self._state
        if reply.voter not in state.peers:
            return
        if not reply.granted:
            if reply.term > state.term:
                self.become_follower(reply.term, None, now)
            return
        if reply.pre_vote:
            if state.role == "pre-candidate" and reply.term == state.term + 1:
                self._votes.add(reply.voter)
                if len(self._votes) >= state.quorum:
                    self._campaign(now)
        elif state.role == "candidate" and reply.term == state.term:
            self._votes.add(reply.voter)
            if len(self._votes) >= state.quorum:
                self._lead(now)

    def become_follower(self, term: int, leader: int | None, now: float) -> None:
        state = self._state
        if state.role == "leader":
            self._reads.refuse_waiting()
        if term > state.term:
            state.set_term(term, None)
            self._out.add(Sync())
        if state.role != "follower":
            state.role = "follower"
            self._reset_timer(now)
        self.set_leader(leader)

    def set_leader(self, leader: int | None) -> None:
        """Record the current `leader` (None if unknown), and emit `LeaderChanged` if it is a different node."""
        state = self._state
        if leader != state.leader:
            self._reads.refuse_forwarded()
            state.leader = leader
            self._out.add(LeaderChanged(leader, state.term))

    def hear_leader(self, now: float) -> None:
        self._leader_heard_at = now
        self._reset_timer(now)
