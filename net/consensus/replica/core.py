"""The protocol core that a node runs: one log across epochs, each ordered by Raft or by Byzantine agreement.

This module is the interface, and routes messages to the parts. `ReplicaLog` holds the committed entries, the running
epoch and its cores, and `Recovery` reads it back from disk. `EpochCores` runs the cores, `ReplicaOrdering` passes
submissions to the leader, `ReplicaCatchUp` fetches what peers have committed, `Checkpointing` compacts the log, and
`LogUpgrade` raises its version. Effects are returned in the order in which the parts produced them.

Invariants (the simulation checks them after every event):
1. No two nodes commit different entries at one index, and committed entries form one hash chain
   (`net.consensus.replica.history` rejects any other entry).
2. An epoch ends at the index of its SWITCH or MEMBERSHIP entry. Every node stops at that entry, so anything that the
   old protocol ordered after it is void everywhere, and is resubmitted in the next epoch.
3. A message is valid only in its own epoch, and a signature only in its own context
   (`net.consensus.certificate.epoch_context`).
4. AUTO: a critical entry takes effect only with a witness: a Byzantine certificate over its payload, made in the same
   epoch's witness log and used once. Without one it is committed but changes nothing. What is critical depends on the
   state, so the state machine decides that when it applies the entry, from the same state on every node. The replica
   denies any entry with an invalid witness, critical or not.
5. A node accepts committed entries from a peer only if they extend its hash chain and, in a Byzantine epoch, have valid
   certificates. In a Raft epoch it trusts the peer, as Raft does.
6. A node restores a checkpoint only if f + 1 voters known to it signed it (`net.consensus.replica.checkpoint`). It
   compacts its log only up to a checkpoint that a majority signed and whose state it holds.
7. A node that lost its disk does not vote until an epoch lists its new disk (`net.consensus.membership`).
8. In every mode and under every leader, a mode switch needs an operator's signature over the new mode and the epoch
   that it ends (`net.consensus.epoch`). Any other SWITCH gets no votes, or is committed as denied.
9. A node that wants a newer log version orders entries only with peers that want it too. A quorum of the voters signs
   the entry that raises the version (`net.consensus.replica.upgrade`).

Submissions are committed at least once (`net.consensus.submissions`), so the state machine must recognise duplicates.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Iterator, Mapping, Sequence
from random import Random
from types import MappingProxyType

from net.consensus.effects import Effect, Evidence, ReadReady, ReplicaStatus, RestoreState, Send
from net.consensus.epoch import Epoch, SwitchOrder, check_log_stays, check_rules_known, encode_switch
from net.consensus.membership import Membership, all_voters, byzantine_faults
from net.consensus.replica.catch_up import ReplicaCatchUp
from net.consensus.replica.checkpointing import Checkpointing
from net.consensus.replica.epoch_cores import EarlyMessages, EpochCores
from net.consensus.replica.log import ReplicaLog, Validate
from net.consensus.replica.ordering import ReplicaOrdering
from net.consensus.replica.recovery import Recovery
from net.consensus.replica.snapshot_transfer import Laggards
from net.consensus.replica.upgrade import LogUpgrade
from net.consensus.settings import ConsensusSettings
from net.consensus.simplex.state import MayFollow, follows_anything
from net.consensus.submissions import Content, Submissions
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
from net.timers import REST_BEAT_S, REST_TICK_S, next_multiple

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
_ORDERING_MESSAGES = (Forward, *_RAFT_MESSAGES, *_BYZANTINE_MESSAGES)


_TRANSFERS = 8
_REST_BEATS_PER_TIMEOUT = 3
_SILENT_RESENDS = 4
_EVIDENCE_KEPT = 32


def accept_everything(kind: EntryKind, payload: bytes, members: Membership, index: int | None) -> bool:
    return True


def nothing_critical(payload: bytes) -> bool:
    return False


def everything_matters(payload: bytes) -> bool:
    return True


class Replica:
    """One node's consensus state machine across all epochs."""

    def __init__(
        self,
        node: int,
        roster: Mapping[int, bytes],
        sign: Callable[[bytes], bytes],
        random: Random,
        *,
        records: Iterable[bytes] = (),
        mode: Mode = Mode.RAFT,
        leader_hint: int | None = None,
        settings: ConsensusSettings | None = None,
        validate: Validate = accept_everything,
        critical: Callable[[bytes], bool] = nothing_critical,
        authorities: Mapping[int, bytes] | None = None,
        matters: Callable[[bytes], bool] = everything_matters,
        may_follow: MayFollow = follows_anything,
    ) -> None:
        """Create a replica from its durable log. `roster`, `mode` and `leader_hint` must be the same on every node.

        - `roster` maps node ids to 32-byte Ed25519 public keys; `sign` signs with this node's key. A node that is not
          in the roster learns of its membership from the log.
        - `records` are those of `DurableLog.read_all`; `start` replays their committed entries.
        - `validate` is called before a Byzantine vote with the content, the epoch's members and the entry's index, if
          known. It must not refuse what an honest leader proposes, but may return None to abstain (`Validate`).
        - `critical` returns whether, in the current state, an AUTO leader needs a witness to order a payload.
        - `authorities` holds the keys of the operators, who may change the mode and the membership.
        - `matters` returns whether a payload could still change the current state. A Byzantine leader does not lose its
          view for omitting one that cannot.
        - `may_follow` checks an entry against its ancestors before a Byzantine proposal or vote (`MayFollow`).

        Raises `ValueError` if the roster is too small for the mode, and `RecordError` if a record cannot be decoded or
        is inconsistent with the earlier ones.
        """
        if mode is not Mode.RAFT and byzantine_faults(len(roster)) < 1:
            raise ValueError(f"consensus mode {mode.name} needs at least 4 nodes, the roster has {len(roster)}")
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
            authorities or {},
            matters,
            may_follow=may_follow,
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
        self._upgrade = LogUpgrade(self.log, sign, settings)
        self._evidence: list[str] = []
        self._messages_sent = 0
        self._messages_received = 0
        for data in records:
            self._recovery.restore(decode_record(data))

    # -- queries ---------------------------------------------------------------------------------------------------

    @property
    def node(self) -> int:
        return self.log.node

    @property
    def mode(self) -> Mode:
        return self.log.mode

    @property
    def epoch(self) -> int:
        return self.log.epoch

    @property
    def running_epoch(self) -> Epoch:
        """The current epoch, for which a membership change or mode switch must be signed."""
        return self.log.running_epoch

    @property
    def membership(self) -> Membership:
        return self.log.membership

    @property
    def nodes(self) -> tuple[int, ...]:
        return self.log.nodes

    @property
    def abstains(self) -> bool:
        """Whether this node gave up the current Byzantine view, and so votes for no proposal until the next one."""
        return self.log.bft is not None and self.log.bft.state.nullified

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
    def last_index(self) -> int:
        """Index of the last entry that this node holds, committed or not."""
        raft = self.log.raft
        return self.log.byzantine.state.highest_height if raft is None else raft.log.last_index

    @property
    def rounds(self) -> int:
        """Number of proposal rounds that were committed while this node was the leader."""
        return self._cores.rounds

    @property
    def pending(self) -> int:
        """Number of payloads that this node submitted and that are not committed yet."""
        return len(self._submissions)

    def contents_under_way(self) -> Iterator[Content]:
        """Yield this node's uncommitted submissions and, on a Raft leader, those that peers have forwarded."""
        yield from self._submissions.all()
        raft = self.log.raft
        if raft is not None and raft.role == "leader":
            yield from self._ordering.in_flight(raft)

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
        """Submit `payloads` in order. If too many are pending, submit none and raise `TooManySubmissions`."""
        if self._cores.is_pipelined:
            self._catch_up.beat_with_entries(now)
        self._ordering.submit([(EntryKind.DATA, payload) for payload in payloads], now)
        return self._finish(now)

    def confine_to_epoch(self, payload: bytes) -> None:
        """Make the next epoch refuse a payload that is about to be proposed, instead of submitting it again."""
        self._cores.confine((EntryKind.DATA, payload))

    @property
    def can_reserve(self) -> bool:
        return self.log.raft is not None and self.log.raft.can_reserve and not any(self.contents_under_way())

    def reserve(self, payloads: Sequence[bytes], now: float) -> AppendEntries:
        """Reserve entries as `RaftCore.reserve` does. The payloads get no witness, and are never submitted again."""
        return self._cores.reserve([(EntryKind.DATA, payload) for payload in payloads], now)

    def end_reservation(self, now: float, *, appends: bool) -> list[Effect]:
        if self.log.raft is not None:
            self._cores.absorb(self.log.raft.end_reservation(now, appends=appends), now)
        return self._finish(now)

    def set_pipelined(self, is_on: bool, now: float) -> list[Effect]:
        """Set whether this node's application submits its next proposal right after each commit.

        If so, a Raft leader sends the commit index with the next entry. In every mode, the leader packs small payloads
        that are proposed together into one entry.
        """
        self._cores.is_pipelined = is_on
        if self.log.raft is not None:
            self._cores.absorb(self.log.raft.hold_commit_push(is_on, now), now)
        return self._finish(now)

    def observe_round_trips(self, round_trips_s: Mapping[int, float], limits_s: Mapping[int, float]) -> None:
        """Choose the route of this node's Byzantine votes. `VoteRoute.update` describes the arguments."""
        log = self.log
        blocks = 0 if log.bft is None else log.bft.take_blocks_in_flight()
        log.route.update(log.membership.voters, round_trips_s, limits_s=limits_s, blocks=blocks)
        if log.bft is not None:
            log.bft.set_broadcasting(log.route.broadcasts)

    def switch_mode(self, order: SwitchOrder, now: float) -> list[Effect]:
        """Submit an entry that ends the epoch and switches to `order.mode`; do nothing if that is the current mode.

        `order` must be signed for the running epoch (`net.consensus.epoch.sign_switch`). Raises `SwitchError` if it is
        not, or if there are too few voters for the mode.
        """
        if order.mode is not self.log.mode:
            payload = encode_switch(order, self.log.leader)
            self.log.epoch_begun_by(EntryKind.SWITCH, payload)
            self._ordering.submit([(EntryKind.SWITCH, payload)], now)
        return self._finish(now)

    def change_membership(
        self, change: bytes, now: float, rules_known: Mapping[int, int] = MappingProxyType({})
    ) -> list[Effect]:
        """Submit an entry that ends the epoch and changes the members or the log version.

        `change` must be signed for the running epoch (`net.consensus.epoch.sign_change`). `rules_known` maps each node
        to the newest log version that it has reported. Raises `MembershipError` if the signature is not for this epoch,
        the author is not authorised, a voter does not support the log version, or the log could be lost.
        """
        following = self.log.epoch_begun_by(EntryKind.MEMBERSHIP, change)
        check_log_stays(self.log.running_epoch, following.membership)
        check_rules_known(self.log.running_epoch, following, rules_known)
        self._ordering.submit([(EntryKind.MEMBERSHIP, change)], now)
        return self._finish(now)

    def checkpoint_taken(self, index: int, state: bytes, now: float) -> list[Effect]:
        """Respond to `TakeCheckpoint` with the serialised state after applying entry `index`."""
        self._checkpointing.on_taken(index, state)
        return self._finish(now)

    def transfer_leadership(self, to: int, now: float) -> list[Effect]:
        """Transfer leadership to voter `to` without waiting for an election timeout (`net.consensus.raft.core`).

        Raises `RuntimeError` if this node is not the leader or the epoch is Byzantine, and `ValueError` if `to` is not
        one of the other voters.
        """
        if self.log.raft is None:
            raise RuntimeError("leadership cannot be transferred in a Byzantine epoch: the view determines the leader")
        self._cores.absorb(self.log.raft.transfer_leadership(to, now), now)
        return self._finish(now)

    def resign(self, successor: int, now: float) -> list[Effect]:
        """Give up leadership: to voter `successor` under Raft, to the next view's leader in a Byzantine epoch.

        Under Raft it raises the same errors as `transfer_leadership`.
        """
        if self.log.raft is not None:
            return self.transfer_leadership(successor, now)
        self._cores.absorb_byzantine(self.log.byzantine.resign(now), now)
        return self._finish(now)

    def give_up_view(self, now: float) -> list[Effect]:
        """Vote to replace the leader of a Byzantine epoch. Under Raft, do nothing."""
        if self.log.raft is None:
            self._cores.absorb_byzantine(self.log.byzantine.give_up_view(now), now)
        return self._finish(now)

    def read_index(self, request_id: int, now: float) -> list[Effect]:
        """Request the index from which a read is linearizable. The result is a `ReadReady` effect with `request_id`.

        A Byzantine epoch refuses every request; there, a linearizable read must go through the log as an entry.
        """
        if self.log.raft is None:
            self._out.append(ReadReady(request_id, None))
        else:
            self._cores.absorb(self.log.raft.read_index(request_id, now), now)
        return self._finish(now)

    def next_deadline(self) -> float | None:
        return self._earliest_deadline(self._catch_up.next_deadline())

    def next_deadline_at_rest(self) -> float | None:
        """Return a later `next_deadline` for an idle log. Heartbeats are rarer, but no follower's timeout is longer."""
        has_margin = round(self._settings.election_timeout_min_s / REST_BEAT_S, 3) >= _REST_BEATS_PER_TIMEOUT
        if self.leader is None or not has_margin:
            return self.next_deadline()
        if self.leader == self.log.node:
            due = self.next_deadline()
            return None if due is None else next_multiple(due, REST_BEAT_S)
        beat_at = self._catch_up.next_deadline()
        if beat_at is not None:
            leads_view = self.log.bft is not None and self.log.bft.leader == self.log.node
            beat_at = next_multiple(beat_at, REST_BEAT_S if leads_view else REST_TICK_S)
        return self._earliest_deadline(beat_at)

    def _earliest_deadline(self, beat_at: float | None) -> float | None:
        raft, bft = self.log.raft, self.log.bft
        earliest = self._submissions.hand_over_at
        for due in (
            None if raft is None else raft.next_deadline(),
            None if bft is None else bft.next_deadline(),
            self._cores.witness_at,
            self._upgrade.next_deadline(),
            beat_at,
        ):
            if due is not None and (earliest is None or due < earliest):
                earliest = due
        return earliest

    # -- messages --------------------------------------------------------------------------------------------------

    def _dispatch(self, sender: int, message: ConsensusMessage, now: float) -> None:
        """Route a message. Fetch requests and self-certifying checkpoint chunks are accepted from non-members too."""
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
        else:
            self._upgrade.receive(sender, message, now)
            if not self._upgrade.excludes(sender):
                self._dispatch_in_epoch(sender, message, now)

    def _dispatch_in_epoch(self, sender: int, message: ConsensusMessage, now: float) -> None:
        log = self.log
        if isinstance(message, Forward):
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
        """End a call: handle messages buffered for a new epoch, send pending submissions, and return the effects."""
        self._checkpointing.drop_covered_entries(now)
        while due := self._early.take_due():
            for sender, message in due:
                self._dispatch(sender, message, now)
        self._ordering.note_disks(now)
        if self.log.removed:
            self._ordering.give_back()
        if self.pending < self._settings.pending_limit:
            # With a full queue, try again later: there is no caller to receive `TooManySubmissions`.
            self._ordering.ask_for_readmission(now)
            if self._upgrade.is_due and (upgrade := self._upgrade.take_upgrade()) is not None:
                self._ordering.submit([(EntryKind.MEMBERSHIP, upgrade)], now)
        self._ordering.hand_over_waiting(now)
        if self._upgrade.is_due:
            self._out[:] = [effect for effect in self._out if not self._is_for_excluded_peer(effect)]
            self._out.extend(self._upgrade.due_messages(now))
        out = self._out.copy()
        self._out.clear()
        for effect in out:
            if isinstance(effect, Send):
                self._messages_sent += 1
            elif isinstance(effect, Evidence):
                self._evidence.append(f"node {effect.culprit}: {effect.reason}")
                del self._evidence[:-_EVIDENCE_KEPT]
        return out

    def _is_for_excluded_peer(self, effect: Effect) -> bool:
        if not isinstance(effect, Send) or not isinstance(effect.message, _ORDERING_MESSAGES):
            return False
        return effect.message.epoch == self.log.epoch and self._upgrade.excludes(effect.to)
