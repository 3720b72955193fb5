"""Certified checkpoints: a state that replaces a prefix of the log, and the signatures that certify it.

Both protocols use one mechanism (Castro and Liskov 1999, §4.3; Raft §7). At every committed index that is a multiple of
the interval, each voter signs a digest of everything that a joining node needs to continue from there. A majority of
signatures over the same digest makes the checkpoint stable. Any majority includes f + 1 voters and so an honest one,
which means that a lagging node need not trust the peer that sends the checkpoint.
"""

from __future__ import annotations

import struct
from collections.abc import Callable, Mapping
from dataclasses import dataclass, field
from functools import cached_property
from hashlib import sha256
from typing import Final

import msgpack

from net.consensus.certificate import FIRST_RULES, Verifier
from net.consensus.epoch import Epoch, make_epoch
from net.consensus.membership import (
    Membership,
    MembershipError,
    decode_membership,
    encode_membership,
    majority,
    weak_quorum,
)
from net.messages import CheckpointCertificate, CheckpointVote, Mode
from net.storage.records import WarrantRecord

_LABEL: Final = b"tradetui.checkpoint.1"
_SIGNED: Final = struct.Struct("<Q")
_VOTES_KEPT_PER_VOTER: Final = 4
CHECKPOINT_BYTES_MAX: Final = 48 * 1024 * 1024
"""Largest encoded checkpoint. It must fit into one record of the durable log."""
STATE_BYTES_MAX: Final = CHECKPOINT_BYTES_MAX - 1024 * 1024
"""Largest state that is checkpointed. Above it the whole log is kept, since no peer would accept the checkpoint."""


class CheckpointError(ValueError):
    """A checkpoint is malformed or its certificate is invalid; the message says why."""


class UnknownSigners(CheckpointError):
    """Too few of a checkpoint's signers are known to this node. The sender may still be honest."""


@dataclass(frozen=True)
class Checkpoint:
    """A snapshot that replaces the log's entries up to `index`.

    `epoch` is the epoch that orders entry `index + 1`, `digest` the hash chain up to `index`, and `last_term` the term
    or view of entry `index`. In AUTO mode, the Byzantine certificates up to height `used_floor`, and those at the
    heights `used_witnesses`, cannot be used again.
    """

    epoch: Epoch
    index: int
    digest: bytes
    last_term: int
    used_floor: int
    used_witnesses: tuple[int, ...]
    state: bytes
    warrant: WarrantRecord | None = field(default=None, compare=False, repr=False)
    """An operator-signed member list, for nodes that do not know the signers. Not covered by `statement`."""

    @cached_property
    def _facts(self) -> bytes:
        epoch = self.epoch
        later_rules = () if epoch.rules == FIRST_RULES else (epoch.rules,)
        packed: bytes = msgpack.packb(
            (
                1 + len(later_rules),
                epoch.number,
                int(epoch.mode),
                epoch.base_index,
                epoch.base_digest,
                epoch.leader_hint,
                encode_membership(epoch.membership),
                self.index,
                self.digest,
                self.last_term,
                self.used_floor,
                self.used_witnesses,
                *later_rules,
            )
        )
        return packed

    @cached_property
    def statement(self) -> bytes:
        """The 32-byte digest that voters sign; it covers every field except `warrant`."""
        return sha256(_LABEL + sha256(self._facts).digest() + sha256(self.state).digest()).digest()

    def encode(self) -> bytes:
        packed: bytes = msgpack.packb((self._facts, self.state))
        return packed


def decode_checkpoint(data: bytes) -> Checkpoint:
    """Decode the result of `Checkpoint.encode`; raise `CheckpointError` if it is malformed."""
    try:
        facts, state = msgpack.unpackb(data, use_list=False)
        version, number, mode, base_index, base_digest, hint, members, *rest = msgpack.unpackb(facts, use_list=False)
        index, digest, last_term, used_floor, used, rules = rest if version == 2 else (*rest, FIRST_RULES)
        membership = decode_membership(members)
        numbers = (number, base_index, index, last_term, used_floor, *used, rules, *(() if hint is None else (hint,)))
        if version not in (1, 2) or not all(type(each) is int and 0 <= each < 1 << 64 for each in numbers):
            raise CheckpointError("invalid checkpoint: unsupported version, or a number out of range")
        if not all(type(each) is bytes and len(each) == 32 for each in (base_digest, digest)):
            raise CheckpointError("invalid checkpoint: its digests are not 32 bytes long")
        if type(state) is not bytes or index < base_index:
            raise CheckpointError(
                f"invalid checkpoint: it has no state, or its index {index} is before the start of its epoch at "
                f"{base_index}"
            )
        epoch = make_epoch(number, Mode(mode), base_index, base_digest, hint, membership, rules)
        return Checkpoint(epoch, index, digest, last_term, used_floor, tuple(used), state)
    except CheckpointError:
        raise
    except (ValueError, TypeError, MembershipError, msgpack.UnpackException, struct.error) as error:
        raise CheckpointError(f"invalid checkpoint ({len(data)} bytes): {error}") from error


def checkpoint_bytes(index: int, statement: bytes) -> bytes:
    return _LABEL + _SIGNED.pack(index) + statement


def sign_checkpoint(checkpoint: Checkpoint, node: int, sign: Callable[[bytes], bytes]) -> CheckpointVote:
    statement = checkpoint.statement
    signature = sign(checkpoint_bytes(checkpoint.index, statement))
    return CheckpointVote(checkpoint.epoch.number, checkpoint.index, statement, node, signature)


def check_certificate(certificate: CheckpointCertificate, membership: Membership, verifier: Verifier) -> None:
    """Raise `CheckpointError` unless f + 1 voters of `membership`, and so an honest one, signed `certificate`.

    `membership` is one that the receiver trusts, and `verifier` holds its keys. Signers outside it, which may have
    joined later, are not counted. If the check fails only for that reason, the error is `UnknownSigners`.
    """
    if len(certificate.signers) != len(certificate.signatures) or len(set(certificate.signers)) != len(
        certificate.signers
    ):
        raise CheckpointError(
            "invalid checkpoint certificate: signers and signatures differ in number, or a signer is named twice"
        )
    said = checkpoint_bytes(certificate.index, certificate.digest)
    voters = set(membership.voters)
    signed = [
        verifier.verifies(node, said, signature)
        for node, signature in zip(certificate.signers, certificate.signatures, strict=True)
        if node in voters
    ]
    wanted = weak_quorum(len(voters))
    if (known := sum(signed)) < wanted:
        kind = UnknownSigners if all(signed) and len(certificate.signers) >= wanted else CheckpointError
        raise kind(
            f"the checkpoint of entry {certificate.index} needs {wanted} valid signatures from voters known "
            f"to this node, but has only {known}"
        )


class CheckpointVotes:
    """The checkpoint votes received from all nodes, limited to the newest few per voter."""

    __slots__ = ("_votes",)

    def __init__(self) -> None:
        self._votes: dict[int, dict[int, CheckpointVote]] = {}

    def add(self, vote: CheckpointVote) -> None:
        """Store `vote` unverified; it is checked when this node has its own checkpoint at that index."""
        votes = self._votes.setdefault(vote.voter, {})
        votes[vote.index] = vote
        while len(votes) > _VOTES_KEPT_PER_VOTER:
            del votes[min(votes)]

    def certify(
        self, checkpoint: Checkpoint, verifies: Callable[[int, bytes, bytes], bool]
    ) -> tuple[CheckpointCertificate | None, tuple[int, ...]]:
        """Count the votes for `checkpoint`. Return its certificate, and the voters that signed a different state.

        The certificate is None unless a majority agrees. `verifies(node, message, signature)` checks one signature; a
        vote that fails the check is discarded.
        """
        index, statement = checkpoint.index, checkpoint.statement
        voters = checkpoint.epoch.membership.voters
        agreed: dict[int, bytes] = {}
        disagree: list[int] = []
        for voter in voters:
            vote = self._votes.get(voter, {}).get(index)
            if vote is None:
                continue
            if not verifies(voter, checkpoint_bytes(index, vote.digest), vote.signature):
                del self._votes[voter][index]
            elif vote.digest == statement:
                agreed[voter] = vote.signature
            else:
                disagree.append(voter)
        if len(agreed) < majority(len(voters)):
            return None, tuple(disagree)
        signers = tuple(sorted(agreed))
        certificate = CheckpointCertificate(index, statement, signers, tuple(agreed[node] for node in signers))
        return certificate, tuple(disagree)

    def forget_up_to(self, index: int, members: Mapping[int, bytes]) -> None:
        """Discard the votes up to the stable checkpoint at `index`, and the votes of nodes outside `members`."""
        self._votes = {
            voter: {at: vote for at, vote in votes.items() if at > index}
            for voter, votes in self._votes.items()
            if voter in members
        }
