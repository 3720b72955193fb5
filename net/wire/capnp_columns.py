"""The Cap'n Proto codec (`schema.capnp`): control messages as structs, a batch of records as one `Data` field.

`net.wire.capnp_canonical` writes and reads the messages; pycapnp reads those that another writer laid out differently.
"""

from __future__ import annotations

import struct
from collections.abc import Callable
from dataclasses import fields
from functools import cache
from operator import attrgetter
from typing import Any, Final

import capnp

from net.frozen import dataclass
from net.messages import AppendEntries, Application, Entry, EntryKind
from net.wire import capnp_canonical
from net.wire.capnp_canonical import NotCanonical, camel_case, struct_of
from net.wire.errors import COUNT_MAX, WireError
from net.wire.fields import Check, FieldType, enum_check, message_fields
from net.wire.layouts import check_records

_NESTING_MAX: Final = 16

_TRAVERSAL_SLACK_WORDS: Final = 1_024


def encode(message: Any) -> bytes:
    """Encode `message` in the canonical layout; raise WireError if a value does not fit its field."""
    kind = type(message)
    if kind is Application:
        check_records(message.layout, len(message.records))
    elif kind is AppendEntries:
        try:
            message = to_columns(message)
        except (struct.error, TypeError) as error:
            raise WireError(f"cannot encode AppendEntries: a value does not fit its field: {error}") from error
    return capnp_canonical.encode(message)


def decode(kind: type, data: bytes) -> Any:
    """Decode a message of `kind`, which shares no memory with `data`; raise WireError if it is malformed."""
    layout = AppendEntriesColumns if kind is AppendEntries else kind
    try:
        message = capnp_canonical.decode(layout, data)
    except NotCanonical:
        message = decode_any_layout(layout, data)
    if kind is Application:
        check_records(message.layout, len(message.records))
    return from_columns(message) if kind is AppendEntries else message


def decode_any_layout(kind: type, data: bytes) -> Any:
    """Decode through pycapnp, which accepts any valid Cap'n Proto layout. Raises WireError.

    Damaged data often still decodes, so the values are checked. The traversal limit keeps overlapping pointers from
    expanding a small message into a huge one. Blobs are copied, because `get_data_as_view` of pycapnp 2.2.4 leaks the
    message.
    """
    limit = len(data) // 8 + _TRAVERSAL_SLACK_WORDS
    try:
        with struct_of(kind).from_bytes(data, traversal_limit_in_words=limit, nesting_limit=_NESTING_MAX) as reader:
            return _converter(kind)(reader)
    except (capnp.KjException, ValueError, TypeError, OverflowError, MemoryError) as error:
        if isinstance(error, WireError):
            raise
        raise WireError(f"{kind.__name__}: malformed Cap'n Proto") from error


@cache
def _converter(kind: type) -> Check:
    """Return a function that converts a pycapnp reader to a message of `kind`."""
    steps = [(camel_case(field.name), _field_converter(field)) for field in message_fields(kind)]
    absent = {camel_case(field.name) for field in message_fields(kind) if field.shape == "record" and not field.many}

    def convert(reader: Any) -> Any:
        arguments = []
        for name, step in steps:
            missing = name in absent and not reader._has(name)
            arguments.append(step(None if missing else getattr(reader, name)))
        return kind(*arguments)

    return convert


def _field_converter(field: FieldType) -> Check:
    one: Check = {"uint": int, "bool": bool, "bytes": bytes}.get(field.shape) or _element_converter(field)

    def many(values: Any) -> tuple[Any, ...]:
        if len(values) > COUNT_MAX:
            raise WireError(f"{field.name}: a list of {len(values)} elements; at most {COUNT_MAX} are allowed")
        return tuple([one(value) for value in values])

    def nested(value: Any) -> Any:
        if value is None and not field.optional:
            raise WireError(f"invalid message: required field {field.name} is missing")
        return None if value is None else one(value)

    if field.many:
        return many
    return nested if field.shape == "record" else one


def _element_converter(field: FieldType) -> Check:
    return _converter(field.element) if field.shape == "record" else enum_check(field.element)


# AppendEntries in Cap'n Proto: the entries' numbers as packed rows, and their payloads concatenated.
# A struct per entry costs 2 µs to write and 4 µs to read, a packed row 0.3 and 1.5 µs. That matters because a batch of
# twenty entries is the most frequent message.

_ROW: Final = struct.Struct("<QQII")  # index, term, kind, bytes of payload

_entry_kind: Final = enum_check(EntryKind)


@dataclass(frozen=True, slots=True)
class AppendEntriesColumns:
    """The packed form of AppendEntries, matching its struct in `schema.capnp`."""

    epoch: int
    term: int
    leader: int
    prev_log_index: int
    prev_log_term: int
    leader_commit: int
    round: int
    entries: bytes
    payloads: bytes


_NAMES: Final = [field.name for field in fields(AppendEntriesColumns)]
_Head = tuple[int, int, int, int, int, int, int]
_head: Final[Callable[[Any], _Head]] = attrgetter(*_NAMES[:-2])

if [field.name for field in fields(AppendEntries)] != _NAMES[:-1] or len(fields(Entry)) != 4:
    raise TypeError("net/wire/capnp_columns.py must be updated to match the fields of AppendEntries and Entry")


def to_columns(message: AppendEntries) -> AppendEntriesColumns:
    """Pack `message`. Raise struct.error if a number does not fit, and WireError if there are too many entries."""
    entries = message.entries
    if len(entries) > COUNT_MAX:
        raise WireError(f"cannot encode AppendEntries: {len(entries)} entries; at most {COUNT_MAX} are allowed")
    return AppendEntriesColumns(
        *_head(message),
        b"".join([_ROW.pack(entry.index, entry.term, entry.kind, len(entry.payload)) for entry in entries]),
        b"".join([entry.payload for entry in entries]),
    )


def from_columns(columns: AppendEntriesColumns) -> AppendEntries:
    """Unpack the result of `to_columns`; raise WireError if the rows do not match the payload bytes."""
    rows, payloads = columns.entries, columns.payloads
    if len(rows) % _ROW.size or len(rows) > COUNT_MAX * _ROW.size:
        raise WireError(f"invalid AppendEntries message: {len(rows)} bytes are not a whole number of entries")
    entries = []
    offset = 0
    for index, term, kind, size in _ROW.iter_unpack(rows):
        entries.append(Entry(index, term, _entry_kind(kind), payloads[offset : offset + size]))
        offset += size
    if offset != len(payloads):
        raise WireError(
            f"invalid AppendEntries message: the entry headers declare {offset} bytes of payload, but the "
            f"message carries {len(payloads)}"
        )
    return AppendEntries(*_head(columns), tuple(entries))
