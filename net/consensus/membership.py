"""Who takes part in an epoch: voters, learners, and the bytes of a MEMBERSHIP entry.

A membership change is an entry that ends its epoch, committed by the members of that epoch; the next epoch belongs to
the members it names (as in stoppable state machines: Lamport, Malkhi and Zhou, "Reconfiguring a State Machine", 2010).
Votes never cross epochs, so no quorum ever mixes two memberships. That takes the place of Raft's joint consensus (§6).
"""

from __future__ import annotations

from collections.abc import Mapping
from dataclasses import astuple, dataclass
from functools import cached_property

import msgpack
import msgspec

INCARNATION_BYTES = 16

MEMBERS_MAX = 64

_RosterRow = tuple[int, tuple[tuple[int, bytes], ...], tuple[tuple[int, bytes], ...], bytes]


class MembershipError(ValueError):
    """A membership that cannot be; the text says why."""


@dataclass(frozen=True, slots=True)
class Member:
    """One node. A learner (`voter` False) receives everything and counts in no quorum.

    `incarnation` names the disk that this member votes from: empty for one that was there from the start, 16 random
    bytes for one that (re)joined. A node whose disk was wiped has another and votes nowhere until an epoch names it:
    it may have voted before, and forgotten.
    """

    node: int
    public_key: bytes
    voter: bool = True
    incarnation: bytes = b""


@dataclass(frozen=True, slots=True)
class RosterKeys:
    """What the log holds of a roster that has changed since the start: who may sign, besides the nodes."""

    revision: int
    operators: tuple[tuple[int, bytes], ...]
    """Id and public key of those who may end an epoch; they replace the authorities that the nodes started with."""
    gateways: tuple[tuple[int, bytes], ...]
    change: bytes
    """The change that began this revision, for the nodes to countersign. Consensus does not read it."""


@dataclass(frozen=True)
class Membership:
    """Members by ascending node id."""

    members: tuple[Member, ...]
    roster: RosterKeys | None = None
    """None while the first roster is in force."""

    @property
    def revision(self) -> int:
        """Number of changes of the roster so far."""
        return 0 if self.roster is None else self.roster.revision

    def authorities(self, first: Mapping[int, bytes]) -> Mapping[int, bytes]:
        """Return the operators' keys by id. `first` are those of the first roster."""
        return first if self.roster is None else dict(self.roster.operators)

    @cached_property
    def voters(self) -> tuple[int, ...]:
        return tuple(member.node for member in self.members if member.voter)

    @cached_property
    def learners(self) -> tuple[int, ...]:
        return tuple(member.node for member in self.members if not member.voter)

    @cached_property
    def nodes(self) -> tuple[int, ...]:
        return tuple(member.node for member in self.members)

    @cached_property
    def keys(self) -> dict[int, bytes]:
        """Every member's 32-byte Ed25519 public key."""
        return {member.node: member.public_key for member in self.members}

    @cached_property
    def voter_keys(self) -> dict[int, bytes]:
        """The roster that certificates of the epoch are checked against."""
        return {member.node: member.public_key for member in self.members if member.voter}

    def member(self, node: int) -> Member | None:
        return next((member for member in self.members if member.node == node), None)

    def entitles(self, node: int, incarnation: bytes) -> bool:
        """Whether `node` with this disk may vote."""
        member = self.member(node)
        return member is not None and member.voter and member.incarnation == incarnation


def all_voters(roster: Mapping[int, bytes]) -> Membership:
    """The membership that a log starts with: everybody in `roster` votes."""
    return Membership(tuple(Member(node, roster[node]) for node in sorted(roster)))


def encode_membership(membership: Membership) -> bytes:
    """The payload of a MEMBERSHIP entry."""
    rows = [(each.node, each.public_key, each.voter, each.incarnation) for each in membership.members]
    packed: bytes = msgpack.packb((1, rows) if membership.roster is None else (2, rows, astuple(membership.roster)))
    return packed


def decode_membership(payload: bytes) -> Membership:
    """Undo `encode_membership`; raises `MembershipError` for anything that is not sorted, unique and with a voter."""
    try:
        version, *rest = msgpack.unpackb(payload, use_list=False)
        rows, keys = rest if version == 2 else (*rest, None)
        members = tuple(Member(*row) for row in rows)
        roster = RosterKeys(*msgspec.convert(keys, _RosterRow, builtin_types=(bytes,))) if version == 2 else None
    except (ValueError, TypeError, msgpack.UnpackException, msgspec.ValidationError) as error:
        raise MembershipError(f"invalid membership ({len(payload)} bytes): {error}") from error
    for member in members:
        if type(member.node) is not int or not 0 <= member.node < 1 << 16 or type(member.voter) is not bool:
            raise MembershipError(f"member {member.node!r:.20}: invalid node id or voting flag")
        if type(member.public_key) is not bytes or len(member.public_key) != 32:
            raise MembershipError(f"member {member.node}: invalid key, expected a 32-byte public key")
        if type(member.incarnation) is not bytes or len(member.incarnation) not in (0, INCARNATION_BYTES):
            raise MembershipError(f"member {member.node}: invalid incarnation (the identity of its disk)")
    nodes = [member.node for member in members]
    if (
        type(version) is not int
        or version not in (1, 2)
        or not 0 < len(members) <= MEMBERS_MAX
        or nodes != sorted(set(nodes))
    ):
        raise MembershipError(
            f"invalid membership {nodes!r:.80}: expected a known format and 1 to {MEMBERS_MAX} ids in ascending order"
        )
    if not any(member.voter for member in members):
        raise MembershipError("nobody votes")
    return Membership(members, roster)


# How many votes decide: majorities for crash faults, Byzantine quorums for lying ones.


def majority(n: int) -> int:
    """Votes that decide in Raft among `n` nodes."""
    return n // 2 + 1


def byzantine_faults(n: int) -> int:
    """The most lying nodes `f` that `n` nodes withstand: f = floor((n - 1) / 3)."""
    return (n - 1) // 3


def byzantine_quorum(n: int) -> int:
    """Votes that decide among `n` nodes, f of them lying: ceil((n + f + 1) / 2).

    Two such quorums share at least f + 1 nodes, so at least one honest one. It is 2f + 1 only where n = 3f + 1.
    """
    return (n + byzantine_faults(n) + 2) // 2


def fast_path_possible(n: int) -> bool:
    """Whether `n` nodes can decide two delays after the proposal: n >= 5f - 1, and a quorum is n - f
    (`net.consensus.simplex.fast_path`).

    That holds for 4 and 5 nodes (f = 1).
    """
    faults = byzantine_faults(n)
    return faults >= 1 and n >= 5 * faults - 1 and byzantine_quorum(n) == n - faults
