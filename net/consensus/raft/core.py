"""Raft (Ongaro and Ousterhout 2014; section numbers are the paper's) for one epoch, sans-I/O.

The parts: `RaftState` is what a node is bound to, and all others work on it; `RaftElection` finds a leader,
`RaftFollower` takes what that one sends, `RaftLeader` is one, and `RaftReads` holds the reads that wait. Here is the
interface.

Beside the paper, from Ongaro's thesis: pre-vote (§9.6), check-quorum (§6.2), pipelined AppendEntries in a bounded
window (§10.2.1), leadership transfer (§3.10), ReadIndex and the leader's lease (§6.4). A commit index rides on the next
message and is sent alone when none comes; such a push gets no reply. Membership changes by epoch
(`net.consensus.membership`).

Invariants, and their tests (`tests/unit/net/consensus/raft`; the simulation checks 1 to 5 after every event):

1. Election safety (§5.2): one leader a term. A vote is on disk before it leaves and is given once a term:
   `test_a_vote_is_on_disk_before_it_leaves_and_is_given_once_a_term`.
2. Leader append-only (§5.3): a leader only appends to its own log. The simulation compares what nodes decide.
3. Log matching (§5.3): an entry is taken only behind a matching predecessor:
   `test_the_follower_names_where_to_back_up_to`, script `raft_figure_7.txt`.
4. Leader completeness (§5.4): only an up-to-date log gets a vote, only entries of the leader's own term commit by
   counting: `test_a_stale_log_gets_no_vote`, `test_figure_8_an_old_terms_entry_does_not_commit_by_counting`.
5. State-machine safety (§5.4.3): a committed entry is never cut:
   `test_a_conflicting_tail_is_cut_and_a_committed_one_never`.
6. A follower acknowledges after its sync; a leader's own copy counts only after its own:
   `test_the_leaders_entries_leave_before_its_own_sync_and_the_followers_reply_after_its_sync`.
7. Only voters with the disk that the membership names count: `test_a_learner_gets_everything_and_counts_in_no_quorum`,
   `test_what_a_voter_without_its_disk_holds_counts_in_no_quorum`.
8. A read under the lease is never stale (thesis §6.4.1): the lease runs from when a round was sent, a transfer voids
   it, a restarted voter waits it out: `test_the_lease_runs_from_when_the_round_was_sent_that_a_quorum_answered`,
   `test_a_transfer_voids_the_lease_for_the_rest_of_the_term`,
   `test_a_restarted_voter_votes_for_nobody_until_a_lease_it_may_have_given_is_over`.
"""

from __future__ import annotations

from collections.abc import Callable, Iterator, Sequence
from random import Random

from net.consensus.certificate import with_word
from net.consensus.effects import Effect
from net.consensus.epoch import Epoch
from net.consensus.outbox import Outbox
from net.consensus.raft.election import RaftElection
from net.consensus.raft.follower import RaftFollower
from net.consensus.raft.leader import Content, RaftLeader
from net.consensus.raft.log import RaftLog
from net.consensus.raft.reads import RaftReads
from net.consensus.raft.state import RaftState
from net.consensus.settings import ConsensusSettings
from net.messages import (
    AppendEntries,
    AppendEntriesReply,
    Committed,
    ConsensusMessage,
    Entry,
    EntryKind,
    ReadIndex,
    ReadIndexReply,
    RequestVote,
    RequestVoteReply,
    TimeoutNow,
)


class RaftCore:
    """One node's Raft state machine of one epoch: a `net.consensus.effects.ProtocolCore` that never forwards
    proposals."""

    def __init__(
        self,
        node: int,
        epoch: Epoch,
        sign: Callable[[bytes], bytes],
        random: Random,
        settings: ConsensusSettings,
        voting: bool = True,
    ) -> None:
        """`voting` is False for a learner, and for a voter whose disk is not the one that the membership names.

        Such a node takes entries and commit indices, and its replies say that they count in no quorum: a node that
        lost its disk may have voted in a later term, and forgotten that it must refuse this leader.
        """
        self._sign = sign
        self._out = out = Outbox(tuple(peer for peer in epoch.membership.voters if peer != node))
        self.state = state = RaftState(node, epoch, settings, voting, out)
        self._reads = RaftReads(state, settings, out)
        self._election = RaftElection(state, self._reads, random, settings, out, self._lead)
        self._follower = RaftFollower(state, self._election, out)
        self._leader = RaftLeader(state, self._election, self._reads, settings, out)

    def _lead(self, now: float) -> None:
        self._leader.lead(now)

    # -- what the replica asks -------------------------------------------------------------------------------------

    @property
    def node(self) -> int:
        return self.state.node

    @property
    def term(self) -> int:
        return self.state.term

    @property
    def role(self) -> str:
        """leader, follower, candidate or pre-candidate."""
        return self.state.role

    @property
    def leader(self) -> int | None:
        return self.state.leader

    @property
    def log(self) -> RaftLog:
        return self.state.log

    @property
    def commit_index(self) -> int:
        return self.state.commit_index

    @property
    def elections(self) -> int:
        """How many this node stood for."""
        return self._election.elections

    @property
    def match_index(self) -> dict[int, int]:
        """The leader's followers, learners too, and the last entry that each is known to hold."""
        return self._leader.match_index

    @property
    def needs_snapshot(self) -> tuple[int, ...]:
        """Followers that lack entries which this log no longer holds: they get heartbeats alone until a checkpoint
        brings them to the base of this log or beyond (`install_snapshot`). Empty where this node does not lead."""
        return self._leader.needs_snapshot

    @property
    def is_settled_leader(self) -> bool:
        """Whether this node leads and an entry of its own term is committed, so that it knows what came before it."""
        return self._leader.is_settled

    @property
    def transferring_to(self) -> int | None:
        """The node that leadership is being handed to."""
        return self._leader.transferring_to

    @property
    def lease_until(self) -> float:
        """Until when no other node can have been elected, on the clock of `now`; -inf where that is not known."""
        return self._leader.lease_until

    @property
    def undecided(self) -> Iterator[Content]:
        """What this log holds and nobody has committed yet, and what waits for the end of a transfer."""
        return self._leader.undecided

    # -- the interface of a core -----------------------------------------------------------------------------------

    def start(self, now: float) -> list[Effect]:
        self._election.start(now)
        return self._out.take()

    def step(self, sender: int, message: ConsensusMessage, now: float) -> list[Effect]:
        """A message under another's name changes nothing; raises `TypeError` for one that is not Raft's."""
        match message:
            case AppendEntries():
                if message.leader == sender:
                    self._follower.on_append(message, now)
            case AppendEntriesReply():
                if message.follower == sender:
                    self._leader.on_append_reply(message, now)
            case RequestVote():
                if message.candidate == sender and sender in self.state.peers:
                    self._election.on_request_vote(message, now)
            case RequestVoteReply():
                if message.voter == sender:
                    self._election.on_vote_reply(message, now)
            case TimeoutNow():
                if message.leader == sender:
                    self._election.on_timeout_now(message, now)
            case ReadIndex():
                self._leader.on_read_index(sender, message, now)
            case ReadIndexReply():
                self._reads.on_reply(sender, message)
            case _:
                raise TypeError(f"{type(message).__name__} is not a Raft message")
        return self._out.take()

    def tick(self, now: float) -> list[Effect]:
        self._reads.refuse_forwarded(now)
        if self.role == "leader":
            self._leader.tick(now)
        elif now >= self._election.due_at:
            self._election.on_timeout(now)
        return self._out.take()

    def propose(self, payloads: Sequence[bytes], now: float) -> list[Effect]:
        return self.propose_entries([(EntryKind.DATA, payload) for payload in payloads], now)

    def propose_entries(self, contents: Sequence[tuple[EntryKind, bytes]], now: float) -> list[Effect]:
        """Append `contents` as entries of the current term, in one message per follower. Leader only.

        While leadership is being transferred they wait: they follow if that fails, and are dropped if it succeeds.
        """
        self._leader.propose(contents, now)
        return self._out.take()

    def next_deadline(self) -> float | None:
        due = self._leader.next_deadline() if self.role == "leader" else self._election.due_at
        reads = self._reads.next_deadline()
        due = due if reads is None else min(due, reads)
        return None if due == float("inf") else due

    def transfer_leadership(self, to: int, now: float) -> list[Effect]:
        """Bring voter `to` up to date and let it campaign at once (thesis §3.10); proposals wait meanwhile.

        Given up after `election_timeout_max_s`. The lease ends with it for the rest of the term. Raises `RuntimeError`
        where this node does not lead or hands over to another already, `ValueError` where `to` is no other voter.
        """
        self._leader.transfer(to, now)
        return self._out.take()

    def read_index(self, request_id: int, now: float) -> list[Effect]:
        """Ask from which index on a read is linearizable (thesis §6.4); `ReadReady` with that id answers.

        A leader answers at once within its lease, else when a round confirms that it leads; a follower asks its leader
        and gives up after `election_timeout_max_s`. At most `buffered_messages` wait; past it the answer is None.
        """
        if self.role == "leader":
            self._leader.read(self.node, request_id, now)
        else:
            self._reads.forward(request_id, now)
        return self._out.take()

    def push_commit(self, now: float) -> list[Effect]:
        """Tell every follower the commit index now, and the disk (before this core is dropped by a switch)."""
        self.state.hint_commit()
        if self.role == "leader":
            self._leader.push_commit(now)
        return self._out.take()

    def hold_commit_push(self, is_held: bool, now: float) -> list[Effect]:
        """While held, a new commit index waits up to a heartbeat interval for the next entry. Releasing sends it."""
        self._leader.hold_commit_push(is_held, now)
        return self._out.take()

    def drop_reads(self) -> list[Effect]:
        """This core is dropped: the reads that wait here are to be asked again."""
        self._reads.refuse_waiting()
        self._reads.refuse_forwarded()
        return self._out.take()

    def with_word(self, committed: Committed) -> Committed:
        """`committed` with this node's word, for who must check it without this cluster."""
        return with_word(committed, self.node, self._sign)

    def install(self, entries: Sequence[Entry], now: float) -> list[Effect]:
        """Take entries that are committed beyond doubt (catch-up), contiguous from `commit_index + 1` at the latest."""
        self._follower.install(entries, now)
        return self._out.take()

    def install_snapshot(self, index: int, term: int, digest: bytes, now: float) -> list[Effect]:
        """The log restarts at a certified checkpoint: the entry at `index` was of `term`, `digest` is the chain there.

        Entries that follow it are kept where the log holds that very entry (§7). No effect at or below the commit
        index. Emits no Commit: the caller restores the state, and rewrites the durable log (`live_records`) before the
        node sends anything more.
        """
        if index > self.commit_index:
            if self.role != "follower":
                self._election.become_follower(self.term, None, now)
            self.state.restore_snapshot(index, term, digest)
        return self._out.take()

    # -- the durable log -------------------------------------------------------------------------------------------

    def restore_snapshot(self, index: int, term: int, digest: bytes) -> None:
        """Before `start`: the log restarts at a checkpoint of this epoch. See `install_snapshot`."""
        self.state.restore_snapshot(index, term, digest)

    def restore_hard_state(self, term: int, voted_for: int | None) -> None:
        """Before `start`, as the others of these: what a record of this node's log says."""
        self.state.restore_hard_state(term, voted_for)

    def restore_entries(self, first_index: int, entries: Sequence[Entry]) -> None:
        self.state.restore_entries(first_index, entries)

    def restore_commit_index(self, commit_index: int) -> tuple[Committed, ...]:
        """What became committed by the recovered `commit_index`."""
        return self.state.restore_commit_index(commit_index)

    def live_records(self, above: int = 0) -> tuple[bytes, ...]:
        """What this core still needs of the durable log, as records to stand behind a checkpoint at entry `above`."""
        return self.state.live_records(above)

    def compact(self, index: int) -> None:
        """Drop entries up to `index`, which a certified checkpoint covers; raises `ValueError` where it is not
        committed. The caller rewrites the durable log (`live_records`)."""
        self.state.compact(index)
