"""The records of a node's durable log, which hold the consensus state that must survive a crash, and their encoding.

Each record is one msgpack array that starts with its kind. Decoding checks shape and ranges. A record that passes the
log's checksum but cannot be decoded was written by another version, and is refused.
"""

from __future__ import annotations

from collections.abc import Callable
from enum import IntEnum
from functools import cache
from operator import attrgetter
from typing import Any, Final

import msgpack

from net.frozen import dataclass
from net.messages import Certificate, CheckpointCertificate, Entry, EntryKind, Mode, Phase


class RecordKind(IntEnum):
    HARD_STATE = 1
    APPEND = 2
    COMMIT_INDEX = 3
    BLOCK = 4
    VOTE = 5
    CERTIFICATE = 6
    INSTALL = 7
    CHECKPOINT = 8
    INCARNATION = 9
    VIEW = 10
    NULLIFY = 11
    WARRANT = 12


class RecordError(ValueError):
    """A record of the durable log cannot be decoded, or is inconsistent with the earlier records."""


@dataclass(frozen=True, slots=True)
class HardState:
    """Raft's `currentTerm` and `votedFor` (figure 2) in one epoch."""

    epoch: int
    term: int
    voted_for: int | None


@dataclass(frozen=True, slots=True)
class AppendRecord:
    """Raft: `entries` replace the log from `first_index` on.

    `commit_index` is the commit index at the time of writing, so that under load a commit needs no separate record.
    """

    epoch: int
    first_index: int
    entries: tuple[Entry, ...]
    commit_index: int = 0


@dataclass(frozen=True, slots=True)
class CommitIndexRecord:
    """Raft: records that the entries up to `commit_index` are committed.

    It is not synced, because losing it costs only a later replay. It is written if no `AppendRecord` carries the index,
    and always before the first record of a new epoch.
    """

    epoch: int
    commit_index: int


@dataclass(frozen=True, slots=True)
class BlockRecord:
    """Byzantine: a block that this node voted for. `witness` is True if it only certifies a payload for AUTO mode."""

    epoch: int
    witness: bool
    parent: bytes
    entry: Entry
    signature: bytes = b""
    """The leader's signature on the proposal. It is stored only in an epoch of the retired fast path."""


@dataclass(frozen=True, slots=True)
class VoteRecord:
    """Byzantine: this node's own vote, stored before it is sent so that a restart cannot lead to a conflicting one."""

    epoch: int
    witness: bool
    phase: Phase
    view: int
    height: int
    digest: bytes
    signature: bytes


@dataclass(frozen=True, slots=True)
class CertificateRecord:
    """BFT consensus: a stored certificate. It is either the notarization that justifies this node's FINALIZE vote, or
    the finalization that commits a block."""

    certificate: Certificate
    witness: bool

    @property
    def epoch(self) -> int:
        return self.certificate.epoch


@dataclass(frozen=True, slots=True)
class ViewRecord:
    """Byzantine: the current view and a summary of this node's votes in it, which remain binding after compaction.

    `finalize_top` is the highest height that this node FINALIZE-voted in `view` (-1: none), and `voted` is whether it
    NOTARIZE-voted there. A leader also writes this record before it first proposes in a view.
    """

    epoch: int
    witness: bool
    view: int
    finalize_top: int
    voted: bool


@dataclass(frozen=True, slots=True)
class NullifyRecord:
    """Another node's NULLIFY vote. Only the retired fast path wrote this record, and recovery skips it."""

    epoch: int
    witness: bool
    view: int
    height: int
    digest: bytes
    voter: int
    signature: bytes


@dataclass(frozen=True, slots=True)
class InstallRecord:
    """A committed entry fetched from a peer during catch-up, with its certificate."""

    entry: Entry
    certificate: Certificate

    @property
    def epoch(self) -> int:
        return self.certificate.epoch


@dataclass(frozen=True, slots=True)
class CheckpointRecord:
    """An encoded stable checkpoint (`net.consensus.replica.checkpoint`) that replaces the log's earlier entries."""

    data: bytes
    certificate: CheckpointCertificate


@dataclass(frozen=True, slots=True)
class IncarnationRecord:
    """The identifier of this node's disk. It is stored in the log, so that losing the log also loses the identifier."""

    incarnation: bytes


@dataclass(frozen=True, slots=True)
class WarrantRecord:
    """The last operator-signed membership change before a checkpoint, and the epoch that the change ended.

    It precedes the checkpoint's record in the log. See `net.consensus.replica.warrant`.
    """

    epoch: int
    mode: Mode
    base_index: int
    base_digest: bytes
    rules: int
    payload: bytes


Record = (
    HardState
    | AppendRecord
    | CommitIndexRecord
    | BlockRecord
    | VoteRecord
    | CertificateRecord
    | InstallRecord
    | CheckpointRecord
    | IncarnationRecord
    | ViewRecord
    | NullifyRecord
    | WarrantRecord
)

_UINT64_MAX: Final = (1 << 64) - 1
_SIGNERS_MAX: Final = 256
"""Longest array accepted in a WITNESSED entry, because MessagePack allocates whatever size an array header claims."""


def _row(value: Any) -> tuple[Any, ...]:
    """Return the field values of a record, entry or certificate, in order."""
    kind: Any = type(value)
    return _fields_of(kind)(value)


@cache
def _fields_of(kind: Any) -> Callable[[Any], tuple[Any, ...]]:
    names = kind.__slots__
    read = attrgetter(*names)
    return read if len(names) > 1 else lambda value: (read(value),)


_pack: Final = msgpack.Packer(autoreset=True, default=_row).pack


def _entry(fields: Any) -> Entry:
    index, term, kind, payload = fields
    if type(index) is not int or type(term) is not int or type(payload) is not bytes:
        raise RecordError("invalid log entry: its index, term or payload has the wrong type")
    return Entry(index, term, EntryKind(kind), payload)


def _checkpoint_certificate(fields: Any) -> CheckpointCertificate:
    index, digest, signers, signatures = fields
    numbers, texts = (index, *signers), (digest, *signatures)
    if any(type(each) is not int for each in numbers) or any(type(each) is not bytes for each in texts):
        raise RecordError("invalid checkpoint certificate: a field has the wrong type")
    return CheckpointCertificate(index, digest, tuple(signers), tuple(signatures))


def _certificate(fields: Any) -> Certificate:
    mode, epoch, context, phase, term, index, parent, digest, signers, signatures = fields
    # A witness may come from a Byzantine leader, and a field of the wrong type or size would crash its verifier.
    numbers, texts = (epoch, term, index, *signers), (context, parent, digest, *signatures)
    if any(type(each) is not int or not 0 <= each <= _UINT64_MAX for each in numbers):
        raise RecordError("invalid certificate: its epoch, term, index or a signer id is out of range")
    if any(type(each) is not bytes for each in texts) or len(parent) != 32 or len(digest) != 32:
        raise RecordError("invalid certificate: its digests or signatures are missing or malformed")
    return Certificate(
        Mode(mode), epoch, context, Phase(phase), term, index, parent, digest, tuple(signers), tuple(signatures)
    )


def encode_witness(witness: Certificate, kind: EntryKind, payload: bytes) -> bytes:
    """Return the payload of a WITNESSED entry: the certificate, and the kind and payload that it certifies."""
    packed: bytes = _pack((witness, kind, payload))
    return packed


def decode_witness(payload: bytes) -> tuple[Certificate, EntryKind, bytes]:
    """Decode the result of `encode_witness`; raise `RecordError` if it is malformed."""
    try:
        fields, kind, inner = msgpack.unpackb(payload, use_list=False, max_array_len=_SIGNERS_MAX)
        witness = _certificate(fields)
        if not isinstance(inner, bytes):
            raise RecordError("invalid log entry with a witness certificate: the payload is missing")
        return witness, EntryKind(kind), inner
    except (ValueError, TypeError, msgpack.UnpackException) as error:
        raise RecordError(f"cannot decode a log entry with its witness certificate: {error}") from error


_READERS: Final[dict[RecordKind, tuple[type[Any], dict[int, Callable[[Any], Any]]]]] = {
    RecordKind.HARD_STATE: (HardState, {}),
    RecordKind.APPEND: (AppendRecord, {2: lambda rows: tuple([_entry(row) for row in rows])}),
    RecordKind.COMMIT_INDEX: (CommitIndexRecord, {}),
    RecordKind.BLOCK: (BlockRecord, {3: _entry}),
    RecordKind.VOTE: (VoteRecord, {2: Phase}),
    RecordKind.CERTIFICATE: (CertificateRecord, {0: _certificate}),
    RecordKind.INSTALL: (InstallRecord, {0: _entry, 1: _certificate}),
    RecordKind.CHECKPOINT: (CheckpointRecord, {1: _checkpoint_certificate}),
    RecordKind.INCARNATION: (IncarnationRecord, {}),
    RecordKind.VIEW: (ViewRecord, {}),
    RecordKind.NULLIFY: (NullifyRecord, {}),
    RecordKind.WARRANT: (WarrantRecord, {1: Mode}),
}
"""Record class for each kind, with converters for decoded fields, keyed by field index."""
_KIND_OF: Final = {record: kind for kind, (record, _) in _READERS.items()}


@cache
def _plain_fields(kind: RecordKind) -> list[tuple[str, Any]]:
    """Return (name, accepted type) for each integer, boolean or bytes field of a record of `kind`."""
    accepted = {"int": int, "bool": int, "bytes": bytes, "int | None": int | None}
    record, _ = _READERS[kind]
    return [(name, accepted[hint]) for name, hint in record.__annotations__.items() if hint in accepted]


def encode_record(record: Record) -> bytes:
    fields = _row(record)
    if isinstance(record, BlockRecord) and not record.signature:
        fields = fields[:-1]  # only an epoch of the retired fast path stores a signature
    elif isinstance(record, AppendRecord):  # convert here: msgpack's callback per entry would double the time
        fields = (*fields[:2], [*map(_fields_of(Entry), record.entries)], record.commit_index)
    packed: bytes = _pack((_KIND_OF[type(record)], *fields))
    return packed


def decode_record(data: bytes) -> Record:
    """Decode the result of `encode_record`; raise `RecordError`, naming the defect, if it is malformed."""
    try:
        # Skipping allocates nothing, and fails if an array header claims elements that do not exist.
        scanner = msgpack.Unpacker(max_buffer_size=len(data))
        scanner.feed(data)
        scanner.skip()
        kind, *fields = msgpack.unpackb(data, use_list=False)
        record, readers = _READERS[RecordKind(kind)]
        for at, read in readers.items():
            fields[at] = read(fields[at])
        found: Record = record(*fields)
        for name, expected in _plain_fields(RecordKind(kind)):
            if not isinstance(getattr(found, name), expected):
                raise RecordError(f"invalid log record: field {name} has the wrong type")
    except (ValueError, TypeError, IndexError, msgpack.UnpackException) as error:
        raise RecordError(f"a log record of {len(data)} bytes does not decode: {error}") from error
    return found
