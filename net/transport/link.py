"""One QUIC connection between two members: handshake, proof of identity, streams, heartbeat and bounded sending.

The dialler pins the acceptor's certificate. The acceptor identifies the dialler by a signed proof, and before that
accepts nothing but the HELLO of a resumed session. From then on the two sides are symmetric. The host
(`net.transport.endpoint.Endpoint`) owns the socket, the routing and the peers.
"""

from __future__ import annotations

import asyncio
import math
from collections import deque
from collections.abc import Callable, Sequence
from dataclasses import KW_ONLY, dataclass, field
from enum import Enum, IntEnum
from typing import Final, Protocol

from aioquic import tls
from aioquic.quic import events

from net.identity import Identity, Roster, verify_signature
from net.messages import Application, Channel, GossipDelta, GossipDigest, Message
from net.transport import framing
from net.transport.connection import LinkConnection
from net.transport.framing import FrameError, Framer, LinkFrame
from net.transport.http import HTTP3_ALPN, Http3Server
from net.transport.late_acks import LATE_ACK_S, LateAcks
from net.transport.settings import TransportSettings
from net.transport.udp import Address, is_loopback

CONTROL_STREAM: Final = 0
"""The dialler's first bidirectional stream. It carries link frames, and all messages if multiplexing is off."""
UNPROVEN_FRAME_BYTES_MAX: Final = 2_048
"""Frame size limit before authentication. It leaves room for the 0-RTT message in a HELLO frame."""
EARLY_MESSAGE_BYTES_MAX: Final = UNPROVEN_FRAME_BYTES_MAX - 16
ROUND_STREAMS: Final = 8
"""Number of streams over which consensus rounds rotate with multiplexing, so that a lost packet delays few rounds.

The streams last as long as the link, because opening a stream costs more than sending a message. They are few because
each open stream adds to the cost of every packet.
"""
APPLICATION_ERROR: Final = 1
_BEATS_PER_MEASUREMENT: Final = 5
_LOOPBACK_BEATS_PER_MEASUREMENT: Final = 20
"""On a lossless loopback link without injected delay, the round-trip time is only shown, and decides nothing."""
_LINK_FRAME_MAX: Final = 15
_ROUTING_EVENTS: Final = (events.ConnectionIdIssued, events.ConnectionIdRetired)


class StreamKind(IntEnum):
    """The category of a message. With multiplexing on, each category is sent on a separate QUIC stream."""

    CONSENSUS = 0
    OPINION = 1
    ORDER = 2
    TELEMETRY = 3
    CONTROL = 4
    GOSSIP = 5
    DIGEST = 6
    """Gossip digests, which are sent as unreliable datagrams, or on the GOSSIP stream if they do not fit one."""


_KIND_OF_CHANNEL: Final = {
    Channel.OPINION: StreamKind.OPINION,
    Channel.ORDER: StreamKind.ORDER,
    Channel.TELEMETRY: StreamKind.TELEMETRY,
    Channel.CONTROL: StreamKind.CONTROL,
}

_KIND_OF_MESSAGE: Final[dict[type, StreamKind]] = {GossipDigest: StreamKind.DIGEST, GossipDelta: StreamKind.GOSSIP}
_CONSENSUS: Final = StreamKind.CONSENSUS


def stream_kind(message: Message) -> StreamKind:
    if type(message) is Application:
        return _KIND_OF_CHANNEL[message.channel]
    return _KIND_OF_MESSAGE.get(type(message), _CONSENSUS)


class LinkState(Enum):
    HANDSHAKE = "handshake"
    PROVING = "proving"
    UP = "up"
    CLOSED = "closed"


# Enumeration members are slow to look up, and these are used for every packet.
UP: Final = LinkState.UP
CLOSED: Final = LinkState.CLOSED
_DIGEST: Final = StreamKind.DIGEST
_OPINION: Final = StreamKind.OPINION
_ORDERED: Final = frozenset({StreamKind.ORDER, StreamKind.TELEMETRY, StreamKind.CONTROL})
"""Kinds whose receivers rely on the order: a late "venue is down" must not overwrite "venue is connected"."""
_FIRST_ROUND_STREAM: Final = len(StreamKind)
_STREAM_IN_USE_S: Final = 3.0
_PING_TURN_S: Final = 0.02


class HandshakeRefusal:
    """The reasons for refusing a handshake, as texts that both sides display."""

    UNKNOWN_IDENTITY: Final = "unknown identity"
    EXPIRED: Final = "expired roster entry"
    WRONG_ROLE: Final = "role differs from the roster"
    NOT_ADDRESSED: Final = "proof is addressed to another member"
    WRONG_SIGNATURE: Final = "wrong signature"
    TICKET_MISMATCH: Final = "identity differs from the resumed session's"
    NO_HTTP: Final = "serves no HTTP"
    SPOKE_BEFORE_PROOF: Final = "spoke before the proof"
    MALFORMED_PROOF: Final = "malformed proof"
    NO_PROOF: Final = "no proof in time"
    WRONG_CERTIFICATE: Final = "certificate is not the pinned one"
    NO_ANSWER: Final = "no answer"
    OTHER: Final = "other"

    @classmethod
    def category(cls, reason: str) -> str:
        """Return `reason` if it is one of this class's constants, otherwise `OTHER`: a peer may send any text."""
        return reason if reason in (value for name, value in vars(cls).items() if name.isupper()) else cls.OTHER


class LinkHost(Protocol):
    """The part of an endpoint that its links use."""

    identity: Identity
    roster: Roster
    settings: TransportSettings

    def clock(self) -> float: ...
    def mark_dirty(self, link: Link) -> None: ...
    def add_route(self, connection_id: bytes, link: Link) -> None: ...
    def remove_route(self, connection_id: bytes) -> None: ...
    def link_up(self, link: Link, peer: int) -> None: ...
    def link_closed(self, link: Link, reason: str, refused: bool) -> None: ...
    def deliver(self, peer: int, body: bytes) -> None: ...
    def serve_http(self, quic: LinkConnection) -> Http3Server | None: ...
    def deliver_early(self, link: Link, peer: int, body: bytes) -> bool: ...


@dataclass(slots=True, eq=False, repr=False)
class Link:
    """One QUIC connection to a peer. `peer` is its id; on the accepting side it is None until the proof is checked."""

    _host: LinkHost
    quic: LinkConnection
    address: Address
    _: KW_ONLY
    dials: bool
    peer: int | None
    tickets: list[tls.SessionTicket]
    """Session tickets issued or received on this connection; not trusted until the peer is authenticated."""
    redeemed_from: Sequence[int] = ()
    """Accepting side: the owner of the ticket that resumed this connection; empty after a full handshake."""
    state: LinkState = field(default=LinkState.HANDSHAKE, init=False)
    resumed: bool = field(default=False, init=False)
    http: Http3Server | None = field(default=None, init=False)
    dirty: bool = field(default=False, init=False)
    timer: asyncio.TimerHandle | None = field(default=None, init=False)
    timer_at: float = field(default=math.inf, init=False)
    """When the connection's deadlines are next checked. `timer` is None while that is after the next sweep."""
    started_at: float = field(init=False)
    stalled_s: float = field(default=0.0, init=False)
    """How long this process has stalled since then, which extends the time limit of the handshake."""
    first_word_at: float = field(default=0.0, init=False)
    first_message_at: float = field(default=0.0, init=False)
    unanswered_ticket: tls.SessionTicket | None = field(default=None, init=False)
    """Dialling side: the session ticket that this attempt presents."""
    is_relaxed: bool = field(default=False, init=False)
    """Whether this side sends no regular heartbeats at present (`net.transport.resting`)."""
    excused_silence: tuple[float, float] = field(init=False)
    """The start and the end of the peer's silence that was not counted when this side last stopped resting."""
    last_heard_at: float = field(init=False)
    last_sent_at: float = field(init=False)
    last_ping_at: float = field(default=0.0, init=False)
    round_trip_s: float = field(default=0.0, init=False)
    queue: deque[tuple[StreamKind, int, bytes]] = field(default_factory=deque, init=False)
    queued_bytes: int = field(default=0, init=False)
    unacknowledged_bytes: int = field(default=0, init=False)
    datagrams_sent: int = field(default=0, init=False)
    datagrams_received: int = field(default=0, init=False)
    bytes_sent: int = field(default=0, init=False)
    bytes_received: int = field(default=0, init=False)
    _hello_heard: bool = field(default=False, init=False)
    _late_acks: LateAcks | None = field(default=None, init=False)
    _permits_late_acks: bool = field(default=False, init=False)
    _was_lossless_at_ping: bool = field(default=False, init=False)
    _message_heard_at: float = field(default=0.0, init=False)
    _newest_packet: int = field(default=-1, init=False)
    _framers: dict[int, Framer] = field(default_factory=dict, init=False)
    _streams: dict[int, int] = field(default_factory=dict, init=False)
    """Ids of the streams opened for multiplexing, keyed by `StreamKind` or, for rounds, by a higher number."""
    _written_at: dict[int, float] = field(default_factory=dict, init=False)
    """For each of `_streams`, by id, the value of `last_sent_at` when it was last written."""
    _multiplexed: dict[StreamKind, bool] = field(default_factory=dict, init=False)
    """For each message kind that must stay in order, whether it last used its own stream or the control stream."""

    def __post_init__(self) -> None:
        now = self._host.clock()
        self.started_at = now
        self.last_heard_at = now
        self.last_sent_at = now
        self.excused_silence = (now, now)
        if isinstance(self.quic, LateAcks) and is_loopback(self.address):
            self._late_acks = self.quic

    # Events of the connection

    def handle_events(self) -> None:
        newest = self.quic.newest_packet_received()
        if newest != self._newest_packet:
            # Even a bare acknowledgement shows that the peer is alive; under one-way load nothing else arrives.
            self._newest_packet = newest
            self.last_heard_at = self._host.clock()
        next_event = self.quic.next_event
        while self.state is not CLOSED and (event := next_event()) is not None:
            kind = type(event)
            if self.http is not None and kind not in _ROUTING_EVENTS:
                self._on_http(event)
            elif isinstance(event, events.StreamDataReceived):
                self._on_stream_data(event.stream_id, event.data, event.end_stream)
            elif isinstance(event, events.DatagramFrameReceived):
                self._on_datagram(event.data)
            elif isinstance(event, events.HandshakeCompleted):
                self._on_handshake(event)
            elif isinstance(event, events.ConnectionIdIssued):
                self._host.add_route(event.connection_id, self)
            elif isinstance(event, events.ConnectionIdRetired):
                self._host.remove_route(event.connection_id)
            elif kind is events.StreamReset or kind is events.StopSendingReceived:
                self.close("the peer reset a stream", refused=self.state is not UP)
        reason = self.quic.closing_reason()
        if reason is not None and self.state is not CLOSED:
            # If the acceptor closes during the handshake, that is a refusal; if the dialler does, it has only given up.
            self._closed(reason, refused=self.dials and self.state is not UP)

    def _on_handshake(self, event: events.HandshakeCompleted) -> None:
        self.state = LinkState.PROVING
        if event.alpn_protocol == HTTP3_ALPN:
            self.http = self._host.serve_http(self.quic)
            if self.http is None:
                self.close(HandshakeRefusal.NO_HTTP, refused=True)
        if not self.dials:
            return
        assert self.peer is not None
        entry = self._host.roster.get(self.peer)
        if entry is None or entry.expired():
            self.close(HandshakeRefusal.EXPIRED if entry else HandshakeRefusal.UNKNOWN_IDENTITY, refused=True)
            return
        # A resumed handshake has no certificate, but its ticket came over a connection that was pinned.
        if not event.session_resumed and self.quic.peer_public_key() != entry.public_key:
            self.close(HandshakeRefusal.WRONG_CERTIFICATE, refused=True)
            return
        self.resumed = event.early_data_accepted
        self._send_proof(self.peer)

    def _send_proof(self, acceptor: int) -> None:
        identity = self._host.identity
        own = self._host.roster.get(identity.id)
        assert own is not None
        claim = framing.claim_bytes(own.role, identity.id, acceptor)
        exporter = self.quic.export_keying_material(framing.EXPORTER_LABEL, claim, framing.EXPORTER_BYTES)
        signature = identity.sign(framing.signed_bytes(claim, exporter))
        proof = framing.Proof(own.role, identity.id, acceptor, signature)
        self.write_control(framing.proof_frame(proof))

    def _on_stream_data(self, stream_id: int, data: bytes, end_stream: bool) -> None:
        proven = self.dials or self.state is UP
        if not proven and stream_id != CONTROL_STREAM:
            self.close(HandshakeRefusal.SPOKE_BEFORE_PROOF, refused=True)
            return
        framer = self._framers.get(stream_id)
        if framer is None:
            limit = self._host.settings.frame_bytes_max if proven else UNPROVEN_FRAME_BYTES_MAX
            framer = self._framers[stream_id] = Framer(limit)
        try:
            for body in framer.feed(data):
                if self.state is UP and body[0] > _LINK_FRAME_MAX and self.peer is not None:
                    self._message_heard_at = self.last_heard_at
                    self._host.deliver(self.peer, body)
                elif self.state is UP:
                    self._on_frame(body)
                elif self.dials:
                    self._on_frame_of_acceptor(body)
                else:
                    self._on_unproven_frame(body)
                if self.state is CLOSED:
                    return
            if end_stream:
                del self._framers[stream_id]
                if framer.pending_bytes:
                    raise FrameError("the peer's stream ended inside a frame, so the frame is incomplete")
        except FrameError as error:
            unproven = not self.dials and self.state is not UP
            self.close(HandshakeRefusal.MALFORMED_PROOF if unproven else str(error), refused=unproven)

    def _on_http(self, event: events.QuicEvent) -> None:
        """Handle an event of an HTTP/3 connection. Such a connection is never authenticated as a peer."""
        assert self.http is not None
        try:
            self.http.handle(event)
        except Exception:
            self.close("malformed HTTP", refused=True)
        self._host.mark_dirty(self)

    def _on_datagram(self, body: bytes) -> None:
        if self.state is UP and self.peer is not None and body and body[0] > _LINK_FRAME_MAX:
            self._host.deliver(self.peer, body)
        elif not self.dials:
            self.close(HandshakeRefusal.SPOKE_BEFORE_PROOF, refused=self.state is not UP)
        # A dialler may receive a datagram before the WELCOME that was sent first. Datagrams are unreliable, so drop it.

    def _on_frame(self, body: bytes) -> None:
        if body[0] > _LINK_FRAME_MAX:
            assert self.peer is not None
            self._host.deliver(self.peer, body)
        elif body[0] == LinkFrame.PING:
            self.write_control(framing.clock_frame(LinkFrame.PONG, framing.parse_clock(body)))
        elif body[0] == LinkFrame.PONG:
            self.round_trip_s = self._host.clock() - framing.parse_clock(body)
        elif body[0] != LinkFrame.WELCOME:
            raise FrameError(f"the peer sent an unexpected link frame of type {body[0]}")
        elif self._late_acks is not None:
            self._late_acks.hold_acks(framing.parse_clock(body), self._host.clock())

    def _on_frame_of_acceptor(self, body: bytes) -> None:
        """Handle a frame that the dialling side receives during the handshake. Any frame other than a PONG means that
        the peer has accepted the link, which is then marked as up."""
        if not self.first_word_at:
            self.first_word_at = self._host.clock()
        if body[0] == LinkFrame.PONG:
            self._on_frame(body)
            return
        assert self.peer is not None
        self.state = UP
        self._host.link_up(self, self.peer)
        if self.state is UP:
            self._on_frame(body)

    def _on_unproven_frame(self, body: bytes) -> None:
        if body[0] == LinkFrame.HELLO:
            self._on_hello(body)
            return
        if body[0] != LinkFrame.PROOF:
            self.close(HandshakeRefusal.SPOKE_BEFORE_PROOF, refused=True)
            return
        proof = framing.parse_proof(body)
        refusal = self._refusal_of(proof)
        if refusal is not None:
            self.close(refusal, refused=True)
            return
        self.peer = proof.dialler
        self.resumed = bool(self.redeemed_from)
        self.state = UP
        for framer in self._framers.values():
            framer.frame_bytes_max = self._host.settings.frame_bytes_max
        self.write_control(framing.clock_frame(LinkFrame.WELCOME, 0.0))
        self._host.link_up(self, proof.dialler)

    def _on_hello(self, body: bytes) -> None:
        """Handle a HELLO frame sent as 0-RTT data, and deliver the message that it carries. The frame is ignored if the
        dialler has no valid session ticket; the dialler then sends the message again."""
        if self._hello_heard:
            self.close(HandshakeRefusal.SPOKE_BEFORE_PROOF, refused=True)
            return
        self._hello_heard = True
        if not self.redeemed_from:
            return
        sent_s, message = framing.parse_hello(body)
        self.write_control(framing.clock_frame(LinkFrame.PONG, sent_s))
        if message and not self._host.deliver_early(self, self.redeemed_from[0], message):
            self.close(HandshakeRefusal.SPOKE_BEFORE_PROOF, refused=True)

    def _refusal_of(self, proof: framing.Proof) -> str | None:
        entry = self._host.roster.get(proof.dialler)
        if entry is None or proof.dialler == self._host.identity.id:
            return HandshakeRefusal.UNKNOWN_IDENTITY
        if entry.expired():
            return HandshakeRefusal.EXPIRED
        if proof.acceptor != self._host.identity.id:
            return HandshakeRefusal.NOT_ADDRESSED
        if proof.role != entry.role:
            return HandshakeRefusal.WRONG_ROLE
        claim = framing.claim_bytes(proof.role, proof.dialler, proof.acceptor)
        exporter = self.quic.export_keying_material(framing.EXPORTER_LABEL, claim, framing.EXPORTER_BYTES)
        if not verify_signature(entry.public_key, framing.signed_bytes(claim, exporter), proof.signature):
            return HandshakeRefusal.WRONG_SIGNATURE
        if any(owner != proof.dialler for owner in self.redeemed_from):
            return HandshakeRefusal.TICKET_MISMATCH
        return None

    # Sending

    def send_hello(self, message: bytes) -> None:
        """Send a HELLO with an optional idempotent `message` as early data. This needs a session ticket."""
        self.write_control(framing.hello_frame(self._host.clock(), message))

    def write_control(self, data: bytes) -> None:
        """Send a link frame on the control stream. It is small, so it bypasses the queue."""
        self.quic.send_stream_data(CONTROL_STREAM, data)
        self.unacknowledged_bytes += len(data)
        self._host.mark_dirty(self)

    def post(self, kind: StreamKind, round_id: int, data: bytes) -> bool:
        """Send a framed message, or queue it if the peer is slow; return False if the full queue dropped it."""
        settings = self._host.settings
        fits = self.unacknowledged_bytes + len(data) <= settings.window_bytes
        if self.queue or not (fits or self._window_takes(len(data))):
            too_many = len(self.queue) >= settings.queue_messages_max
            if too_many or self.queued_bytes + len(data) > settings.queue_bytes_max:
                return False
            self.queue.append((kind, round_id, data))
            self.queued_bytes += len(data)
        else:
            self._write(kind, round_id, data)
        self._host.mark_dirty(self)
        return True

    def _window_takes(self, size: int) -> bool:
        # The count of unacknowledged bytes is an upper bound; it is made exact only when it would matter.
        window = self._host.settings.window_bytes
        if self.unacknowledged_bytes + size > window:
            self.unacknowledged_bytes = self.quic.unacknowledged_bytes()
        # A message larger than the window is sent when most of the window is free.
        return self.unacknowledged_bytes + size <= window or self.unacknowledged_bytes <= window // 4

    def _write(self, kind: StreamKind, round_id: int, data: bytes) -> None:
        quic = self.quic
        multiplexing = self._host.settings.multiplexing
        if kind in _ORDERED:
            if self._multiplexed.get(kind) is not multiplexing:
                multiplexing = self._switch_in_order(kind, multiplexing)
        elif kind is _DIGEST and multiplexing:
            # Digests may be sent unreliably, because the next one repeats the same information.
            body = data[framing.LENGTH_BYTES :]
            if quic.takes_datagram(len(body)):
                quic.send_datagram_frame(body)
                return
            kind = StreamKind.GOSSIP
        self.unacknowledged_bytes += len(data)
        if not multiplexing:
            quic.send_stream_data(CONTROL_STREAM, data)
            return
        key = _FIRST_ROUND_STREAM + round_id % ROUND_STREAMS if round_id and kind <= _OPINION else kind
        stream_id = self._streams.get(key)
        if stream_id is None:
            stream_id = self._streams[key] = quic.get_next_available_stream_id(is_unidirectional=True)
        self._written_at[stream_id] = self.last_sent_at
        quic.send_stream_data(stream_id, data)

    def streams_in_use(self) -> int:
        """Return the number of streams that were written recently. The control stream always counts."""
        since = self.last_sent_at - _STREAM_IN_USE_S
        return 1 + sum([written_at > since for written_at in self._written_at.values()])

    def _switch_in_order(self, kind: StreamKind, wanted: bool) -> bool:
        """Return whether messages of `kind` currently use a separate stream. A change to `wanted` takes effect only
        once all sent data is acknowledged, so that it cannot reorder messages."""
        if kind not in self._multiplexed or not self.quic.unacknowledged_bytes():
            self._multiplexed[kind] = wanted
        return self._multiplexed[kind]

    def transmit(self, send: Callable[[bytes, Address], object]) -> None:
        now = self._host.clock()
        while self.queue and self._window_takes(len(self.queue[0][2])):
            kind, round_id, data = self.queue.popleft()
            self.queued_bytes -= len(data)
            self._write(kind, round_id, data)
        datagrams = self.quic.datagrams_to_send(now)
        if not datagrams:
            return
        self.last_sent_at = now
        self.datagrams_sent += len(datagrams)
        for data, address in datagrams:
            self.bytes_sent += len(data)
            send(data, address)

    def rests(self) -> bool:
        """Return whether the datagram just received needs neither a transmission nor an earlier timer."""
        if self.state is not UP or self.queue:
            return False
        return self.quic.rests_until(self.timer_at)

    # Heartbeat and closing

    def ping_if_idle(self, now: float, heartbeat_s: float) -> None:
        """Send a ping after `heartbeat_s` without sending, and now and then to measure the round trip."""
        # The side that pinged last waits a little longer. The sides then take turns, and need no extra measurements.
        turn_s = min(_PING_TURN_S, heartbeat_s / 5)
        idle_s = now - max(self.last_ping_at + turn_s, self.last_sent_at)
        is_settled = self._permits_late_acks and self._was_lossless_at_ping
        beats = _LOOPBACK_BEATS_PER_MEASUREMENT if is_settled else _BEATS_PER_MEASUREMENT
        is_measurement_due = now - self.last_ping_at >= beats * heartbeat_s
        if is_measurement_due or (idle_s >= heartbeat_s and not self._acknowledge_message(now)):
            self.last_ping_at = now
            self._was_lossless_at_ping = self._permits_late_acks
            self.quic.renew_keys()
            self.write_control(framing.clock_frame(LinkFrame.PING, now))

    def _acknowledge_message(self, now: float) -> bool:
        """Send the held acknowledgement of a message, if any, as a heartbeat that needs no response."""
        if self._late_acks is None or self._message_heard_at <= self.last_sent_at:
            return False
        self._host.mark_dirty(self)
        return self._late_acks.release_ack(now)

    def permit_late_acks(self, is_wanted: bool, now: float) -> None:
        """Permit late acknowledgements if that `is_wanted` and this is a lossless loopback link; else forbid them."""
        if self._late_acks is None or self.state is not UP:
            return
        permits = is_wanted and self._late_acks.is_lossless(now)
        if permits != self._permits_late_acks:
            self._permits_late_acks = permits
            self._late_acks.expect_late_acks(permits)
            self.write_control(framing.clock_frame(LinkFrame.WELCOME, LATE_ACK_S if permits else 0.0))

    def close(self, reason: str, *, refused: bool) -> None:
        """Close the link, and send `reason` to the peer."""
        if self.state is CLOSED:
            return
        self.quic.close(error_code=APPLICATION_ERROR, reason_phrase=reason)
        self._host.mark_dirty(self)
        self._closed(reason, refused)

    def _closed(self, reason: str, refused: bool) -> None:
        self.state = CLOSED
        self._framers.clear()
        self._host.link_closed(self, reason, refused)
