"""The state of one Byzantine replica, with rules R2, R3 and R7 of `net.consensus.simplex.core`.

All parts of the core share this state. Nothing here sends messages, signs or reads the time.
"""

from __future__ import annotations

from collections import OrderedDict, deque
from collections.abc import Callable, Iterator, Sequence
from dataclasses import replace

from net.consensus.certificate import entry_digest
from net.consensus.epoch import Epoch
from net.consensus.membership import byzantine_faults, byzantine_quorum
from net.consensus.simplex.votes import Block, Nullifications, Slot, Tally
from net.consensus.submissions import Content
from net.messages import ENDS_EPOCH, Certificate, Committed, Entry, EntryKind, Mode, Phase, Propose, Vote
from net.storage.records import (
    BlockRecord,
    CertificateRecord,
    InstallRecord,
    Record,
    ViewRecord,
    VoteRecord,
    encode_record,
)

RECENT_BLOCKS = 256
PAST_SLOTS = 64
"""Number of decided (view, height) slots that are kept to check late votes for equivocation."""
PROPOSED_BYTES_MAX = 64 << 20
"""Limit on the bytes of each leader's undecided blocks, so that a faulty leader cannot use up all memory."""
SMALL_PAYLOAD_BYTES = 4_096
"""Blocks up to this size are exempt from `PROPOSED_BYTES_MAX`; only their number is limited."""
_ORDERED = (EntryKind.DATA, EntryKind.BATCH, EntryKind.SWITCH, EntryKind.MEMBERSHIP)

MayFollow = Callable[[Entry, Iterator[Entry]], bool | None]
"""Checks a valid entry against its ancestors, which come newest first and end before the first one that is missing.

Unless the result is True, a voter abstains and checks again at its next tick. A leader does the same after None, which
means that it cannot tell yet, and drops the content after False. AUTO mode does not use this check.
"""


def follows_anything(entry: Entry, ancestors: Iterator[Entry]) -> bool:
    return True


class BftState:
    """A Byzantine replica's state above the last decided height: the blocks, the peers' votes and its own votes."""

    views_skipped = 0
    """The distance from the epoch's `lowest_view` to this protocol's `first_view` (`fast_epoch`)."""

    def __init__(
        self,
        node: int,
        epoch: Epoch,
        witness: bool,
        validate: Callable[[EntryKind, bytes, int | None], bool | None],
        voting: bool,
        *,
        may_follow: MayFollow = follows_anything,
    ) -> None:
        self.node = node
        self.nodes = epoch.membership.voters
        self.voting = voting and node in self.nodes
        self.peers = tuple(peer for peer in epoch.membership.nodes if peer != node)
        self.epoch = epoch
        self.witness = witness
        self.context = epoch.witness_context if witness else epoch.context
        self.quorum = byzantine_quorum(len(self.nodes))
        self.faults = byzantine_faults(len(self.nodes))
        hint = epoch.leader_hint if epoch.leader_hint in self.nodes else self.nodes[0]
        # Views count from 1. The first view is chosen so that the previous epoch's leader leads it.
        self.lowest_view = self.nodes.index(hint) or len(self.nodes)
        self.first_view = self.lowest_view + self.views_skipped
        self.view = self.first_view
        self.elections = 0
        self.committed_height = 0 if witness else epoch.base_index
        self.committed_digest = epoch.base_digest
        self.committed_view = self.lowest_view - 1
        self.peer_heights: dict[int, int] = {}
        self.slots: dict[tuple[int, int], Slot] = {}
        self.past_slots: OrderedDict[tuple[int, int], Slot] = OrderedDict()
        self.blocks: dict[bytes, Block] = {}
        self.notarized: dict[bytes, Certificate] = {}
        self.finalized: dict[int, Certificate] = {}
        self.recent: OrderedDict[int, tuple[Propose, Certificate]] = OrderedDict()
        self.last_certificate: Certificate | None = None
        self.nullifications = Nullifications(self.quorum)
        self.finalize_top = -1
        self.voted_in_view = False
        self.tip: tuple[int, bytes] | None = None
        self.sealed = False
        self.far_behind = False
        self.led_before_restart: int | None = None
        self.queue: deque[Content] = deque()
        """The contents that this node, as the leader, has yet to propose."""
        self.has_abstained = False
        """Whether a vote or a proposal is waiting for the application's verdict on its block."""
        self.wanted: dict[Content, None] = {}
        """The contents that must be committed in time, or this node gives up the leader's view."""
        self._validate = validate
        self._may_follow = may_follow

    @property
    def leader(self) -> int:
        return self.leader_of(self.view)

    def leader_of(self, view: int) -> int:
        return self.nodes[view % len(self.nodes)]

    def view_before_renewal(self, view: int) -> int:
        """Return the view just before the next one that the leader of `view` leads."""
        return view + len(self.nodes) - 1

    @property
    def in_first_view(self) -> bool:
        return self.view == self.first_view

    @property
    def highest_height(self) -> int:
        return max(self.committed_height, self.tip[0] if self.tip else 0)

    @property
    def is_behind(self) -> bool:
        """Whether this node must catch up: it lacks a finalized block, or has seen heights far above its own."""
        return not self.sealed and (self.far_behind or bool(self.finalized))

    @property
    def nullified(self) -> bool:
        return self.nullifications.of(self.view, self.node) is not None

    @property
    def is_waiting(self) -> bool:
        """Whether there is pending work that the leader must complete before the progress timeout."""
        if self.sealed:
            return False
        if self.wanted or self.queue or self.finalized:
            return True
        if not self.in_first_view and self.committed_view < self.view:
            return True
        return any(slot.view == self.view and self._is_under_way(slot) for slot in self.slots.values())

    def enter_view(self, view: int) -> None:
        self.restore_view(view)
        self.elections += 1
        # Submitters resend their contents once the new view has committed an entry.
        self.queue.clear()
        self.wanted.clear()

    def forget_unwanted(self) -> None:
        """Drop pending contents that this node would no longer vote for."""
        self.wanted = {content: None for content in self.wanted if self.accepts(*content)}

    def accepts(self, kind: EntryKind, payload: bytes, height: int | None = None) -> bool:
        """Return whether this node would vote for the payload. `height` is its lowest possible log index, if known.

        The height is ignored in AUTO mode, where block heights are not log indices.
        """
        return bool(self.verdict(kind, payload, height))

    def verdict(self, kind: EntryKind, payload: bytes, height: int | None) -> bool | None:
        """Check a payload like `accepts`, but return None if the application cannot tell yet."""
        if kind is EntryKind.NOOP:
            return payload == b""
        if kind in (EntryKind.BATCH, EntryKind.MEMBERSHIP) and self.witness:
            return False
        return kind in _ORDERED and self._validate(kind, payload, None if self.witness else height)

    def may_follow(self, entry: Entry, parent: bytes) -> bool | None:
        """Return the application's verdict on `entry` as the child of the block `parent` (`MayFollow`)."""
        return self._may_follow(entry, self.ancestors(entry.index - 1, parent))

    def ancestors(self, height: int, digest: bytes) -> Iterator[Entry]:
        """Yield the entry of block `digest` at `height`, and then its ancestors, as far as this node holds them."""
        while height > self.committed_height:
            block = self.blocks.get(digest)
            if block is None or block.entry.index != height:
                return
            yield block.entry
            digest = block.parent
            height -= 1
        if digest != self.committed_digest:
            return
        while height in self.recent:
            proposal, _ = self.recent[height]
            yield Entry(height, proposal.view, proposal.kind, proposal.payload)
            height -= 1

    def start_parent(self) -> tuple[int, bytes] | None:
        """Return the height and digest that this view's first block must extend (R3), or None if not yet known."""
        view = self.view - 1
        while view > self.committed_view and view >= self.first_view:
            lowest = self.nullifications.lowest_height(view)
            if lowest is None:
                return None
            tops = [cert for cert in self.notarized.values() if cert.term == view and cert.index + 1 >= lowest]
            if tops:
                top = max(tops, key=lambda cert: cert.index)
                return (top.index, top.digest)
            if lowest > self.committed_height + 1:
                return None
            view -= 1
        tip = (self.committed_height, self.committed_digest)
        if view < self.first_view or view == self.view:
            return tip
        lowest = self.nullifications.lowest_height(view)
        if lowest is None:
            return None
        for cert in self.notarized.values():
            if cert.term == view and cert.index > tip[0]:
                tip = (cert.index, cert.digest)
        return tip if tip[0] + 1 >= lowest else None

    def may_extend(self, block: Block) -> bool:
        """Return whether rules R2 and R3 allow `block`, of the current view, to extend its parent."""
        height, parent = block.entry.index, block.parent
        if height == self.committed_height + 1 and parent == self.committed_digest:
            parent_view = self.committed_view
        else:
            own = self.slots.get((self.view, height - 1))
            certificate = self.notarized.get(parent)
            if own is not None and own.voted == parent:
                parent_view = self.view
            elif certificate is not None and certificate.index == height - 1:
                parent_view = certificate.term
            else:
                return False
        if parent_view == self.view:
            return True
        # A parent from a view below that of the last decided block cannot descend from that block.
        if self.voted_in_view or not self.committed_view <= parent_view < self.view:
            return False
        if parent_view >= self.first_view and not self.nullifications.gives_up(parent_view, height):
            return False
        return self.may_skip(range(max(parent_view + 1, self.first_view), self.view))

    def may_skip(self, views: range) -> bool:
        """Return whether a quorum gave up every undecided height in each of `views` (R3)."""
        return all(self.nullifications.gives_up(view, self.committed_height + 1) for view in views)

    def is_sought(self, slot: Slot, digest: bytes) -> bool:
        """Return whether a certificate or f + 1 votes refer to the block `digest`.

        If so, the block can be accepted from any peer, because its digest proves that it is genuine.
        """
        certified = [cert.digest for cert in (slot.notarization, slot.finalization) if cert is not None]
        votes = len(slot.notarize.signatures.get(digest, ())) + len(slot.finalize.signatures.get(digest, ()))
        return digest in certified or votes > self.faults

    def has_room(self, proposal: Propose) -> bool:
        """Return whether there is room to store a block that is not yet certified.

        Proposals are kept for at most one future view per leader. A dropped block is fetched later if it gets decided.
        """
        if proposal.view > self.view + len(self.nodes):
            return False
        if len(proposal.payload) <= SMALL_PAYLOAD_BYTES:
            return True
        kept = [len(each.entry.payload) for each in self.blocks.values() if each.proposal.leader == proposal.leader]
        return not kept or sum(kept) + len(proposal.payload) <= PROPOSED_BYTES_MAX

    def _is_under_way(self, slot: Slot) -> bool:
        """Return whether a decision in `slot` is expected, because its leader or an honest node has voted in it.

        Up to f other votes do not count: they could all be Byzantine, and must not cost an honest leader its view.
        """
        if slot.voted is not None or slot.notarization is not None or slot.finalization is not None:
            return True
        voters = slot.notarize.digest_of.keys() | slot.finalize.digest_of.keys()
        return self.leader_of(slot.view) in voters or len(voters) > self.faults

    def certificate(self, slot: Slot, phase: Phase, tally: Tally) -> Certificate | None:
        for digest, votes in tally.signatures.items():
            block = self.blocks.get(digest)
            if len(votes) >= self.quorum and block is not None:
                chosen = sorted(votes)[: self.quorum]
                return Certificate(
                    Mode.BFT,
                    self.epoch.number,
                    self.context,
                    phase,
                    slot.view,
                    slot.height,
                    block.parent,
                    digest,
                    tuple(chosen),
                    tuple(votes[voter] for voter in chosen),
                )
        return None

    def bind(self, slot: Slot, phase: Phase, digest: bytes) -> None:
        if phase is Phase.NOTARIZE:
            slot.voted = digest
            if slot.view == self.view:
                self.voted_in_view = True
        else:
            slot.finalize_voted = digest
            if slot.view == self.view:
                self.finalize_top = max(self.finalize_top, slot.height)

    def slot(self, view: int, height: int) -> Slot:
        slot = self.slots.get((view, height))
        if slot is None:
            slot = self.slots[view, height] = Slot(view, height)
        return slot

    def settle(self, committed: Committed, block: Block | None) -> None:
        """Advance past a committed entry and discard obsolete state. An entry that ends the epoch stops this core."""
        entry = committed.entry
        self.move_base(committed.certificate)
        if block is not None:
            self.recent[entry.index] = (block.proposal, committed.certificate)
            if len(self.recent) > RECENT_BLOCKS:
                self.recent.popitem(last=False)
        if not self.witness and self.ends_epoch(entry):
            self.sealed = True

    @staticmethod
    def ends_epoch(entry: Entry) -> bool:
        """Return whether the committed `entry` ends its epoch. A quorum validated it, so its kind is enough."""
        return entry.kind in ENDS_EPOCH

    def move_base(self, certificate: Certificate) -> None:
        self.move_base_to(certificate.index, certificate.term, certificate.digest)
        self.last_certificate = certificate

    def move_base_to(self, height: int, view: int, digest: bytes) -> None:
        self.committed_height, self.committed_digest, self.committed_view = height, digest, view
        self.finalized = {each: cert for each, cert in self.finalized.items() if each > height}
        for key in [each for each in self.slots if each[1] <= height]:
            self.past_slots[key] = self.slots.pop(key)
        while len(self.past_slots) > PAST_SLOTS:
            self.past_slots.popitem(last=False)
        self.blocks = {each: block for each, block in self.blocks.items() if block.entry.index > height}
        self.notarized = {each: cert for each, cert in self.notarized.items() if cert.index > height}
        self.nullifications.forget_below(view)

    # -- snapshots and recovery ------------------------------------------------------------------------------------

    def restore_snapshot(self, index: int, term: int, digest: bytes) -> None:
        """Continue the log from a checkpoint whose last entry is from view `term`. Call this before `start`."""
        if index > self.committed_height:
            self.move_base_to(index, term, digest)
            self.restore_view(term)

    def live_records(self) -> tuple[bytes, ...]:
        """Return the records that this core still needs in the durable log after a checkpoint: its votes (R7).

        Replaying them in order, after the committed entries, rebuilds a core that contradicts none of those votes.
        """
        number, witness = self.epoch.number, self.witness
        records: list[Record] = [ViewRecord(number, witness, self.view, self.finalize_top, self.voted_in_view)]
        if witness and self.last_certificate is not None:
            records.append(CertificateRecord(self.last_certificate, True))
        records.extend(
            VoteRecord(number, witness, vote.phase, vote.view, vote.height, vote.digest, vote.signature)
            for vote in self.nullifications.all_of(self.node)
        )
        records.extend(self.block_record(block) for block in self.blocks.values() if block.persisted)
        records.extend(CertificateRecord(certificate, witness) for certificate in self.notarized.values())
        for slot in self.slots.values():
            records.extend(self._own_votes(slot))
        return tuple(map(encode_record, records))

    def _own_votes(self, slot: Slot) -> list[Record]:
        number, witness = self.epoch.number, self.witness
        votes = (
            (Phase.NOTARIZE, slot.voted, slot.notarize),
            (Phase.FINALIZE, slot.finalize_voted, slot.finalize),
        )
        return [
            VoteRecord(number, witness, phase, slot.view, slot.height, digest, tally.signatures[digest][self.node])
            for phase, digest, tally in votes
            if digest is not None
        ]

    def restore(self, record: Record) -> Sequence[Committed]:
        """Replay a record of the durable log, and return the entries that it commits."""
        match record:
            case BlockRecord(_, _, parent, entry, signature):
                digest = entry_digest(parent, entry)
                if entry.index > self.committed_height and digest not in self.blocks:
                    self.blocks[digest] = self._restored_block(entry, parent, digest, signature)
            case VoteRecord():
                self._restore_vote(record)
            case ViewRecord(_, _, view, finalize_top, voted):
                self.restore_view(view)
                if self.leader_of(view) == self.node:
                    self.led_before_restart = view
                if view == self.view:
                    self.finalize_top = max(self.finalize_top, finalize_top)
                    self.voted_in_view = self.voted_in_view or voted
            case CertificateRecord(certificate, _):
                return self._restore_certificate(certificate)
            case InstallRecord(entry, certificate):
                committed = Committed(self.epoch.number, entry, certificate)
                # Settling discards this node's NULLIFY votes of earlier views, so it must not stay in one of them.
                self.restore_view(certificate.term)
                self.settle(committed, None)
                return (committed,)
            case _:
                raise TypeError(f"{type(record).__name__} is not a Byzantine consensus record")
        return ()

    def block_record(self, block: Block) -> BlockRecord:
        return BlockRecord(self.epoch.number, self.witness, block.parent, block.entry)

    def _restored_block(self, entry: Entry, parent: bytes, digest: bytes, signature: bytes) -> Block:
        # Only this node's own blocks can be proposed again: other leaders' signatures are not stored.
        leader = self.leader_of(entry.term)
        message = Propose(
            self.epoch.number, entry.term, entry.index, parent, entry.kind, entry.payload, leader, signature
        )
        return Block(entry, parent, digest, message, persisted=True)

    def _is_advance_vote(self, vote: VoteRecord) -> bool:
        """Return whether `vote` gave up a whole view while this node had not left an earlier one (R9)."""
        if vote.phase is not Phase.NULLIFY or vote.height:
            return False
        earlier = range(max(self.view, self.committed_view), vote.view)
        return any(self.nullifications.of(view, self.node) is None for view in earlier)

    def _restore_vote(self, vote: VoteRecord) -> None:
        if not self._is_advance_vote(vote):
            self.restore_view(vote.view)
        if vote.phase is Phase.NULLIFY:
            message = Vote(
                self.epoch.number, vote.phase, vote.view, vote.height, vote.digest, self.node, vote.signature
            )
            self.nullifications.add(message)
            return
        slot = Slot(vote.view, vote.height)
        if vote.height > self.committed_height:
            slot = self.slot(vote.view, vote.height)
        self.bind(slot, vote.phase, vote.digest)
        slot.tally(vote.phase).add(self.node, vote.digest, vote.signature)
        block = self.blocks.get(vote.digest)
        if vote.phase is Phase.NOTARIZE and self.leader_of(vote.view) == self.node:
            if vote.view == self.view:
                self.tip = max(self.tip or (0, b""), (vote.height, vote.digest))
            if block is not None:
                block.proposal = replace(block.proposal, signature=vote.signature)

    def restore_view(self, view: int) -> None:
        if view > self.view:
            self.view = view
            self.finalize_top, self.voted_in_view, self.tip = -1, False, None

    def _restore_certificate(self, certificate: Certificate) -> Sequence[Committed]:
        if certificate.index <= self.committed_height:
            return ()
        if certificate.phase is Phase.NOTARIZE:
            self.slot(certificate.term, certificate.index).notarization = certificate
            self.notarized[certificate.digest] = certificate
            return ()
        block = self.blocks.get(certificate.digest)
        self.restore_view(certificate.term)
        if block is None or block.parent != self.committed_digest:
            self.move_base(certificate)
            return ()
        committed = Committed(self.epoch.number, block.entry, certificate)
        self.settle(committed, block)
        return (committed,)
