"""An epoch: a stretch of the log that one protocol orders, from a definite index on."""

from __future__ import annotations

import struct
from collections.abc import Callable, Mapping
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


@dataclass(frozen=True, slots=True)
class Epoch:
    """Epoch `number` orders the log from `base_index + 1` on; `base_digest` is the hash chain of all before.

    `context` is what every signature of the epoch covers, `witness_context` the same for the Byzantine log that runs
    beside an AUTO epoch. `leader_hint` names the node that led before, so that a switch costs no election timeout.
    `membership` is who votes and who only learns; it changes from epoch to epoch only.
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
    """Whether the log was started with the fast path on (`ConsensusSettings.fast_path`)."""
    rules: int = FIRST_RULES
    """The version of the rules by which the state machine above applies the epoch's entries."""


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
    """`epoch` of a log that was started with the fast path on: what is signed in one counts nowhere in the other."""
    if epoch.fast_path:
        return epoch
    return replace(
        epoch,
        fast_path=True,
        context=sha256(_FAST_PATH_LABEL + epoch.context).digest(),
        witness_context=sha256(_FAST_PATH_LABEL + epoch.witness_context).digest(),
    )


def first_epoch(mode: Mode, leader_hint: int | None, membership: Membership, rules: int = FIRST_RULES) -> Epoch:
    """The epoch that an empty log starts in."""
    return make_epoch(1, mode, 0, GENESIS_DIGEST, leader_hint, membership, rules)


# Who may change the mode of an epoch: the payload of a SWITCH entry.
#
# A switch is signed over the context of the epoch that it ends, so it counts once. Its author is an operator, one of
# the `authorities` that every node was started with. Who should lead then is not signed: it is the submitter's own
# word, and a wrong one costs an election or a view.

VERSION: Final = 2
"""1 carried no signature; no node obeys it."""

_SWITCH_LABEL: Final = b"tradetui.switch.1"

_SIGNATURE_BYTES: Final = 64

_PAYLOAD: Final = struct.Struct(f"<BHBH{_SIGNATURE_BYTES}s")  # version, leader hint, mode, author, signature

_NO_HINT: Final = 0xFFFF

PAYLOAD_BYTES: Final = _PAYLOAD.size


class SwitchError(ValueError):
    """A switch that begins no epoch; the text says why."""


@dataclass(frozen=True, slots=True)
class SwitchOrder:
    """`mode` from the next epoch on, by the word of `author`, for the one epoch that its signature covers."""

    mode: Mode
    author: int
    signature: bytes


def _said_of_switch(context: bytes, mode: Mode) -> bytes:
    return _SWITCH_LABEL + context + bytes([mode])


def sign_switch(epoch: Epoch, mode: Mode, author: int, sign: Callable[[bytes], bytes]) -> SwitchOrder:
    """The order that ends `epoch` and begins one of `mode`. Raises `SwitchError` where the epoch cannot end so."""
    _check_mode(epoch.mode, mode, len(epoch.membership.voters))
    return SwitchOrder(mode, author, sign(_said_of_switch(epoch.context, mode)))


def encode_switch(order: SwitchOrder, leader_hint: int | None) -> bytes:
    """The payload of a SWITCH entry. Raises `SwitchError` for an order that has no form there."""
    if not 0 <= order.author < 1 << 16 or len(order.signature) != _SIGNATURE_BYTES:
        raise SwitchError(
            f"invalid switch order (a signed request to change the consensus mode): author id {order.author} is out "
            f"of range, or the signature length ({len(order.signature)} bytes) is wrong"
        )
    hint = _NO_HINT if leader_hint is None else leader_hint
    return _PAYLOAD.pack(VERSION, hint, order.mode, order.author, order.signature)


def decode_switch(payload: bytes) -> tuple[SwitchOrder, int | None]:
    """The order and the leader hint; the signature is not checked. Raises `SwitchError` for other bytes."""
    if len(payload) != _PAYLOAD.size:
        raise SwitchError(f"invalid signed switch of consensus mode ({len(payload)} bytes)")
    version, hint, mode, author, signature = _PAYLOAD.unpack(payload)
    if version != VERSION or mode not in Mode.__members__.values():
        raise SwitchError(f"unsupported switch of consensus mode: version {version}, mode {mode}")
    return SwitchOrder(Mode(mode), author, signature), None if hint == _NO_HINT else hint


def check_switch(order: SwitchOrder, context: bytes, mode: Mode, voters: int, authorities: Mapping[int, bytes]) -> None:
    """Raises `SwitchError` unless `order` ends the epoch of `context`, `mode` and so many voters.

    `authorities` maps an operator's id to its 32-byte public key. Pure: every node judges alike.
    """
    _check_mode(mode, order.mode, voters)
    key = authorities.get(order.author)
    said = _said_of_switch(context, order.mode)
    if key is None or not Verifier({order.author: key}).verifies(order.author, said, order.signature):
        raise SwitchError(f"the switch to {order.mode.name} is not signed by operator {order.author} for this epoch")


def _check_mode(before: Mode, after: Mode, voters: int) -> None:
    if after is before:
        raise SwitchError(f"cannot switch consensus mode: the mode is {before.name} already")
    if after is not Mode.RAFT and byzantine_faults(voters) < 1:
        raise SwitchError(f"consensus mode {after.name} needs at least 4 nodes, there are {voters}")


def switched_epoch(epoch: Epoch, payload: bytes, index: int, digest: bytes, authorities: Mapping[int, bytes]) -> Epoch:
    """The epoch that a SWITCH entry at `index` begins. Raises `SwitchError` where it begins none.

    `digest` is the hash chain up to the entry. Pure: every node that holds the same log judges alike.
    """
    order, hint = decode_switch(payload)
    members = epoch.membership
    check_switch(order, epoch.context, epoch.mode, len(members.voters), members.authorities(authorities))
    return make_epoch(epoch.number + 1, order.mode, index, digest, hint, epoch.membership, epoch.rules)


# Who may change the membership of an epoch, and to what: the payload of a MEMBERSHIP entry.
#
# A change is signed over the context of the epoch that it ends, so it counts once. Its author is an operator (one of
# the `authorities` that every node was started with), who may admit, promote, demote and remove; or a voter whose disk
# was lost, who may name the disk that it votes from now on, and nothing else.
#
# An operator begins later rules in the same way, with the same members or others. The payload then has version 2, which
# release 0.1 cannot read, so every voter must have reported that it knows the rules (`check_rules_known`).

_MEMBERS_LABEL: Final = b"tradetui.members.1"

_RULES_LABEL: Final = b"tradetui.rules.1"

_RULES_MAX: Final = (1 << 16) - 1

RULES_OF_ROSTERS: Final = 3
"""The first version of the rules in which a membership may hold a roster; earlier releases cannot read one."""


@dataclass(frozen=True, slots=True)
class MembershipChange:
    """`membership` from the next epoch on, by the word of `author`. `leader_hint` names who should lead then.

    `rules` begin with that epoch; None: those of the epoch before it stay.
    """

    membership: Membership
    leader_hint: int | None
    author: int
    signature: bytes
    rules: int | None = None


def _said_of_members(context: bytes, membership: Membership, leader_hint: int | None, rules: int | None) -> bytes:
    return (
        (_MEMBERS_LABEL if rules is None else _RULES_LABEL + struct.pack("<H", rules))
        + context
        + struct.pack("<i", -1 if leader_hint is None else leader_hint)
        + encode_membership(membership)
    )


def sign_change(
    epoch: Epoch,
    membership: Membership,
    leader_hint: int | None,
    author: int,
    sign: Callable[[bytes], bytes],
    rules: int | None = None,
) -> bytes:
    """The payload of a MEMBERSHIP entry that ends `epoch`. `rules` begin with the next one; None: they stay.

    Raises `MembershipError` for what the mode cannot be, for rules that are not later than those of `epoch`, and where
    the log might be lost with those who leave (`check_log_stays`).
    """
    check_size(epoch.mode, membership)
    check_log_stays(epoch, membership)
    _check_later(epoch, rules)
    signature = sign(_said_of_members(epoch.context, membership, leader_hint, rules))
    fields = (encode_membership(membership), leader_hint, author, signature)
    packed: bytes = msgpack.packb((1, *fields) if rules is None else (2, *fields, rules))
    return packed


def decode_change(payload: bytes) -> MembershipChange:
    """Undo `sign_change`; raises `MembershipError` for other bytes."""
    try:
        version, *rest = msgpack.unpackb(payload, use_list=False)
        members, hint, author, signature, rules = rest if version == 2 else (*rest, None)
    except (ValueError, TypeError, msgpack.UnpackException) as error:
        raise MembershipError(f"invalid membership change ({len(payload)} bytes): {error}") from error
    fields = ((version, int), (members, bytes), (author, int), (signature, bytes), (0 if hint is None else hint, int))
    # Exact types: 1.0 and True equal 1, would pass for a voter's id, and fail where the signed bytes are packed.
    if any(type(value) is not kind for value, kind in fields) or version not in (1, 2):
        raise MembershipError("unsupported version or format of a membership change")
    if version == 2 and (type(rules) is not int or not FIRST_RULES < rules <= _RULES_MAX):
        raise MembershipError(f"invalid version of the rules {rules!r:.20}: must be {FIRST_RULES + 1} to {_RULES_MAX}")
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
    """Raises `MembershipError` unless every voter of the `following` epoch knows its rules.

    `reported`: by node, the newest rules that it has said it knows; a node that has said nothing knows only the first.
    A voter that already votes under these rules need not report them: it may be down.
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
    """Raises `MembershipError` where `mode` needs more voters than these."""
    if mode is not Mode.RAFT and byzantine_faults(len(membership.voters)) < 1:
        raise MembershipError(f"consensus mode {mode.name} needs at least 4 voters, not {len(membership.voters)}")


def check_log_stays(running: Epoch, following: Membership) -> None:
    """Raises `MembershipError` where votes are taken away, and too few of the `following` voters hold the log.

    Who is no member yet may hold nothing of it. Were such nodes a quorum, or kept the others from being one, the log
    would hang on nodes that are about to be switched off. The operator asks for it in steps: admit, then remove.
    """
    voters = following.voters
    if set(running.membership.voters) <= set(voters):
        return
    quorum = majority(len(voters)) if running.mode is Mode.RAFT else byzantine_quorum(len(voters))
    strangers = [node for node in voters if running.membership.member(node) is None]
    if len(voters) - len(strangers) < quorum:
        raise MembershipError(
            f"nodes {', '.join(map(str, strangers))} are new and do not hold the log yet: add them in one membership "
            "change, then remove other members in a second change"
        )


def next_epoch(epoch: Epoch, payload: bytes, index: int, digest: bytes, authorities: Mapping[int, bytes]) -> Epoch:
    """The epoch that a MEMBERSHIP entry at `index` begins. Raises `MembershipError` where it begins none.

    `digest` is the hash chain up to the entry. Pure: every node that holds the same log judges alike.
    """
    change = decode_change(payload)
    check_size(epoch.mode, change.membership)
    _check_later(epoch, change.rules)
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
    # A warrant is checked without the members of the epoch that it ended.
    if before.members and after.roster != before.roster and after.revision != before.revision + 1:
        raise MembershipError(
            f"membership change refused: revision {after.revision} of the roster cannot follow {before.revision}"
        )


def _readmits_only(node: int, before: Membership, after: Membership) -> bool:
    row = after.member(node)
    if row is None or not row.incarnation:
        return False
    expected = tuple(
        replace(each, incarnation=row.incarnation) if each.node == node else each for each in before.members
    )
    return (expected, before.roster) == (after.members, after.roster) and before != after


def readmission(membership: Membership, node: int, incarnation: bytes) -> Membership:
    """`membership` where `node` votes from the disk `incarnation`."""
    return Membership(
        tuple(
            replace(member, incarnation=incarnation) if member.node == node else member for member in membership.members
        ),
        membership.roster,
    )
