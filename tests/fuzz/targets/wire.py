"""The three wire codecs: only WireError is raised, and what one codec decodes, all of them carry unchanged."""

from __future__ import annotations

from random import Random
from typing import Any

import numpy as np

from net.messages import Application, Channel
from net.wire.codec import HEADER_BYTES, KIND_OF, VERSION, CodecKind, WireError, decode, encode
from net.wire.fields import FieldType, message_fields
from net.wire.layouts import decode_records, encode_records
from tests.fuzz.mutations import mutate_msgpack
from tests.support.net.messages import TICK_DTYPE, TICK_LAYOUT

_ROWS = np.array([(1, 2.5, -3, 0.5, True, b"KO", 7)] * 2, TICK_DTYPE)


def sample(kind: type) -> Any:
    """Return a message of `kind` with every field filled."""
    return kind(*[(_value(field),) * 2 if field.many else _value(field) for field in message_fields(kind)])


def _value(field: FieldType) -> Any:
    if field.shape == "record":
        return sample(field.element)
    if field.shape == "enum":
        return next(iter(field.element))
    return {"uint": 3, "bool": True, "bytes": bytes(range(32))}[field.shape]


def seeds() -> list[bytes]:
    messages = [sample(kind) for kind in KIND_OF if kind is not Application]
    messages.append(Application(next(iter(Channel)), 1, 2, 3, TICK_LAYOUT, _ROWS.tobytes(), b"body"))
    arrays = [encode_records(_ROWS, codec) for codec in CodecKind]
    return [encode(message, codec) for message in messages for codec in CodecKind] + arrays


def mutate(data: bytes, random: Random) -> bytes:
    return data[:HEADER_BYTES] + mutate_msgpack(data[HEADER_BYTES:], random)


def check(data: bytes) -> bool:
    is_message = data[:1] == bytes([VERSION])
    try:
        decoded: Any = decode(data) if is_message else decode_records(data, TICK_LAYOUT)
    except WireError:
        return False
    if not is_message:
        assert decode_records(encode_records(decoded, CodecKind.CAPNP), TICK_LAYOUT).tobytes() == decoded.tobytes()
        return True
    for codec in CodecKind:
        # Rows as maps keep values but not bytes: a boolean of 2 or a NaN's payload comes back normalised.
        if codec is not CodecKind.MSGPACK or not getattr(decoded, "records", b""):
            assert decode(encode(decoded, codec)) == decoded
    return True
