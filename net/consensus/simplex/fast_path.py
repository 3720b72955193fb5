"""The fast path of the Byzantine mode: one round of votes, so a block is decided two message delays after its proposal.

Kuznetsov, Tonkikh and Zhang (arXiv 2102.12825) and Abraham, Nayak, Ren and Xiang ("Good-case Latency of Byzantine
Broadcast", 2021) show that n >= 5f - 1 nodes allow this: if the leader provably equivocated, there is one Byzantine
node fewer among the others. This version keeps the stable leader, the chained blocks and rules R7 and R8 of
`net.consensus.simplex.core`. The other rules become:

F1  The leader signs its proposal as NOTARIZE, which is not a vote: like every replica, it FAST-votes once its vote is
    on disk. A replica FAST-votes at most one digest per (view, height), only in its current view, not after its NULLIFY
    there, at increasing heights, and only for blocks with their leader's signature and content that it accepts.
F2  A parent in the same view must be the block of the replica's previous vote, or the decided tip if a FAST certificate
    of this view is known for it. A parent in an older view is allowed only for its first vote of the view, and only
    under F5. The chain of every block that it votes for leads to its decided tip.
F3  q = n - f FAST votes are a certificate: they decide the block and all below it. An ancestor without its own
    certificate is FINALIZE-voted (R6); a FINALIZE vote only confirms a decision.
F4  Every replica that leaves a view sends NULLIFY(v, N, d) once. It reports the sender's last vote there: height N and
    digest d; N = 0 if there is none; d = 0 if N is decided at the sender. Blocks are chained, so block d identifies all
    of the sender's undecided votes in v.
F5  The first block of view v' may extend P = (u, ·), u < v', if the votes that the receiver holds show that every view
    w, u < w < v', may be skipped, and that P may be extended in view u. Views below that of the decided tip need no
    check. For view w, only the NULLIFY votes whose reports the receiver can verify count: it holds every block from d
    down to its decided tip, each signed by its leader and acceptable, and the first one in w was itself valid (F5
    again, for older views). Blocks at or below the decided height, or in conflict with the decided chain, count as
    nothing. For any q of these votes:
    (a) if all reports lie on one chain, its top may be extended; the view may be skipped if nothing is reported;
    (b) if two reports do not, the leader of w signed both, so it is Byzantine, and its own vote must not be among the
        q. X is the highest block in at least n - 3f + 1 of the reported chains (2f if n = 5f - 1). A reported top whose
        chain holds X, or X itself, may be extended. If there is no X, any reported top may be extended, and the view
        may be skipped.
F6  The peers' NULLIFY votes and the blocks that justify a first vote are stored on disk with it and rebroadcast: a
    report that nobody can verify would be a permanently missing vote. A Byzantine node may send each replica a
    different NULLIFY vote. An honest replica may rely on the one it received directly or on a relayed one, so both are
    kept.

Invariants ("certified" means by FAST votes, at any time):

I1  The certified blocks of one view are one chain. Two of them share n - 3f >= 1 honest voters. Such a voter voted for
    the lower block first (F1). By F2 and induction over the height, each of its higher votes extends its previous vote,
    or a certified block of the view that is the lower block or above it.
I2  The report of an honest voter of a certified block names a chain that holds it, or says that its height is decided:
    as in I1; restarts keep the votes (R7), the leader's too, since its vote follows its sync (F1).
I3  A certified B = (v, h) is in the chain of every block that an honest replica votes for in a later view v', by
    induction over the time of that vote. It is enough to consider a first vote of v' by k, with decided tip T = (x, c),
    an ancestor of a certified Z = (z, ·) whose votes are older. B and T are on one chain: z > v: induction. z = v: I1.
    z < v: x <= v, so k counts q NULLIFY votes of v, one of them from an honest voter of B that voted earlier; induction
    for its vote. If h <= c, done; likewise if x > v, since views do not decrease along a chain. Otherwise k checked
    view v, or the start in a view above v of a block that it extends, under F5: (a) q reports include at least n - 3f
    honest voters of B, so the longest holds B and the view is not skipped. (b) Without the leader at most f - 1 of the
    q are Byzantine, so at least (n - 2f + 1) + (n - 2f) - (n - f) = n - 3f + 1 come from honest voters of B: X holds B.
    Any other block has at most 2f - 1 reports, which is fewer, as n >= 5f - 1; two blocks with enough reports share a
    reporter and so are on one chain.
I4  Two decided blocks are on one chain: I1, I3.
I5  Progress: all n - f honest replicas leave a view with NULLIFY, which is enough for (a) and, if the leader is
    Byzantine, for (b). Their blocks, their decisions and the justification of their votes (F6) can be fetched from
    them. So eventually every honest replica can verify every honest report, and accepts any parent that the leader of a
    view may extend.

The tests: `test_f1_...` to `test_f6_...` of `tests/unit/net/consensus/simplex/test_fast_path.py`. The simulation checks
after every event that no two blocks of one height are certified or decided, and I5 once the faults stop;
`tests/simulation/scripts/bft_fast_*.txt` play the good case and the attack that F5 (b) prevents.
"""

from __future__ import annotations

from collections import Counter, defaultdict
from collections.abc import Mapping, Sequence
from itertools import combinations, product

from net.consensus.certificate import entry_digest, signed_bytes
from net.consensus.effects import Effect
from net.consensus.simplex.core import BftCore
from net.consensus.simplex.state import BftState
from net.consensus.simplex.views import NO_DIGEST, BftViews
from net.consensus.simplex.votes import NO_SLOT, Block, Slot
from net.consensus.simplex.voting import BftVoting
from net.messages import Committed, Entry, Phase, Propose, Vote
from net.storage.records import BlockRecord, NullifyRecord, Record, encode_record

_OTHERS_PER_NODE = 2

Chain = tuple[bytes, ...]
"""Digests of a view's blocks, the lowest first."""


def extendable(reports: Mapping[int, Sequence[Chain]], leader: int, quorum: int, enough: int) -> set[bytes | None]:
    """Return the digests of one view's blocks that a later view may extend (rule F5); None allows skipping the view.

    `leader` led the view. `reports` maps each node to the chains of blocks that its NULLIFY votes report. A Byzantine
    node may report several, and peers may rely on any of them. `enough` is n - 3f + 1.
    """
    found: set[bytes | None] = set()
    for chosen in combinations(sorted(reports), quorum):
        for chains in product(*(reports[node] for node in chosen)):
            longest = max(chains, key=len)
            if all(longest[: len(chain)] == chain for chain in chains):
                found.add(longest[-1] if longest else None)
            elif leader not in chosen:
                found |= _after_equivocation(chains, enough)
    return found


def _after_equivocation(chains: Sequence[Chain], enough: int) -> set[bytes | None]:
    support = Counter(digest for chain in chains for digest in chain)
    held = [[digest for digest in chain if support[digest] >= enough] for chain in chains]
    highest = max(held, key=len)
    tops: set[bytes | None] = {chain[-1] for chain in chains if chain and (not highest or highest[-1] in chain)}
    tops.add(highest[-1] if highest else None)
    return tops


class FastBftState(BftState):
    """A replica's state and voting commitments under the fast path's rules."""

    vote_phase = Phase.FAST

    def bind(self, slot: Slot, phase: Phase, digest: bytes) -> None:
        """Record this node's own vote, so that it never casts a conflicting one (F1).

        On the fast path, `finalize_top` tracks the height of its last FAST vote in the current view (F4).
        """
        if phase is not Phase.FAST:
            slot.finalize_voted = digest
            return
        slot.voted = digest
        if slot.view == self.view:
            self.voted_in_view = True
            self.finalize_top = max(self.finalize_top, slot.height)

    def block_record(self, block: Block) -> BlockRecord:
        return BlockRecord(self.epoch.number, self.witness, block.parent, block.entry, block.proposal.signature)

    def is_sought(self, slot: Slot, digest: bytes) -> bool:
        if slot.finalization is not None and slot.finalization.digest == digest:
            return True
        votes = len(slot.fast.signatures.get(digest, ())) + len(slot.finalize.signatures.get(digest, ()))
        reported = any(vote.digest == digest for vote in self.nullifications.every(slot.view))
        return votes > self.faults or reported or any(block.parent == digest for block in self.blocks.values())

    def may_extend(self, block: Block) -> bool:
        """Return whether rules F2 and F5 allow a vote for `block`, given its parent."""
        height, parent = block.entry.index, block.parent
        if height <= self.finalize_top:
            return False
        if height == self.committed_height + 1 and parent == self.committed_digest:
            if self.committed_view == self.view:
                known = self.last_certificate
                return known is not None and known.digest == parent and known.phase is Phase.FAST
        elif not self._leads_to_the_decided(parent):
            return False
        own = self.slots.get((self.view, height - 1))
        if own is not None and own.voted == parent:
            return True
        return not self.voted_in_view and Grounds(self).may_start(self.view, parent)

    def _leads_to_the_decided(self, digest: bytes) -> bool:
        block = self.blocks.get(digest)
        while block is not None and block.entry.index > self.committed_height + 1:
            block = self.blocks.get(block.parent)
        return block is not None and block.parent == self.committed_digest

    def start_parent(self) -> tuple[int, bytes] | None:
        """Return the height and digest that this view's first block extends (F5), or None if not yet known."""
        grounds = Grounds(self)
        for view in range(self.view - 1, max(self.committed_view, self.first_view) - 1, -1):
            parents = grounds.extendable(view)
            tops = [(self.blocks[digest].entry.index, digest) for digest in parents if digest is not None]
            if tops:
                return max(tops)
            if None not in parents:
                return None
        return (self.committed_height, self.committed_digest)

    # -- recovery -----------------------------------------------------------------------------------------------------

    def nullify_record(self, vote: Vote) -> NullifyRecord:
        """Return the durable log record for any node's NULLIFY `vote` (F6)."""
        number = self.epoch.number
        return NullifyRecord(number, self.witness, vote.view, vote.height, vote.digest, vote.voter, vote.signature)

    def live_records(self) -> tuple[bytes, ...]:
        votes = [vote for view in self.nullifications.views for vote in self.nullifications.every(view)]
        others = [encode_record(self.nullify_record(vote)) for vote in votes if vote.voter != self.node]
        return (*super().live_records(), *others)

    def restore(self, record: Record) -> Sequence[Committed]:
        if not isinstance(record, NullifyRecord):
            return super().restore(record)
        if record.view >= self.committed_view:
            vote = Vote(
                record.epoch, Phase.NULLIFY, record.view, record.height, record.digest, record.voter, record.signature
            )
            if self.nullifications.of(record.view, record.voter) in (None, vote):
                self.nullifications.add(vote)
            else:
                self.nullifications.add_other(vote, _OTHERS_PER_NODE * len(self.nodes))
        return ()


class FastBftViews(BftViews):
    """View changes on the fast path, where a NULLIFY vote reports the sender's last vote in the view."""

    _state: FastBftState

    def _report(self) -> tuple[int, bytes]:
        """Return the height and digest of this node's last vote in the current view (F4)."""
        state = self._state
        height = max(0, state.finalize_top)
        slot = state.slots.get((state.view, height))
        return height, NO_DIGEST if slot is None or slot.voted is None else slot.voted

    def _cast_nullify(self, view: int, height: int, digest: bytes) -> None:
        """Cast a NULLIFY vote (rule F4), unless `view` precedes the last committed view.

        Votes of such views have been discarded, so a new vote could contradict one that this node already sent.
        """
        if view >= self._state.committed_view:
            super()._cast_nullify(view, height, digest)

    def on_nullify(self, sender: int, vote: Vote, now: float) -> None:
        if vote.view >= self._state.view or vote not in self._state.nullifications.every(vote.view):
            super().on_nullify(sender, vote, now)
        elif sender == vote.voter:
            self.answer_laggard(sender, vote.view, now)

    def _keep_nullify(self, vote: Vote) -> None:
        """Store and persist a peer's NULLIFY vote, which may be needed to justify this node's votes (F6)."""
        super()._keep_nullify(vote)
        self._out.persist(self._state.nullify_record(vote))

    def _on_second_nullify(self, sender: int, vote: Vote, now: float) -> None:
        """Handle a second NULLIFY vote by the same voter in one view, which only a Byzantine voter casts.

        Store it if another node relayed it, because that node may rely on it (F6).
        """
        state = self._state
        if sender != vote.voter and state.nullifications.add_other(vote, _OTHERS_PER_NODE * len(state.nodes)):
            self._out.persist(state.nullify_record(vote))
            self._go_on(now)


class FastBftVoting(BftVoting):
    """Voting on the fast path: a proposal's signature is not a vote, and one FAST certificate decides a block."""

    def _vote_for_own(self, slot: Slot, block: Block, signature: bytes, now: float) -> None:
        """Vote for the block that this node proposed. The vote, unlike the proposal, waits for a disk sync (F1)."""
        slot.notarize.add(self._state.node, block.digest, signature)
        self._vote(slot, block, now)

    def on_propose(self, sender: int, message: Propose, now: float) -> Slot | None:
        """Store a proposal that its leader signed, and return its slot; return None if it is not stored.

        A second proposal for the same slot is stored only if a certificate, a vote or another block refers to it.
        """
        state = self._state
        view, height, leader = message.view, message.height, message.leader
        if leader != state.leader_of(view) or not self._views.in_range(sender, view, height, now):
            return None
        entry = Entry(height, view, message.kind, message.payload)
        digest = entry_digest(message.parent, entry)
        if digest in state.blocks:
            return None
        known = state.slots.get((view, height), NO_SLOT)
        if not state.has_room(message) and not state.is_sought(known, digest):
            return None
        said = signed_bytes(state.context, Phase.NOTARIZE, view, height, digest)
        if not self._verifier.verifies(leader, said, message.signature):
            if sender == leader:
                self._out.suspect(sender, f"proposal of view {view} with a wrong signature")
            return None
        slot = state.slot(view, height)
        if slot.notarize.digest_of.get(leader, digest) == digest:
            slot.notarize.add(leader, digest, message.signature)
        else:
            self._accuse(slot, Phase.NOTARIZE, leader, digest, message.signature, now)
            if not state.is_sought(slot, digest):
                return None
        state.blocks[digest] = Block(entry, message.parent, digest, message)
        return slot

    def _cast(
        self, slot: Slot, phase: Phase, digest: bytes, signature: bytes, block: Block | None, sync: bool = True
    ) -> None:
        """Record a vote. With the first vote of a view, also persist the blocks that justify it (F6)."""
        state = self._state
        if phase is Phase.FAST and slot.view == state.view and not state.voted_in_view:
            for each in state.blocks.values():
                if not each.persisted and each is not block:
                    each.persisted = True
                    self._out.persist(state.block_record(each))
        super()._cast(slot, phase, digest, signature, block, sync)

    def check_quorums(self, slot: Slot, now: float) -> None:
        """Build and process a certificate if `slot` has a quorum of FAST or FINALIZE votes (F3)."""
        for phase in (Phase.FAST, Phase.FINALIZE):
            if slot.finalization is None and (made := self._state.certificate(slot, phase, slot.tally(phase))):
                self._on_certificate(slot, made, now)


class FastBftCore(BftCore):
    """The Byzantine core for an epoch that uses the fast path.

    Each part subclasses its ordinary counterpart and overrides only what rules F1 to F6 change, so that the rest is
    written and proved once.
    """

    state_type = FastBftState
    vote_phase = FastBftState.vote_phase
    views_type = FastBftViews
    voting_type = FastBftVoting

    def start(self, now: float) -> list[Effect]:
        """Start the core, in the later of two views: that of its stored votes, and that of the last committed entry."""
        self.state.restore_view(self.state.committed_view)
        return super().start(now)


def _state_of(core: FastBftCore | BftState) -> BftState:
    return core.state if isinstance(core, BftCore) else core


class Grounds:
    """Evaluates rule F5: which parents a view may start from, given a replica's current NULLIFY votes and blocks."""

    def __init__(self, core: FastBftCore | BftState) -> None:
        self._state = _state_of(core)
        self._extendable: dict[int, set[bytes | None]] = {}

    def may_start(self, view: int, parent: bytes) -> bool:
        """Return whether the first block of `view` may extend `parent`."""
        state = self._state
        last = max(state.committed_view, state.first_view)
        if parent != state.committed_digest:
            block = state.blocks.get(parent)
            if block is None or not last <= block.entry.term < view or parent not in self.extendable(block.entry.term):
                return False
            last = block.entry.term + 1
        return all(None in self.extendable(each) for each in range(last, view))

    def extendable(self, view: int) -> set[bytes | None]:
        """Return the digests in `view` that a later view may extend, plus None if `view` may be skipped."""
        if view not in self._extendable:
            state = self._state
            reports: defaultdict[int, list[Chain]] = defaultdict(list)
            for vote in state.nullifications.every(view):
                if (chain := self._chain(vote)) is not None:
                    reports[vote.voter].append(chain)
            self._extendable[view] = extendable(reports, state.leader_of(view), state.quorum, enough_reports(state))
        return self._extendable[view]

    def _chain(self, vote: Vote) -> Chain | None:
        """Return the digests of the undecided blocks that a NULLIFY `vote` says its voter voted for in that view.

        Return None if this claim is invalid or cannot be verified.
        """
        state = self._state
        if vote.height <= state.committed_height:
            return ()
        block = state.blocks.get(vote.digest)
        if block is None or (block.entry.term, block.entry.index) != (vote.view, vote.height):
            return None
        chain: list[bytes] = []
        start: bytes | None = None
        while True:
            if not state.accepts(block.entry.kind, block.entry.payload, block.entry.index):
                return None
            if block.entry.term == vote.view:
                chain.append(block.digest)
                start = block.parent
            below = block.entry.index - 1
            if below == state.committed_height:
                break
            older = state.blocks.get(block.parent)
            if older is None or older.entry.index != below or older.entry.term > block.entry.term:
                return None
            block = older
        if block.parent != state.committed_digest:
            return ()
        assert start is not None
        continues = start == state.committed_digest and state.committed_view == vote.view
        if not continues and not self.may_start(vote.view, start):
            return None
        return tuple(reversed(chain))


def enough_reports(core: FastBftCore | BftState) -> int:
    """Return n - 3f + 1, the threshold of rule F5 for a view whose leader signed conflicting blocks.

    In a quorum of NULLIFY votes without the leader's, at least this many report any block that was decided.
    """
    state = _state_of(core)
    return len(state.nodes) - 3 * state.faults + 1
