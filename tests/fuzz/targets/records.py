"""Records of the durable log, witnessed entries and the log file: documented errors, declared types, round trips.

The first byte selects the parser.
"""

from __future__ import annotations

import dataclasses
import io
from functools import cache
from pathlib import Path
from random import Random
from typing import Any, get_args, get_origin, get_type_hints

from net.messages import Certificate, CheckpointCertificate, Entry, EntryKind, Mode, Phase
from net.storage import log, records
from net.storage.records import RecordError, decode_record, decode_witness, encode_record, encode_witness
from tests.fuzz.mutations import mutate_msgpack
from tests.fuzz.targets.wire import sample

_RECORD, _WITNESS, _FILE = range(3)
_hints = cache(get_type_hints)


def seeds() -> list[bytes]:
    entry, certificate, digest = sample(Entry), sample(Certificate), bytes(32)
    bodies = [
        encode_record(record)
        for record in (
            records.HardState(1, 2, None),
            records.AppendRecord(1, 3, (entry, entry), 2),
            records.CommitIndexRecord(1, 2),
            records.BlockRecord(1, False, digest, entry, bytes(64)),
            records.VoteRecord(1, True, Phase.FINALIZE, 2, 3, digest, bytes(64)),
            records.CertificateRecord(certificate, False),
            records.InstallRecord(entry, certificate),
            records.CheckpointRecord(b"state", sample(CheckpointCertificate)),
            records.IncarnationRecord(bytes(16)),
            records.ViewRecord(1, False, 2, -1, True),
            records.NullifyRecord(1, False, 2, 3, digest, 0, bytes(64)),
            records.WarrantRecord(1, Mode.BFT, 2, digest, 1, b"change"),
        )
    ]
    file = b"".join(log.encode(body, 1 + at // 4) for at, body in enumerate(bodies))
    witness = encode_witness(certificate, next(iter(EntryKind)), b"payload")
    return [*(bytes([_RECORD]) + body for body in bodies), bytes([_WITNESS]) + witness, bytes([_FILE]) + file]


def mutate(data: bytes, random: Random) -> bytes:
    if data[:1] != bytes([_FILE]):
        return data[:1] + mutate_msgpack(data[1:], random)
    # A sector that a crash left unwritten.
    start = max(1, random.randrange(3) * log.SECTOR_BYTES + 1 - len(log.MAGIC))
    return data[:start] + bytes(log.SECTOR_BYTES) + data[start + log.SECTOR_BYTES :]


def check(data: bytes) -> bool:
    kind, body = sum(data[:1]) % 3, data[1:]
    if kind == _FILE:
        return _check_file(log.MAGIC + body)
    try:
        decoded: Any = decode_record(body) if kind == _RECORD else decode_witness(body)
    except RecordError:
        return False
    if kind == _RECORD:
        _assert_typed(decoded, type(decoded))
        assert decode_record(encode_record(decoded)) == decoded
    else:
        _assert_typed(decoded[0], Certificate)
        assert decode_witness(encode_witness(*decoded)) == decoded
    return True


def _check_file(file: bytes) -> bool:
    try:
        found = list(log.read_records(io.BytesIO(file), Path("log")))
    except log.LogDamaged:
        return False
    assert file.startswith(log.MAGIC + b"".join(log.encode(record.body, record.batch) for record in found))
    return bool(found)


def _assert_typed(value: Any, hint: Any) -> None:
    expected = tuple if get_origin(hint) is tuple else int if hint is bool else hint
    assert isinstance(value, expected), "a mistyped field"
    if isinstance(value, tuple):
        for each in value:
            _assert_typed(each, get_args(hint)[0])
    elif dataclasses.is_dataclass(value):
        for name, inner in _hints(type(value)).items():
            _assert_typed(getattr(value, name), inner)
