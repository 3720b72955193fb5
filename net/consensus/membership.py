"""The members of an epoch (voters and learners), their encoding, and quorum sizes.

A membership change is an entry that ends its epoch and is committed by that epoch's members; the members that it names
run the next epoch (as in stoppable state machines: Lamport, Malkhi and Zhou, "Reconfiguring a State Machine", 2010).
Votes never cross epochs, so no quorum mixes two memberships. This replaces Raft's joint consensus (§6).
"""

from __future__ import annotations

from collections.abc import Collection, Iterable, Mapping
from dataclasses import astuple, dataclass
from functools import cached_property

import msgpack
import msgspec

INCARNATION_BYTES = 16

MEMBERS_MAX = 64

_RosterRow = tuple[int, tuple[tuple[int, bytes], ...], tuple[tuple[int, bytes], ...], bytes]


class MembershipError(ValueError):
    """A membership or membership change is invalid; the message says why."""


@dataclass(frozen=True, slots=True)
class Member:
    """One node of a membership. A learner (`voter` is False) receives all entries but counts in no quorum.

    `incarnation` identifies the disk that the member votes from: empty for an initial member, 16 bytes for one that
    joined or rejoined. A node whose disk was wiped gets a new incarnation and must not vote until an epoch lists it,
    because it has forgotten its earlier votes.
    """

    node: int
    public_key: bytes
    voter: bool = True
    incarnation: bytes = b""


@dataclass(frozen=True, slots=True)
class RosterKeys:
    """The operators' and gateways' keys, as recorded in the log once the initial roster has been changed."""

    revision: int
    operators: tuple[tuple[int, bytes], ...]
    """Ids and public keys of the operators, who may end an epoch. They replace the initial authorities."""
    gateways: tuple[tuple[int, bytes], ...]
    change: bytes
    """The roster change that created this revision, for the nodes to countersign. Consensus does not read it."""


@dataclass(frozen=True)
class Membership:
    """The members of an epoch, sorted by node id."""

    members: tuple[Member, ...]
    roster: RosterKeys | None = None
    """None while the first roster is in force."""

    @property
    def revision(self) -> int:
        """Number of changes of the roster so far."""
        return 0 if self.roster is None else self.roster.revision

    def authorities(self, first: Mapping[int, bytes]) -> Mapping[int, bytes]:
        """Return the current operators' keys by id, or the initial keys `first` if the roster has never changed."""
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
        """The voters' public keys by node id, against which the epoch's certificates are checked."""
        return {member.node: member.public_key for member in self.members if member.voter}

    def member(self, node: int) -> Member | None:
        return next((member for member in self.members if member.node == node), None)

    def entitles(self, node: int, incarnation: bytes) -> bool:
        """Return whether `node` may vote from the disk identified by `incarnation`."""
        member = self.member(node)
        return member is not None and member.voter and member.incarnation == incarnation


def all_voters(roster: Mapping[int, bytes]) -> Membership:
    """Return a log's initial membership, in which every node of `roster` votes."""
    return Membership(tuple(Member(node, roster[node]) for node in sorted(roster)))


def encode_membership(membership: Membership) -> bytes:
    rows = [(each.node, each.public_key, each.voter, each.incarnation) for each in membership.members]
    packed: bytes = msgpack.packb((1, rows) if membership.roster is None else (2, rows, astuple(membership.roster)))
    return packed


def decode_membership(payload: bytes) -> Membership:
    """Decode a membership; raise `MembershipError` if it is malformed, unsorted, has duplicates or has no voter."""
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


# Quorum sizes: majorities for crash faults, Byzantine quorums for arbitrary faults.


def majority(n: int) -> int:
    return n // 2 + 1


def byzantine_faults(n: int) -> int:
    """Return the number f of Byzantine nodes that `n` nodes tolerate: f = floor((n - 1) / 3)."""
    return (n - 1) // 3


def weak_quorum(n: int) -> int:
    """Return f + 1, the fewest of `n` nodes that are sure to include an honest one."""
    return byzantine_faults(n) + 1


def includes_honest_voter(nodes: Iterable[int], voters: Collection[int]) -> bool:
    """Return whether f + 1 of the `voters` are among `nodes`, so that a report which they all make is true."""
    return len(set(nodes).intersection(voters)) >= weak_quorum(len(voters))


def byzantine_quorum(n: int) -> int:
    """Return the size of a Byzantine quorum among `n` nodes with f faulty ones: ceil((n + f + 1) / 2).

    Two such quorums share at least f + 1 nodes, and so an honest one. The size is 2f + 1 only if n = 3f + 1.
    """
    return (n + byzantine_faults(n) + 2) // 2
