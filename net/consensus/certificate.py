"""Commit certificates: the bytes that their signers sign, and their verification against the roster.

Every entry's digest covers its parent's digest, so the digest of an entry is the hash chain of the whole log up to it.
Signed bytes include the epoch's context, so a signature is never valid in another epoch, mode, phase, view or height.
"""

from __future__ import annotations

import struct
from collections.abc import Callable, Mapping
from dataclasses import replace
from hashlib import sha256
from types import MappingProxyType
from typing import Final

from net.consensus.membership import byzantine_quorum
from net.identity import verify_signature
from net.messages import DECIDING, Certificate, Committed, Entry, EntryKind, Mode, Phase
from net.storage.records import decode_witness, encode_witness

GENESIS_DIGEST: Final = bytes(32)
"""The parent digest of a log's first entry."""
FIRST_RULES: Final = 1
"""The log version of release 0.1. That release does not record a version, so data without one has this version."""

_ENTRY_HEADER: Final = struct.Struct("<QQB")
_CONTEXT: Final = struct.Struct("<QBBQ")
_SIGNED: Final = struct.Struct("<BQQ")
_SIGNED_LABEL: Final = b"tradetui.vote.1"
_CONTEXT_LABEL: Final = b"tradetui.epoch.1"
_WORD_LABEL: Final = b"tradetui.word.1"


class CertificateError(ValueError):
    """The certificate is invalid; the message says why."""


class TooFewSigners(CertificateError):
    """The certificate has fewer signers than the mode's quorum."""


class UnknownSigner(CertificateError):
    """A signer is not in the roster."""


class DuplicateSigner(CertificateError):
    """A node appears twice among the signers."""


class WrongSignature(CertificateError):
    """A signature is not valid for its signer's key and the certificate's statement."""


class WrongDigest(CertificateError):
    """The certificate is for a different entry."""


class WrongMode(CertificateError):
    """The certificate has a different mode, phase, epoch or context than expected."""


def entry_digest(parent: bytes, entry: Entry) -> bytes:
    """Return the SHA-256 of the parent's digest and the entry: the hash chain of the log up to `entry`."""
    return sha256(parent + _ENTRY_HEADER.pack(entry.index, entry.term, entry.kind) + entry.payload).digest()


def epoch_context(
    epoch: int, mode: Mode, base_index: int, base_digest: bytes, witness: bool = False, rules: int = FIRST_RULES
) -> bytes:
    """Return the 32-byte digest that every signature in an epoch covers.

    `base_digest` is the hash chain of the log before the epoch, so the first quorum of a Byzantine epoch also certifies
    all earlier entries. `witness` selects the separate Byzantine log that certifies critical entries in AUTO mode. The
    log version (`rules`) is covered too, so a signature is not valid under any other version.
    """
    later_rules = b"" if rules == FIRST_RULES else struct.pack("<H", rules)
    packed = _CONTEXT.pack(epoch, mode, witness, base_index)
    return sha256(_CONTEXT_LABEL + packed + base_digest + later_rules).digest()


def signed_bytes(context: bytes, phase: Phase, view: int, height: int, digest: bytes) -> bytes:
    """Return the bytes that a Byzantine vote signs. `digest` covers the block's parent and content."""
    return _SIGNED_LABEL + context + _SIGNED.pack(phase, view, height) + digest


def leader_word_bytes(context: bytes, term: int, index: int, parent: bytes, digest: bytes) -> bytes:
    """Return the bytes that a Raft leader signs to state that an entry was committed in `term`."""
    return _WORD_LABEL + context + _SIGNED.pack(0, term, index) + parent + digest


def with_word(committed: Committed, node: int, sign: Callable[[bytes], bytes]) -> Committed:
    """Return `committed` with its Raft certificate signed by `node`, unless the certificate is already signed.

    The Raft core produces unsigned certificates. The current leader, or a later one, signs for entries that it has seen
    committed.
    """
    certificate = committed.certificate
    if certificate.mode is Mode.BFT or certificate.signers:
        return committed
    words = leader_word_bytes(
        certificate.context, certificate.term, certificate.index, certificate.parent, certificate.digest
    )
    return replace(committed, certificate=replace(certificate, signers=(node,), signatures=(sign(words),)))


class Verifier:
    __slots__ = ("_keys", "quorum")

    def __init__(self, roster: Mapping[int, bytes]) -> None:
        """`roster` maps node id to the 32-byte public key."""
        self._keys = dict(roster)
        self.quorum = byzantine_quorum(len(roster))

    @property
    def nodes(self) -> tuple[int, ...]:
        return tuple(self._keys)

    def knows(self, node: int) -> bool:
        return node in self._keys

    def verifies(self, node: int, message: bytes, signature: bytes) -> bool:
        key = self._keys.get(node)
        return key is not None and verify_signature(key, message, signature)

    def check_quorum(self, certificate: Certificate, verified: Mapping[int, bytes] = MappingProxyType({})) -> None:
        """Raise `CertificateError` unless a Byzantine quorum signed the statement of `certificate`.

        `verified` maps nodes to signatures of the same statement that have already been checked; these are skipped.
        """
        signers = certificate.signers
        if len(signers) < self.quorum:
            raise TooFewSigners(
                f"entry {certificate.index}: the certificate has {len(signers)} signers, but a Byzantine quorum of "
                f"{len(self._keys)} nodes is {self.quorum}"
            )
        self._check_signers(certificate)
        message = signed_bytes(
            certificate.context, certificate.phase, certificate.term, certificate.index, certificate.digest
        )
        # A quorum is enough, so further signatures are not verified.
        for node, signature in zip(signers[: self.quorum], certificate.signatures, strict=False):
            if verified.get(node) != signature and not self.verifies(node, message, signature):
                raise WrongSignature(f"entry {certificate.index}: the signature of node {node} is invalid")

    def check_word(self, certificate: Certificate) -> None:
        """Raise `CertificateError` unless one node, the Raft leader, signed the statement of `certificate`."""
        if len(certificate.signers) != 1:
            raise TooFewSigners(
                f"entry {certificate.index}: the certificate has {len(certificate.signers)} signers, expected "
                "only the leader"
            )
        self._check_signers(certificate)
        message = leader_word_bytes(
            certificate.context, certificate.term, certificate.index, certificate.parent, certificate.digest
        )
        if not self.verifies(certificate.signers[0], message, certificate.signatures[0]):
            raise WrongSignature(
                f"entry {certificate.index}: the signature of leader {certificate.signers[0]} is invalid"
            )

    def _check_signers(self, certificate: Certificate) -> None:
        if len(certificate.signers) != len(certificate.signatures):
            raise WrongSignature(
                f"entry {certificate.index}: the certificate's signers and signatures differ in number"
            )
        if len(set(certificate.signers)) != len(certificate.signers):
            raise DuplicateSigner(
                f"entry {certificate.index}: a node signed twice in the certificate: {certificate.signers}"
            )
        for node in certificate.signers:
            if node not in self._keys:
                raise UnknownSigner(
                    f"entry {certificate.index}: the certificate's signer node {node} is not in the roster"
                )


def first_quorum(certificate: Certificate, quorum: int) -> Certificate:
    """Return `certificate` with only the first `quorum` signatures, which are all that `check_quorum` verifies."""
    if len(certificate.signers) <= quorum:
        return certificate
    return replace(certificate, signers=certificate.signers[:quorum], signatures=certificate.signatures[:quorum])


def verify_certificate(certificate: Certificate, entry: Entry, verifier: Verifier) -> None:
    """Check that `certificate` proves that `entry` is committed; raise a subclass of `CertificateError` if not.

    BFT mode requires a quorum of FINALIZE or FAST signatures; RAFT and AUTO require the leader's signature. `entry`
    must be exactly as stored in the log. For an entry that `unwrapped` has returned, use `verify_committed`.
    """
    if certificate.index != entry.index or entry_digest(certificate.parent, entry) != certificate.digest:
        raise WrongDigest(f"the certificate of index {certificate.index} does not match entry {entry.index}")
    if certificate.phase not in DECIDING:
        raise WrongMode(
            f"entry {entry.index}: a {certificate.phase.name} certificate does not prove that the entry is committed"
        )
    if certificate.mode is Mode.BFT:
        if certificate.term != entry.term:
            raise WrongDigest(
                f"entry {entry.index}: the certificate is from view {certificate.term}, but the entry is from "
                f"view {entry.term}"
            )
        verifier.check_quorum(certificate)
    else:
        verifier.check_word(certificate)


def verify_committed(committed: Committed, verifier: Verifier) -> None:
    """Check the certificate of a committed entry and, if present, its additional Byzantine certificate (AUTO mode).

    Raises a subclass of `CertificateError`. The caller must check that a critical entry has the additional certificate
    (`committed.witness`), because only the application knows which entries are critical.
    """
    certificate = committed.certificate
    if committed.epoch != certificate.epoch:
        raise WrongMode(
            f"entry {committed.entry.index}: the certificate is from epoch {certificate.epoch}, but the "
            f"entry is from epoch {committed.epoch}"
        )
    verify_certificate(certificate, wrapped(committed.entry, committed.witness), verifier)
    if committed.witness is not None:
        if committed.witness.epoch != committed.epoch:
            raise WrongMode(
                f"entry {committed.entry.index}: the entry is from epoch {committed.epoch}, but carries a witness "
                f"certificate of epoch {committed.witness.epoch}"
            )
        verify_witness(committed.witness, committed.entry, verifier)


def verify_witness(witness: Certificate, entry: Entry, verifier: Verifier) -> None:
    """Raise `CertificateError` unless `witness` proves that a Byzantine quorum finalized the payload of `entry`."""
    if witness.mode is not Mode.BFT or witness.phase not in DECIDING:
        raise WrongMode(
            f"entry {entry.index}: the witness of a critical entry is a {witness.mode.name} {witness.phase.name} "
            "certificate; expected a BFT certificate that proves a commit"
        )
    block = Entry(witness.index, witness.term, entry.kind, entry.payload)
    if entry_digest(witness.parent, block) != witness.digest:
        raise WrongDigest(
            f"entry {entry.index}: the witness (the Byzantine certificate of a critical entry) is for a different "
            "payload"
        )
    verifier.check_quorum(witness)


def wrapped(entry: Entry, witness: Certificate | None) -> Entry:
    """Return the log entry that stores `entry` with its Byzantine certificate `witness`; `entry` if that is None."""
    if witness is None:
        return entry
    return Entry(entry.index, entry.term, EntryKind.WITNESSED, encode_witness(witness, entry.kind, entry.payload))


def unwrapped(entry: Entry) -> tuple[Entry, Certificate | None]:
    """Undo `wrapped`: return the entry and its Byzantine certificate, if any. Raise `ValueError` if malformed."""
    if entry.kind is not EntryKind.WITNESSED:
        return entry, None
    witness, kind, payload = decode_witness(entry.payload)
    return Entry(entry.index, entry.term, kind, payload), witness
