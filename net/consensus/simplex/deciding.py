"""Byzantine agreement: committing the blocks that certificates decide (R6 of `net.consensus.simplex.core`)."""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import dataclass, field, replace

from net.consensus.certificate import CertificateError, Verifier, first_quorum
from net.consensus.effects import Commit, LeaderChanged
from net.consensus.outbox import Outbox
from net.consensus.payload_batch import contents_of
from net.consensus.settings import ConsensusSettings
from net.consensus.simplex.state import BftState
from net.consensus.simplex.views import NO_DIGEST, BftViews
from net.consensus.simplex.votes import Block, Slot
from net.consensus.simplex.voting import BftVoting
from net.consensus.submissions import Decided
from net.messages import DECIDING, Certificate, Committed, Mode, Phase
from net.storage.records import CertificateRecord, InstallRecord

_UNCHECKED_MAX = 64


class SafetyViolation(RuntimeError):
    """Two certificates contradict each other, so more than f nodes are Byzantine. The node must stop."""


@dataclass
class BftDeciding:
    """Processes certificates, built locally or received from peers, and commits the blocks that they decide."""

    _state: BftState
    _views: BftViews
    _voting: BftVoting
    _verifier: Verifier
    _settings: ConsensusSettings
    _known: Decided
    """The (kind, payload) of every committed entry, so that duplicates can be detected."""
    _out: Outbox
    _unchecked: list[tuple[int, Certificate]] = field(default_factory=list, init=False)
    check_at: float | None = field(default=None, init=False)
    """When to verify the deferred finalizations; None if there are none."""

    # -- certificates -------------------------------------------------------------------------------------------------

    def on_certificate(self, slot: Slot, certificate: Certificate, now: float) -> None:
        """Process a certificate that has been verified or was built by this node."""
        self._voting.relay(certificate, now)
        if certificate.phase is Phase.NOTARIZE:
            self._on_notarization(slot, certificate, now)
        else:
            self._on_finalization(slot, certificate, now)

    def _on_notarization(self, slot: Slot, certificate: Certificate, now: float) -> None:
        state = self._state
        slot.notarization = certificate
        state.notarized[certificate.digest] = certificate
        if slot.view > state.view:
            # A quorum voted in that view, which proves that it was entered legitimately.
            self._views.enter(slot.view, now)
        if slot.view == state.view and not state.nullified:
            if slot.height == state.committed_height + 1:
                self._views.postpone_resend(now)
            self._voting.finalize(slot, certificate.digest, now)
            self._voting.vote_where_possible(now)
        self._voting.propose_where_possible(now)

    def _on_finalization(self, slot: Slot, certificate: Certificate, now: float) -> None:
        state = self._state
        slot.finalization = certificate
        before = state.finalized.get(slot.height)
        if before is not None and before.digest != certificate.digest:
            raise SafetyViolation(
                f"two blocks are finalized at height {slot.height}: more than {state.faults} nodes are Byzantine"
            )
        state.finalized[slot.height] = certificate
        if slot.view > state.view:
            self._views.enter(slot.view, now)
        self.try_commit(now)

    # -- deciding -----------------------------------------------------------------------------------------------------

    def try_commit(self, now: float) -> None:
        """Commit the finalized blocks in order, up to the first one whose certificate or content is missing."""
        state = self._state
        decided = False
        while not state.sealed and (certificate := state.finalized.get(state.committed_height + 1)) is not None:
            block = state.blocks.get(certificate.digest)
            if block is None:
                break
            if block.parent != state.committed_digest:
                raise SafetyViolation(
                    f"Byzantine safety violation: the block finalized at height {block.entry.index} does not extend "
                    "the log"
                )
            if certificate.parent != block.parent:
                certificate = replace(certificate, parent=block.parent)
            if not block.persisted:
                self._out.persist(state.block_record(block))
            self._out.persist(CertificateRecord(certificate, state.witness))
            self._decide(Committed(state.epoch.number, block.entry, certificate), block)
            decided = True
        if decided:
            self._after_decision(now)
        if state.finalized and not state.sealed:
            self._confirm_ancestors(now)

    def _confirm_ancestors(self, now: float) -> None:
        """FINALIZE-vote the ancestors of the lowest finalized block, so that each gets a certificate (rule R6)."""
        state = self._state
        certificate = state.finalized[min(state.finalized)]
        digest = certificate.digest
        while (block := state.blocks.get(digest)) is not None and block.entry.index > state.committed_height:
            slot = state.slot(block.entry.term, block.entry.index)
            self._voting.finalize(slot, digest, now)
            digest = block.parent

    def _decide(self, committed: Committed, block: Block | None) -> None:
        state = self._state
        self._out.add(Commit((committed,)))
        for content in contents_of(committed.entry.kind, committed.entry.payload) if state.wanted else ():
            state.wanted.pop(content, None)
        self.remember(committed)
        state.settle(committed, block)

    def remember(self, committed: Committed) -> None:
        """Record the entry's payloads, so that duplicates are ignored later.

        This is skipped in AUTO mode, where each repeat of a payload needs a certificate of its own.
        """
        if not self._state.witness:
            self._known.add(contents_of(committed.entry.kind, committed.entry.payload))

    def _after_decision(self, now: float) -> None:
        state = self._state
        self._views.decided()
        if state.committed_view > state.view:
            self._views.enter(state.committed_view, now)
        if state.tip is not None and state.tip[0] < state.committed_height:
            state.tip = (state.committed_height, state.committed_digest)
        self._voting.go_on(now)

    # -- catching up --------------------------------------------------------------------------------------------------

    def install(self, committed: Committed, now: float) -> None:
        """Install the next committed entry from a peer. The caller must have verified its certificate.

        `committed.witness` is discarded, because only AUTO mode uses that field.
        """
        state = self._state
        if committed.entry.index != state.committed_height + 1 or state.sealed:
            return
        certificate = first_quorum(committed.certificate, state.quorum)
        self._out.persist(InstallRecord(committed.entry, certificate))
        self._decide(Committed(state.epoch.number, committed.entry, certificate), None)
        state.far_behind = False
        self._after_decision(now)

    def install_snapshot(self, index: int, term: int, digest: bytes, now: float) -> None:
        state = self._state
        if index > state.committed_height and not state.sealed:
            state.move_base_to(index, term, digest)
            # The checkpoint may cover the expected contents. Submitters resend those that are still missing.
            state.wanted.clear()
            state.far_behind = False
            self._after_decision(now)

    def skip_ahead(self, now: float) -> None:
        """AUTO mode: jump to the highest finalized block, without fetching the blocks before it.

        Gaps are harmless, because in this mode blocks only certify payloads for the Raft log.
        """
        state = self._state
        certificate = state.finalized[max(state.finalized)]
        self._out.persist(CertificateRecord(certificate, True))
        state.move_base(certificate)
        state.wanted.clear()
        state.far_behind = False
        self._after_decision(now)
        # This makes the AUTO queue request its missing witnesses again, as they may have been skipped.
        self._out.add(LeaderChanged(state.leader, state.view))

    # -- certificates from peers --------------------------------------------------------------------------------------

    def on_notice(self, sender: int, certificate: Certificate, now: float) -> None:
        """Handle a certificate from a peer. A finalization from the leader is queued, and verified shortly afterwards.

        This lets pending votes be sent first: the leader is waiting for them, but nobody waits for the verification.
        """
        state = self._state
        if certificate.index <= state.committed_height:
            return  # This is usual when votes are broadcast, and must not cost a timer.
        if certificate.phase in DECIDING and sender == state.leader and len(self._unchecked) < _UNCHECKED_MAX:
            self._unchecked.append((sender, certificate))
            self.check_at = now
        else:
            self._on_passed_on(sender, certificate, now)

    def check_finalizations(self, now: float) -> None:
        self.check_at = None
        unchecked, self._unchecked = self._unchecked, []
        for sender, certificate in unchecked:
            self._on_passed_on(sender, certificate, now)

    def _on_passed_on(self, sender: int, certificate: Certificate, now: float) -> None:
        """Verify and process a peer's notarization or finalization. Its unsigned `parent` field is not trusted."""
        state = self._state
        if (
            certificate.context != state.context
            or certificate.phase is Phase.NULLIFY
            or certificate.index <= state.committed_height
        ):
            return
        if self._is_mislabelled(certificate):
            self._out.suspect(sender, "passed on a certificate under another epoch or mode")
            return
        slot = state.slots.get((certificate.term, certificate.index))
        if slot is not None:
            known = slot.notarization if certificate.phase is Phase.NOTARIZE else slot.finalization
            if known is not None and known.digest == certificate.digest:
                return
        try:
            self._verifier.check_quorum(certificate, self._verified_votes(slot, certificate))
        except CertificateError as error:
            self._out.suspect(sender, f"passed on a false certificate: {error}")
            return
        if certificate.index > state.committed_height + 4 * self._settings.bft_window + 64:
            state.far_behind = True
            if not state.witness or certificate.phase not in DECIDING:
                return
        certificate = self._as_signed(certificate)
        slot = state.slot(certificate.term, certificate.index)
        self.on_certificate(slot, certificate, now)
        self._voting.vote_where_possible(now)

    def _is_mislabelled(self, certificate: Certificate) -> bool:
        """Return whether the certificate's `epoch` or `mode` field is wrong. The signatures do not cover these fields.

        No honest node sends such a certificate, and a stored record of another epoch would prevent a restart.
        """
        return certificate.epoch != self._state.epoch.number or certificate.mode is not Mode.BFT

    def _as_signed(self, certificate: Certificate) -> Certificate:
        """Return `certificate` without unsigned or unverified data, so that it is safe to store and forward.

        The parent is taken from the block, or zeroed if the block is missing. Signatures beyond the quorum are dropped.
        """
        state = self._state
        block = state.blocks.get(certificate.digest)
        parent = NO_DIGEST if block is None else block.parent
        certificate = first_quorum(certificate, state.quorum)
        return certificate if certificate.parent == parent else replace(certificate, parent=parent)

    def _verified_votes(self, slot: Slot | None, certificate: Certificate) -> Mapping[int, bytes]:
        """Return the signatures, by voter, that this node already holds and trusts for the same phase and block."""
        if slot is None or certificate.phase is Phase.FAST:
            return {}
        return slot.tally(certificate.phase).signatures.get(certificate.digest, {})
