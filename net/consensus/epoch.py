"""Epochs: consecutive ranges of the log, each ordered by one protocol with fixed members, and how they end."""

from __future__ import annotations

import struct
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, replace
from hashlib import sha256
from typing import Final

import msgpack

from net.consensus.certificate import FIRST_RULES, GENESIS_DIGEST, Verifier, epoch_context
from net.consensus.membership import (
    Membership,
    MembershipError,
    byzantine_faults,
    byzantine_quorum,
    decode_membership,
    encode_membership,
    majority,
)
from net.messages import Mode

_FAST_PATH_LABEL: Final = b"tradetui.fast-path.1"

_RULES_WITHOUT_FAST_PATH: Final = 8


@dataclass(frozen=True, slots=True)
class Epoch:
    """A range of the log, from `base_index + 1` on, that one protocol orders with a fixed membership.

    `base_digest` is the hash chain of all earlier entries. `context` is the digest that every signature in the epoch
    covers. `witness_context` replaces it in the separate Byzantine log that certifies critical entries in AUTO mode.
    `leader_hint` names the previous leader, so that a new epoch need not wait for an election timeout.
    """

    number: int
    mode: Mode
    base_index: int
    base_digest: bytes
    leader_hint: int | None
    membership: Membership
    context: bytes
    witness_context: bytes
    fast_path: bool = False
    """Whether this is an epoch of the retired fast path (`with_fast_path`)."""
    rules: int = FIRST_RULES
    """The log version: the version of the rules by which the state machine applies this epoch's entries."""


def make_epoch(
    number: int,
    mode: Mode,
    base_index: int,
    base_digest: bytes,
    leader_hint: int | None,
    membership: Membership,
    rules: int = FIRST_RULES,
) -> Epoch:
    return Epoch(
        number,
        mode,
        base_index,
        base_digest,
        leader_hint,
        membership,
        epoch_context(number, mode, base_index, base_digest, rules=rules),
        epoch_context(number, mode, base_index, base_digest, witness=True, rules=rules),
        rules=rules,
    )


def with_fast_path(epoch: Epoch) -> Epoch:
    """Return `epoch` as it is in a log that began with the fast path: with other contexts, until the log's upgrade."""
    if epoch.fast_path or epoch.rules >= _RULES_WITHOUT_FAST_PATH:
        return epoch
    return replace(
        epoch,
        fast_path=True,
        context=sha256(_FAST_PATH_LABEL + epoch.context).digest(),
        witness_context=sha256(_FAST_PATH_LABEL + epoch.witness_context).digest(),
    )


def first_epoch(mode: Mode, leader_hint: int | None, membership: Membership, rules: int = FIRST_RULES) -> Epoch:
    return make_epoch(1, mode, 0, GENESIS_DIGEST, leader_hint, membership, rules)


# SWITCH entries, which change the consensus mode.
# A switch is signed over the context of the epoch that it ends, so it cannot be replayed. Its author is an operator,
# one of the `authorities` that every node was started with. The leader hint is set by the submitter and not signed: a
# wrong hint only costs an election or a view change.

VERSION: Final = 2
"""Format version of a SWITCH payload. Version 1 had no signature, and no node accepts it."""

_SWITCH_LABEL: Final = b"tradetui.switch.1"

_SIGNATURE_BYTES: Final = 64

_PAYLOAD: Final = struct.Struct(f"<BHBH{_SIGNATURE_BYTES}s")  # version, leader hint, mode, author, signature

_NO_HINT: Final = 0xFFFF

PAYLOAD_BYTES: Final = _PAYLOAD.size


class SwitchError(ValueError):
    """A mode switch is invalid; the message says why."""


@dataclass(frozen=True, slots=True)
class SwitchOrder:
    """A request, signed by operator `author` for one specific epoch, to use `mode` from the next epoch on."""

    mode: Mode
    author: int
    signature: bytes


def _switch_bytes_to_sign(context: bytes, mode: Mode) -> bytes:
    return _SWITCH_LABEL + context + bytes([mode])


def sign_switch(epoch: Epoch, mode: Mode, author: int, sign: Callable[[bytes], bytes]) -> SwitchOrder:
    """Return a signed order to end `epoch` and switch to `mode`; raise `SwitchError` if that switch is invalid."""
    _check_mode(epoch.mode, mode, len(epoch.membership.voters))
    return SwitchOrder(mode, author, sign(_switch_bytes_to_sign(epoch.context, mode)))


def encode_switch(order: SwitchOrder, leader_hint: int | None) -> bytes:
    """Return the payload of a SWITCH entry; raise `SwitchError` if the author or signature does not fit the format."""
    if not 0 <= order.author < 1 << 16 or len(order.signature) != _SIGNATURE_BYTES:
        raise SwitchError(
            f"invalid switch order (a signed request to change the consensus mode): author id {order.author} is out "
            f"of range, or the signature length ({len(order.signature)} bytes) is wrong"
        )
    hint = _NO_HINT if leader_hint is None else leader_hint
    return _PAYLOAD.pack(VERSION, hint, order.mode, order.author, order.signature)


def decode_switch(payload: bytes) -> tuple[SwitchOrder, int | None]:
    """Return the order and the leader hint, without checking the signature; raise `SwitchError` if malformed."""
    if len(payload) != _PAYLOAD.size:
        raise SwitchError(f"invalid signed switch of consensus mode ({len(payload)} bytes)")
    version, hint, mode, author, signature = _PAYLOAD.unpack(payload)
    if version != VERSION or mode not in Mode.__members__.values():
        raise SwitchError(f"unsupported switch of consensus mode: version {version}, mode {mode}")
    return SwitchOrder(Mode(mode), author, signature), None if hint == _NO_HINT else hint


def check_switch(order: SwitchOrder, context: bytes, mode: Mode, voters: int, authorities: Mapping[int, bytes]) -> None:
    """Raise `SwitchError` unless `order` validly ends the epoch with this `context`, `mode` and number of `voters`.

    `authorities` maps an operator's id to its 32-byte public key. The result is the same on every node.
    """
    _check_mode(mode, order.mode, voters)
    key = authorities.get(order.author)
    said = _switch_bytes_to_sign(context, order.mode)
    if key is None or not Verifier({order.author: key}).verifies(order.author, said, order.signature):
        raise SwitchError(f"the switch to {order.mode.name} is not signed by operator {order.author} for this epoch")


def _check_mode(before: Mode, after: Mode, voters: int) -> None:
    if after is before:
        raise SwitchError(f"cannot switch consensus mode: the mode is {before.name} already")
    if after is not Mode.RAFT and byzantine_faults(voters) < 1:
        raise SwitchError(f"consensus mode {after.name} needs at least 4 nodes, there are {voters}")


def switched_epoch(epoch: Epoch, payload: bytes, index: int, digest: bytes, authorities: Mapping[int, bytes]) -> Epoch:
    """Return the epoch that a SWITCH entry at `index` starts; raise `SwitchError` if the entry is invalid.

    `digest` is the hash chain up to the entry. The result is the same on every node with the same log.
    """
    order, hint = decode_switch(payload)
    members = epoch.membership
    check_switch(order, epoch.context, epoch.mode, len(members.voters), members.authorities(authorities))
    return make_epoch(epoch.number + 1, order.mode, index, digest, hint, epoch.membership, epoch.rules)


# MEMBERSHIP entries, which change the members.
# A change is signed over the context of the epoch that it ends, so it cannot be replayed. Its author is either an
# operator (one of the `authorities` that every node was started with), who may admit, promote, demote and remove nodes,
# or a voter that lost its disk, which may only register its replacement disk.
# Stored logs also hold changes of format 2, in which an operator raised the log version. Now the voters do that, with
# an `Upgrade` (format 3).

_MEMBERS_LABEL: Final = b"tradetui.members.1"

_RULES_LABEL: Final = b"tradetui.rules.1"

_CONSENT_LABEL: Final = b"tradetui.upgrade.1"

_UPGRADE_FORMAT: Final = 3

_RULES_MAX: Final = (1 << 16) - 1

RULES_OF_ROSTERS: Final = 3
"""The first log version in which a membership may hold a roster."""


@dataclass(frozen=True, slots=True)
class MembershipChange:
    """A request, signed by `author`, to use `membership` from the next epoch on.

    `leader_hint` names the node that should lead that epoch. `rules`, its log version, is set only in stored logs.
    """

    membership: Membership
    leader_hint: int | None
    author: int
    signature: bytes
    rules: int | None = None


@dataclass(frozen=True, slots=True)
class Upgrade:
    """A request to use log version `rules` from the next epoch on, and to change nothing else.

    It is valid if a quorum of the voters has signed it. An honest voter signs only for a version that it supports, so
    no faulty node can force another one, or leave an entry in the log that only a later release would obey.
    """

    rules: int
    consents: tuple[tuple[int, bytes], ...]
    """Pairs of a node and its signature (`sign_consent`)."""


def _said_of_upgrade(epoch: Epoch, rules: int) -> bytes:
    return _CONSENT_LABEL + struct.pack("<H", rules) + epoch.context


def sign_consent(epoch: Epoch, rules: int, sign: Callable[[bytes], bytes]) -> bytes:
    """Return a member's signature that it supports log version `rules`, and agrees to end `epoch` for it."""
    return sign(_said_of_upgrade(epoch, rules))


def is_consent(epoch: Epoch, rules: int, node: int, signature: bytes) -> bool:
    return Verifier(epoch.membership.keys).verifies(node, _said_of_upgrade(epoch, rules), signature)


def encode_upgrade(upgrade: Upgrade) -> bytes:
    packed: bytes = msgpack.packb((_UPGRADE_FORMAT, upgrade.rules, upgrade.consents))
    return packed


def _decode_upgrade(rules: object, consents: Iterable[tuple[object, object]]) -> Upgrade:
    pairs = []
    for node, signature in consents:
        if type(node) is not int or type(signature) is not bytes:
            raise MembershipError("a consent must be a node and its signature")
        pairs.append((node, signature))
    return Upgrade(_checked_rules(rules), tuple(pairs))


def _checked_rules(rules: object) -> int:
    if type(rules) is not int or not FIRST_RULES < rules <= _RULES_MAX:
        raise MembershipError(f"invalid version of the rules {rules!r:.20}: must be {FIRST_RULES + 1} to {_RULES_MAX}")
    return rules


def _check_consents(epoch: Epoch, upgrade: Upgrade) -> None:
    voters = epoch.membership.voters
    signatures = dict(upgrade.consents)
    signers = [node for node in voters if is_consent(epoch, upgrade.rules, node, signatures.get(node, b""))]
    if not signers or len(signers) < voter_quorum(epoch.mode, len(voters)):
        raise MembershipError(
            f"the upgrade to version {upgrade.rules} is signed by only {len(signers)} of {len(voters)} voters"
        )


def voter_quorum(mode: Mode, voters: int) -> int:
    """Return how many of `voters` can commit every kind of entry in `mode`."""
    return majority(voters) if mode is Mode.RAFT else byzantine_quorum(voters)


def _said_of_members(context: bytes, membership: Membership, leader_hint: int | None, rules: int | None) -> bytes:
    return (
        (_MEMBERS_LABEL if rules is None else _RULES_LABEL + struct.pack("<H", rules))
        + context
        + struct.pack("<i", -1 if leader_hint is None else leader_hint)
        + encode_membership(membership)
    )


def sign_change(
    epoch: Epoch, membership: Membership, leader_hint: int | None, author: int, sign: Callable[[bytes], bytes]
) -> bytes:
    """Return the signed payload of a MEMBERSHIP entry that ends `epoch`.

    Raises `MembershipError` if there are too few voters for the mode, or if the log could be lost with the departing
    members (`check_log_stays`).
    """
    check_size(epoch.mode, membership)
    check_log_stays(epoch, membership)
    signature = sign(_said_of_members(epoch.context, membership, leader_hint, rules=None))
    packed: bytes = msgpack.packb((1, encode_membership(membership), leader_hint, author, signature))
    return packed


def decode_change(payload: bytes) -> MembershipChange | Upgrade:
    """Decode a payload made by `sign_change` or `encode_upgrade`; raise `MembershipError` if it is malformed."""
    try:
        version, *rest = msgpack.unpackb(payload, use_list=False)
        if version == _UPGRADE_FORMAT:
            return _decode_upgrade(*rest)
        members, hint, author, signature, rules = rest if version == 2 else (*rest, None)
    except (ValueError, TypeError, msgpack.UnpackException) as error:
        raise MembershipError(f"invalid membership change ({len(payload)} bytes): {error}") from error
    fields = ((version, int), (members, bytes), (author, int), (signature, bytes), (0 if hint is None else hint, int))
    # Require exact types: 1.0 and True equal 1, so they would pass as a voter's id and fail later, in packing.
    if any(type(value) is not kind for value, kind in fields) or version not in (1, 2):
        raise MembershipError("unsupported version or format of a membership change")
    if version == 2:
        rules = _checked_rules(rules)
    membership = decode_membership(members)
    if hint is not None and hint not in membership.voters:
        raise MembershipError(f"invalid membership change: node {hint!r:.20} is named as leader but is not a voter")
    return MembershipChange(membership, hint, author, signature, rules)


def _check_later(epoch: Epoch, rules: int | None) -> None:
    if rules is not None and not epoch.rules < rules <= _RULES_MAX:
        raise MembershipError(
            f"cannot upgrade the log rules to version {rules}: epoch {epoch.number} already uses version {epoch.rules}"
        )


def check_rules_known(running: Epoch, following: Epoch, reported: Mapping[int, int]) -> None:
    """Raise `MembershipError` unless every voter of the `following` epoch supports that epoch's log version.

    `reported` maps each node to the newest version that it has reported; a node without a report supports only version
    1. A voter that already votes under the required version needs no report, so it is allowed to be down.
    """
    rules = following.rules
    voting = running.membership.voters if rules == running.rules else ()
    behind = [
        f"node {node}"
        for node in following.membership.voters
        if node not in voting and reported.get(node, FIRST_RULES) < rules
    ]
    if behind:
        raise MembershipError(
            f"{' and '.join(behind)} did not report support for version {rules} of the log rules: run a newer release "
            "on those nodes, then try again"
        )


def check_size(mode: Mode, membership: Membership) -> None:
    if mode is not Mode.RAFT and byzantine_faults(len(membership.voters)) < 1:
        raise MembershipError(f"consensus mode {mode.name} needs at least 4 voters, not {len(membership.voters)}")


def check_log_stays(running: Epoch, following: Membership) -> None:
    """Raise `MembershipError` if voters are removed and too few of the `following` voters hold the log.

    A node that is not yet a member may hold none of the log. Unless the existing members form a quorum of the new
    voters, the log would depend on nodes that are about to be switched off. The operator must admit first, then remove.
    """
    voters = following.voters
    if set(running.membership.voters) <= set(voters):
        return
    quorum = voter_quorum(running.mode, len(voters))
    strangers = [node for node in voters if running.membership.member(node) is None]
    if len(voters) - len(strangers) < quorum:
        raise MembershipError(
            f"nodes {', '.join(map(str, strangers))} are new and do not hold the log yet: add them in one membership "
            "change, then remove other members in a second change"
        )


def next_epoch(epoch: Epoch, payload: bytes, index: int, digest: bytes, authorities: Mapping[int, bytes]) -> Epoch:
    """Return the epoch that a MEMBERSHIP entry at `index` starts; raise `MembershipError` if the entry is invalid.

    `digest` is the hash chain up to the entry. The result is the same on every node with the same log.
    """
    change = decode_change(payload)
    _check_later(epoch, change.rules)
    if isinstance(change, Upgrade):
        _check_consents(epoch, change)
        return make_epoch(epoch.number + 1, epoch.mode, index, digest, None, epoch.membership, change.rules)
    check_size(epoch.mode, change.membership)
    if change.membership.roster is not None and epoch.rules < RULES_OF_ROSTERS:
        raise MembershipError(f"the roster can only change under version {RULES_OF_ROSTERS} or later of the log rules")
    authorities = epoch.membership.authorities(authorities)
    keys = {**epoch.membership.keys, **authorities}
    said = _said_of_members(epoch.context, change.membership, change.leader_hint, change.rules)
    if change.author not in keys or not Verifier(keys).verifies(change.author, said, change.signature):
        raise MembershipError(
            f"the membership change is not signed by its author, member {change.author}, for epoch {epoch.number}"
        )
    readmits = change.rules is None and _readmits_only(change.author, epoch.membership, change.membership)
    if change.author not in authorities and not readmits:
        raise MembershipError(
            f"membership change refused: node {change.author} is not an operator, so it may only register its own "
            "replacement disk"
        )
    _check_roster_follows(epoch.membership, change.membership)
    rules = epoch.rules if change.rules is None else change.rules
    return make_epoch(epoch.number + 1, epoch.mode, index, digest, change.leader_hint, change.membership, rules)


def _check_roster_follows(before: Membership, after: Membership) -> None:
    # `before` is empty when a warrant is checked, because the members of the epoch that it ended are unknown.
    if before.members and after.roster != before.roster and after.revision != before.revision + 1:
        raise MembershipError(
            f"membership change refused: revision {after.revision} of the roster cannot follow {before.revision}"
        )


def _readmits_only(node: int, before: Membership, after: Membership) -> bool:
    row = after.member(node)
    if row is None or not row.incarnation:
        return False
    return after == readmission(before, node, row.incarnation) and before != after


def readmission(membership: Membership, node: int, incarnation: bytes) -> Membership:
    """Return a copy of `membership` in which `node` votes from the disk identified by `incarnation`."""
    return Membership(
        tuple(
            replace(member, incarnation=incarnation) if member.node == node else member for member in membership.members
        ),
        membership.roster,
    )
