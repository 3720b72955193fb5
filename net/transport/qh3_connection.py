"""Links over qh3, a QUIC library in Rust, in place of aioquic: the same links and packets with less CPU time.

Both libraries are sans-I/O, and peers authenticate in the same way with either. qh3 has no TLS exporter API, but its
handshake is in Python and exposes the key schedule. The exporter of RFC 8446 is derived here from the same secret, at
the same point, as for aioquic, so the two ends of a link may use different libraries.

This uses private parts of qh3, so it supports only the versions that `net/transport/fast_path.py` accepts.
"""

from __future__ import annotations

import datetime
from collections import deque
from collections.abc import Callable
from typing import Any, Final

from aioquic import tls
from aioquic.quic import events
from cryptography.hazmat.primitives import hashes, serialization
from qh3 import CipherSuite, QuicConfiguration, QuicConnection, SessionTicket
from qh3 import quic_events as qh3_events
from qh3.tls import Direction, Epoch, SignatureAlgorithm

from net.identity import PUBLIC_KEY_HEAD, Identity, self_signed_certificate
from net.transport.connection import (
    DATAGRAM_OVERHEAD_BYTES,
    DATAGRAMS_WAITING_MAX,
    NO_EXPORTER_YET,
    PACKETS_PER_KEY,
    Exporter,
    connection_options,
    dialler_options,
)
from net.transport.settings import UNEXPLAINED, TransportSettings
from net.transport.udp import Address, is_loopback

_HASHES: Final[dict[int, hashes.HashAlgorithm]] = {256: hashes.SHA256(), 384: hashes.SHA384()}
_HANDSHAKE_HAS_DETAILS: Final = "cipher_suite" in events.HandshakeCompleted.__dataclass_fields__
"""Whether aioquic's HandshakeCompleted has `cipher_suite` and `peer_certificates` (from 1.8 on), which qh3's lacks."""
_ACK_TIMER: Final = "ack_application"
_OWN_ACK_DELAY_S: Final = 0.001
"""qh3's built-in delay before it acknowledges a packet."""
_UNANSWERED_MAX: Final = 4
"""Once this many packets are unacknowledged, acknowledgements are not delayed, so a bulk sender does not stall."""


class Qh3Connection(QuicConnection):
    """The qh3 counterpart of `net.transport.connection.LinkConnection`."""

    def __init__(
        self,
        *,
        configuration: QuicConfiguration,
        ack_delay_s: float,
        original_destination_connection_id: bytes | None = None,
        retry_source_connection_id: bytes | None = None,
        session_ticket_fetcher: tls.SessionTicketFetcher | None = None,
        session_ticket_handler: tls.SessionTicketHandler | None = None,
    ) -> None:
        fetcher, handler = session_ticket_fetcher, session_ticket_handler
        super().__init__(
            configuration=configuration,
            original_destination_connection_id=original_destination_connection_id,
            retry_source_connection_id=retry_source_connection_id,
            session_ticket_fetcher=None if fetcher is None else lambda ticket: qh3_ticket(fetcher(ticket)),
            session_ticket_handler=None if handler is None else lambda ticket: handler(_common_ticket(ticket)),
        )
        self._exporter: Exporter | None = None
        self._cipher_suite: tls.CipherSuite | None = None
        self._ack_hold_s = max(0.0, ack_delay_s - _OWN_ACK_DELAY_S)
        self._has_news = True
        """Whether there may be something to send other than an acknowledgement."""
        self._unanswered = 0
        """Number of packets received since the last one was sent."""
        self._losses = 0
        self._packets_heard = -1
        self._packets_sent = 0
        self._sent_at = 0.0
        self._key_phase: int | None = None
        self._key_began_at = 0
        self._datagrams_waiting = 0
        self._streams_waiting: deque[tuple[int, bytes, bool]] = deque()
        """Data written to streams that the peer's stream limit does not yet allow to be opened."""

    # The proof of identity

    def _create_tls(self, remote_source_cid: bytes | None) -> Any:
        bridge = super()._create_tls(remote_source_cid)
        install_key = bridge.tls.update_traffic_key_cb
        self._exporter = None

        def watch(direction: Direction, epoch: Epoch, suite: CipherSuite, secret: bytes) -> None:
            # As in `LinkConnection`: the transcript is ClientHello..server Finished on both sides now.
            if epoch == Epoch.ONE_RTT and self._exporter is None:
                schedule: Any = bridge.tls.key_schedule
                self._exporter = Exporter(schedule.derive_secret(b"exp master"), _HASHES[schedule.algorithm])
                self._cipher_suite = tls.CipherSuite(int(suite))
            install_key(direction, epoch, suite, secret)

        bridge.tls.update_traffic_key_cb = watch
        return bridge

    def export_keying_material(self, label: bytes, context: bytes, length: int) -> bytes:
        if self._exporter is None:
            raise RuntimeError(NO_EXPORTER_YET)
        return self._exporter.derive(label, context, length)

    def peer_public_key(self) -> bytes | None:
        """See `LinkConnection.peer_public_key`. qh3 also verifies that the peer owns the key."""
        certificate = self.get_peercert()
        key = b"" if certificate is None else certificate.public_key()
        return key.removeprefix(PUBLIC_KEY_HEAD) if key.startswith(PUBLIC_KEY_HEAD) else None

    def renew_keys(self) -> None:
        phase = self._require_core().send_key_phase
        if phase != self._key_phase:
            self._key_phase, self._key_began_at = phase, self._packets_sent
        elif self._packets_sent - self._key_began_at >= PACKETS_PER_KEY:
            self.request_key_update()

    # Receiving

    def receive_datagram(self, data: bytes, addr: Address, now: float) -> None:
        """Process a datagram. After the handshake a datagram holds one packet, so qh3's general handling is skipped.

        qh3 adds an acknowledgement only to packets sent at least 1 ms after the arrival. To let a faster reply carry
        the acknowledgement, the arrival is backdated by up to 1 ms, but not to before the last send.
        """
        address = addr if "%" not in addr[0] else (addr[0].partition("%")[0], *addr[1:])
        core = self._core
        if core is None or not self._handshake_confirmed:
            super().receive_datagram(data, address, now)
            self._packets_heard += 1
            return
        packets = core.receive_datagram(data, address, max(self._sent_at, now - _OWN_ACK_DELAY_S))[2]
        self._packets_heard += packets
        self._unanswered += packets
        self._drain_core()

    def next_event(self) -> events.QuicEvent | None:  # type: ignore[override]
        """Return the next event, converted to aioquic's class of the same name."""
        if not self._events:
            return None
        event = self._events.popleft()
        if type(event) is qh3_events.StreamDataReceived:
            return events.StreamDataReceived(event.data, event.end_stream, event.stream_id)
        fields = vars(event)
        if type(event) is qh3_events.HandshakeCompleted and _HANDSHAKE_HAS_DETAILS:
            # The certificate stays unparsed: links take its key from `peer_public_key`.
            fields = fields | {"cipher_suite": self._cipher_suite, "peer_certificates": []}
        found: events.QuicEvent = getattr(events, type(event).__name__)(**fields)
        return found

    def newest_packet_received(self) -> int:
        """Return a counter that increases with every received packet, which shows that the peer is alive."""
        return self._packets_heard

    def closing_reason(self) -> str | None:
        event = self._close_event
        return None if event is None else event.reason_phrase or f"{UNEXPLAINED}{event.error_code:x}"

    # Sending

    def send_stream_data(self, stream_id: int, data: Any, end_stream: bool = False) -> None:
        """Send stream data. A stream beyond the peer's limit waits, as in aioquic; qh3 would refuse it."""
        self._has_news = True
        if stream_id & 0x02 and self._handshake_complete:
            self._open_waiting()
            if stream_id >> 2 >= self.max_concurrent_uni_streams:
                self._record_local_stream(stream_id)
                self._streams_waiting.append((stream_id, bytes(data), end_stream))
                return
        super().send_stream_data(stream_id, data, end_stream)

    def _open_waiting(self) -> None:
        waiting = self._streams_waiting
        while waiting and waiting[0][0] >> 2 < self.max_concurrent_uni_streams:
            super().send_stream_data(*waiting.popleft())

    def send_datagram_frame(self, data: bytes) -> None:
        self._has_news = True
        self._datagrams_waiting += 1
        super().send_datagram_frame(data)

    def handle_timer(self, now: float) -> None:
        self._has_news = True
        super().handle_timer(now)

    def close(self, *arguments: Any, **named: Any) -> None:
        self._has_news = True
        super().close(*arguments, **named)

    def datagrams_to_send(self, now: float) -> list[tuple[bytes, Address]]:
        """Return the datagrams to send. A lone acknowledgement waits up to `ack_delay_s` for data to go with."""
        if self.rests_until(now):
            return []
        if self._streams_waiting:
            self._open_waiting()
        self._has_news = False
        found = self._poll(now)
        if found:
            self._sent_at = now
            self._packets_sent += len(found)
            self._unanswered = self._datagrams_waiting = 0
        return found

    def _poll(self, now: float) -> list[tuple[bytes, Address]]:
        found: list[tuple[bytes, Address]] = []
        if self._core is None:
            return found
        try:
            while (transmit := self._core.poll_transmit(now)) is not None:
                found.append(transmit[:2])
        except RuntimeError:
            # Only a limited amount may be sent to an unvalidated address (RFC 9000 §8.1), and qh3 raises if the next
            # frame exceeds what is left. The frame stays queued until the peer has sent more.
            if self._handshake_confirmed:
                raise
        return found

    def rests_until(self, at: float) -> bool:
        """Return whether nothing must be sent, and no timer is due, before `at`."""
        core = self._core
        if self._has_news or core is None or not self._handshake_confirmed:
            return False
        losses = core.loss_total
        if losses != self._losses:
            self._losses = losses
            return False
        due = self.get_timer()
        return (due is None or due > at) and not core.get_send_buffer_size()

    def get_timer(self) -> float | None:
        """Return when the next timer is due. The acknowledgement timer may be postponed by `_ack_hold_s`, which can
        delay loss detection by the same amount."""
        timer = None if self._core is None else self._core.get_timer()
        if timer is None:
            return None
        kind, due = timer
        held = kind == _ACK_TIMER and self._handshake_confirmed and self._unanswered < _UNANSWERED_MAX
        return due + self._ack_hold_s if held else due

    def unacknowledged_bytes(self) -> int:
        """See `LinkConnection.unacknowledged_bytes`; this count includes the overhead of packets in flight."""
        waiting = sum(len(data) for _, data, _ in self._streams_waiting)
        in_flight = 0 if self._core is None else self._core.bytes_in_flight
        return waiting + self.get_send_buffer_size() + in_flight

    def takes_datagram(self, size: int) -> bool:
        packet_bytes = self._require_core().active_path[5]
        room = min(packet_bytes - DATAGRAM_OVERHEAD_BYTES, self._remote_max_datagram_frame_size or 0)
        return size <= room and self._datagrams_waiting < DATAGRAMS_WAITING_MAX

    def open_streams(self) -> int:
        """Return the number of unfinished streams that this side opened."""
        return self.open_outbound_streams


def qh3_ticket(ticket: tls.SessionTicket | None) -> SessionTicket | None:
    """Convert an aioquic session ticket to qh3's type, which has its own cipher suite enum and naive datetimes."""
    if ticket is None:
        return None
    return SessionTicket(**_fields(ticket, CipherSuite, None))


def _common_ticket(ticket: SessionTicket) -> tls.SessionTicket:
    return tls.SessionTicket(**_fields(ticket, tls.CipherSuite, datetime.UTC))


def _fields(ticket: Any, suite: Callable[[int], Any], zone: datetime.tzinfo | None) -> dict[str, Any]:
    own: dict[str, Any] = vars(ticket)
    return own | {
        "cipher_suite": suite(int(ticket.cipher_suite)),
        "not_valid_after": ticket.not_valid_after.replace(tzinfo=zone),
        "not_valid_before": ticket.not_valid_before.replace(tzinfo=zone),
    }


class Qh3Configurations:
    """The qh3 counterpart of `net.transport.connection.Configurations`."""

    __slots__ = ("_acceptor", "_certificate", "_key", "_settings")

    def __init__(self, identity: Identity, settings: TransportSettings) -> None:
        certificate, key = self_signed_certificate(identity)
        pem = serialization.Encoding.PEM
        self._certificate = certificate.public_bytes(pem)
        self._key = key.private_bytes(pem, serialization.PrivateFormat.PKCS8, serialization.NoEncryption())
        self._settings = settings
        self._acceptor: dict[bool, QuicConfiguration] = {}

    def acceptor(self, address: Address) -> QuicConfiguration:
        """Return the server configuration for a connection from `address`. It is shared: qh3 only reads it."""
        local = is_loopback(address)
        known = self._acceptor.get(local)
        if known is None:
            known = QuicConfiguration(**connection_options(self._settings, address, is_client=False))
            known.load_cert_chain(self._certificate, self._key)
            self._acceptor[local] = known
        return known

    def dialler(self, address: Address, peer: int, ticket: tls.SessionTicket | None) -> QuicConfiguration:
        """Return the client configuration for dialling `peer` at `address`. It accepts only Ed25519 signatures."""
        return QuicConfiguration(
            probe_datagram_size=False,
            session_ticket=qh3_ticket(ticket),
            signature_algorithms=[SignatureAlgorithm.ED25519],
            **connection_options(self._settings, address, is_client=True),
            **dialler_options(peer),
        )
