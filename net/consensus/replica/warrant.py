"""An operator's signed statement of a later epoch's members, for nodes that know none of them.

A node that joins knows the members of the session's beginning, one that was away those of its time; by now others may
have taken the place of all of them. A warrant is what an operator signed to change the members, with the epoch that the
change ended: the signature covers both, so anybody who knows the operator can check it without the log in between. Who
shows one that ends the running epoch or a later one, and names itself as a member, is heard like a member. One of an
earlier epoch counts for nothing: a node that was removed has no say.

Warrants travel as entries of `CommittedEntries` that fit no log, which release 0.1 passes over.
"""

from __future__ import annotations

import struct
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress

from net.consensus.certificate import GENESIS_DIGEST, Verifier
from net.consensus.epoch import Epoch, decode_change, make_epoch, next_epoch, with_fast_path
from net.consensus.membership import Membership, MembershipError
from net.consensus.replica.checkpoint import CheckpointError, check_certificate
from net.messages import Certificate, CheckpointCertificate, Committed, Entry, EntryKind, Phase
from net.storage.records import WarrantRecord

_NO_ENTRY = bytes(32)
"""In place of the digest that every entry of a log has."""
_KEPT = 2
"""Warrants kept per node: one for the current members, one for the signers of its checkpoint."""


def warrant_for(ended: Epoch, payload: bytes, authorities: Mapping[int, bytes]) -> WarrantRecord | None:
    """What the MEMBERSHIP entry that ended an epoch is worth to strangers; None where no operator signed it."""
    if decode_change(payload).author not in authorities:
        return None
    return WarrantRecord(ended.number, ended.mode, ended.base_index, ended.base_digest, ended.rules, payload)


def as_entry(warrant: WarrantRecord) -> Committed:
    """`warrant` as it travels."""
    entry = Entry(warrant.base_index, warrant.rules, EntryKind.MEMBERSHIP, warrant.payload)
    certificate = Certificate(
        warrant.mode, warrant.epoch, _NO_ENTRY, Phase.FINALIZE, 0, 0, warrant.base_digest, _NO_ENTRY, (), ()
    )
    return Committed(warrant.epoch, entry, certificate)


def is_warrant(entry: Committed) -> bool:
    """Whether this is no entry of a log, but what `as_entry` makes."""
    return entry.certificate.digest == _NO_ENTRY and entry.entry.kind is EntryKind.MEMBERSHIP


def _warrants_in(entries: Iterable[Committed]) -> Iterator[WarrantRecord]:
    for each in filter(is_warrant, entries):
        proof, entry = each.certificate, each.entry
        yield WarrantRecord(proof.epoch, proof.mode, entry.index, proof.parent, entry.term, entry.payload)


class Warrants:
    """Warrants received from other nodes, stored per sender so that no node can displace another's."""

    def __init__(self, authorities: Mapping[int, bytes], *, fast_path: bool) -> None:
        self._authorities = authorities
        self._fast_path = fast_path
        self._shown: dict[int, list[tuple[WarrantRecord, Membership]]] = {}

    def take(self, sender: int, entries: Sequence[Committed], epoch: int) -> None:
        """Keep the warrants among `entries` that end `epoch`, the running one, or a later one."""
        for warrant in _warrants_in(entries):
            known = self._shown.get(sender, [])
            if warrant.epoch < epoch or any(warrant == each for each, _ in known):
                continue
            try:
                members = self._members_by(warrant)
            except (MembershipError, struct.error):  # the latter: rules beyond any that there can be
                continue
            newest = sorted([*known, (warrant, members)], key=lambda pair: pair[0].epoch)
            self._shown[sender] = newest[-_KEPT:]

    def _members_by(self, warrant: WarrantRecord) -> Membership:
        ended = make_epoch(
            warrant.epoch, warrant.mode, warrant.base_index, warrant.base_digest, None, Membership(()), warrant.rules
        )
        ended = with_fast_path(ended) if self._fast_path else ended
        return next_epoch(ended, warrant.payload, warrant.base_index + 1, GENESIS_DIGEST, self._authorities).membership

    def members(self, sender: int, epoch: int) -> Membership | None:
        """The newest that `sender` has shown, where they came later than `epoch`, the running one."""
        return next(
            (members for warrant, members in reversed(self._shown.get(sender, ())) if warrant.epoch >= epoch), None
        )

    def vouch_for(self, sender: int, epoch: int) -> bool:
        """Whether `sender` is a member of an epoch later than `epoch`, the running one."""
        return any(
            warrant.epoch >= epoch and members.member(sender) is not None
            for warrant, members in self._shown.get(sender, ())
        )

    def name_signers(self, sender: int, epoch: int, certificate: CheckpointCertificate) -> bool:
        """Whether members who came later than `epoch`, as `sender` has shown, signed a checkpoint."""
        for warrant, members in self._shown.get(sender, ()):
            if warrant.epoch >= epoch:
                with suppress(CheckpointError):
                    check_certificate(certificate, members, Verifier(members.voter_keys))
                    return True
        return False

    def newest_for(self, sender: int, epoch: Epoch) -> WarrantRecord | None:
        """The newest of `sender` for the members of `epoch`.

        An operator may have signed a change that was never decided, as another one ended its epoch. Only the members
        tell. Their disks do not: a node that lost its own names the next one itself.
        """
        return next(
            (
                warrant
                for warrant, members in reversed(self._shown.get(sender, ()))
                if warrant.epoch < epoch.number and _without_disks(members) == _without_disks(epoch.membership)
            ),
            None,
        )


def _without_disks(membership: Membership) -> list[tuple[int, bytes, bool]]:
    return [(each.node, each.public_key, each.voter) for each in membership.members]
