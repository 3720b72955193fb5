"""Simulated Byzantine nodes ("liars"): real replicas whose messages an adversary rewrites and signs with their keys."""

from __future__ import annotations

from dataclasses import replace
from random import Random

from net.consensus.certificate import GENESIS_DIGEST, entry_digest, signed_bytes
from net.consensus.epoch import SwitchError, decode_switch, encode_switch, first_epoch
from net.consensus.membership import all_voters
from net.consensus.replica.checkpoint import Checkpoint, sign_checkpoint
from net.messages import (
    AppendEntries,
    CertificateNotice,
    CheckpointCertificate,
    CheckpointVote,
    CommittedEntries,
    ConsensusMessage,
    Entry,
    EntryKind,
    EvidenceNotice,
    FetchBlock,
    Forward,
    Mode,
    Phase,
    Propose,
    SnapshotChunk,
    Vote,
)
from net.simulation.keys import OPERATOR, context_of, roster_of, signer
from net.simulation.malformed import false_switches, malformed

_WITNESSING = (Propose, Vote, CertificateNotice, FetchBlock, EvidenceNotice, Forward)
_SWITCHES = 0.05
"""Probability that a Byzantine leader replaces a proposal with a mode switch that no operator signed."""
_FORGERIES = 0.05
"""Probability that a `SwitchForger` sends a forged mode switch along with a message."""


class Adversary:
    """Controls the Byzantine nodes, choosing a random attack for each message that they send.

    The attacks: drop the message, equivocate, sign false votes, replay old messages, start a view from an outdated
    block, give up a view that it has voted in, offer a checkpoint that nobody else signed, propose a switch that no
    operator signed, and send malformed messages (`net.simulation.malformed`).
    """

    def __init__(self, liars: tuple[int, ...], n: int) -> None:
        self.liars = liars
        self.n = n
        self._said: list[ConsensusMessage] = []
        self._blocks: list[tuple[int, bytes]] = [(0, GENESIS_DIGEST)]
        self._chunk: SnapshotChunk | None = None
        self._starts: dict[tuple[int, int], Propose] = {}
        self._switches: dict[tuple[int, int], Propose | None] = {}
        self._epoch = first_epoch(Mode.BFT, 0, all_voters(roster_of(n)))

    def overhear(self, message: ConsensusMessage) -> None:
        """Observe any node's message, remembering all proposals and the first chunk of the latest snapshot."""
        if isinstance(message, SnapshotChunk) and message.offset == 0:
            self._chunk = message
        if isinstance(message, Propose):
            entry = Entry(message.height, message.view, message.kind, message.payload)
            block = (message.height, entry_digest(message.parent, entry))
            if block not in self._blocks[-20:]:
                self._blocks.append(block)

    def hears(self, message: ConsensusMessage) -> bool:
        """Return whether `message` is delivered to the Byzantine nodes' replicas."""
        return True

    def rewrite(self, sender: int, to: int, message: ConsensusMessage, random: Random) -> list[ConsensusMessage]:
        """Return the messages that the Byzantine `sender` sends to `to` in place of `message`."""
        if len(self._said) < 200:
            self._said.append(message)
        odd = malformed(to, message, self.n, self._chunk, random)
        if odd is not None:
            return [odd, message] if random.random() < 0.5 else [odd]
        draw = random.random()
        if draw < 0.1:
            return []
        if draw < 0.2:
            return [message, random.choice(self._said)]
        if isinstance(message, Propose) and message.kind is EntryKind.NOOP and message.leader == sender:
            return [self._older_start(sender, message, random)]
        if isinstance(message, Propose) and message.leader == sender:
            switch = self._false_switch(sender, message, random)
            if switch is not None:
                return [switch]
        if isinstance(message, Propose) and (draw < 0.7 or to % 2):
            return [self._other_proposal(sender, to, message)]
        if isinstance(message, Vote):
            return self._votes(sender, to, message, draw)
        if isinstance(message, CommittedEntries) and draw < 0.6:
            return [self._false_history(message)]
        if isinstance(message, CheckpointVote) and draw < 0.6:
            return [message, self._false_snapshot(sender, message)]
        return [message]

    def _other_proposal(self, sender: int, to: int, message: Propose) -> ConsensusMessage:
        """Return a validly signed proposal that has a different payload for odd-numbered recipients."""
        payload = message.payload + b" twin" if to % 2 and message.kind is EntryKind.DATA else message.payload
        return self._signed(sender, replace(message, payload=payload))

    def _signed(self, sender: int, message: Propose) -> Propose:
        digest = entry_digest(message.parent, Entry(message.height, message.view, message.kind, message.payload))
        said = signed_bytes(self._context(message.epoch), Phase.NOTARIZE, message.view, message.height, digest)
        return replace(message, signature=signer(sender)(said))

    def _older_start(self, sender: int, message: Propose, random: Random) -> ConsensusMessage:
        """Rewrite a view's first proposal to extend a randomly chosen recent block, which may fork the chain below a
        finalized block. All recipients get the same rewritten proposal."""
        key = (message.view, message.height)
        if key not in self._starts:
            height, parent = random.choice([*self._blocks[-3:], (message.height - 1, message.parent)])
            self._starts[key] = self._signed(sender, replace(message, height=height + 1, parent=parent))
        return self._starts[key]

    def _false_switch(self, sender: int, message: Propose, random: Random) -> Propose | None:
        """Occasionally rewrite `message` to propose a forged switch of consensus mode; otherwise return None. All
        recipients get the same result."""
        key = (message.view, message.height)
        if key not in self._switches:
            switch = None
            if random.random() < _SWITCHES:
                payload = random.choice(false_switches(self.n))
                switch = self._signed(sender, replace(message, kind=EntryKind.SWITCH, payload=payload))
            self._switches[key] = switch
        return self._switches[key]

    def _votes(self, sender: int, to: int, vote: Vote, draw: float) -> list[ConsensusMessage]:
        context = self._context(vote.epoch)
        sign = signer(sender)
        if draw < 0.3:
            return [replace(vote, signature=bytes(64))]
        if vote.voter != sender:
            return [vote]
        if vote.phase is Phase.NULLIFY and draw < 0.7:
            height = vote.height + (5 if to % 2 else 0)
            return [
                replace(
                    vote,
                    height=height,
                    signature=sign(signed_bytes(context, vote.phase, vote.view, height, vote.digest)),
                )
            ]
        if draw < 0.5:
            digest = bytes([to]) * 32
            said = signed_bytes(context, vote.phase, vote.view, vote.height, digest)
            return [replace(vote, digest=digest, signature=sign(said)), vote]
        if draw < 0.65:
            # Give up the view, but keep voting in it.
            said = signed_bytes(context, Phase.NULLIFY, vote.view, 0, GENESIS_DIGEST)
            return [Vote(vote.epoch, Phase.NULLIFY, vote.view, 0, GENESIS_DIGEST, sender, sign(said)), vote]
        if draw < 0.75 and vote.phase is Phase.NOTARIZE:
            # Vote to finalize a block that is not notarized yet.
            said = signed_bytes(context, Phase.FINALIZE, vote.view, vote.height, vote.digest)
            return [vote, replace(vote, phase=Phase.FINALIZE, signature=sign(said))]
        return [vote]

    def _context(self, epoch: int) -> bytes:
        return context_of(epoch)

    def _false_history(self, message: CommittedEntries) -> ConsensusMessage:
        entries = tuple(
            replace(each, entry=replace(each.entry, payload=each.entry.payload + b" false")) for each in message.entries
        )
        return replace(message, commit_index=message.commit_index + 3, entries=entries)

    def _false_snapshot(self, sender: int, vote: CheckpointVote) -> ConsensusMessage:
        """Return a checkpoint that is ahead of all nodes and signed only by `sender`."""
        index = vote.index + 3
        checkpoint = Checkpoint(self._epoch, index, bytes(32), 1, 0, (), b"a state that never was")
        signed = sign_checkpoint(checkpoint, sender, signer(sender))
        certificate = CheckpointCertificate(index, signed.digest, (sender,), (signed.signature,))
        data = checkpoint.encode()
        return SnapshotChunk(vote.epoch, 0, len(data), certificate, data)


CENSORED = b"censored"
"""The prefix of the payloads that a `Censor` tries to keep out of the log."""


class Censor(Adversary):
    """An adversary that follows the protocol, but ignores any `Forward` with a payload that starts with `CENSORED`."""

    def hears(self, message: ConsensusMessage) -> bool:
        payloads = message.payloads if isinstance(message, Forward) else ()
        return not any(payload.startswith(CENSORED) for payload in payloads)

    def rewrite(self, sender: int, to: int, message: ConsensusMessage, random: Random) -> list[ConsensusMessage]:
        return [message]


class WitnessAdversary(Adversary):
    """An adversary for AUTO mode, which runs both Raft and BFT consensus. It tampers only with BFT messages and
    `Forward` messages, because Raft does not tolerate Byzantine faults."""

    def rewrite(self, sender: int, to: int, message: ConsensusMessage, random: Random) -> list[ConsensusMessage]:
        if not isinstance(message, _WITNESSING):
            return [message]
        return [each for each in super().rewrite(sender, to, message, random) if isinstance(each, _WITNESSING)]

    def _context(self, epoch: int) -> bytes:
        return context_of(epoch, witness=True)


class SwitchForger(Adversary):
    """An adversary that follows the protocols, but also forwards unauthorised mode switches.

    It replays observed switches in whichever epoch is running, either unchanged or altered.
    """

    def __init__(self, liars: tuple[int, ...], n: int) -> None:
        super().__init__(liars, n)
        self._orders: list[bytes] = []

    def overhear(self, message: ConsensusMessage) -> None:
        """Remember the last few switches that were forwarded, proposed or appended, newest last."""
        said: list[tuple[EntryKind, bytes]] = []
        if isinstance(message, Forward):
            said = [(message.kind, payload) for payload in message.payloads]
        elif isinstance(message, Propose):
            said = [(message.kind, message.payload)]
        elif isinstance(message, AppendEntries):
            said = [(entry.kind, entry.payload) for entry in message.entries]
        for kind, payload in said:
            if kind is EntryKind.SWITCH and payload not in self._orders:
                self._orders = [*self._orders[-5:], payload]

    def rewrite(self, sender: int, to: int, message: ConsensusMessage, random: Random) -> list[ConsensusMessage]:
        if random.random() > _FORGERIES:
            return [message]
        # Never alter a forgery again: a second change might restore what the operator signed.
        forged = self._altered(random.choice(self._orders), random) if self._orders else None
        payload = random.choice(false_switches(self.n)) if forged is None else forged
        return [message, Forward(message.epoch, EntryKind.SWITCH, (payload,))]

    def _altered(self, payload: bytes, random: Random) -> bytes:
        try:
            order, hint = decode_switch(payload)
        except SwitchError:
            return payload
        match random.randrange(4):
            case 0:
                order = replace(order, mode=random.choice(tuple(Mode)))
            case 1:
                order = replace(order, author=random.choice((*self.liars, OPERATOR + 1)))
            case 2:
                order = replace(order, signature=random.randbytes(64))
        return encode_switch(order, hint)
