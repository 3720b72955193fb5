"""Frames on a QUIC stream: a length, then a link frame or an encoded message.

The length is four bytes, big-endian, and counts the body that follows. The body's first byte distinguishes a link frame
(1 to 5) from a message, which starts with its version byte (`net.wire`).
"""

from __future__ import annotations

import struct
from dataclasses import dataclass
from enum import IntEnum
from typing import Final

LENGTH: Final = struct.Struct(">I")
LENGTH_BYTES: Final = LENGTH.size


class FrameError(ValueError):
    """A stream is unreadable from here on, because a length is out of bounds or a link frame is malformed."""


class Framer:
    """Splits one stream into frames. It buffers at most one incomplete frame of `frame_bytes_max` plus one read."""

    __slots__ = ("_buffer", "frame_bytes_max")

    def __init__(self, frame_bytes_max: int) -> None:
        self._buffer = bytearray()
        self.frame_bytes_max = frame_bytes_max

    def feed(self, data: bytes) -> list[bytes]:
        """Return the bodies of the frames that `data` completes. Raise FrameError if a length is out of bounds."""
        size = len(data) - LENGTH_BYTES
        if not self._buffer and 0 < size <= self.frame_bytes_max and LENGTH.unpack_from(data)[0] == size:
            return [data[LENGTH_BYTES:]]  # the common case: exactly one complete frame
        buffer: bytes | bytearray = data
        if self._buffer:
            self._buffer += data
            buffer = self._buffer
        frames: list[bytes] = []
        at, end = 0, len(buffer)
        while end - at >= LENGTH_BYTES:
            length = LENGTH.unpack_from(buffer, at)[0]
            if not 0 < length <= self.frame_bytes_max:
                raise FrameError(f"received a frame of {length} bytes; expected 1 to {self.frame_bytes_max}")
            start = at + LENGTH_BYTES
            if end - start < length:
                break
            at = start + length
            frames.append(bytes(buffer[start:at]))
        if buffer is self._buffer:
            del self._buffer[:at]
        elif at < end:
            self._buffer += data[at:]
        return frames

    @property
    def pending_bytes(self) -> int:
        return len(self._buffer)


class LinkFrame(IntEnum):
    """The types of the transport's own frames. No encoded message starts with one of these bytes."""

    HELLO = 1
    """The dialler's first frame when it resumes, sent in early data: a timestamp and an optional idempotent message."""
    PROOF = 2
    """The dialler's proof of identity: its role, both ids, and a signature over them and the TLS exporter."""
    WELCOME = 3
    """The acceptor's response to a valid proof. Either side repeats it to set a delay (`net.transport.late_acks`)."""
    PING = 4
    PONG = 5


ROLE_NUMBER: Final = {"node": 1, "gateway": 2, "operator": 3, "observer": 4}
ROLE_NAME: Final = {number: role for role, number in ROLE_NUMBER.items()}

EXPORTER_LABEL: Final = b"EXPORTER-tradetui-link-proof"
EXPORTER_BYTES: Final = 32
_PROOF_DOMAIN: Final = b"tradetui link proof 1\0"
_CLAIM: Final = struct.Struct(">BII")  # role, dialler, acceptor
_PROOF: Final = struct.Struct(">BBII64s")
_CLOCK: Final = struct.Struct(">Bd")


@dataclass(frozen=True, slots=True)
class Proof:
    """A dialler's claim of identity, with its 64-byte signature."""

    role: str
    dialler: int
    acceptor: int
    signature: bytes


def claim_bytes(role: str, dialler: int, acceptor: int) -> bytes:
    """Return the encoded claim, which is both the TLS exporter's context and part of the signed bytes."""
    return _CLAIM.pack(ROLE_NUMBER[role], dialler, acceptor)


def signed_bytes(claim: bytes, exporter: bytes) -> bytes:
    """Return the bytes that a proof signs. `exporter` binds them to one connection, so a relayed proof is invalid."""
    return _PROOF_DOMAIN + claim + exporter


def frame(body: bytes) -> bytes:
    return LENGTH.pack(len(body)) + body


def proof_frame(proof: Proof) -> bytes:
    role = ROLE_NUMBER[proof.role]
    return frame(_PROOF.pack(LinkFrame.PROOF, role, proof.dialler, proof.acceptor, proof.signature))


def parse_proof(body: bytes) -> Proof:
    """Parse the body of a PROOF frame; raise FrameError if it is malformed."""
    if len(body) != _PROOF.size:
        raise FrameError("malformed proof")
    _, role, dialler, acceptor, signature = _PROOF.unpack(body)
    if role not in ROLE_NAME:
        raise FrameError("malformed proof")
    return Proof(ROLE_NAME[role], dialler, acceptor, signature)


def clock_frame(kind: LinkFrame, sent_s: float) -> bytes:
    """Return a HELLO, WELCOME, PING or PONG frame with a timestamp. A PONG echoes that of its PING."""
    return frame(_CLOCK.pack(kind, sent_s))


def hello_frame(sent_s: float, message: bytes = b"") -> bytes:
    return frame(_CLOCK.pack(LinkFrame.HELLO, sent_s) + message)


def parse_hello(body: bytes) -> tuple[float, bytes]:
    """Return the timestamp and the message in the body of a HELLO frame; raise FrameError if it is malformed."""
    return parse_clock(body[: _CLOCK.size]), body[_CLOCK.size :]


def parse_clock(body: bytes) -> float:
    """Return the timestamp in the body of a frame from `clock_frame`; raise FrameError if it is malformed."""
    if len(body) != _CLOCK.size:
        raise FrameError("malformed link frame")
    sent_s: float = _CLOCK.unpack(body)[1]
    return sent_s
