"""Encodes messages to bytes and decodes them.

A four-byte header, `version, codec, kind, 0`, describes each message. A reader accepts every codec, so a sender may
switch codecs at any message without coordination.
"""

from __future__ import annotations

from typing import Any, Final, Protocol

from net import messages
from net.messages import Message
from net.wire import capnp_columns, msgpack_columns, msgpack_maps
from net.wire.errors import MESSAGE_BYTES_MAX, WireError
from net.wire.kinds import CodecKind

__all__ = ["CodecKind", "WireError", "decode", "encode"]

VERSION: Final = 0xD1
"""The first byte in wire format version 1. Its high bits make stray text or MessagePack unlikely to match."""
HEADER_BYTES: Final = 4

# The numbers are on the wire: append, never renumber.
KIND_OF: Final[dict[type, int]] = {
    messages.Application: 1,
    messages.RequestVote: 2,
    messages.RequestVoteReply: 3,
    messages.AppendEntries: 4,
    messages.AppendEntriesReply: 5,
    messages.Propose: 6,
    messages.Vote: 7,
    messages.CertificateNotice: 8,
    messages.FetchEntries: 9,
    messages.CommittedEntries: 10,
    messages.FetchBlock: 11,
    messages.Forward: 12,
    messages.TimeoutNow: 13,
    messages.ReadIndex: 14,
    messages.ReadIndexReply: 15,
    messages.GossipDigest: 16,
    messages.GossipDelta: 17,
    messages.CheckpointVote: 18,
    messages.FetchSnapshot: 19,
    messages.SnapshotChunk: 20,
    messages.EvidenceNotice: 21,
}
_CLASS_OF: Final = {number: kind for kind, number in KIND_OF.items()}


class _Codec(Protocol):
    def encode(self, message: Any, /) -> bytes: ...

    def decode(self, kind: type, data: bytes, /) -> Any: ...


_CODECS: Final[dict[int, _Codec]] = {
    CodecKind.MSGPACK: msgpack_maps,
    CodecKind.CAPNP: capnp_columns,
    CodecKind.MSGPACK_COLUMNS: msgpack_columns,
}
_PREFIX: Final = {
    (codec, kind): bytes((VERSION, codec, number, 0)) for codec in _CODECS for kind, number in KIND_OF.items()
}


def encode(message: Message, kind: CodecKind) -> bytes:
    """Encode `message` with the codec `kind`; raise WireError if a value does not fit or the result is too long."""
    prefix = _PREFIX.get((kind, type(message)))
    if prefix is None:
        raise WireError(f"{type(message).__name__} is not a wire message")
    data = prefix + _CODECS[kind].encode(message)
    if len(data) > MESSAGE_BYTES_MAX:
        raise WireError(
            f"{type(message).__name__} of {len(data)} bytes is longer than {MESSAGE_BYTES_MAX} bytes, the limit for "
            "a message"
        )
    return data


def decode(data: bytes) -> Message:
    """Decode a message of any codec. It shares no memory with `data`. The only exception raised is WireError."""
    if not HEADER_BYTES <= len(data) <= MESSAGE_BYTES_MAX:
        raise WireError(f"invalid message length: {len(data)} bytes")
    version, codec, number, reserved = data[:HEADER_BYTES]
    if version != VERSION:
        raise WireError(f"wire version {version:#04x} is unknown; this release uses version {VERSION:#04x}")
    reader = _CODECS.get(codec)
    kind = _CLASS_OF.get(number)
    if reader is None or kind is None or reserved:
        raise WireError(
            f"invalid message header: unknown codec ({codec}) or message kind ({number}), or a non-zero "
            f"reserved field ({reserved})"
        )
    message: Message = reader.decode(kind, data[HEADER_BYTES:])
    return message
