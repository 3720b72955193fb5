"""Packs several payloads into one log entry, so that one consensus round and one signature commit them all.

A BATCH entry's payload holds the count and the lengths, each 4 bytes little-endian, followed by the payloads in order.
"""

from __future__ import annotations

import struct
from collections.abc import Sequence
from functools import lru_cache
from typing import Final

from net.messages import Entry, EntryKind

PAYLOADS_MAX: Final = 4_096
BATCH_BYTES_MAX: Final = 256 * 1024
"""Limit on the payload bytes in one batch; well below the size limit of a network message."""
PIPELINED_BATCH_BYTES: Final = 4_096
"""Size limit of a batch in pipelined mode. It is small because the proof of one payload includes the whole batch."""
_COUNT: Final = struct.Struct("<I")


class PayloadBatchError(ValueError):
    """The payload of a BATCH entry is malformed; the message says how."""


def encode_payloads(payloads: Sequence[bytes]) -> bytes:
    """Return the payload of a BATCH entry; raise PayloadBatchError unless given 1 to `PAYLOADS_MAX` payloads."""
    if not 0 < len(payloads) <= PAYLOADS_MAX:
        raise PayloadBatchError(
            f"cannot batch {len(payloads)} payloads into one log entry; a batch holds 1 to {PAYLOADS_MAX}"
        )
    return b"".join((struct.pack(f"<{len(payloads) + 1}I", len(payloads), *map(len, payloads)), *payloads))


def pack(
    contents: Sequence[tuple[EntryKind, bytes]], payloads_at_most: int, bytes_max: int = BATCH_BYTES_MAX
) -> list[tuple[EntryKind, bytes]]:
    """Return the (kind, payload) pairs of `contents` in order, with consecutive DATA pairs combined into a BATCH.

    A batch holds at most `payloads_at_most` payloads and `bytes_max` bytes. A single DATA pair stays as it is, so
    `payloads_at_most=1` disables batching.
    """
    packed: list[tuple[EntryKind, bytes]] = []
    run: list[bytes] = []
    size = 0

    def close() -> None:
        if len(run) > 1:
            packed.append((EntryKind.BATCH, encode_payloads(run)))
        else:
            packed.extend((EntryKind.DATA, payload) for payload in run)
        run.clear()

    most = min(payloads_at_most, PAYLOADS_MAX)
    for kind, payload in contents:
        if kind is not EntryKind.DATA or len(run) >= most or size + len(payload) > bytes_max:
            close()
            size = 0
        if kind is EntryKind.DATA:
            run.append(payload)
            size += len(payload)
        else:
            packed.append((kind, payload))
    close()
    return packed


def payloads_of(entry: Entry) -> tuple[bytes, ...]:
    """Return the payloads of a DATA entry (one) or a BATCH entry (all, in order); other kinds have none.

    Raises PayloadBatchError if a BATCH entry is malformed.
    """
    if entry.kind is EntryKind.DATA:
        return (entry.payload,)
    return decode_payloads(entry.payload) if entry.kind is EntryKind.BATCH else ()


def contents_of(kind: EntryKind, payload: bytes) -> list[tuple[EntryKind, bytes]]:
    """Return the (kind, payload) pairs in an entry: one per payload of a valid batch, otherwise the given pair."""
    if kind is EntryKind.BATCH:
        try:
            return [(EntryKind.DATA, each) for each in decode_payloads(payload)]
        except PayloadBatchError:
            return [(kind, payload)]
    return [(kind, payload)]


@lru_cache(maxsize=2)  # voting, committing and the state machine each decode the same batch
def decode_payloads(payload: bytes) -> tuple[bytes, ...]:
    """Return the payloads of a BATCH entry; raise PayloadBatchError if it is malformed."""
    count = _COUNT.unpack_from(payload)[0] if len(payload) >= _COUNT.size else 0
    start = _COUNT.size * (count + 1)
    if not 0 < count <= PAYLOADS_MAX or len(payload) < start:
        raise PayloadBatchError(
            f"invalid batch of payloads: its header declares {count} payloads, which is out of range or too "
            f"many for {len(payload)} bytes"
        )
    lengths = struct.unpack_from(f"<{count}I", payload, _COUNT.size)
    if start + sum(lengths) != len(payload):
        raise PayloadBatchError(
            f"invalid batch of payloads: its header declares {sum(lengths)} bytes, but "
            f"{len(payload) - start} bytes follow"
        )
    found = []
    for length in lengths:
        found.append(payload[start : start + length])
        start += length
    return tuple(found)
