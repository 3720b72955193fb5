"""Byzantine agreement: proposals, votes and certificates (R1, R2, R4, R7 and R8 of `net.consensus.simplex.core`)."""

from __future__ import annotations

from collections.abc import Callable
from dataclasses import dataclass, field
from itertools import islice

from net.consensus.certificate import Verifier, entry_digest, signed_bytes
from net.consensus.effects import Refused
from net.consensus.outbox import Outbox
from net.consensus.payload_batch import BATCH_BYTES_MAX, PIPELINED_BATCH_BYTES, contents_of, pack
from net.consensus.settings import ConsensusSettings
from net.consensus.simplex.proofs import Proofs
from net.consensus.simplex.state import BftState
from net.consensus.simplex.views import BftViews
from net.consensus.simplex.votes import NO_SLOT, Block, Contradiction, EvidenceError, Slot
from net.consensus.submissions import Content
from net.messages import (
    Certificate,
    CertificateNotice,
    Entry,
    EntryKind,
    Phase,
    Propose,
    Vote,
)
from net.storage.records import CertificateRecord, ViewRecord, VoteRecord

_PIPELINED_PAYLOADS_MAX = 64


@dataclass
class BftVoting:
    """Proposes blocks, casts this node's votes, and builds certificates from the votes of all nodes."""

    _state: BftState
    _views: BftViews
    _proofs: Proofs
    _sign: Callable[[bytes], bytes]
    _verifier: Verifier
    _settings: ConsensusSettings
    _out: Outbox
    _on_certificate: Callable[[Slot, Certificate, float], None]
    """Called with the slot, the certificate and the time for each certificate that this node builds."""
    _held_back: list[Certificate] = field(default_factory=list, init=False)
    _leads_on_disk: int = field(default=-1, init=False)
    relay_at: float | None = field(default=None, init=False)
    """When to broadcast the delayed certificates, unless a proposal has taken them along by then."""
    broadcasts: bool = field(default=False, init=False)
    """Whether this node sends its votes to all peers although the leader relays the certificates."""
    is_pipelined: bool = field(default=False, init=False)
    _blocks_in_flight_max: int = field(default=0, init=False)

    def take_blocks_in_flight(self) -> int:
        """Return the largest number of uncommitted blocks at any of this node's votes since the last call."""
        blocks = self._blocks_in_flight_max
        self._blocks_in_flight_max = 0
        return blocks

    def go_on(self, now: float) -> None:
        self.vote_where_possible(now)
        self.propose_where_possible(now)

    # -- proposing ----------------------------------------------------------------------------------------------------

    def propose_where_possible(self, now: float) -> None:
        """Leader only: propose the queued contents, as far as the window allows."""
        state = self._state
        if state.leader != state.node or state.nullified or state.sealed or not state.voting:
            return
        if state.tip is None:
            start = state.start_parent()
            if start is None:
                return
            state.tip = start
            if not state.in_first_view and state.committed_view < state.view:
                # Committing an empty block in this view also commits the blocks notarized in earlier views.
                self._propose_block(EntryKind.NOOP, b"", now)
        while state.queue and state.tip[0] < state.committed_height + self._settings.bft_window:
            parent = state.blocks.get(state.tip[1])
            if parent is not None and not state.witness and state.ends_epoch(parent.entry):
                return
            if not self._propose_next(*state.tip, now):
                state.has_abstained = True
                return

    def _propose_next(self, height: int, parent: bytes, now: float) -> bool:
        """Propose or drop the oldest queued contents. Return False if they must wait for the application's verdict."""
        state = self._state
        content = self._next_content()
        verdict = state.may_follow(Entry(height + 1, state.view, *content), parent)
        if verdict is False and content != state.queue[0]:
            content = state.queue[0]  # Only the payload that is at fault may be dropped.
            verdict = state.may_follow(Entry(height + 1, state.view, *content), parent)
        if verdict is None:
            return False
        for _ in contents_of(*content):
            state.queue.popleft()
        if verdict:
            self._propose_block(*content, now)
            return True
        # A content that was submitted again after a change of view has not failed if its first copy is under way.
        uncommitted = islice(state.ancestors(height, parent), max(0, height - state.committed_height))
        if not any(content in contents_of(each.kind, each.payload) for each in uncommitted):
            self._out.add(Refused(*content))
        return True

    def _next_content(self) -> Content:
        """Return the oldest queued payloads as the content of one block; in AUTO mode, only a single payload."""
        state = self._state
        most = 1 if state.witness else self._settings.batch_payloads
        bytes_max = BATCH_BYTES_MAX
        if self.is_pipelined:
            most = _PIPELINED_PAYLOADS_MAX
            bytes_max = PIPELINED_BATCH_BYTES
        waiting = [state.queue[at] for at in range(min(most, len(state.queue)))]
        return pack(waiting, most, bytes_max)[0]

    def _propose_block(self, kind: EntryKind, payload: bytes, now: float) -> None:
        state = self._state
        assert state.tip is not None
        if self._leads_on_disk != state.view:
            self._leads_on_disk = state.view
            record = ViewRecord(state.epoch.number, state.witness, state.view, state.finalize_top, state.voted_in_view)
            self._out.persist(record, sync=True)
        height, parent = state.tip[0] + 1, state.tip[1]
        entry = Entry(height, state.view, kind, payload)
        digest = entry_digest(parent, entry)
        signature = self._sign(signed_bytes(state.context, Phase.NOTARIZE, state.view, height, digest))
        message = Propose(state.epoch.number, state.view, height, parent, kind, payload, state.node, signature)
        block = Block(entry, parent, digest, message)
        state.blocks[digest] = block
        state.tip = (height, digest)
        slot = state.slot(state.view, height)
        self.relay_held_back()
        self._out.send_all([message])
        self._vote_for_own(slot, block, signature, now)

    def _vote_for_own(self, slot: Slot, block: Block, signature: bytes, now: float) -> None:
        """Count the leader's signature on its proposal as its NOTARIZE vote, without waiting for a sync.

        This is safe because a restarted leader gives up its view (R8). The vote is synced with the leader's FINALIZE
        vote at the latest.
        """
        state = self._state
        self._cast(slot, Phase.NOTARIZE, block.digest, signature, block, sync=False)
        self._count(slot, Phase.NOTARIZE, block.digest, state.node, signature, now)

    def on_propose(self, sender: int, message: Propose, now: float) -> Slot | None:
        """Store a direct or relayed proposal and return its slot, or return None if the proposal is dropped."""
        state = self._state
        if message.leader != state.leader_of(message.view) or not self._views.in_range(
            sender, message.view, message.height, now
        ):
            return None
        entry = Entry(message.height, message.view, message.kind, message.payload)
        digest = entry_digest(message.parent, entry)
        if digest in state.blocks:
            return None
        # Create the slot only after verification, so that unauthenticated messages use no memory.
        known = state.slots.get((message.view, message.height), NO_SLOT)
        sought = state.is_sought(known, digest)
        if not sought and not state.has_room(message):
            return None
        if not sought and known.notarize.signatures.get(digest, {}).get(message.leader) != message.signature:
            said = signed_bytes(state.context, Phase.NOTARIZE, message.view, message.height, digest)
            if not self._verifier.verifies(message.leader, said, message.signature):
                if sender == message.leader:
                    self._out.suspect(sender, f"proposal of view {message.view} with a wrong signature")
                return None
        slot = state.slot(message.view, message.height)
        other = slot.notarize.digest_of.get(message.leader, digest) != digest
        if other and not sought:
            # Keep a second proposal only if others voted for it, so that a Byzantine leader cannot fill the memory.
            self._accuse(slot, Phase.NOTARIZE, message.leader, digest, message.signature, now)
            return None
        state.blocks[digest] = Block(entry, message.parent, digest, message)
        if not sought:
            self._count(slot, Phase.NOTARIZE, digest, message.leader, message.signature, now)
        return slot

    # -- voting -------------------------------------------------------------------------------------------------------

    def vote_where_possible(self, now: float) -> None:
        """Cast a NOTARIZE vote for each block of the current view that the voting rules allow, lowest height first."""
        state = self._state
        if state.nullified or state.sealed or not state.voting:
            return
        view = state.view
        here = [block for block in state.blocks.values() if block.entry.term == view]
        here.sort(key=lambda block: block.entry.index)
        for block in here:
            slot = state.slot(view, block.entry.index)
            if slot.voted is not None or state.view != view or state.nullified:
                continue
            if state.may_extend(block):
                self._notarize(slot, block, now)

    def _notarize(self, slot: Slot, block: Block, now: float) -> None:
        state = self._state
        is_valid = state.verdict(block.entry.kind, block.entry.payload, block.entry.index)
        if is_valid is None:
            state.has_abstained = True
            return
        if not is_valid:
            self._out.suspect(state.leader, f"proposed {block.entry.kind.name} content that this node refuses")
            self._views.nullify(now)
            return
        if not state.may_follow(block.entry, block.parent):
            state.has_abstained = True
            return
        signature = self._sign(signed_bytes(state.context, Phase.NOTARIZE, slot.view, slot.height, block.digest))
        self._cast(slot, Phase.NOTARIZE, block.digest, signature, block)
        self._tell_vote(Phase.NOTARIZE, slot.view, slot.height, block.digest, signature)
        self._count(slot, Phase.NOTARIZE, block.digest, state.node, signature, now)

    def finalize(self, slot: Slot, digest: bytes, now: float) -> None:
        """FINALIZE-vote for `digest`, unless this node already has, may not vote, or the slot is finalized."""
        state = self._state
        if slot.finalization is not None or slot.finalize_voted is not None or not state.voting:
            return
        signature = self._sign(signed_bytes(state.context, Phase.FINALIZE, slot.view, slot.height, digest))
        if slot.notarization is not None:
            self._out.persist(CertificateRecord(slot.notarization, state.witness))
        self._cast(slot, Phase.FINALIZE, digest, signature, None)
        self._tell_vote(Phase.FINALIZE, slot.view, slot.height, digest, signature)
        self._count(slot, Phase.FINALIZE, digest, state.node, signature, now)

    def _cast(
        self, slot: Slot, phase: Phase, digest: bytes, signature: bytes, block: Block | None, sync: bool = True
    ) -> None:
        """Record this node's vote and persist it, which must happen before it is sent (R7)."""
        state = self._state
        # A vote also supports the block's ancestors, so this node must be able to supply them after a restart.
        while block is not None and not block.persisted:
            block.persisted = True
            self._out.persist(state.block_record(block))
            block = state.blocks.get(block.parent)
        state.bind(slot, phase, digest)
        self._blocks_in_flight_max = max(self._blocks_in_flight_max, slot.height - state.committed_height)
        vote = VoteRecord(state.epoch.number, state.witness, phase, slot.view, slot.height, digest, signature)
        self._out.persist(vote, sync)

    def _tell_vote(self, phase: Phase, view: int, height: int, digest: bytes, signature: bytes) -> None:
        """Send a vote to the leader, which builds the certificate, or to all peers (`net.consensus.simplex.route`).

        The choice affects only liveness. A certificate is self-verifying, and if the leader withholds it, every node
        rebroadcasts its vote (`for_everybody`) before the view times out.
        """
        state = self._state
        vote = Vote(state.epoch.number, phase, view, height, digest, state.node, signature)
        if self.broadcasts or not self._settings.relay_votes or view != state.view:
            self._out.send_all([vote])
        elif state.leader != state.node:
            self._out.send(state.leader, vote)

    def relay(self, certificate: Certificate, now: float) -> None:
        """Leader only: broadcast a new certificate, because any replica may have sent its vote only to the leader.

        A notarization is sent at once. A finalization is sent with the next proposal, or alone after a short delay.
        """
        state = self._state
        if not self._settings.relay_votes or state.leader != state.node or certificate.term != state.view:
            return
        self._held_back.append(certificate)
        if certificate.phase is Phase.NOTARIZE:
            self.relay_held_back()
        elif self.relay_at is None:
            self.relay_at = now + self._settings.commit_push_delay_s

    def relay_held_back(self) -> None:
        state = self._state
        self.relay_at = None
        held, self._held_back = self._held_back, []
        for certificate in held:
            self._out.send_all([CertificateNotice(state.epoch.number, certificate)])

    def on_vote(self, sender: int, vote: Vote, now: float) -> None:
        """Handle a vote, which `sender` either cast or relayed."""
        state = self._state
        if not self._verifier.knows(vote.voter):
            return
        if vote.phase is Phase.NULLIFY:
            self._views.on_nullify(sender, vote, now)
            return
        if vote.phase not in (Phase.NOTARIZE, Phase.FINALIZE):
            return
        past = state.past_slots.get((vote.view, vote.height))
        # Some votes of every round arrive after the commit. Only a repeated one shows that its sender needs help.
        is_merely_late = past is not None and vote.view == state.view and not past.has_vote(vote.phase, vote.voter)
        if is_merely_late or not self._views.in_range(sender, vote.view, vote.height, now):
            self._keep_late(past, sender, vote)
            return
        known = state.slots.get((vote.view, vote.height), NO_SLOT)
        done = known.notarization if vote.phase is Phase.NOTARIZE else known.finalization
        before = known.tally(vote.phase).digest_of.get(vote.voter)
        if before == vote.digest or (before is None and done is not None and done.digest == vote.digest):
            # Votes that arrive after the quorum are not verified.
            self._keep_late(known, sender, vote)
            return
        said = signed_bytes(state.context, vote.phase, vote.view, vote.height, vote.digest)
        if not self._verifier.verifies(vote.voter, said, vote.signature):
            if sender == vote.voter:
                self._out.suspect(sender, f"{vote.phase.name} vote with a wrong signature")
            return
        slot = state.slot(vote.view, vote.height)
        if before is not None:
            self._accuse(slot, vote.phase, vote.voter, vote.digest, vote.signature, now)
            return
        if slot.late:
            self._keep_late(slot, sender, vote)
        self._count(slot, vote.phase, vote.digest, vote.voter, vote.signature, now)

    def _keep_late(self, slot: Slot | None, sender: int, vote: Vote) -> None:
        """Detect equivocation in a vote that arrived after its quorum was complete, and so is not counted.

        Only votes sent by the voter itself are kept, and they are verified only if they conflict with another vote.
        """
        state = self._state
        if slot is None or sender != vote.voter:
            return
        other = slot.other_vote(vote)
        if other is None:
            slot.late.setdefault((vote.phase, vote.voter), vote)
            return
        contradiction = Contradiction(state.context, other, vote)
        try:
            contradiction.check(self._verifier)
        except EvidenceError:
            self._out.suspect(sender, f"{vote.phase.name} vote with a wrong signature")
            return
        self._proofs.add(contradiction)

    def _accuse(self, slot: Slot, phase: Phase, culprit: int, digest: bytes, signature: bytes, now: float) -> None:
        """Record the proof that `culprit` signed two digests in one slot. If it is the leader, give up its view."""
        state = self._state
        tally = slot.tally(phase)
        if culprit in tally.accused:
            return
        tally.accused.add(culprit)
        before = tally.digest_of[culprit]
        first, second = (
            Vote(state.epoch.number, phase, slot.view, slot.height, each, culprit, mark)
            for each, mark in ((before, tally.signatures[before][culprit]), (digest, signature))
        )
        self._proofs.add(Contradiction(state.context, first, second))
        if slot.view == state.view and culprit == state.leader:
            self._views.nullify(now)

    def _count(self, slot: Slot, phase: Phase, digest: bytes, voter: int, signature: bytes, now: float) -> None:
        state = self._state
        tally = slot.tally(phase)
        if tally.add(voter, digest, signature) >= state.quorum:
            self.check_quorums(slot, now)

    def check_quorums(self, slot: Slot, now: float) -> None:
        """Build the notarization and finalization certificates of `slot` once each has a quorum of votes. The block
        itself must have arrived too, because a certificate names the block's parent."""
        state = self._state
        if slot.notarization is None and (made := state.certificate(slot, Phase.NOTARIZE, slot.notarize)):
            self._on_certificate(slot, made, now)
        if slot.finalization is None and (made := state.certificate(slot, Phase.FINALIZE, slot.finalize)):
            self._on_certificate(slot, made, now)
