"""Votes of the Byzantine protocol: tallies per slot, NULLIFY votes per view, and proofs of contradictory votes."""

from __future__ import annotations

from dataclasses import dataclass, field, replace
from typing import Any, Final

import msgpack

from net.consensus.certificate import Verifier, signed_bytes
from net.messages import Certificate, Entry, Phase, Propose, Vote


@dataclass(slots=True)
class Block:
    """A proposed block: its entry, its parent's digest, and the original proposal for relaying."""

    entry: Entry
    parent: bytes
    digest: bytes
    proposal: Propose
    persisted: bool = False


@dataclass(slots=True)
class Tally:
    """Verified votes of one phase at one view and height: each voter's first digest, and the signatures per digest."""

    digest_of: dict[int, bytes] = field(default_factory=dict)
    signatures: dict[bytes, dict[int, bytes]] = field(default_factory=dict)
    accused: set[int] = field(default_factory=set)

    def add(self, voter: int, digest: bytes, signature: bytes) -> int:
        self.digest_of[voter] = digest
        votes = self.signatures.setdefault(digest, {})
        votes[voter] = signature
        return len(votes)


@dataclass(slots=True)
class Slot:
    """The votes and certificates for one height in one view.

    `voted` and `finalize_voted` are the digests that this node voted for; once set, they never change.
    """

    view: int
    height: int
    voted: bytes | None = None
    finalize_voted: bytes | None = None
    notarize: Tally = field(default_factory=Tally)
    finalize: Tally = field(default_factory=Tally)
    notarization: Certificate | None = None
    finalization: Certificate | None = None
    late: dict[tuple[Phase, int], Vote] = field(default_factory=dict)
    """Each voter's first vote that arrived after the quorum, unverified. It is kept to detect equivocation."""

    def tally(self, phase: Phase) -> Tally:
        return self.notarize if phase is Phase.NOTARIZE else self.finalize

    def has_vote(self, phase: Phase, voter: int) -> bool:
        return voter in self.tally(phase).digest_of or (phase, voter) in self.late

    def other_vote(self, vote: Vote) -> Vote | None:
        """Return a stored vote with the same voter and phase as `vote` but a different digest, or None."""
        tally = self.tally(vote.phase)
        counted = tally.digest_of.get(vote.voter)
        if counted is not None and counted != vote.digest:
            return replace(vote, digest=counted, signature=tally.signatures[counted][vote.voter])
        late = self.late.get((vote.phase, vote.voter))
        return late if late is not None and late.digest != vote.digest else None


NO_SLOT: Final = Slot(-1, -1)
"""An empty placeholder for lookups of a missing slot. It must never be modified."""


class Nullifications:
    """Stores NULLIFY votes by view and voter. Such a vote abandons its view for all blocks at its height and above."""

    def __init__(self, quorum: int) -> None:
        self._quorum = quorum
        self._votes: dict[int, dict[int, Vote]] = {}

    def add(self, vote: Vote) -> None:
        self._votes.setdefault(vote.view, {}).setdefault(vote.voter, vote)

    def of(self, view: int, voter: int) -> Vote | None:
        return self._votes.get(view, {}).get(voter)

    def votes(self, view: int) -> list[Vote]:
        return list(self._votes.get(view, {}).values())

    def all_of(self, voter: int) -> list[Vote]:
        return [votes[voter] for votes in self._votes.values() if voter in votes]

    def count(self, view: int) -> int:
        return len(self._votes.get(view, {}))

    def lowest_height(self, view: int) -> int | None:
        """Return the lowest height from which a quorum gave up `view`, or None without a quorum."""
        heights = sorted(vote.height for vote in self._votes.get(view, {}).values())
        return heights[self._quorum - 1] if len(heights) >= self._quorum else None

    def gives_up(self, view: int, height: int) -> bool:
        """Return whether a quorum gave up all heights from `height` on in `view`, so none of them can be finalized."""
        lowest = self.lowest_height(view)
        return lowest is not None and lowest <= height

    def highest_view_with(self, count: int) -> int | None:
        views = [view for view, votes in self._votes.items() if len(votes) >= count]
        return max(views, default=None)

    def forget_below(self, view: int) -> None:
        for old in [each for each in self._votes if each < view]:
            del self._votes[old]


# Proof of equivocation: two votes by one node, of which an honest node would sign at most one.
# Anybody with the node's public key can verify it at any time. A proof includes the context in which its votes were
# signed, so the node that relays it need not be trusted.

PROOFS_PER_CULPRIT_MAX = 16
"""Limit on the proofs kept per culprit and epoch; more would add nothing."""


class EvidenceError(ValueError):
    """The votes do not prove equivocation; the message says why."""


@dataclass(frozen=True, slots=True)
class Contradiction:
    """Two contradictory votes by one node, signed in the epoch that `context` identifies."""

    context: bytes
    first: Vote
    second: Vote

    @property
    def culprit(self) -> int:
        return self.first.voter

    @property
    def reason(self) -> str:
        first = self.first
        if first.phase is Phase.NULLIFY:
            return f"signed two NULLIFY votes in view {first.view}"
        return f"signed two {first.phase.name} votes in view {first.view} at height {first.height}"

    def check(self, verifier: Verifier) -> None:
        """Raise `EvidenceError` unless both votes are validly signed and contradict each other.

        See rules R1 and R5 of `net.consensus.simplex.core`. A FINALIZE vote in a view that its voter gave up is no
        contradiction, because a node may confirm a block that is already decided (R6).
        """
        first, second = self.first, self.second
        if first.voter != second.voter or first.view != second.view:
            raise EvidenceError(
                "invalid evidence of double voting: votes from different nodes or views do not conflict"
            )
        if not _contradict(first, second):
            raise EvidenceError(
                "invalid evidence of double voting: the two votes do not conflict, so an honest node may sign both"
            )
        for vote in (first, second):
            said = signed_bytes(self.context, vote.phase, vote.view, vote.height, vote.digest)
            if not verifier.verifies(vote.voter, said, vote.signature):
                raise EvidenceError(f"invalid evidence of double voting: a vote is not signed by node {vote.voter}")

    def encode(self) -> bytes:
        packed: bytes = msgpack.packb((1, self.context, _fields(self.first), _fields(self.second)))
        return packed


def _contradict(first: Vote, second: Vote) -> bool:
    if first.phase is not second.phase:
        return False
    if first.phase is Phase.NULLIFY:
        return (first.height, first.digest) != (second.height, second.digest)
    return first.height == second.height and first.digest != second.digest


def _fields(vote: Vote) -> tuple[Any, ...]:
    return (vote.epoch, int(vote.phase), vote.view, vote.height, vote.digest, vote.voter, vote.signature)
