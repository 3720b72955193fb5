"""Access to the private parts of aioquic that a link needs. Tests check each of them for every supported version.

aioquic is sans-I/O, and nearly all that a transport needs is public. The exceptions are the TLS exporter, the key in
the peer's certificate, the amount of unacknowledged data, the last packet received, and noticing a close before the
draining period ends. Here aioquic reads and builds all packets. `SteadyConnection` (`net/transport/one_rtt/writing.py`)
handles common packets itself, and `net/transport/fast_path.py` chooses between the two.
"""

from __future__ import annotations

import ssl
from dataclasses import dataclass, replace
from typing import Any, Final

from aioquic import tls
from aioquic._buffer import Buffer
from aioquic.quic import events
from aioquic.quic.configuration import QuicConfiguration
from aioquic.quic.connection import QuicConnection
from aioquic.quic.packet import QuicHeader, QuicPacketType, pull_quic_header
from aioquic.quic.packet_builder import QuicDeliveryState
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric.ed25519 import Ed25519PublicKey

from net.identity import Identity, self_signed_certificate
from net.transport.http import HTTP3_ALPN
from net.transport.loopback import IPV4, IPV6
from net.transport.loopback_probe import delivers_large_datagrams
from net.transport.settings import UNEXPLAINED, TransportSettings
from net.transport.udp import Address, is_loopback

SUPPORTED_AIOQUIC: Final = ("1.7.2", "1.8.0", "1.9.1", "1.9.2", "1.9.3")
"""Versions whose private fields are known. `tests/integration/net/test_aioquic_versions.py` tests each of them."""

INITIAL_DATAGRAM_BYTES_MIN: Final = 1_200
"""RFC 9000 §14.1: a shorter first datagram is dropped."""

DATAGRAMS_WAITING_MAX: Final = 64

DATAGRAM_OVERHEAD_BYTES: Final = 64
"""A generous allowance for a packet's header, tag, acknowledgement and DATAGRAM frame header."""

PACKETS_PER_KEY: Final = 1 << 22
"""Number of packets sent before a key update is requested. AES-GCM allows twice as many (RFC 9001 §6.6)."""

_ONE_RTT: Final = tls.Epoch.ONE_RTT

_VERSIONS: Final = frozenset(QuicConfiguration(is_client=False).supported_versions)


class LinkConnection(QuicConnection):
    """An aioquic connection with the extra methods that a link needs. Times are seconds of `time.monotonic`."""

    packets_read_short = 0
    packets_built_short = 0
    """Number of packets built without aioquic's general code; always 0 except in `SteadyConnection`."""

    def __init__(self, *, ack_delay_s: float = 0.001, **aioquic_arguments: Any) -> None:
        super().__init__(**aioquic_arguments)
        # With aioquic's default of 1 ms, nearly every acknowledgement needs a packet of its own.
        self._ack_delay = ack_delay_s
        self._exporter: Exporter | None = None
        self._counted_key: bytes | None = None
        self._key_began_at = 0

    def _initialize(self, peer_cid: bytes) -> None:
        early = list(self._spaces[_ONE_RTT].sent_packets.values()) if self._spaces else []
        super()._initialize(peer_cid)
        for packet in early:
            # A Retry restarts the connection and loses its early data, but aioquic does not report that loss.
            for handler, arguments in packet.delivery_handlers:
                handler(QuicDeliveryState.LOST, *arguments)
        install_key = self.tls.update_traffic_key_cb

        def watch(direction: tls.Direction, epoch: tls.Epoch, suite: tls.CipherSuite, secret: bytes) -> None:
            # At the first 1-RTT key the transcript is ClientHello..server Finished on both sides, which is what
            # RFC 8446 §7.1 derives exporter_master_secret from.
            if epoch is _ONE_RTT and self._exporter is None:
                schedule: Any = self.tls.key_schedule
                self._exporter = Exporter(schedule.derive_secret(b"exp master"), schedule.algorithm)
            install_key(direction, epoch, suite, secret)

        self.tls.update_traffic_key_cb = watch

    def export_keying_material(self, label: bytes, context: bytes, length: int) -> bytes:
        """Return `length` secret bytes that only the two ends of this connection can derive (RFC 8446 §7.5).

        Raises RuntimeError before the handshake has derived the master secret.
        """
        if self._exporter is None:
            raise RuntimeError("keying material cannot be exported before the handshake completes")
        return self._exporter.derive(label, context, length)

    def peer_public_key(self) -> bytes | None:
        """Return the raw Ed25519 key (32 bytes) in the peer's certificate, or None if there is no such key.

        aioquic has verified that the peer owns the key; the caller must check whose key it is.
        """
        certificate = self.tls._peer_certificate
        if certificate is None:
            return None
        key = certificate.public_key()
        return key.public_bytes_raw() if isinstance(key, Ed25519PublicKey) else None

    def renew_keys(self) -> None:
        """Request a key update before the current keys have protected too many packets. Call this with every ping.

        Either end may request an update, and both then switch, so each restarts its count when it sees new keys.
        """
        key = self._cryptos[_ONE_RTT].send.secret
        if key != self._counted_key:
            self._counted_key, self._key_began_at = key, self._packet_number
        elif self._packet_number - self._key_began_at >= PACKETS_PER_KEY:
            self.request_key_update()

    def unacknowledged_bytes(self) -> int:
        """Return the number of stream bytes that are written but not yet acknowledged, whether sent or not."""
        return sum([len(stream.sender._buffer) for stream in self._streams_queue])

    def takes_datagram(self, size: int) -> bool:
        """Return whether a DATAGRAM frame of `size` bytes is within both sides' size limits and the queue has room."""
        remote_max = self._remote_max_datagram_frame_size
        room = min(self._max_datagram_size - DATAGRAM_OVERHEAD_BYTES, remote_max or 0)
        return size <= room and len(self._datagrams_pending) < DATAGRAMS_WAITING_MAX

    def next_event(self) -> events.QuicEvent | None:
        """Return the next event or None. aioquic's version raises and catches an exception whenever there is none."""
        return self._events.popleft() if self._events else None

    def newest_packet_received(self) -> int:
        """Return the highest 1-RTT packet number received, or -1. An increase shows that the peer is alive."""
        space = self._spaces.get(_ONE_RTT)
        return -1 if space is None else int(space.largest_received_packet)

    def rests_until(self, at: float) -> bool:
        """Return True if a cheap check shows that nothing must be sent and no timer is due before `at`."""
        return False

    def open_streams(self) -> int:
        """Return the number of streams that are not finished on both sides; each adds to the cost of a packet."""
        return len(self._streams)

    def closing_reason(self) -> str | None:
        """Return the close reason as soon as either side has closed the connection, or None while it is open.

        aioquic itself reports a close only after the draining period, three probe timeouts later.
        """
        event = self._close_event
        return None if event is None else event.reason_phrase or f"{UNEXPLAINED}{event.error_code:x}"


@dataclass(frozen=True, slots=True)
class Exporter:
    """The keying material exporter of one TLS connection (RFC 8446 §7.5): its exporter_master_secret and hash."""

    master: bytes
    algorithm: hashes.HashAlgorithm

    def derive(self, label: bytes, context: bytes, length: int) -> bytes:
        algorithm = self.algorithm
        derived = tls.hkdf_expand_label(algorithm, self.master, label, _digest(algorithm, b""), algorithm.digest_size)
        return tls.hkdf_expand_label(algorithm, derived, b"exporter", _digest(algorithm, context), length)


def _digest(algorithm: hashes.HashAlgorithm, data: bytes) -> bytes:
    digest = hashes.Hash(algorithm)
    digest.update(data)
    return digest.finalize()


def initial_header(data: bytes, connection_id_bytes: int) -> QuicHeader | None:
    """Return the header of `data` if it is an Initial packet of a supported QUIC version, otherwise None."""
    if len(data) < INITIAL_DATAGRAM_BYTES_MIN:
        return None
    try:
        header = pull_quic_header(Buffer(data=data), host_cid_length=connection_id_bytes)
    except ValueError:
        return None
    if header.packet_type != QuicPacketType.INITIAL or header.version not in _VERSIONS:
        return None
    return header


# The QUIC configuration of every connection.

ALPN: Final = "tradetui/1"

CONNECTION_ID_BYTES: Final = 8

IDLE_TIMEOUT_S: Final = 30.0
"""QUIC's idle timeout. It is only a backstop, since heartbeats detect a dead peer much sooner."""

_INITIAL_ROUND_TRIP_S: Final = 0.05

_MAX_DATA: Final = 16 << 20

_MAX_STREAM_DATA: Final = 4 << 20

_MAX_DATAGRAM_FRAME: Final = 65_535


def _datagram_bytes(settings: TransportSettings, address: Address) -> int:
    if not is_loopback(address):
        return settings.datagram_bytes
    # One test per address family: it can block, and a sender can choose among millions of loopback addresses.
    host = IPV6 if ":" in address[0] else IPV4
    if delivers_large_datagrams(host):
        return settings.loopback_datagram_bytes
    return min(settings.loopback_datagram_bytes, settings.datagram_bytes)


class Configurations:
    """Creates aioquic configurations that share one self-signed certificate."""

    __slots__ = ("_acceptor", "_certificate", "_key", "_settings")

    def __init__(self, identity: Identity, settings: TransportSettings) -> None:
        self._certificate, self._key = self_signed_certificate(identity)
        self._settings = settings
        self._acceptor: dict[bool, QuicConfiguration] = {}

    def acceptor(self, address: Address) -> QuicConfiguration:
        """Return the server configuration for a connection from `address`. It is shared: aioquic only reads it."""
        local = is_loopback(address)
        known = self._acceptor.get(local)
        if known is None:
            known = self._acceptor[local] = replace(
                self._common(address, is_client=False), certificate=self._certificate, private_key=self._key
            )
        return known

    def dialler(self, address: Address, peer: int, ticket: tls.SessionTicket | None) -> QuicConfiguration:
        """Return the configuration for dialling `peer`. CA checks are off, as the key is compared with the roster."""
        return replace(
            self._common(address, is_client=True),
            server_name=f"member-{peer}.tradetui.invalid",
            session_ticket=ticket,
            verify_mode=ssl.CERT_NONE,
        )

    def _common(self, address: Address, *, is_client: bool) -> QuicConfiguration:
        return QuicConfiguration(
            alpn_protocols=[ALPN] if is_client else [ALPN, HTTP3_ALPN],
            congestion_control_algorithm=self._settings.congestion_control,
            connection_id_length=CONNECTION_ID_BYTES,
            idle_timeout=IDLE_TIMEOUT_S,
            initial_rtt=_INITIAL_ROUND_TRIP_S,
            is_client=is_client,
            max_data=_MAX_DATA,
            max_datagram_frame_size=_MAX_DATAGRAM_FRAME,
            max_datagram_size=_datagram_bytes(self._settings, address),
            max_stream_data=_MAX_STREAM_DATA,
        )
