"""Reads a connection's steady-state packets without aioquic's general code.

Nearly all packets of a swarm are alike: 1-RTT, in order, on the one validated path, with a single-range ACK and one or
two STREAM frames. aioquic reads them as it reads handshake packets, with contexts, tables and checks for earlier
states, which is most of the cost of a round. This module handles the same fields directly. Unusual input (another path
or key, a packet out of order, a gap in the acknowledgements) is passed to aioquic before any state has changed, and all
other frame types go to aioquic's own handlers.

This uses private fields of aioquic, so it supports only the versions that `net/transport/fast_path.py` accepts.
"""

from __future__ import annotations

import math
from typing import Any, Final

from aioquic._buffer import Buffer
from aioquic.quic import events
from aioquic.quic.connection import (
    END_STATES,
    QuicConnectionError,
    QuicConnectionState,
    QuicReceiveContext,
)
from aioquic.quic.packet import NON_ACK_ELICITING_FRAME_TYPES, QuicErrorCode, QuicFrameType
from aioquic.quic.packet_builder import QuicDeliveryState
from aioquic.quic.recovery import MAX_ACK_RANGES
from aioquic.quic.stream import StreamFinishedError

from net.transport.connection import LinkConnection
from net.transport.late_acks import LATE_ACK_S, LOSSLESS_PACKETS, LOSSLESS_S
from net.transport.one_rtt.packet import (
    ACK_FRAME,
    ACK_TYPE,
    EIGHT_BYTES,
    FIN_BIT,
    LENGTH_BIT,
    OFFSET_BIT,
    ONE_RTT,
    ONE_WAY_BIT,
    SPIN_BIT,
    STREAM_HEAD,
    STREAM_TYPE,
    TWO_BYTES,
    OneRtt,
    open_packet,
    stream_window_of,
)
from net.transport.udp import Address

ROUND_TRIP_EVERY_S: Final = 0.001
"""Minimum interval between round-trip samples. It equals the shortest round trip that aioquic records."""
SPARSE_ROUND_TRIP_EVERY_S: Final = 0.05
"""Minimum interval between round-trip samples with at most two packets in flight, when congestion is no concern."""
IDLE_TIMER_GRAIN_S: Final = 0.01
IDLE_TIMER_GRAIN_FRACTION: Final = 0.01
"""The idle timer is restarted at most once per this share of the idle timeout, and once per `IDLE_TIMER_GRAIN_S`."""
PACKETS_UNACKNOWLEDGED_MAX: Final = 8
"""Number of further packets after which a delayed acknowledgement is sent at once, so a bulk sender does not stall."""
# Enumeration members are slow to look up.
ACKED: Final = QuicDeliveryState.ACKED
CONNECTED: Final = QuicConnectionState.CONNECTED
_STREAM_OFFSET_MAX: Final = (1 << 62) - 1


class ReadingConnection(LinkConnection):
    """A connection that reads steady-state packets on a fast path, with nearly the same behaviour as aioquic.

    It samples the round trip at most once per millisecond, and its idle timer may fire up to 1 % early.
    """

    _one_rtt: OneRtt | None = None
    _plain = False
    """Whether only stream data and acknowledgements are known to be pending, so that per-packet checks can be skipped.

    `SteadyConnection` sets it; anything that may require another kind of frame resets it to False.
    """
    _idle_restart_at = _round_trip_measured_at = -math.inf
    _acknowledge_from = 0
    """The packet number from which a pending acknowledgement is sent without delay."""
    _credit_due_at = 0.0
    """The total of received stream bytes beyond which MAX_DATA must be raised; valid only while `_plain` is set."""
    _local_max_data_consumed = 0
    """Bytes delivered to the application. aioquic defines this field itself from 1.8 on."""
    _ack_hold_s = 0.0
    """The time that the peer permits an acknowledgement to wait beyond the usual delay."""
    _prompt_ack_s = math.inf
    """The peer's own limit on its acknowledgement delay; infinite until this side first permits a longer one."""

    def _confirm_handshake(self) -> None:
        super()._confirm_handshake()
        self._one_rtt = OneRtt(self)

    def newest_packet_received(self) -> int:
        if self._one_rtt is not None:
            return int(self._one_rtt.space.largest_received_packet)
        return super().newest_packet_received()

    def receive_datagram(self, data: bytes, addr: Address, now: float) -> None:
        """Process a datagram, on the fast path if possible, else through aioquic. `now` is in seconds."""
        if not self._read_short(data, addr, now):
            self._plain = False
            self._stop_holding_ack(now)
            super().receive_datagram(data, addr, now)

    # The methods of `LateAcks`

    def is_lossless(self, now: float) -> bool:
        control: Any = self._loss._cc
        lost_at: float = control._congestion_recovery_start_time
        if self._packet_number < LOSSLESS_PACKETS or (lost_at > 0 and now - lost_at < LOSSLESS_S):
            return False
        return self._loss.congestion_window > (PACKETS_UNACKNOWLEDGED_MAX + 1) * self._max_datagram_size

    def expect_late_acks(self, is_expected: bool) -> None:
        self._prompt_ack_s = min(self._prompt_ack_s, self._loss.max_ack_delay)
        self._loss.max_ack_delay = self._prompt_ack_s + (LATE_ACK_S if is_expected else 0.0)

    def hold_acks(self, delay_s: float, now: float) -> None:
        self._stop_holding_ack(now)
        self._ack_hold_s = max(0.0, min(delay_s, LATE_ACK_S) - self._ack_delay)

    def release_ack(self, now: float) -> bool:
        if not self._ack_hold_s or self._one_rtt is None or self._one_rtt.space.ack_at is None:
            return False
        self._one_rtt.space.ack_at = now
        return True

    def _stop_holding_ack(self, now: float) -> None:
        """Limit a pending acknowledgement to the usual delay."""
        if self._one_rtt is not None and self._one_rtt.space.ack_at is not None:
            self._one_rtt.space.ack_at = min(self._one_rtt.space.ack_at, now + self._ack_delay)

    # Reading

    def _reads_plainly(self, steady: OneRtt) -> bool:
        """Return whether the connection's state allows reading a packet on the fast path."""
        return (
            self._state is CONNECTED
            and not self._close_pending
            and self._network_paths[0].is_validated
            and self._loss.peer_completed_address_validation
            and steady.early_data.aead is None
        )

    def _read_short(self, data: bytes, address: Address, now: float) -> bool:
        """Read a steady-state packet. Return False, with no state changed, if aioquic must handle it."""
        steady = self._one_rtt
        if steady is None or not (self._plain or self._reads_plainly(steady)):
            return False
        if self._network_paths[0].addr != address:
            return False
        opened = open_packet(data, self.host_cid, steady)
        if opened is None:
            return False
        first, number, payload = opened
        space = steady.space
        self.packets_read_short += 1
        if number >= space.expected_packet_number:
            space.expected_packet_number = number + 1
        if number > self._spin_highest_pn:
            self._spin_bit = bool(first & SPIN_BIT) != self._is_client
            self._spin_highest_pn = number
        eliciting = False
        try:
            eliciting = self._read_frames(payload, space, now)
        except QuicConnectionError as error:
            self.close(error.error_code, error.frame_type, error.reason_phrase)
        # Closing a connection always clears `_plain`, which is faster to check.
        if not self._plain and (self._state in END_STATES or self._close_pending):
            return True
        if now >= self._idle_restart_at:
            self._restart_idle_timer(now)
        self._ack_eliciting_sent_since_receipt = False
        follows_gap = number > space.largest_received_packet + 1
        space.largest_received_packet = number
        space.largest_received_time = now
        acknowledges = steady.acknowledges
        if acknowledges and acknowledges[-1].stop == number:
            acknowledges[-1] = range(acknowledges[-1].start, number + 1)
        else:
            space.ack_queue.add(number)
            if len(acknowledges) > MAX_ACK_RANGES:
                space.ack_queue.shift()
        space.received_packets.add(number)
        if eliciting and space.ack_at is None:
            space.ack_at = now + self._ack_delay + self._ack_hold_s
            self._acknowledge_from = number + PACKETS_UNACKNOWLEDGED_MAX
        elif eliciting and number >= self._acknowledge_from:
            space.ack_at = now
        if follows_gap or not self._plain:
            self._stop_holding_ack(now)  # The peer may be waiting for news of a loss, or for a raised limit.
        return True

    def _restart_idle_timer(self, now: float) -> None:
        idle_s, peers_s = self._configuration.idle_timeout, self._remote_max_idle_timeout
        if peers_s is not None and peers_s < idle_s:
            idle_s = peers_s
        self._idle_restart_at = now + max(IDLE_TIMER_GRAIN_S, idle_s * IDLE_TIMER_GRAIN_FRACTION)
        self._close_at = now + max(idle_s, 3 * self._loss.get_probe_timeout())

    def _read_frames(self, payload: bytes, space: Any, now: float) -> bool:
        """Process all frames, and return whether any is ack-eliciting. Raises QuicConnectionError."""
        at, end, eliciting = 0, len(payload), False
        if payload[0] == ACK_TYPE and end >= ACK_FRAME.size:
            _, largest, delay, more, reach = ACK_FRAME.unpack_from(payload)
            smallest = (largest ^ EIGHT_BYTES) - (reach ^ TWO_BYTES)
            known = EIGHT_BYTES <= largest < EIGHT_BYTES + self._packet_number
            if known and delay >> 14 == 1 == reach >> 14 and not more and smallest >= 0:
                delay_s = ((delay ^ TWO_BYTES) << self._remote_ack_delay_exponent) / 1e6
                self._acknowledge(smallest, largest ^ EIGHT_BYTES, delay_s, space, now)
                at = ACK_FRAME.size
        while end - at > STREAM_HEAD.size:
            kind, stream_id, offset, length = STREAM_HEAD.unpack_from(payload, at)
            fits = kind & ~FIN_BIT == STREAM_TYPE and stream_id & offset >= EIGHT_BYTES and length >> 14 == 1
            data_at = at + STREAM_HEAD.size
            if not fits or not 0 < (length := length ^ TWO_BYTES) <= end - data_at:
                break
            data = payload[data_at : data_at + length]
            if not self._take(stream_id ^ EIGHT_BYTES, offset ^ EIGHT_BYTES, data, kind & FIN_BIT):
                break
            at, eliciting = data_at + length, True
        if at == end:
            return eliciting
        return self._read_rest(payload, at, space, now) or eliciting

    def _read_rest(self, payload: bytes, at: int, space: Any, now: float) -> bool:
        """Process frames in any encoding from offset `at` on, and return whether any is ack-eliciting."""
        buffer = Buffer(data=payload)
        buffer.seek(at)
        eliciting = False
        while not buffer.eof():
            kind = payload[buffer.tell()]
            if kind & 0xF8 == QuicFrameType.STREAM_BASE:
                eliciting = True
                if self._read_stream(kind, buffer):
                    continue
            elif kind == ACK_TYPE and self._read_ack(buffer, space, now):
                continue
            if self._read_other(buffer, now):
                eliciting = True
        return eliciting

    def _read_stream(self, kind: int, buffer: Buffer) -> bool:
        """Read a STREAM frame that continues its stream in order. Otherwise rewind `buffer` and return False."""
        start = buffer.tell()
        try:
            buffer.pull_uint8()
            stream_id = buffer.pull_uint_var()
            offset = buffer.pull_uint_var() if kind & OFFSET_BIT else 0
            length = buffer.pull_uint_var() if kind & LENGTH_BIT else buffer.capacity - buffer.tell()
        except ValueError:
            buffer.seek(start)
            return False
        if 0 < length <= buffer.capacity - buffer.tell():
            data = buffer.pull_bytes(length)
            if self._take(stream_id, offset, data, kind & FIN_BIT):
                return True
        buffer.seek(start)
        return False

    def _take(self, stream_id: int, offset: int, data: bytes, fin: int) -> bool:
        """Deliver a stream's next bytes as an event. Return False, with no state changed, if aioquic must do it."""
        limit, length = self._local_max_data, len(data)
        used = limit.used + length
        if used > limit.value or offset + length > _STREAM_OFFSET_MAX:
            return False
        if not self._takes(stream_id, offset, length, fin):
            return False
        limit.used = used
        self._local_max_data_consumed += length
        if used > self._credit_due_at:
            self._plain = False
        self._events.append(events.StreamDataReceived(data, bool(fin), stream_id))
        return True

    def _takes(self, stream_id: int, offset: int, length: int, fin: int) -> bool:
        """Update a stream's receive state for its next bytes. Return False, with no change, in any unusual case."""
        stream = self._streams.get(stream_id)
        if stream is None:
            # A new unidirectional stream that is complete in one frame needs no stream object.
            opened = self._local_max_streams_uni
            if (
                offset
                or not fin
                or stream_id & 0x03 != (ONE_WAY_BIT | self._is_client)
                or stream_id >> 2 != opened.used
                or opened.used >= opened.value
                or length > self._local_max_stream_data_uni
            ):
                return False
            opened.used += 1
            opened.value += 1
            if opened.sent - opened.used < opened.value - opened.sent:
                self._plain = False
            return True
        receiver = stream.receiver
        if (
            offset != receiver._buffer_start
            or offset != receiver.highest_offset
            or receiver._buffer
            or receiver._final_size is not None
            or receiver.is_finished
            or offset + length > stream.max_stream_data_local
        ):
            return False
        receiver._buffer_start = receiver.highest_offset = offset + length
        if (stream.max_stream_data_local - offset - length) * 2 < stream_window_of(stream):
            self._plain = False
        if fin:
            receiver._final_size = offset + length
            receiver.is_finished = True
            self._plain = False  # the stream may have to be discarded
        return True

    def _read_ack(self, buffer: Buffer, space: Any, now: float) -> bool:
        """Read a single-range ACK of sent packets (RFC 9000 §19.3). For any other, rewind `buffer` and return False."""
        start = buffer.tell()
        try:
            buffer.pull_uint8()
            largest = buffer.pull_uint_var()
            delay = buffer.pull_uint_var()
            more_ranges = buffer.pull_uint_var()
            smallest = largest - buffer.pull_uint_var()
        except ValueError:
            buffer.seek(start)
            return False
        if more_ranges or smallest < 0 or largest >= self._packet_number:
            buffer.seek(start)
            return False
        self._acknowledge(smallest, largest, (delay << self._remote_ack_delay_exponent) / 1e6, space, now)
        return True

    def _acknowledge(self, smallest: int, largest: int, delay_s: float, space: Any, now: float) -> None:
        """Process the acknowledgement of packets `smallest` to `largest` (RFC 9002 §5, §6 and appendix A.7)."""
        loss, sent = self._loss, space.sent_packets
        if largest > space.largest_acked_packet:
            space.largest_acked_packet = largest
        newest, eliciting = None, False
        every_s = ROUND_TRIP_EVERY_S if space.ack_eliciting_in_flight > 2 else SPARSE_ROUND_TRIP_EVERY_S
        for number in [*sent]:
            if number > largest:
                break
            if number < smallest:
                continue
            newest = sent.pop(number)
            if newest.is_ack_eliciting:
                eliciting = True
                space.ack_eliciting_in_flight -= 1
            if newest.in_flight:
                loss._cc.on_packet_acked(packet=newest, now=now)
            for handler, arguments in newest.delivery_handlers:
                handler(ACKED, *arguments)
        if newest is None:
            return
        # A held acknowledgement would inflate the estimate, since its delay is not always subtracted.
        is_sample = eliciting and newest.packet_number == largest and delay_s <= self._prompt_ack_s
        if is_sample and now - self._round_trip_measured_at >= every_s:
            self._round_trip_measured_at = now
            _measure_round_trip(loss, now - newest.sent_time, delay_s, now)
        if sent and next(iter(sent)) < space.largest_acked_packet:
            self._plain = False
            loss._detect_loss(now=now, space=space)
        else:
            space.loss_time = None
        loss._pto_count = 0

    def _read_other(self, buffer: Buffer, now: float) -> bool:
        """Pass one frame to aioquic's handler, and return whether it is ack-eliciting. Raises QuicConnectionError."""
        self._plain = False
        try:
            kind = buffer.pull_uint_var()
        except ValueError as error:
            raise QuicConnectionError(QuicErrorCode.FRAME_ENCODING_ERROR, 0, "Malformed frame type") from error
        handlers: Any = self._QuicConnection__frame_handlers  # type: ignore[attr-defined]
        if kind not in handlers or ONE_RTT not in handlers[kind][1]:
            raise QuicConnectionError(QuicErrorCode.FRAME_ENCODING_ERROR, kind, "Unknown frame type")
        context = QuicReceiveContext(
            epoch=ONE_RTT,
            host_cid=self.host_cid,
            network_path=self._network_paths[0],
            quic_logger_frames=None,
            time=now,
            version=None,
        )
        try:
            handlers[kind][0](context, kind, buffer)
        except StreamFinishedError:
            pass  # a late frame of a finished stream, whose bytes were already delivered (RFC 9000 §3.2)
        except ValueError as error:
            raise QuicConnectionError(QuicErrorCode.FRAME_ENCODING_ERROR, kind, "Failed to parse frame") from error
        return kind not in NON_ACK_ELICITING_FRAME_TYPES


def _measure_round_trip(loss: Any, latest_s: float, delay_s: float, now: float) -> None:
    """Update the round-trip time estimate with the sample `latest_s` (RFC 9002 §5.3). As in aioquic, samples count as
    at least 1 ms, and the variance is measured from the minimum instead of the smoothed value."""
    delay_s = min(delay_s, loss.max_ack_delay)
    adjusted_s = max(latest_s, 0.001)
    loss._rtt_min = min(loss._rtt_min, adjusted_s)
    if adjusted_s > loss._rtt_min + delay_s:
        adjusted_s -= delay_s
    loss._rtt_latest = adjusted_s
    if loss._rtt_initialized:
        loss._rtt_variance += (abs(loss._rtt_min - adjusted_s) - loss._rtt_variance) / 4
        loss._rtt_smoothed += (adjusted_s - loss._rtt_smoothed) / 8
    else:
        loss._rtt_first_sample_time, loss._rtt_initialized = now, True
        loss._rtt_variance, loss._rtt_smoothed = latest_s / 2, latest_s
    loss._cc.on_rtt_measurement(now=now, rtt=latest_s)
    loss._pacer.update_rate(congestion_window=loss._cc.congestion_window, smoothed_rtt=loss._rtt_smoothed)
