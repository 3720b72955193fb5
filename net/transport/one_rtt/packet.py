"""The fast path's 1-RTT packets (RFC 9000 §17.3.1), their protection (RFC 9001 §5), and their ACK and STREAM frames.

Both frames are written in a fixed layout, with every integer at its maximum length, which RFC 9000 §16 allows. One
`struct` call then reads or writes a whole frame, whereas variable-length integers need one call each.
"""

from __future__ import annotations

import struct
from collections.abc import Callable
from operator import attrgetter
from typing import Any, Final

from aioquic import tls
from aioquic._crypto import AEAD_NONCE_LENGTH
from aioquic.quic.connection import QuicConnection
from aioquic.quic.packet import QuicFrameType, decode_packet_number
from aioquic.quic.rangeset import RangeSet
from aioquic.quic.stream import QuicStream
from cryptography.exceptions import InvalidTag

ONE_RTT: Final = tls.Epoch.ONE_RTT
FIXED_BIT: Final = 0x40
SPIN_BIT: Final = 0x20
KEY_PHASE_BIT: Final = 0x04
PACKET_NUMBER_BYTES: Final = 2
TAG_BYTES: Final = 16

ACK_FRAME: Final = struct.Struct(">BQHBH")
"""An ACK frame: type, largest acknowledged, delay, count of further ranges (0), range length (RFC 9000 §19.3)."""
STREAM_HEAD: Final = struct.Struct(">BQQH")
"""A STREAM frame's header: type, stream id, offset, length (RFC 9000 §19.8)."""
DATAGRAM_HEAD: Final = struct.Struct(">BH")
"""The type and the length of a DATAGRAM frame (RFC 9221 §4)."""
EIGHT_BYTES: Final = 0xC000_0000_0000_0000
TWO_BYTES: Final = 0x4000
"""The length prefix of a two-byte variable-length integer; `EIGHT_BYTES` is that for eight (RFC 9000 §16)."""
TWO_BYTES_MAX: Final = 0x3FFF
FIN_BIT: Final = 0x01
LENGTH_BIT: Final = 0x02
OFFSET_BIT: Final = 0x04
"""Bit in a STREAM frame's type that marks an offset field (RFC 9000 §19.8)."""
STREAM_TYPE: Final = QuicFrameType.STREAM_BASE | OFFSET_BIT | LENGTH_BIT
ACK_TYPE: Final = int(QuicFrameType.ACK)
DATAGRAM_TYPE: Final = int(QuicFrameType.DATAGRAM_WITH_LENGTH)
ONE_WAY_BIT: Final = 0x02
"""Bit in a stream id that marks a unidirectional stream (RFC 9000 §2.1)."""

_FORM_AND_FIXED_BITS: Final = 0xC0
_RESERVED_BITS: Final = 0x18
_NUMBER_BYTES_BITS: Final = 0x03
_SAMPLE_BYTES: Final = 16
_SAMPLE_AT: Final = 4 - PACKET_NUMBER_BYTES
_CONNECTION_ID_BYTES_MAX: Final = 20
_HEADERS: Final = [struct.Struct(f">B{size}sH") for size in range(_CONNECTION_ID_BYTES_MAX + 1)]
"""Short header layouts (first byte, connection id, packet number), indexed by the length of the id."""


ranges_of: Final[Callable[[RangeSet], list[range]]] = attrgetter("_RangeSet__ranges")
"""Returns a RangeSet's internal list, which aioquic updates in place. The public accessors are too slow."""

# aioquic raises a flow control limit when less than half of its window is left. From 1.8 on, the window is a separate
# number, used up by data delivered to the application. In earlier versions the whole limit is the window, used up by
# received data.
_WINDOWS_ARE_NUMBERS: Final = hasattr(QuicStream(), "max_stream_data_local_window")
delivered_of: Final[Callable[[QuicConnection], int]] = attrgetter(
    "_local_max_data_consumed" if _WINDOWS_ARE_NUMBERS else "_local_max_data.used"
)
"""Returns the number of bytes, over all streams, that count against MAX_DATA's window."""
window_of: Final[Callable[[QuicConnection], int]] = attrgetter(
    "_local_max_data_window" if _WINDOWS_ARE_NUMBERS else "_local_max_data.value"
)
stream_delivered_of: Final[Callable[[QuicStream], int]] = attrgetter(
    "receiver._buffer_start" if _WINDOWS_ARE_NUMBERS else "receiver.highest_offset"
)
stream_window_of: Final[Callable[[QuicStream], int]] = attrgetter(
    "max_stream_data_local_window" if _WINDOWS_ARE_NUMBERS else "max_stream_data_local"
)


def _mask_function(protection: Any) -> Callable[[bytes], bytes]:
    """Return the function from a sample to its header protection mask. With AES, that is the cipher itself."""
    mask: Callable[[bytes], bytes] = protection._mask if protection._is_chacha20 else protection._encryptor.update
    return mask


class OneRtt:
    """References to the 1-RTT state that every packet needs, cached because aioquic's dictionary keys hash slowly."""

    __slots__ = (
        "acknowledges",
        "crypto",
        "crypto_sender",
        "early_data",
        "receive",
        "receive_mask",
        "send",
        "send_mask",
        "space",
    )

    def __init__(self, connection: QuicConnection) -> None:
        self.space: Any = connection._spaces[ONE_RTT]
        self.acknowledges: list[range] = ranges_of(self.space.ack_queue)
        self.crypto: Any = connection._cryptos[ONE_RTT]
        self.receive: Any = self.crypto.recv
        self.send: Any = self.crypto.send
        # A key update does not change the header protection keys (RFC 9001 §6).
        self.receive_mask = _mask_function(self.receive.hp)
        self.send_mask = _mask_function(self.send.hp)
        self.early_data: Any = connection._cryptos[tls.Epoch.ZERO_RTT].recv
        self.crypto_sender: Any = connection._crypto_streams[ONE_RTT].sender


def open_packet(data: bytes, host_cid: bytes, steady: OneRtt) -> tuple[int, int, bytes] | None:
    """Decrypt a 1-RTT packet and return its first byte, packet number and frames.

    Returns None unless the packet is valid, in order and under the current keys. The header protection mask comes from
    a sample taken after the longest possible packet number (RFC 9001 §5.4).
    """
    number_at = 1 + len(host_cid)
    sample_at = number_at + 4
    if len(data) < sample_at + _SAMPLE_BYTES or data[0] & _FORM_AND_FIXED_BITS != FIXED_BIT:
        return None
    if data[1:number_at] != host_cid:
        return None
    keys, space = steady.receive, steady.space
    mask = steady.receive_mask(data[sample_at : sample_at + _SAMPLE_BYTES])
    first = data[0] ^ (mask[0] & 0x1F)
    if first & _RESERVED_BITS or bool(first & KEY_PHASE_BIT) != bool(keys.key_phase):
        return None
    if first & _NUMBER_BYTES_BITS != PACKET_NUMBER_BYTES - 1:
        return None
    cut = (data[number_at] ^ mask[1]) << 8 | data[number_at + 1] ^ mask[2]
    number = space.expected_packet_number
    if cut != number & 0xFFFF:
        number = decode_packet_number(cut, 8 * PACKET_NUMBER_BYTES, number)
    if number <= space.largest_received_packet:
        return None
    aead, header = keys.aead, _HEADERS[len(host_cid)].pack(first, host_cid, cut)
    try:
        # `AEAD.decrypt`, inlined to save two calls.
        payload: bytes = aead._aead.decrypt(
            (aead._iv ^ number).to_bytes(AEAD_NONCE_LENGTH), data[number_at + PACKET_NUMBER_BYTES :], header
        )
    except InvalidTag:
        return None
    return (first, number, payload) if payload else None


def seal_packet(first: int, peer_cid: bytes, number: int, frames: bytes, steady: OneRtt) -> bytes:
    """Return an encrypted 1-RTT packet of `frames` (RFC 9001 §5.3, §5.4), with its number truncated to two bytes."""
    keys = steady.send
    aead, header, cut = keys.aead, _HEADERS[len(peer_cid)], number & 0xFFFF
    nonce = (aead._iv ^ number).to_bytes(AEAD_NONCE_LENGTH)
    sealed: bytes = aead._aead.encrypt(nonce, frames, header.pack(first, peer_cid, cut))
    mask = steady.send_mask(sealed[_SAMPLE_AT : _SAMPLE_AT + _SAMPLE_BYTES])
    return header.pack(first ^ (mask[0] & 0x1F), peer_cid, cut ^ (mask[1] << 8 | mask[2])) + sealed
