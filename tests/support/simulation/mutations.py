"""Planted bugs: each breaks one rule of the protocols, and the simulation must find it."""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import replace
from typing import Any

import msgpack
import pytest

from net.consensus import certificate, epoch
from net.consensus.certificate import Verifier
from net.consensus.effects import Effect, Sync
from net.consensus.epoch import MembershipChange, SwitchOrder
from net.consensus.membership import Membership, MembershipError, decode_membership
from net.consensus.raft import state as raft_state
from net.consensus.raft.election import RaftElection
from net.consensus.raft.follower import RaftFollower
from net.consensus.raft.leader import RaftLeader
from net.consensus.raft.log import RaftLog
from net.consensus.raft.progress import Progress
from net.consensus.replica import catch_up
from net.consensus.replica.auto_queue import AutoQueue
from net.consensus.replica.catch_up import ReplicaCatchUp
from net.consensus.replica.core import Replica
from net.consensus.replica.log import ReplicaLog
from net.consensus.replica.warrant import Warrants
from net.consensus.simplex import state
from net.consensus.simplex.core import BftCore
from net.consensus.simplex.deciding import BftDeciding
from net.consensus.simplex.state import BftState
from net.consensus.simplex.views import BftViews
from net.consensus.simplex.votes import Nullifications, Slot
from net.consensus.simplex.voting import BftVoting
from net.messages import Certificate, Committed, Mode
from net.simulation.invariants import Disk
from net.simulation.scenario import Kind
from net.storage.records import VoteRecord

Mutation = Callable[[pytest.MonkeyPatch], None]


def commit_old_terms_by_counting(patch: pytest.MonkeyPatch) -> None:
    """Raft §5.4.2 left out: figure 8."""

    def advance(self: RaftLeader, now: float) -> None:
        state = self._state
        held = sorted([state.log.last_index, *self.match_index.values()], reverse=True)
        if held[state.quorum - 1] > state.commit_index:
            state.commit_to(held[state.quorum - 1])
            self._commit_push_at = now

    patch.setattr(RaftLeader, "_advance_commit", advance)


def vote_twice_a_term(patch: pytest.MonkeyPatch) -> None:
    original = RaftElection._grant

    def grant(self: RaftElection, request: Any, now: float) -> bool:
        if self._state.role == "follower":
            self._state.voted_for = None
        return original(self, request, now)

    patch.setattr(RaftElection, "_grant", grant)


def skip_syncs(patch: pytest.MonkeyPatch) -> None:
    original = Replica._finish

    def finish(self: Replica, now: float) -> list[Effect]:
        return [effect for effect in original(self, now) if not isinstance(effect, Sync)]

    patch.setattr(Replica, "_finish", finish)


def raft_quorum_minus_one(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(raft_state, "majority", lambda n: n // 2)


def elect_a_stale_log(patch: pytest.MonkeyPatch) -> None:
    """Raft §5.4.1 left out: any log is up to date."""
    patch.setattr(RaftLog, "last_term", property(lambda self: 0))
    original = RaftElection.on_request_vote

    def on_request_vote(self: RaftElection, request: Any, now: float) -> None:
        original(self, replace(request, last_log_index=1 << 40, last_log_term=1 << 40), now)

    patch.setattr(RaftElection, "on_request_vote", on_request_vote)


def append_without_matching(patch: pytest.MonkeyPatch) -> None:
    """Raft's consistency check left out: what lies before the new entries is not compared."""
    original = RaftFollower.on_append

    def on_append(self: RaftFollower, message: Any, now: float) -> None:
        own = self._state.log.term_at(message.prev_log_index)
        if own is not None:
            message = replace(message, prev_log_term=own)
        original(self, message, now)

    patch.setattr(RaftFollower, "on_append", on_append)


def byzantine_quorum_minus_one(patch: pytest.MonkeyPatch) -> None:
    for module in (state, certificate):
        patch.setattr(module, "byzantine_quorum", lambda n: (n + (n - 1) // 3 + 2) // 2 - 1)


def forget_the_finalize_lock(patch: pytest.MonkeyPatch) -> None:
    """R5 left out: a view is given up from height 0, whatever was FINALIZE-voted in it."""
    original = BftViews._cast_nullify
    patch.setattr(BftViews, "_cast_nullify", lambda self, view, height, digest: original(self, view, 0, digest))


def extend_anything(patch: pytest.MonkeyPatch) -> None:
    """R3 left out: a new view may start anywhere."""
    patch.setattr(Nullifications, "gives_up", lambda self, view, height: True)
    patch.setattr(Nullifications, "lowest_height", lambda self, view: 0)


def start_a_view_from_the_decided(patch: pytest.MonkeyPatch) -> None:
    """The new leader ignores notarized blocks, and replicas do not mind."""
    patch.setattr(Nullifications, "gives_up", lambda self, view, height: True)
    patch.setattr(BftState, "start_parent", lambda self: (self.committed_height, self.committed_digest))


def forget_votes_on_restart(patch: pytest.MonkeyPatch) -> None:
    """R7 left out."""
    original = BftCore.restore

    def restore(self: BftCore, record: Any) -> Sequence[Committed]:
        return () if isinstance(record, VoteRecord) else original(self, record)

    patch.setattr(BftCore, "restore", restore)


def notarize_twice(patch: pytest.MonkeyPatch) -> None:
    """R1 left out: a replica votes for whatever its view's leader proposes, a second time too."""

    def accuse(
        self: BftVoting, slot: Any, phase: Any, culprit: int, digest: bytes, signature: bytes, now: float
    ) -> None:
        slot.voted = None

    patch.setattr(BftVoting, "_accuse", accuse)
    patch.setattr(BftState, "is_sought", lambda self, slot, digest: True)
    patch.setattr(BftState, "may_extend", lambda self, block: True)


def trust_any_certificate(patch: pytest.MonkeyPatch) -> None:
    """Catch-up takes a peer's word in a Byzantine epoch: along with the hash chain left out, anything goes."""
    original = ReplicaCatchUp._install

    def install(self: ReplicaCatchUp, sender: int, committed: Committed, now: float) -> bool:
        if self._log.mode is not Mode.BFT:
            return original(self, sender, committed, now)
        self._cores.absorb(self._log.byzantine.install(committed, now), now)
        return True

    patch.setattr(ReplicaCatchUp, "_install", install)


def judge_what_is_critical_ahead_of_its_turn(patch: pytest.MonkeyPatch) -> None:
    """AUTO: entries decided in one go are judged on the state before the first of them, wherever that is on this node.

    This was so until a swarm near its soft limit held four states behind one log.
    """
    original = ReplicaLog._unwrap

    def unwrap(self: ReplicaLog, raw: Any) -> Any:
        entry, witness, refused = original(self, raw)
        return entry, witness, refused or (witness is None and self._critical(entry.payload))

    patch.setattr(ReplicaLog, "_unwrap", unwrap)


def let_critical_entries_pass(patch: pytest.MonkeyPatch) -> None:
    """AUTO: the Raft leader does not wait for a witness, and nobody asks for one."""
    patch.setattr(
        AutoQueue, "ready", lambda self, needs_witness: [self._queue.popleft() for _ in range(len(self._queue))]
    )
    patch.setattr(ReplicaLog, "_unwrap", lambda self, raw: (raw, None, False))


def order_behind_a_switch(patch: pytest.MonkeyPatch) -> None:
    """Entries behind a switch keep their effect in the old epoch."""
    original = ReplicaLog.decide

    def decide(self: ReplicaLog, committed: Committed) -> Any:
        seen, refused, epoch = original(self, committed)
        keep = epoch is not None and self.raft is not None and self.raft.role == "leader"
        return seen, refused, None if keep else epoch

    patch.setattr(ReplicaLog, "decide", decide)


def cut_what_matches(patch: pytest.MonkeyPatch) -> None:
    """Raft §5.3: a late AppendEntries cuts the log behind its entries, though nothing conflicts."""

    def take_entries(self: RaftFollower, entries: tuple[Any, ...]) -> None:
        state = self._state
        fresh = tuple(entry for entry in entries if entry.index > state.commit_index)
        if fresh:
            state.log.put(fresh[0].index, fresh)
            state.persist_entries(fresh[0].index, fresh)

    patch.setattr(RaftFollower, "_take_entries", take_entries)


def commit_what_was_not_compared(patch: pytest.MonkeyPatch) -> None:
    """Figure 2, AppendEntries 5: the leader's commit index is taken without the bound of the last new entry."""
    original = RaftFollower.on_append

    def on_append(self: RaftFollower, message: Any, now: float) -> None:
        original(self, message, now)
        known = min(message.leader_commit, self._state.log.last_index)
        if message.term == self._state.term and known > self._state.commit_index:
            self._state.commit_to(known, hint=True)

    patch.setattr(RaftFollower, "on_append", on_append)


def date_the_lease_by_receipt(patch: pytest.MonkeyPatch) -> None:
    """Thesis §6.4.1: the lease counts from when the answer came, not from when it was asked for."""
    original = Progress.acknowledge

    def acknowledge(self: Progress, round_: int, sent_at: float | None, now: float) -> None:
        original(self, round_, None if sent_at is None else now, now)

    patch.setattr(Progress, "acknowledge", acknowledge)


def keep_the_lease_in_a_transfer(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(RaftLeader, "_lease_given_up", property(lambda self: False, lambda self, value: None), raising=False)


def read_before_an_own_entry_is_committed(patch: pytest.MonkeyPatch) -> None:
    """Thesis §6.4, step 1 left out: a new leader reads at a commit index that may be old."""
    patch.setattr(RaftLeader, "is_settled", property(lambda self: self._state.role == "leader"))
    patch.setattr(RaftLeader, "_own_term_index", property(lambda self: 0, lambda self, value: None), raising=False)


def read_without_asking(patch: pytest.MonkeyPatch) -> None:
    """Thesis §6.4, step 3 left out: whoever holds itself for the leader reads."""
    patch.setattr(RaftLeader, "lease_until", property(lambda self: float("inf")))


def vote_though_a_leader_is_heard(patch: pytest.MonkeyPatch) -> None:
    """Thesis §4.2.3 left out, which the lease rests on."""
    patch.setattr(RaftElection, "_may_be_deposed", lambda self, request, now: True)


def forget_the_leader_on_restart(patch: pytest.MonkeyPatch) -> None:
    """A node that comes back helps to elect another at once, while the leader counts on its silence."""
    original = RaftElection.start

    def start(self: RaftElection, now: float) -> None:
        original(self, now)
        self._leader_heard_at = float("-inf")

    patch.setattr(RaftElection, "start", start)


def believe_one_checkpoint_signature(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(catch_up, "check_certificate", lambda certificate, membership, verifier: None)


def let_a_lost_disk_vote(patch: pytest.MonkeyPatch) -> None:
    """A node that lost its votes with its disk votes again."""

    def entitles(self: Membership, node: int, incarnation: bytes) -> bool:
        member = self.member(node)
        return member is not None and member.voter

    patch.setattr(Membership, "entitles", entitles)


def finalize_after_giving_up(patch: pytest.MonkeyPatch) -> None:
    """R4 in part left out: a node FINALIZE-votes in a view that it gave up."""
    original = BftDeciding._on_notarization

    def on_notarization(self: BftDeciding, slot: Slot, notarization: Certificate, now: float) -> None:
        original(self, slot, notarization, now)
        if slot.view == self._state.view and self._state.nullified:
            self._voting.finalize(slot, notarization.digest, now)

    patch.setattr(BftDeciding, "_on_notarization", on_notarization)


def believe_any_signature(patch: pytest.MonkeyPatch) -> None:
    patch.setattr(Verifier, "verifies", lambda self, node, message, signature: True)


def believe_the_epoch_of_a_certificate(patch: pytest.MonkeyPatch) -> None:
    """A certificate's epoch is not signed: it goes into records and histories as a liar wrote it."""
    patch.setattr(BftDeciding, "_is_mislabelled", lambda self, certificate: False)


def take_a_change_of_membership_of_any_type(patch: pytest.MonkeyPatch) -> None:
    """1.0 passes for node 1 as the next leader, and does not fit into the statement that is signed."""

    def decode(payload: bytes) -> MembershipChange:
        try:
            _, members, hint, author, signature = msgpack.unpackb(payload, use_list=False)
        except (ValueError, TypeError, msgpack.UnpackException) as error:
            raise MembershipError(str(error)) from error
        membership = decode_membership(members)
        if hint is not None and hint not in membership.voters:
            raise MembershipError("who is to lead does not vote")
        return MembershipChange(membership, hint, author, signature)

    patch.setattr(epoch, "decode_change", decode)


def switch_without_looking_at_the_signature(patch: pytest.MonkeyPatch) -> None:
    """Whoever says that an operator ordered it moves the log to another mode."""

    def check(order: SwitchOrder, context: bytes, mode: Mode, voters: int, authorities: Any) -> None:
        epoch._check_mode(mode, order.mode, voters)

    patch.setattr(epoch, "check_switch", check)


def switch_whenever_it_was_signed(patch: pytest.MonkeyPatch) -> None:
    """An order to switch covers no epoch: it counts once more in a later one."""
    patch.setattr(epoch, "_switch_bytes_to_sign", lambda context, mode: bytes([mode]))


def answer_from_the_page_cache(patch: pytest.MonkeyPatch) -> None:
    """What a process finds as it starts may be in the page cache alone, and counts as synced."""
    patch.setattr(Disk, "read_back", lambda self: list(self.records))


def let_any_decision_buy_time(patch: pytest.MonkeyPatch) -> None:
    """PBFT §4.4 left out: a leader that decides something keeps its view, whatever it leaves out."""
    patch.setattr(BftViews, "_ignored_at", lambda self: None)


def hear_members_only(patch: pytest.MonkeyPatch) -> None:
    """Who is no member, as far as a node's log goes, says nothing to it, and gets no answer."""
    patch.setattr(ReplicaCatchUp, "on_stranger", lambda self, sender, message, now: None)


def trust_no_warrant(patch: pytest.MonkeyPatch) -> None:
    """A newcomer takes no checkpoint that only later members signed."""
    patch.setattr(Warrants, "name_signers", lambda self, sender, epoch, certificate: False)


PLANTED: dict[str, tuple[Mutation, Kind]] = {
    "vote twice a term": (vote_twice_a_term, Kind(4, Mode.RAFT)),
    "skip syncs (Raft)": (skip_syncs, Kind(4, Mode.RAFT)),
    "skip syncs (Byzantine)": (skip_syncs, Kind(4, Mode.BFT, liars=1)),
    "Raft quorum minus one": (raft_quorum_minus_one, Kind(4, Mode.RAFT)),
    "elect a stale log": (elect_a_stale_log, Kind(4, Mode.RAFT)),
    "append without matching": (append_without_matching, Kind(5, Mode.RAFT)),
    "Byzantine quorum minus one": (byzantine_quorum_minus_one, Kind(4, Mode.BFT, liars=1)),
    "forget the finalize lock": (forget_the_finalize_lock, Kind(4, Mode.BFT, liars=1)),
    "extend anything": (extend_anything, Kind(4, Mode.BFT, liars=1)),
    "start a view from the decided": (start_a_view_from_the_decided, Kind(4, Mode.BFT, liars=1)),
    "forget votes on restart": (forget_votes_on_restart, Kind(4, Mode.BFT, liars=1)),
    "notarize twice": (notarize_twice, Kind(4, Mode.BFT, liars=1)),
    "trust any certificate": (trust_any_certificate, Kind(4, Mode.BFT, liars=1)),
    "judge what is critical ahead of its turn": (judge_what_is_critical_ahead_of_its_turn, Kind(4, Mode.AUTO)),
    "let critical entries pass": (let_critical_entries_pass, Kind(4, Mode.AUTO)),
    "order behind a switch": (order_behind_a_switch, Kind(4, Mode.RAFT, switching=True)),
    "cut what matches": (cut_what_matches, Kind(5, Mode.RAFT)),
    "commit what was not compared": (commit_what_was_not_compared, Kind(5, Mode.RAFT)),
    "date the lease by receipt": (date_the_lease_by_receipt, Kind(3, Mode.RAFT, reads=True)),
    "keep the lease in a transfer": (keep_the_lease_in_a_transfer, Kind(3, Mode.RAFT, reads=True)),
    "read before an own entry is committed": (read_before_an_own_entry_is_committed, Kind(5, Mode.RAFT)),
    "read without asking": (read_without_asking, Kind(5, Mode.RAFT)),
    "vote though a leader is heard": (vote_though_a_leader_is_heard, Kind(3, Mode.RAFT, reads=True)),
    "forget the leader on restart": (forget_the_leader_on_restart, Kind(3, Mode.RAFT, reads=True)),
    "believe one checkpoint signature": (believe_one_checkpoint_signature, Kind(4, Mode.BFT, liars=1)),
    "let a lost disk vote": (let_a_lost_disk_vote, Kind(4, Mode.RAFT, switching=True, members=True)),
    "finalize after giving up": (finalize_after_giving_up, Kind(4, Mode.BFT, liars=1)),
    "believe the epoch of a certificate": (believe_the_epoch_of_a_certificate, Kind(4, Mode.BFT, liars=1)),
    "take a change of any type": (take_a_change_of_membership_of_any_type, Kind(4, Mode.BFT, liars=1)),
    "believe any signature": (believe_any_signature, Kind(4, Mode.BFT, liars=1)),
    "switch without looking at the signature": (switch_without_looking_at_the_signature, Kind(4, Mode.BFT, liars=1)),
    "switch whenever it was signed": (switch_whenever_it_was_signed, Kind(4, Mode.RAFT, switching=True)),
    "answer from the page cache (Raft)": (answer_from_the_page_cache, Kind(3, Mode.RAFT)),
    "answer from the page cache (Byzantine)": (answer_from_the_page_cache, Kind(4, Mode.BFT, liars=1)),
    "let any decision buy time": (let_any_decision_buy_time, Kind(4, Mode.BFT, liars=1, censors=True)),
    "hear members only (Raft)": (hear_members_only, Kind(8, Mode.RAFT, spares=4)),
    "hear members only (Byzantine)": (hear_members_only, Kind(8, Mode.BFT, spares=4)),
    "trust no warrant": (trust_no_warrant, Kind(8, Mode.RAFT, spares=4)),
}
