"""The numbers that identify the three codecs."""

from __future__ import annotations

from enum import IntEnum


class CodecKind(IntEnum):
    """The codec of an encoded message. The number is part of the wire format."""

    MSGPACK = 1
    """MessagePack maps with field names, records row by row."""
    CAPNP = 2
    """Cap'n Proto structs, records as one `Data` field."""
    MSGPACK_COLUMNS = 3
    """MessagePack arrays, records as one binary field."""
