"""Byzantine nodes for the fast path: they equivocate on whole chains, vote for both, and misreport their votes."""

from __future__ import annotations

from collections import defaultdict
from dataclasses import replace
from random import Random

from net.consensus.certificate import GENESIS_DIGEST, entry_digest, signed_bytes
from net.consensus.membership import byzantine_quorum
from net.messages import (
    Certificate,
    CertificateNotice,
    ConsensusMessage,
    Entry,
    EntryKind,
    Mode,
    Phase,
    Propose,
    Vote,
)
from net.simulation.byzantine import Adversary
from net.simulation.keys import signer

Place = tuple[int, int]
_PLACES_KEPT = 48


class FastAdversary(Adversary):
    """An `Adversary` with further attacks on the fast path.

    It proposes a different chain to each half of the cluster and votes in both. When it gives up a view, it reports a
    different last vote to each node. It also reveals a certificate to a single node, sometimes after the view has
    ended. If the view change has lost that block, the node then commits a conflicting entry, which the checks detect.
    """

    def __init__(self, liars: tuple[int, ...], n: int) -> None:
        super().__init__(liars, n, fast_path=True)
        self._twin_of: dict[bytes, bytes] = {}
        self._digests: dict[Place, dict[bytes, bytes]] = {}
        """The parent of each proposed block, keyed by (view, height) and then by the block's digest."""
        self._heard: defaultdict[tuple[int, int, bytes], dict[int, bytes]] = defaultdict(dict)

    def overhear(self, message: ConsensusMessage) -> None:
        """Observe any node's message, also remembering all proposals and FAST votes by view and height."""
        super().overhear(message)
        if isinstance(message, Propose):
            entry = Entry(message.height, message.view, message.kind, message.payload)
            place = self._digests.setdefault((message.view, message.height), {})
            place[entry_digest(message.parent, entry)] = message.parent
            while len(self._digests) > _PLACES_KEPT:
                del self._digests[next(iter(self._digests))]
        elif isinstance(message, Vote) and message.phase is Phase.FAST:
            self._heard[message.view, message.height, message.digest][message.voter] = message.signature

    def rewrite(self, sender: int, to: int, message: ConsensusMessage, random: Random) -> list[ConsensusMessage]:
        out = super().rewrite(sender, to, message, random)
        for each in out:
            self.overhear(each)
        draw = random.random()
        if draw < 0.3 and (secret := self._secret(sender, to, late=draw > 0.05)) is not None:
            out.append(secret)
        return out

    def _other_proposal(self, sender: int, to: int, message: Propose) -> ConsensusMessage:
        """Equivocate: return `message` if `to` is even, and a proposal on a conflicting chain if `to` is odd."""
        if not to % 2:
            return message
        parent = self._twin_of.get(message.parent, message.parent)
        payload = message.payload + b" twin" if message.kind is EntryKind.DATA else message.payload
        twin = entry_digest(parent, Entry(message.height, message.view, message.kind, payload))
        before = entry_digest(message.parent, Entry(message.height, message.view, message.kind, message.payload))
        self._twin_of[before] = twin
        return replace(
            message, parent=parent, payload=payload, signature=self._signed(sender, Phase.NOTARIZE, message, twin)
        )

    def _signed(self, sender: int, phase: Phase, place: Propose | Vote, digest: bytes) -> bytes:
        return signer(sender)(signed_bytes(self._context(1), phase, place.view, place.height, digest))

    def _votes(self, sender: int, to: int, vote: Vote, draw: float) -> list[ConsensusMessage]:
        if vote.voter != sender or vote.phase not in (Phase.FAST, Phase.NULLIFY) or draw > 0.85:
            return [vote] if draw > 0.85 else super()._votes(sender, to, vote, draw)
        if vote.phase is Phase.NULLIFY:
            return [self._misreport(sender, to, vote, draw)]
        # Vote for the twin block, or for every known proposal at this view and height.
        known = [*self._digests.get((vote.view, vote.height), {}), vote.digest]
        wanted = [self._twin_of.get(vote.digest, vote.digest)] if draw < 0.5 and to % 2 else dict.fromkeys(known)
        return [replace(vote, digest=each, signature=self._signed(sender, Phase.FAST, vote, each)) for each in wanted]

    def _misreport(self, sender: int, to: int, vote: Vote, draw: float) -> Vote:
        """Return a NULLIFY vote that misreports the sender's last vote in the view. It claims either that there was no
        vote, or that the vote was for an arbitrary block proposed in that view."""
        told = (0, GENESIS_DIGEST)
        places = sorted(place for place in self._digests if place[0] == vote.view)
        if places and draw > 0.35:
            place = places[-1] if draw > 0.5 else places[(to + vote.view) % len(places)]
            digests = list(self._digests[place])
            told = (place[1], digests[-1] if draw > 0.6 else digests[to % len(digests)])
        return self._nullify(sender, vote, *told)

    def _nullify(self, sender: int, vote: Vote, height: int, digest: bytes) -> Vote:
        said = signed_bytes(self._context(1), Phase.NULLIFY, vote.view, height, digest)
        return replace(vote, height=height, digest=digest, signature=signer(sender)(said))

    def _secret(self, sender: int, to: int, late: bool) -> CertificateNotice | None:
        """Build a certificate from overheard FAST votes and `sender`'s own, to be revealed only to node `to`. If `late`
        is set, consider only views that have ended. Return None if no suitable block has enough votes."""
        quorum = byzantine_quorum(self.n)
        latest = max((view for view, _ in self._digests), default=0)
        for (view, height), digests in reversed(self._digests.items()):
            if (view + height) % self.n != to or (late and view == latest):
                continue
            for digest, parent in digests.items():
                heard = self._heard.get((view, height, digest), {})
                if len(heard.keys() | {sender}) >= quorum:
                    said = signed_bytes(self._context(1), Phase.FAST, view, height, digest)
                    votes = {**heard, sender: signer(sender)(said)}
                    signers = tuple(sorted(votes)[:quorum])
                    marks = tuple(votes[node] for node in signers)
                    certificate = Certificate(
                        Mode.BFT, 1, self._context(1), Phase.FAST, view, height, parent, digest, signers, marks
                    )
                    return CertificateNotice(1, certificate)
        return None
