"""The protocol core that a node runs: one log across epochs, ordered by Raft or by Byzantine agreement in turn.

A replica is made of parts. `ReplicaLog` holds what is decided, the running epoch and its cores, and `Recovery` reads it
back from disk. `EpochCores` runs the cores: entries go in, decisions come out. `ReplicaOrdering` brings there what is
submitted, `ReplicaCatchUp` what peers decided before, and `Checkpointing` cuts the log. Here are the interface, and who
gets which message. The parts add to one list of effects, which leave in the order in which they came about.

Invariants (the simulation checks them after every event):

1. No two nodes decide different entries at one index; decided entries form one hash chain
(`net.consensus.replica.history` refuses
   others).
2. An epoch ends at the index of its SWITCH or MEMBERSHIP entry. What the old protocol ordered behind it is void, on
   every node alike, because every node stops at that entry; who submitted it hands it to the next epoch.
3. A message counts only in its own epoch, and a signature only in its own context
(`net.consensus.certificate.epoch_context`).
4. AUTO: a critical entry takes effect only with a Byzantine certificate over its payload, made in the same epoch's side
   log and used once; without one it is decided and changes nothing. What is critical depends on the state, so the state
   machine judges it as it applies the entry, on every node behind the same one; here a wrong certificate is denied,
   whatever it is for.
5. A node takes decided entries from a peer only along its hash chain, in a Byzantine epoch only with their
   certificates. A Raft epoch trusts the peer's word, as Raft does.
6. A node goes on from a checkpoint only where f + 1 voters that it knows signed it
(`net.consensus.replica.checkpoint`), and cuts its
   log only behind one that a majority signed and whose state it holds.
7. A node that lost its disk votes nowhere until an epoch names its new one (`net.consensus.membership`).
8. An epoch begins with another mode only by an operator's signature over that mode and the epoch that it ends, whoever
   leads and in whatever mode (`net.consensus.epoch`); with another one a SWITCH is not voted for, or decided as denied.

Submissions are ordered at least once (`net.consensus.submissions`); the state machine above must know its own decisions
again.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping, Sequence
from random import Random
from types import MappingProxyType

from net.consensus.certificate import Verifier
from net.consensus.effects import Effect, Evidence, ReadReady, ReplicaStatus, RestoreState, Send
from net.consensus.epoch import Epoch, SwitchOrder, check_log_stays, check_rules_known, encode_switch
from net.consensus.membership import Membership, all_voters, byzantine_faults, fast_path_possible
from net.consensus.replica.catch_up import ReplicaCatchUp
from net.consensus.replica.checkpointing import Checkpointing
from net.consensus.replica.epoch_cores import EarlyMessages, EpochCores
from net.consensus.replica.history import History
from net.consensus.replica.log import ReplicaLog, Validate
from net.consensus.replica.ordering import ReplicaOrdering
from net.consensus.replica.recovery import Recovery
from net.consensus.replica.snapshot_transfer import Laggards
from net.consensus.settings import ConsensusSettings
from net.consensus.submissions import Submissions
from net.messages import (
    AppendEntries,
    AppendEntriesReply,
    CertificateNotice,
    CheckpointVote,
    CommittedEntries,
    ConsensusMessage,
    EntryKind,
    EvidenceNotice,
    FetchBlock,
    FetchEntries,
    FetchSnapshot,
    Forward,
    Mode,
    Propose,
    ReadIndex,
    ReadIndexReply,
    RequestVote,
    RequestVoteReply,
    SnapshotChunk,
    TimeoutNow,
    Vote,
)
from net.storage.records import decode_record

_RAFT_MESSAGES = (
    RequestVote,
    RequestVoteReply,
    AppendEntries,
    AppendEntriesReply,
    TimeoutNow,
    ReadIndex,
    ReadIndexReply,
)
_BYZANTINE_MESSAGES = (Propose, Vote, CertificateNotice, FetchBlock, EvidenceNotice)


_TRANSFERS = 8
_SILENT_RESENDS = 4
_EVIDENCE_KEPT = 32


def accept_everything(kind: EntryKind, payload: bytes, members: Membership, index: int | None) -> bool:
    return True


def nothing_critical(payload: bytes) -> bool:
    return False


def everything_matters(payload: bytes) -> bool:
    return True


class Replica:
    """One node's consensus. See `net.consensus.effects.ProtocolCore` for the rules of calling it."""

    def __init__(
        self,
        node: int,
        roster: Mapping[int, bytes],
        sign: Callable[[bytes], bytes],
        random: Random,
        *,
        mode: Mode = Mode.RAFT,
        leader_hint: int | None = None,
        settings: ConsensusSettings | None = None,
        validate: Validate = accept_everything,
        critical: Callable[[bytes], bool] = nothing_critical,
        incarnation: bytes = b"",
        authorities: Mapping[int, bytes] | None = None,
        joining: bool = False,
        matters: Callable[[bytes], bool] = everything_matters,
    ) -> None:
        """`roster`, `mode` and `leader_hint` start an empty log and must be the same on every node.

        `roster` maps node id to its 32-byte Ed25519 public key, `sign` is this node's key. `validate` is asked before a
        Byzantine vote, of a payload, the members of the epoch that it is proposed in, and the index of its entry where
        that is known; it must be pure and the same on every node, whenever it is asked. `critical` says what a leader
        of AUTO, as its state stands, has witnessed before it orders it. `incarnation` names this node's disk where it
        is not the one that it began with, `authorities` the operators' keys, who may change mode and membership.
        `joining`: this node is not in the roster, and learns its place from the log. `matters` says whether a payload
        may still change anything, as this node's state stands: a Byzantine leader that leaves out one that may not
        keeps its view. Raises `ValueError` when the roster lacks this node otherwise, or is too small for the mode.
        """
        if node not in roster and not joining:
            raise ValueError(f"node {node} is not in the roster {sorted(roster)}")
        if mode is not Mode.RAFT and byzantine_faults(len(roster)) < 1:
            raise ValueError(f"consensus mode {mode.name} needs at least 4 nodes, the roster has {len(roster)}")
        if settings is not None and settings.fast_path and not fast_path_possible(len(roster)):
            raise ValueError(
                f"the fast path of Byzantine consensus needs 4 or 5 nodes, the roster has {len(roster)}: turn "
                "fast_path off"
            )
        settings = settings or ConsensusSettings()
        self._settings = settings
        self.log = ReplicaLog(
            node,
            all_voters(roster),
            sign,
            random,
            mode,
            leader_hint,
            settings,
            validate,
            critical,
            incarnation,
            authorities or {},
            matters,
        )
        self._recovery = Recovery(self.log)
        self._out: list[Effect] = []
        self._early = EarlyMessages(settings.buffered_messages)
        self._submissions = Submissions(settings.pending_limit)
        self._cores = EpochCores(self.log, self._submissions, self._early, settings, self._out)
        self._ordering = ReplicaOrdering(self.log, self._cores, self._submissions, sign, settings)
        laggards = Laggards(_TRANSFERS, _SILENT_RESENDS * settings.resend_interval_s)
        self._checkpointing = Checkpointing(self.log, laggards, sign, self._out)
        self._catch_up = ReplicaCatchUp(
            self.log, self._cores, self._submissions, self._checkpointing, laggards, settings, self._out
        )
        self._evidence: list[str] = []
        self._messages_sent = 0
        self._messages_received = 0

    @classmethod
    def recover(
        cls,
        records: Iterable[bytes],
        node: int,
        roster: Mapping[int, bytes],
        sign: Callable[[bytes], bytes],
        random: Random,
        *,
        mode: Mode = Mode.RAFT,
        leader_hint: int | None = None,
        settings: ConsensusSettings | None = None,
        validate: Validate = accept_everything,
        critical: Callable[[bytes], bool] = nothing_critical,
        authorities: Mapping[int, bytes] | None = None,
        joining: bool = False,
        matters: Callable[[bytes], bool] = everything_matters,
    ) -> Replica:
        """A replica with everything in `records` (`DurableLog.read_all`); `start` then replays what was decided.

        Raises `RecordError` when a record does not decode or does not fit those before it.
        """
        replica = cls(
            node,
            roster,
            sign,
            random,
            mode=mode,
            leader_hint=leader_hint,
            settings=settings,
            validate=validate,
            critical=critical,
            authorities=authorities,
            joining=joining,
            matters=matters,
        )
        for data in records:
            replica._recovery.restore(decode_record(data))
        return replica

    # -- what the node above asks ----------------------------------------------------------------------------------

    @property
    def node(self) -> int:
        return self.log.node

    @property
    def incarnation(self) -> bytes:
        """Names this node's disk where it is not the one that it began with."""
        return self.log.incarnation

    @property
    def history(self) -> History:
        return self.log.history

    @property
    def mode(self) -> Mode:
        return self.log.mode

    @property
    def epoch(self) -> int:
        return self.log.epoch

    @property
    def running_epoch(self) -> Epoch:
        """What a change of membership or of the mode must be signed over."""
        return self.log.running_epoch

    @property
    def membership(self) -> Membership:
        """Who votes and who learns in the running epoch."""
        return self.log.membership

    @property
    def nodes(self) -> tuple[int, ...]:
        """Voters and learners of the running epoch."""
        return self.log.nodes

    @property
    def peers(self) -> tuple[int, ...]:
        """The others of `nodes`."""
        return self.log.peers

    @property
    def voting(self) -> bool:
        """Whether this node, with the disk that it has, votes in the running epoch."""
        return self.log.voting

    @property
    def verifier(self) -> Verifier:
        """Knows the keys of the running epoch's voters."""
        return self.log.verifier

    @property
    def byzantine_context(self) -> bytes:
        """The digest that Byzantine votes of this epoch cover."""
        return self.log.byzantine_context

    @property
    def commit_index(self) -> int:
        return self.log.commit_index

    @property
    def term(self) -> int:
        """Raft term, or view in a Byzantine epoch."""
        return self.log.term

    @property
    def leader(self) -> int | None:
        return self.log.leader

    @property
    def is_leader(self) -> bool:
        """Whether this node leads, and knows everything decided before it led."""
        return self.log.is_leader

    @property
    def last_index(self) -> int:
        """The last entry that this node holds, whether decided or not."""
        raft = self.log.raft
        return self.log.byzantine.state.highest_height if raft is None else raft.log.last_index

    @property
    def rounds(self) -> int:
        """Proposal rounds that this node led to commit."""
        return self._cores.rounds

    @property
    def pending(self) -> int:
        """Payloads that this node submitted and that are not decided yet."""
        return len(self._submissions)

    def status(self) -> ReplicaStatus:
        log, raft = self.log, self.log.raft
        if raft is not None:
            role = raft.role
            matches = tuple(sorted(raft.match_index.items())) if raft.role == "leader" else ()
        else:
            role = "leader" if log.byzantine.leader == log.node else "replica"
            matches = tuple(sorted(log.byzantine.state.peer_heights.items()))
        return ReplicaStatus(
            node=log.node,
            mode=log.mode,
            epoch=log.epoch,
            term=log.term,
            leader=log.leader,
            role=role if log.voting else "learner" if log.node in log.nodes else "removed",
            commit_index=log.commit_index,
            last_index=self.last_index,
            peer_match_index=matches,
            rounds=self.rounds,
            messages_sent=self._messages_sent,
            messages_received=self._messages_received,
            elections=self._cores.elections,
            evidence=tuple(self._evidence),
            voters=log.membership.voters,
            learners=log.membership.learners,
            checkpoint_index=log.stable_index,
            first_index=log.history.first_index,
        )

    # -- the interface of a core -----------------------------------------------------------------------------------

    def start(self, now: float) -> list[Effect]:
        stable = self.log.stable
        if stable is not None:
            self._out.append(RestoreState(stable.index, stable.checkpoint.state))
        self._out.extend(self._recovery.take())
        self._catch_up.start(now)
        self._cores.start(now)
        return self._finish(now)

    def step(self, sender: int, message: ConsensusMessage, now: float) -> list[Effect]:
        self._messages_received += 1
        if sender != self.log.node:
            self._dispatch(sender, message, now)
        return self._finish(now)

    def tick(self, now: float) -> list[Effect]:
        log, cores = self.log, self._cores
        if log.raft is not None:
            cores.absorb(log.raft.tick(now), now)
        if log.bft is not None:
            cores.absorb_byzantine(log.bft.tick(now), now)
        self._catch_up.beat(now)
        self._catch_up.seek_leader(now)
        self._catch_up.offer_snapshots(now)
        if cores.witness_at is not None and now >= cores.witness_at:
            cores.ask_for_witnesses_again(now)
        if self._submissions.hand_over_at is not None and now >= self._submissions.hand_over_at:
            self._ordering.hand_over_again(now)
        return self._finish(now)

    def propose(self, payloads: Sequence[bytes], now: float) -> list[Effect]:
        """Submit `payloads` in this order; raises `TooManySubmissions` (all or none) when too many wait already."""
        self._ordering.submit([(EntryKind.DATA, payload) for payload in payloads], now)
        return self._finish(now)

    def set_pipelined(self, is_on: bool, now: float) -> list[Effect]:
        """Say whether this node proposes again right after each commit. While it does, as a Raft leader, the commit
        index travels with the next entry, and small payloads that are proposed together share an entry.
        """
        self._cores.is_pipelined = is_on
        if self.log.raft is not None:
            self._cores.absorb(self.log.raft.hold_commit_push(is_on, now), now)
        return self._finish(now)

    def switch_mode(self, order: SwitchOrder, now: float) -> list[Effect]:
        """End the epoch and start one of another mode, as an entry of the log. Nothing happens when that mode holds.

        `order` is signed for this very epoch (`net.consensus.epoch.sign_switch`). Raises `SwitchError` where it is not,
        or the mode needs more voters than there are.
        """
        if order.mode is not self.log.mode:
            payload = encode_switch(order, self.log.leader)
            self.log.epoch_begun_by(EntryKind.SWITCH, payload)
            self._ordering.submit([(EntryKind.SWITCH, payload)], now)
        return self._finish(now)

    def change_membership(
        self, change: bytes, now: float, rules_known: Mapping[int, int] = MappingProxyType({})
    ) -> list[Effect]:
        """End the epoch and start one of other members or later rules, as an entry of the log.

        `change` is signed for this very epoch (`net.consensus.epoch.sign_change`); `rules_known` are the newest rules
        that each node has said it knows. Raises `MembershipError` where the change is not signed for this epoch, where
        its author may not make it, where a voter would not know the rules, and where the log might be lost.
        """
        following = self.log.epoch_begun_by(EntryKind.MEMBERSHIP, change)
        check_log_stays(self.log.running_epoch, following.membership)
        check_rules_known(self.log.running_epoch, following, rules_known)
        self._ordering.submit([(EntryKind.MEMBERSHIP, change)], now)
        return self._finish(now)

    def checkpoint_taken(self, index: int, state: bytes, now: float) -> list[Effect]:
        """The answer to `TakeCheckpoint`: the state's bytes behind entry `index`, the same on every node."""
        self._checkpointing.on_taken(index, state)
        return self._finish(now)

    def transfer_leadership(self, to: int, now: float) -> list[Effect]:
        """Hand the lead to voter `to` without a gap (`net.consensus.raft.core`).

        Raises `RuntimeError` where this node does not lead, or a Byzantine epoch runs, `ValueError` for no other voter.
        """
        if self.log.raft is None:
            raise RuntimeError("leadership cannot be transferred in a Byzantine epoch: the view determines the leader")
        self._cores.absorb(self.log.raft.transfer_leadership(to, now), now)
        return self._finish(now)

    def resign(self, successor: int, now: float) -> list[Effect]:
        """Give up the lead: to voter `successor` under Raft, to the next view's leader in a Byzantine epoch.

        Under Raft it raises as `transfer_leadership`.
        """
        if self.log.raft is not None:
            return self.transfer_leadership(successor, now)
        self._cores.absorb_byzantine(self.log.byzantine.resign(now), now)
        return self._finish(now)

    def read_index(self, request_id: int, now: float) -> list[Effect]:
        """Ask from which index on a read is linearizable; `ReadReady` with that id answers (`net.consensus.raft.core`).

        A Byzantine epoch grants none: there a read that must be the newest is an entry of the log.
        """
        if self.log.raft is None:
            self._out.append(ReadReady(request_id, None))
        else:
            self._cores.absorb(self.log.raft.read_index(request_id, now), now)
        return self._finish(now)

    def next_deadline(self) -> float | None:
        raft, bft = self.log.raft, self.log.bft
        earliest = self._submissions.hand_over_at
        for due in (
            None if raft is None else raft.next_deadline(),
            None if bft is None else bft.next_deadline(),
            self._cores.witness_at,
            self._catch_up.next_deadline(),
        ):
            if due is not None and (earliest is None or due < earliest):
                earliest = due
        return earliest

    # -- messages --------------------------------------------------------------------------------------------------

    def _dispatch(self, sender: int, message: ConsensusMessage, now: float) -> None:
        """What proves itself, or is only asked for, may come from a node that another epoch admits."""
        if isinstance(message, FetchEntries):
            self._catch_up.on_fetch(sender, message, now)
        elif isinstance(message, FetchSnapshot):
            self._catch_up.on_fetch_snapshot(sender, message, now)
        elif isinstance(message, SnapshotChunk):
            self._catch_up.on_snapshot_chunk(sender, message, now)
        elif sender in self.log.nodes:
            self._dispatch_of_member(sender, message, now)
        else:
            self._catch_up.on_stranger(sender, message, now)

    def _dispatch_of_member(self, sender: int, message: ConsensusMessage, now: float) -> None:
        log = self.log
        if isinstance(message, CommittedEntries):
            self._catch_up.on_committed_entries(sender, message, now)
        elif isinstance(message, CheckpointVote):
            self._checkpointing.on_vote(sender, message)
        elif message.epoch < log.epoch:
            self._catch_up.answer_laggard(sender, now)
        elif message.epoch > log.epoch:
            if message.epoch == log.epoch + 1:
                self._early.keep(sender, message, len(log.nodes))
            self._catch_up.fetch(sender, now)
        elif isinstance(message, Forward):
            self._ordering.on_forward(sender, message, now)
        elif isinstance(message, _RAFT_MESSAGES):
            if log.raft is not None:
                self._cores.absorb(log.raft.step(sender, message, now), now)
                self._catch_up.note_progress(sender, now)
        elif log.bft is not None and isinstance(message, _BYZANTINE_MESSAGES):
            self._cores.absorb_byzantine(log.bft.step(sender, message, now), now)
            if log.raft is None and log.byzantine.state.is_behind:
                self._catch_up.fetch(sender, now)

    def _finish(self, now: float) -> list[Effect]:
        """Take what came early for an epoch that began just now, hand over what waits, give out the effects."""
        while due := self._early.take_due():
            for sender, message in due:
                self._dispatch(sender, message, now)
        self._ordering.note_disks(now)
        if self.log.removed:
            self._ordering.give_back()
        if self.pending < self._settings.pending_limit:
            # Where too much waits already it asks later: nobody called who could be told to submit less.
            self._ordering.ask_for_readmission(now)
        self._ordering.hand_over_waiting(now)
        out = self._out.copy()
        self._out.clear()
        for effect in out:
            if isinstance(effect, Send):
                self._messages_sent += 1
            elif isinstance(effect, Evidence):
                self._evidence.append(f"node {effect.culprit}: {effect.reason}")
                del self._evidence[:-_EVIDENCE_KEPT]
        return out
