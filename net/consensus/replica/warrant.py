"""Warrants: an operator's signed statement of a later epoch's members, for nodes that know none of them.

A joining node knows only the session's initial members, and a returning node only those from before it went down; all
of them may have been replaced since. A warrant is a membership change that an operator signed, together with the epoch
that it ended. The signature covers both, so anybody who knows the operator's key can verify it without the log in
between. A peer is treated as a member if it presents a warrant that lists it and ends the running epoch or a later one.
Warrants of earlier epochs are ignored, so a removed node cannot use them.

Warrants are sent in `CommittedEntries` as entries that fit no log.
"""

from __future__ import annotations

import struct
from collections.abc import Iterable, Iterator, Mapping, Sequence
from contextlib import suppress

from net.consensus.certificate import GENESIS_DIGEST, Verifier
from net.consensus.epoch import Epoch, Upgrade, decode_change, make_epoch, next_epoch, with_fast_path
from net.consensus.membership import Membership, MembershipError
from net.consensus.replica.checkpoint import CheckpointError, check_certificate
from net.messages import Certificate, CheckpointCertificate, Committed, Entry, EntryKind, Phase
from net.storage.records import WarrantRecord

_NO_ENTRY = bytes(32)
"""The placeholder digest that marks an entry as a signed member list (warrant) rather than a log entry."""
_KEPT = 2
"""Signed member lists kept per sender: one for the current members, one for the signers of the sender's checkpoint."""


def warrant_for(ended: Epoch, payload: bytes, authorities: Mapping[int, bytes]) -> WarrantRecord | None:
    """Return a warrant: a proof of the membership change `payload` that can be verified without the log.

    `ended` is the epoch that the change ended. Return None if the change's author is not an operator.
    """
    change = decode_change(payload)
    if isinstance(change, Upgrade) or change.author not in authorities:
        return None
    return WarrantRecord(ended.number, ended.mode, ended.base_index, ended.base_digest, ended.rules, payload)


def as_entry(warrant: WarrantRecord) -> Committed:
    """Encode a signed member list (`warrant`) as a dummy log entry, so that `CommittedEntries` can carry it."""
    entry = Entry(warrant.base_index, warrant.rules, EntryKind.MEMBERSHIP, warrant.payload)
    certificate = Certificate(
        warrant.mode, warrant.epoch, _NO_ENTRY, Phase.FINALIZE, 0, 0, warrant.base_digest, _NO_ENTRY, (), ()
    )
    return Committed(warrant.epoch, entry, certificate)


def is_warrant(entry: Committed) -> bool:
    """Return whether `entry` is a warrant encoded by `as_entry` rather than a log entry."""
    return entry.certificate.digest == _NO_ENTRY and entry.entry.kind is EntryKind.MEMBERSHIP


def _warrants_in(entries: Iterable[Committed]) -> Iterator[WarrantRecord]:
    for each in filter(is_warrant, entries):
        proof, entry = each.certificate, each.entry
        yield WarrantRecord(proof.epoch, proof.mode, entry.index, proof.parent, entry.term, entry.payload)


class Warrants:
    """Stores the operator-signed member lists (warrants) that peers have sent.

    They are kept per sender, so that one peer cannot evict another's.
    """

    def __init__(self, authorities: Mapping[int, bytes], *, fast_path: bool) -> None:
        self._authorities = authorities
        self._fast_path = fast_path
        self._shown: dict[int, list[tuple[WarrantRecord, Membership]]] = {}

    def take(self, sender: int, entries: Sequence[Committed], epoch: int) -> None:
        """Store the validly signed member lists among `entries` that take effect after the running `epoch`."""
        for warrant in _warrants_in(entries):
            known = self._shown.get(sender, [])
            if warrant.epoch < epoch or any(warrant == each for each, _ in known):
                continue
            try:
                members = self._members_by(warrant)
            except (MembershipError, struct.error):  # struct.error: the log version is out of range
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
        """Return the newest operator-signed membership that `sender` sent for an epoch after `epoch`, or None."""
        return next(
            (members for warrant, members in reversed(self._shown.get(sender, ())) if warrant.epoch >= epoch), None
        )

    def vouch_for(self, sender: int, epoch: int) -> bool:
        return any(
            warrant.epoch >= epoch and members.member(sender) is not None
            for warrant, members in self._shown.get(sender, ())
        )

    def name_signers(self, sender: int, epoch: int, certificate: CheckpointCertificate) -> bool:
        """Return whether `certificate` is valid under a signed member list that `sender` sent for a later epoch."""
        for warrant, members in self._shown.get(sender, ()):
            if warrant.epoch >= epoch:
                with suppress(CheckpointError):
                    check_certificate(certificate, members, Verifier(members.voter_keys))
                    return True
        return False

    def newest_for(self, sender: int, epoch: Epoch) -> WarrantRecord | None:
        """Return the newest signed member list from `sender` that matches the members of `epoch`, or None.

        The members are compared because an operator may have signed a change that was never committed. Disk identifiers
        are ignored, because a node that loses its disk registers the new one without an operator.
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
