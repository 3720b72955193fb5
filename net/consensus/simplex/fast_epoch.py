"""Continues a stored epoch that ran the fast path, with the ordinary protocol, until the upgrade entry ends it.

Before log version 8, a session could decide a block by a single quorum of FAST votes. After a crash those votes may be
the only trace of a decision whose orders were sent. A replica casts no further FAST vote, and keeps its last one as a
*lock*. It relies on one property of the fast path: every decided block that an honest replica voted for is in the chain
of that replica's last vote.

The ordinary protocol (`net.consensus.simplex.core`) starts in a view above all stored ones, with two more rules:

L1  A view's first block may extend a chain of blocks from the stored views, although none of them is notarized. As in
    R3, a quorum must have given up every ordinary view before it.
L2  A replica votes for such a block only if that chain holds its lock, and it accepts the blocks above the lock. A lock
    lapses once the log has reached it or has taken another branch.

No decided block is lost: q - f honest replicas voted for it, and q - f vote for the lowest ordinary block of any
notarized chain. One replica is in both sets, and L2 makes it insist on the decided block. R6 then commits the stored
blocks unchanged, so the entries are the same as on a replica that committed them before the crash.

A leader extends its own lock, so views change until the replica with the longest one leads. That takes a quorum whose
locks are on one chain. Locks differ only if the crash interrupted a change of view, or followed an equivocation.
"""

from __future__ import annotations

from collections.abc import Sequence
from typing import Final

from net.consensus.simplex.core import BftCore
from net.consensus.simplex.state import BftState
from net.consensus.simplex.votes import Block
from net.messages import Committed, Phase
from net.storage.records import BlockRecord, NullifyRecord, Record, VoteRecord, encode_record

FAST_PATH_VOTERS: Final = (4, 5)
"""With any other number of voters, an epoch of such a session ran the ordinary protocol."""


class FastEpochState(BftState):
    """A replica's state in an epoch whose stored views ran the fast path."""

    views_skipped = 1_000_000_000
    """More views than any stored epoch has. It is a multiple of the number of voters, so the first leader stays."""

    _lock: VoteRecord | None = None

    @property
    def in_first_view(self) -> bool:
        """Always False: the stored views came first, so every leader must begin with an empty block."""
        return False

    def may_extend(self, block: Block) -> bool:
        chain = self._stored_chain(block.entry.index - 1, block.parent)
        if chain is None:
            return super().may_extend(block)
        locked = self._locked_chain()
        if self.voted_in_view or chain[: len(locked)] != locked:
            return False
        unchecked = [each.entry for each in chain[len(locked) :]]
        is_valid = all(self.accepts(entry.kind, entry.payload, entry.index) for entry in unchecked)
        return is_valid and self.may_skip(range(self.first_view, self.view))

    def start_parent(self) -> tuple[int, bytes] | None:
        start = super().start_parent()
        locked = self._locked_chain()
        if locked and start == (self.committed_height, self.committed_digest):
            return (locked[-1].entry.index, locked[-1].digest)
        return start

    def _locked_chain(self) -> list[Block]:
        """Return the uncommitted blocks up to the lock, lowest first; none if there is no lock or it has lapsed."""
        if self._lock is None:
            return []
        return self._stored_chain(self._lock.height, self._lock.digest) or []

    def _stored_chain(self, height: int, digest: bytes) -> list[Block] | None:
        """Return the uncommitted blocks up to `digest` at `height`, lowest first.

        Return None unless they continue the log, and they and the last committed entry are all from stored views.
        """
        chain: list[Block] = []
        view = self.first_view - 1
        while height > self.committed_height:
            block = self.blocks.get(digest)
            if block is None or block.entry.index != height or block.entry.term > view:
                return None
            chain.insert(0, block)
            view = block.entry.term
            digest = block.parent
            height -= 1
        continues_log = (height, digest) == (self.committed_height, self.committed_digest)
        return chain if continues_log and self.committed_view <= view else None

    def block_record(self, block: Block) -> BlockRecord:
        """Keep the leader's signature, without which a peer would not take a block that has no certificate."""
        return BlockRecord(self.epoch.number, self.witness, block.parent, block.entry, block.proposal.signature)

    def live_records(self) -> tuple[bytes, ...]:
        lock = () if self._lock is None else (encode_record(self._lock),)
        return (*super().live_records(), *lock)

    def restore(self, record: Record) -> Sequence[Committed]:
        match record:
            case VoteRecord(phase=Phase.FAST):
                if self._lock is None or (record.view, record.height) > (self._lock.view, self._lock.height):
                    self._lock = record
            case NullifyRecord():
                pass
            case VoteRecord(phase=Phase.NULLIFY) if record.view < self.first_view:
                pass
            case _:
                return super().restore(record)
        return ()


class FastEpochCore(BftCore):
    """The Byzantine core for an epoch whose stored views ran the fast path."""

    state_type = FastEpochState
