"""Byzantine agreement: a replica's timeouts, and how it abandons a view (R5 of `net.consensus.simplex.core`)."""

from __future__ import annotations

from collections.abc import Callable, Iterator
from dataclasses import dataclass, field

from net.consensus.certificate import Verifier, signed_bytes
from net.consensus.effects import LeaderChanged
from net.consensus.outbox import Outbox
from net.consensus.settings import ConsensusSettings
from net.consensus.simplex.proofs import Proofs
from net.consensus.simplex.state import BftState
from net.consensus.simplex.votes import Contradiction, Slot
from net.consensus.submissions import Content
from net.messages import (
    CertificateNotice,
    ConsensusMessage,
    FetchBlock,
    Phase,
    Vote,
)
from net.storage.records import VoteRecord

NO_DIGEST = bytes(32)

VIEWS_AHEAD = 64


@dataclass
class BftViews:
    """Monitors the leader with timeouts, and carries out view changes."""

    _state: BftState
    _proofs: Proofs
    _sign: Callable[[bytes], bytes]
    _verifier: Verifier
    _settings: ConsensusSettings
    _out: Outbox
    _go_on: Callable[[float], None]
    """Resumes voting and proposing. It is called with the time after a view change or a new NULLIFY vote."""
    _barren_views: int = field(default=0, init=False)
    _leader_heard_at: float = field(default=0.0, init=False)
    _waiting_since: float | None = field(default=None, init=False)
    _oldest: Content | None = field(default=None, init=False)
    """The oldest pending content, or None if nothing is pending; `_oldest_since` is when this last changed."""
    _oldest_since: float = field(default=0.0, init=False)
    _ignoring_views: int = field(default=0, init=False)
    _resend_at: float | None = field(default=None, init=False)
    _answered_at: dict[int, float] = field(default_factory=dict, init=False)
    entered_at: float = field(default=0.0, init=False)
    """When this node entered the current view, or started in it."""

    def start(self, now: float) -> None:
        self.entered_at = now
        self._leader_heard_at = now

    # -- timers -------------------------------------------------------------------------------------------------------

    def _stretch(self) -> float:
        """Return the timeout multiplier, which doubles with each consecutive view without a commit, up to 64."""
        return float(2 ** min(self._barren_views, 6))

    def _stuck_at(self) -> float | None:
        """Return when the pending work times out, or None if nothing is pending."""
        if self._waiting_since is None:
            return None
        settings = self._settings
        patience = min(settings.progress_timeout_s * self._stretch(), settings.progress_timeout_max_s)
        return self._waiting_since + patience

    def _ignored_at(self) -> float | None:
        """Return the deadline for the leader to commit the oldest waiting payload, or None if none is waiting.

        Commits of other payloads do not extend it. Each payload's timer starts when those before it are committed (PBFT
        §4.4), so a long queue does not penalise an honest leader. The timeout doubles with each consecutive view that
        was abandoned for this reason.
        """
        if self._oldest is None:
            return None
        settings = self._settings
        stretch = float(2 ** min(self._ignoring_views, 6))
        return self._oldest_since + min(settings.progress_timeout_s * stretch, settings.progress_timeout_max_s)

    def _silent_at(self) -> float | None:
        """Return the time at which the leader will have been silent for too long; None if this node is the leader."""
        if self._state.leader == self._state.node:
            return None
        settings = self._settings
        timeout = min(settings.election_timeout_max_s * self._stretch(), settings.progress_timeout_max_s)
        return self._leader_heard_at + timeout

    def heard_leader(self, now: float) -> None:
        self._leader_heard_at = now

    def hears_leader(self, now: float) -> bool:
        """Return whether a message from the leader arrived within the election timeout."""
        return now < self._leader_heard_at + self._settings.election_timeout_max_s

    def decided(self) -> None:
        """Reset the progress timers and their backoff after a commit."""
        self._barren_views = 0
        self._waiting_since = None
        self._resend_at = None

    def postpone_resend(self, now: float) -> None:
        """Restart the resend timer if the oldest block has advanced in time. The leader's deadlines do not move."""
        interval_s = self._settings.resend_interval_s
        if self._waiting_since is not None and now < self._waiting_since + interval_s:
            self._resend_at = now + interval_s

    def watch(self, now: float) -> None:
        """Start the progress and resend timers if work is pending; otherwise stop them."""
        if self._state.is_waiting or self._state.nullified:
            if self._waiting_since is None:
                self._waiting_since = now
            if self._resend_at is None:
                self._resend_at = now + self._settings.resend_interval_s
        else:
            self._waiting_since = None
            self._resend_at = None
        self._watch_oldest(now)

    def _watch_oldest(self, now: float) -> None:
        oldest = next(iter(self._state.wanted), None)
        if oldest == self._oldest:
            return
        idle_s = now - self._oldest_since if self._oldest is None else 0.0
        if idle_s > self._settings.progress_timeout_max_s or self._oldest is not None:
            # Reset the backoff: nothing has been pending for a long time, or the oldest content is done.
            self._ignoring_views = 0
        self._oldest, self._oldest_since = oldest, now

    def _deadlines(self) -> list[float]:
        """Return the times at which this node will give up the current view."""
        if not self._state.voting or self._state.nullified:
            return []
        return [each for each in (self._silent_at(), self._stuck_at(), self._ignored_at()) if each is not None]

    def next_deadline(self) -> float | None:
        """Return the time at which `tick` or `repeats` must be called next."""
        due = self._deadlines()
        if self._resend_at is not None:
            due.append(self._resend_at)
        return min(due, default=None)

    def tick(self, now: float) -> None:
        """Give up the view if its leader is silent, makes no progress, or omits an expected content."""
        ignored_at = self._ignored_at()
        if ignored_at is not None and now >= ignored_at:
            # A content that was valid on arrival may be invalid by now, and then no leader would propose it.
            self._state.forget_unwanted()
            self._watch_oldest(now)
        if any(now >= each for each in self._deadlines()):
            self.nullify(now)

    def repeats(self, now: float) -> bool:
        """If the resend timer is due, rebroadcast the messages that may have been lost and return True."""
        if self._resend_at is None or now < self._resend_at:
            return False
        self._resend_at = now + self._settings.resend_interval_s
        self._out.send_all(for_everybody(self._state))
        return True

    # -- giving up a view ---------------------------------------------------------------------------------------------

    def nullify(self, now: float) -> None:
        """Give up the current view by casting a NULLIFY vote (R5), unless this node already has or may not vote."""
        state = self._state
        if state.nullified or state.sealed or not state.voting:
            return
        self._cast_nullify(state.view, state.finalize_top + 1)
        self.check_nullified(now)

    def nullify_in_advance(self, view: int, now: float) -> None:
        """Give up all of `view`, which this node has not reached, and stay in the current view (R9)."""
        assert view > self._state.view
        self._cast_nullify(view, 0)
        self.check_nullified(now)

    def _cast_nullify(self, view: int, height: int) -> None:
        state = self._state
        number = state.epoch.number
        signature = self._sign(signed_bytes(state.context, Phase.NULLIFY, view, height, NO_DIGEST))
        vote = Vote(number, Phase.NULLIFY, view, height, NO_DIGEST, state.node, signature)
        record = VoteRecord(number, state.witness, Phase.NULLIFY, view, height, NO_DIGEST, signature)
        self._out.persist(record, sync=True)
        state.nullifications.add(vote)
        self._out.send_all(nullify_messages(state, vote))

    def on_nullify(self, sender: int, vote: Vote, now: float) -> None:
        """Handle a NULLIFY vote, which `sender` either cast or relayed."""
        state = self._state
        if vote.view < state.committed_view or vote.view > state.view + VIEWS_AHEAD:
            self.answer_laggard(sender, vote.view, now)
            return
        before = state.nullifications.of(vote.view, vote.voter)
        if before is None or (before.height, before.digest) != (vote.height, vote.digest):
            said = signed_bytes(state.context, Phase.NULLIFY, vote.view, vote.height, vote.digest)
            if vote.digest != NO_DIGEST or not self._verifier.verifies(vote.voter, said, vote.signature):
                if sender == vote.voter:
                    self._out.suspect(sender, "NULLIFY vote with a wrong signature")
                return
            if before is not None:
                self._proofs.add(Contradiction(state.context, before, vote))
                return
            state.nullifications.add(vote)
            self.check_nullified(now)
            self._go_on(now)
        if vote.view < state.view and sender == vote.voter:
            self.answer_laggard(sender, vote.view, now)

    def check_nullified(self, now: float) -> None:
        """Enter the next view if a quorum has voted to NULLIFY this one.

        Then give up the view that this node is in, if its leader or f + 1 nodes have done so.
        """
        state = self._state
        highest = state.nullifications.highest_view_with(state.quorum)
        if highest is not None and highest >= state.view:
            if highest == state.view_before_renewal(state.view):
                # Send the quorum first, or peers would pass through each view that this node is about to give up.
                self._out.send_all(state.nullifications.votes(highest))
            self.enter(highest + 1, now)
        resigned = state.nullifications.of(state.view, state.leader) is not None
        if not state.nullified and (resigned or state.nullifications.count(state.view) > state.faults):
            self.nullify(now)

    def enter(self, view: int, now: float) -> None:
        """Advance to `view`, nullifying the views that are left; do nothing if it has already been reached."""
        state = self._state
        if view <= state.view:
            return
        # Nullify skipped views too, or a Byzantine vote could leave the next leader unable to justify its first block.
        for left in range(max(state.view, view - VIEWS_AHEAD), view):
            if state.voting and state.nullifications.of(left, state.node) is None:
                self._cast_nullify(left, state.finalize_top + 1 if left == state.view else 0)
        if (ignored_at := self._ignored_at()) is not None and now >= ignored_at:
            self._ignoring_views += 1
        state.enter_view(view)
        self.entered_at = now
        self._oldest, self._oldest_since = None, now
        self._barren_views += 1
        self._waiting_since = now
        self._resend_at = now + self._settings.resend_interval_s
        self._leader_heard_at = now
        self._out.add(LeaderChanged(state.leader, view))
        self._go_on(now)

    # -- peers that lag -----------------------------------------------------------------------------------------------

    def in_range(self, sender: int, view: int, height: int, now: float) -> bool:
        """Return whether a message for (view, height) should be stored: it is neither obsolete nor too far ahead.

        If the message shows that `sender` lags, send it what it needs to catch up.
        """
        state = self._state
        if height <= state.committed_height:
            if height < state.committed_height or view < state.view:
                self.answer_laggard(sender, view, now)
            return False
        if height > state.committed_height + 4 * self._settings.bft_window + 64:
            state.far_behind = True
            return False
        if view < state.view:
            self.answer_laggard(sender, view, now)
        return state.lowest_view <= view <= state.view + VIEWS_AHEAD and view >= state.committed_view

    def answer_laggard(self, peer: int, view: int, now: float) -> None:
        """Send a lagging peer the messages that it needs to leave an old view or height, at a limited rate."""
        if now < self._answered_at.get(peer, float("-inf")) + self._settings.resend_interval_s / 2:
            return
        self._answered_at[peer] = now
        for message in for_laggard(self._state, view):
            self._out.send(peer, message)


# Messages that a replica resends, because they may have been lost and are still needed.

_HEIGHTS = 16
"""Maximum number of heights, missing blocks or views that one resend covers."""


def nullify_messages(state: BftState, vote: Vote) -> Iterator[ConsensusMessage]:
    """Yield this node's NULLIFY `vote` and the notarization that the next leader may have to extend (I5)."""
    yield vote
    slot = state.slots.get((vote.view, vote.height - 1))
    if slot is not None and slot.notarization is not None:
        yield CertificateNotice(state.epoch.number, slot.notarization)


def for_everybody(state: BftState) -> Iterator[ConsensusMessage]:
    """Yield the messages to rebroadcast: own undecided votes, certificates, and requests for missing blocks."""
    first = max(state.committed_view, state.view - _HEIGHTS) if state.committed_view < state.view else state.view
    for view in range(first, state.view + 1):
        own = state.nullifications.of(view, state.node)
        if own is not None:
            yield from nullify_messages(state, own)
    live = [slot for slot in state.slots.values() if slot.view == state.view or slot.finalize_voted is not None]
    live.sort(key=lambda slot: (slot.height, slot.view))
    for slot in live[:_HEIGHTS]:
        yield from _slot_messages(state, slot)
    if state.leader == state.node and not state.in_first_view and state.committed_view < state.view:
        yield from _grounds(state)
    for height, digest in _missing_blocks(state)[:_HEIGHTS]:
        yield FetchBlock(state.epoch.number, height, digest)


def for_laggard(state: BftState, view: int) -> Iterator[ConsensusMessage]:
    """Yield what a lagging peer in `view` needs to catch up: the last certificate and the missed NULLIFY votes."""
    if state.last_certificate is not None:
        yield CertificateNotice(state.epoch.number, state.last_certificate)
    for old in range(max(view, state.committed_view, state.first_view), state.view):
        yield from state.nullifications.votes(old)


def for_fetch(state: BftState, request: FetchBlock) -> Iterator[ConsensusMessage]:
    """Yield the block that a peer requests, preceded by its certificate if it is committed."""
    block = state.blocks.get(request.digest)
    recent = state.recent.get(request.height)
    if block is not None:
        yield block.proposal
    elif recent is not None and recent[1].digest == request.digest:
        yield CertificateNotice(state.epoch.number, recent[1])
        yield recent[0]


def _slot_messages(state: BftState, slot: Slot) -> Iterator[ConsensusMessage]:
    number = state.epoch.number
    if slot.voted is not None:
        block = state.blocks.get(slot.voted)
        signature = slot.notarize.signatures.get(slot.voted, {}).get(state.node)
        if block is not None and block.proposal.leader == state.node:
            yield block.proposal
        elif signature is not None:
            yield Vote(number, Phase.NOTARIZE, slot.view, slot.height, slot.voted, state.node, signature)
    if slot.notarization is not None:
        yield CertificateNotice(number, slot.notarization)
    if slot.finalize_voted is not None:
        signature = slot.finalize.signatures.get(slot.finalize_voted, {}).get(state.node)
        if signature is not None:
            yield Vote(number, Phase.FINALIZE, slot.view, slot.height, slot.finalize_voted, state.node, signature)


def _grounds(state: BftState) -> Iterator[ConsensusMessage]:
    """Yield the NULLIFY votes and the notarization that justify the first block of the current view (R3)."""
    for view in range(max(state.committed_view, state.first_view), state.view):
        yield from state.nullifications.votes(view)
    older = [certificate for certificate in state.notarized.values() if certificate.term < state.view]
    if older:
        yield CertificateNotice(state.epoch.number, max(older, key=lambda each: (each.term, each.index)))


def _missing_blocks(state: BftState) -> list[tuple[int, bytes]]:
    """Return the (height, digest) of missing blocks that certificates, votes or children refer to, lowest first."""
    sought: dict[bytes, int] = {}
    for slot in state.slots.values():
        for certificate in (slot.notarization, slot.finalization):
            if certificate is not None:
                sought[certificate.digest] = slot.height
        for tally in (slot.notarize, slot.finalize):
            for digest, votes in tally.signatures.items():
                if len(votes) > state.faults:
                    sought[digest] = slot.height
    for block in state.blocks.values():
        if block.entry.index > state.committed_height + 1:
            sought.setdefault(block.parent, block.entry.index - 1)
    return sorted((height, digest) for digest, height in sought.items() if digest not in state.blocks)
