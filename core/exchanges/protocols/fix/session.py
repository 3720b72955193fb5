"""The FIX 4.4 session, sans-I/O: logon, heartbeats, gap recovery, duplicate detection and logout.

Methods take messages and times, and return effects. An application message is delivered once and in order, however
often the connection breaks: each gap triggers one ResendRequest, early messages are queued, and duplicates are
recognised by their sequence number. An invalid message gets a Reject, counts as received, and is never delivered.

Source: FIX 4.4 specification, volume 2, and the FIX session test cases.
"""

from __future__ import annotations

import hmac
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from core.exchanges.protocols.fix.message import (
    BAD_VALUE,
    BEGIN_STRING,
    Fields,
    FixError,
    FixMessage,
    Pairs,
    TagError,
    encode,
    timestamp,
)
from core.exchanges.protocols.fix.store import MessageStore

HEARTBEAT, TEST_REQUEST, RESEND_REQUEST, REJECT, SEQUENCE_RESET, LOGOUT, LOGON = "0", "1", "2", "3", "4", "5", "A"

ADMINISTRATIVE: Final = frozenset({HEARTBEAT, TEST_REQUEST, RESEND_REQUEST, REJECT, SEQUENCE_RESET, LOGOUT, LOGON})

CLOCK_TOLERANCE_S: Final = 120.0
"""A message whose SendingTime differs from our clock by more than this is rejected (SessionRejectReason 10)."""

LOGOUT_WAIT_S: Final = 2.0

RESEND_SLICE: Final = 256
"""Number of messages resent in one batch; see `FixSession.resend_more`."""

EARLY_MAX: Final = 1_024
"""Maximum number of out-of-order messages queued until a gap is filled. Others are dropped, as they will be resent."""

EARLY_FIELDS_MAX: Final = 256
EARLY_BYTES_MAX: Final = 16_384
"""A message with more fields or bytes than these limits is not queued, which bounds the queue's memory."""

GAP_WAIT_S: Final = 10.0
"""The ResendRequest is repeated if none of the missing messages arrives for this long."""

COMP_ID_PROBLEM, SENDING_TIME = 9, 10
"""Values of SessionRejectReason (373)."""

_WAY_BACK: Final = {115: 128, 128: 115, 116: 129, 129: 116, 144: 145, 145: 144}
"""Maps each routing tag (OnBehalfOf…, DeliverTo…) to its counterpart in a response."""

TEST_AFTER: Final = 1.2
"""Heartbeat intervals of silence before a TestRequest is sent. After twice as many, the connection is closed."""


@dataclass(frozen=True, slots=True)
class SendBytes:
    """Effect: write these bytes to the connection."""

    data: bytes


@dataclass(frozen=True, slots=True)
class Deliver:
    """Effect: pass a new application message to the session's caller, who must then call `FixSession.done`.

    An initiator also receives the Rejects of its own messages this way.
    """

    message: FixMessage


@dataclass(frozen=True, slots=True)
class LoggedOn:
    """Effect: the logon is complete, and application messages may be sent."""


@dataclass(frozen=True, slots=True)
class Disconnect:
    """Effect: close the connection, after writing the bytes of earlier effects."""

    reason: str


Effect = SendBytes | Deliver | LoggedOn | Disconnect


@dataclass(frozen=True, slots=True)
class SessionIdentity:
    """The two parties of a FIX session, and our role and options in it."""

    sender: str
    """Our CompID."""
    target: str
    """The counterparty's CompID."""
    initiates: bool
    heartbeat_s: int = 30
    reset_on_logon: bool = False
    resends: bool = True
    """Whether our lost messages are resent rather than gap-filled. Order senders gap-fill: late orders do harm."""


class FixSession:
    """A FIX session that spans successive connections. The caller passes the current time in Unix seconds."""

    def __init__(
        self,
        identity: SessionIdentity,
        store: MessageStore,
        logon_fields: Callable[[int, str], Fields] | None = None,
        check: Callable[[FixMessage], None] = lambda message: None,
    ) -> None:
        """`logon_fields(MsgSeqNum, SendingTime)` returns the authentication fields for our Logon.

        `check` raises TagError for a message that must be rejected.
        """
        self._identity = identity
        self._store = store
        self._logon_fields = logon_fields
        self._heartbeat_s = identity.heartbeat_s
        self._is_linked = False
        self._sent_s = self._heard_s = 0.0
        self._tested = False
        self._logout_s: float | None = None
        self._check = check
        self.peer_logout_text = ""
        self.has_received_too_low = False
        """Whether this side has ended a connection because the peer's sequence number was too low."""
        self._leaving = ""
        """The reason for our Logout if the peer's error caused it; otherwise empty."""
        self._gap_until = 0
        """Sequence number of the message that revealed a gap. The missing messages before it have been requested."""
        self._asked_s = 0.0
        self._early: dict[int, FixMessage] = {}
        self._resending: tuple[int, int] | None = None
        """The first and last sequence numbers that remain to be resent."""
        self._held = 0
        """Sequence number of the first new message that is held back until the resend ends; 0 if there is none."""
        self.is_logged_on = False

    # Called by the owner

    def connected(self, now: float) -> list[Effect]:
        """Handle a new connection. An initiator sends its Logon."""
        self._is_linked, self.is_logged_on, self._tested, self._logout_s = True, False, False, None
        self._gap_until = self._held = 0
        self._leaving = ""
        self._early.clear()
        self._resending = None
        self._heartbeat_s = self._identity.heartbeat_s
        self._sent_s = self._heard_s = now
        if not self._identity.initiates:
            return []
        if self._identity.reset_on_logon:
            self._store.reset()
        return [self._logon(now, reset=self._identity.reset_on_logon)]

    def lost(self) -> None:
        """Handle the loss of the connection. Sequence numbers and stored messages are kept."""
        self._is_linked = self.is_logged_on = False
        self._resending = None

    def send(self, kind: str, fields: Fields, now: float) -> list[Effect]:
        """Send an application message.

        While logged out, the message is stored until the peer requests the gap, or dropped if the session does not
        resend. During a resend, it is stored and sent afterwards.
        """
        sent = timestamp(now)
        if not self.is_logged_on and not self._identity.resends:
            return []
        sequence = self._store.sent(kind, fields if self._identity.resends else None, sent)
        if not self.is_logged_on:
            return []
        if self._resending is not None:
            self._held = self._held or sequence
            return []
        self._sent_s = now
        return [SendBytes(encode(kind, sequence, self._identity.sender, self._identity.target, fields, sent))]

    def logout(self, reason: str, now: float) -> list[Effect]:
        """Send a Logout. The connection ends when the peer responds, or after `LOGOUT_WAIT_S`."""
        if not self._is_linked or self._logout_s is not None:
            return []
        self._logout_s = now
        return [self._admin(LOGOUT, [(58, reason)] if reason else [], now)]

    def tick(self, now: float) -> list[Effect]:
        """Send due heartbeats and test requests, and end a silent connection. Call it about once per second."""
        if not self._is_linked:
            return []
        if self._logout_s is not None and now - self._logout_s > LOGOUT_WAIT_S:
            return self._end(self._leaving or "no answer to our Logout")
        silent_s = now - self._heard_s
        if not self._heartbeat_s:
            return []
        if silent_s > 2 * TEST_AFTER * self._heartbeat_s:
            return self._end(f"silent for {silent_s:.0f} s")
        if not self.is_logged_on or self._tested:
            return []
        effects: list[Effect] = []
        if silent_s > TEST_AFTER * self._heartbeat_s:
            self._tested = True
            effects.append(self._admin(TEST_REQUEST, [(112, timestamp(now))], now))
        if now - self._sent_s >= self._heartbeat_s and self._resending is None:
            effects.append(self._admin(HEARTBEAT, [], now))
        return effects

    def receive(self, message: FixMessage, now: float) -> list[Effect]:
        """Process a received message. If it is delivered, it counts as received only once `done` is called."""
        self._heard_s, self._tested = now, False
        try:
            sequence = message.sequence
        except FixError as error:
            # Without a readable sequence number the order is lost, and FIX requires a Logout.
            return self._leave(str(error), now)
        if self._leaving:
            if message.kind != LOGOUT:
                return []  # not counted, so that it is resent on the next connection
            self._count(sequence)
            return self._end(self._leaving)
        try:
            self._check_header(message, now)
            if sequence <= self._store.next_in or message.kind in ADMINISTRATIVE:
                self._check(message)
            return self._receive(message, sequence, now)
        except TagError as error:
            return self.reject(message, error, now)
        except FixError as error:
            self._count(sequence)
            return self._leave(str(error), now)

    def receive_early(self, now: float) -> list[Effect] | None:
        """Process the next queued message, or return None if none is in sequence. Loop on it after each `receive`."""
        message = self._early.pop(self._store.next_in, None)
        if message is None or not self.is_logged_on or self._leaving:
            if self._gap_until < self._store.next_in:
                self._early = {n: early for n, early in self._early.items() if n > self._store.next_in}
            return None
        try:
            if message.kind in (LOGON, RESEND_REQUEST):  # already responded to on arrival
                self._count(message.sequence)
                return []
            self._check(message)
            return self._in_order(message, message.kind, message.sequence, now)
        except TagError as error:
            return self.reject(message, error, now)

    def reject(self, message: FixMessage, error: TagError, now: float) -> list[Effect]:
        """Send a Reject for an invalid message. The message counts as received if it was next in sequence."""
        kind, sequence = message.kind, message.sequence
        if not self.is_logged_on:
            return self._leave(str(error), now)
        if kind != SEQUENCE_RESET:
            self._count(sequence)
        if kind == REJECT:
            return []  # never reject a Reject, or the two sides could loop forever
        route = [(_WAY_BACK[tag], value.decode("latin-1")) for tag, value in message.pairs if tag in _WAY_BACK]
        fields: Pairs = [(tag, value) for tag, value in route if value]
        fields += [(45, sequence), (372, kind), (373, error.reason), (58, str(error))]
        if error.tag is not None:
            fields.append((371, error.tag))
        effects = [self._admin(REJECT, fields, now)]
        return [*effects, *self._leave(str(error), now)] if error.reason in (COMP_ID_PROBLEM, SENDING_TIME) else effects

    # Internals

    def _count(self, sequence: int) -> None:
        if sequence == self._store.next_in:
            self._store.received(sequence + 1)

    def _leave(self, reason: str, now: float) -> list[Effect]:
        """Send a Logout because the peer made an error. If logged on, delay the disconnect so that it can be read."""
        logout = self._admin(LOGOUT, [(58, reason)], now)
        if not self.is_logged_on:
            return [logout, *self._end(reason)]
        self._leaving, self._logout_s = reason, now
        return [logout]

    def _check_header(self, message: FixMessage, now: float) -> None:
        """Raise TagError for wrong CompIDs or sending times, and FixError for a version other than FIX 4.4."""
        if message.get(8) != BEGIN_STRING.decode():
            raise FixError(f"BeginString {message.get(8)} is not FIX.4.4")
        names = message.text(49), message.text(56)
        if names != (self._identity.target, self._identity.sender):
            raise TagError(
                None, COMP_ID_PROBLEM, f"CompID problem: unexpected SenderCompID {names[0]} or TargetCompID {names[1]}"
            )
        sent_s = message.time(52)
        if abs(sent_s - now) > CLOCK_TOLERANCE_S:
            raise TagError(None, SENDING_TIME, "SendingTime accuracy problem")
        # An initiator places orders, so it must not lose a resent report just because OrigSendingTime is missing.
        is_timed = message.get(122) is not None or not self._identity.initiates
        is_again = message.is_possible_duplicate and message.kind != SEQUENCE_RESET
        if is_again and is_timed and message.time(122) > sent_s + 0.001:
            raise TagError(None, SENDING_TIME, "OrigSendingTime is after SendingTime")

    def _receive(self, message: FixMessage, sequence: int, now: float) -> list[Effect]:
        kind = message.kind
        if not self.is_logged_on and kind not in (LOGON, LOGOUT):
            return self._end(f"{kind} before Logon")
        if kind == LOGON:
            return self._on_logon(message, sequence, now)
        if kind == SEQUENCE_RESET and message.get(123) != "Y":
            return self._on_reset(message)
        if sequence > self._store.next_in:
            return self._on_gap(message, kind, sequence, now)
        if sequence < self._store.next_in:
            return self._on_low(message, sequence, now)
        return self._in_order(message, kind, sequence, now)

    def _on_logon(self, message: FixMessage, sequence: int, now: float) -> list[Effect]:
        reset, initiates = message.get(141) == "Y", self._identity.initiates
        if self.is_logged_on and not reset:
            return self._in_order(message, LOGON, sequence, now) if sequence == self._store.next_in else []
        heartbeat_s = message.integer(108, self._heartbeat_s)
        if heartbeat_s < 0:
            raise TagError(
                108, BAD_VALUE, f"HeartBtInt {heartbeat_s} is below 0; the heartbeat interval must not be negative"
            )
        is_answer = initiates and not self.is_logged_on
        if reset and not (is_answer and self._identity.reset_on_logon):
            self._reset(now, is_answer)
        if sequence < self._store.next_in and not message.is_possible_duplicate:
            return self._on_low(message, sequence, now)
        self._heartbeat_s = heartbeat_s
        effects: list[Effect] = [] if is_answer else [self._logon(now, reset)]
        if not self.is_logged_on:
            self.is_logged_on = True
            effects.append(LoggedOn())
        if sequence > self._store.next_in:
            effects += self._on_gap(message, LOGON, sequence, now)
        self._count(sequence)
        return effects

    def _reset(self, now: float, is_answered: bool) -> None:
        """Reset both sequence numbers to 1.

        `is_answered` means that the peer reset them in response to our Logon, which then counts as our message 1.
        """
        self._store.reset()
        self._early.clear()
        self._gap_until = self._held = 0
        self._resending = None
        if is_answered:
            self._store.sent(LOGON, None, timestamp(now))

    def _on_reset(self, message: FixMessage) -> list[Effect]:
        """Handle a SequenceReset without GapFill, which skips the missing messages regardless of its own MsgSeqNum."""
        following = message.integer(36)
        if following < self._store.next_in:
            raise TagError(
                36, BAD_VALUE, f"NewSeqNo {following} is below {self._store.next_in}, the next expected sequence number"
            )
        self._store.received(following)
        return []

    def _on_gap(self, message: FixMessage, kind: str, sequence: int, now: float) -> list[Effect]:
        """Handle a sequence number that is too high: queue the message, and request the missing ones."""
        effects: list[Effect] = []
        if kind == RESEND_REQUEST:
            # Respond out of order; otherwise two sides that both have a gap would wait for each other.
            effects += self._resend(message, now)
        if kind == LOGOUT:
            return [self._admin(LOGOUT, [], now), *self._end_by_peer(message)]
        is_small = len(message.pairs) <= EARLY_FIELDS_MAX and sum(len(v) for _, v in message.pairs) <= EARLY_BYTES_MAX
        if is_small and len(self._early) < EARLY_MAX:
            self._early[sequence] = message
        if self._gap_until < self._store.next_in or now - self._asked_s > GAP_WAIT_S:
            self._gap_until, self._asked_s = sequence, now
            effects.append(self._admin(RESEND_REQUEST, [(7, self._store.next_in), (16, 0)], now))
        return effects

    def _on_low(self, message: FixMessage, sequence: int, now: float) -> list[Effect]:
        if message.is_possible_duplicate:
            return []
        self.has_received_too_low = True
        text = f"MsgSeqNum too low, expecting {self._store.next_in} but received {sequence}"
        return [self._admin(LOGOUT, [(58, text)], now), *self._end(text)]

    def _in_order(self, message: FixMessage, kind: str, sequence: int, now: float) -> list[Effect]:
        self._asked_s = now
        if kind not in ADMINISTRATIVE or (kind == REJECT and self._identity.initiates):
            # Counted only once the owner has processed it, so that it is resent after a crash.
            return [Deliver(message)]
        following = sequence + 1
        effects: list[Effect] = []
        if kind == SEQUENCE_RESET:
            following = message.integer(36)
            if following <= sequence:
                raise TagError(
                    36, BAD_VALUE, f"NewSeqNo {following} of a gap fill must be greater than its MsgSeqNum {sequence}"
                )
        elif kind == TEST_REQUEST:
            effects.append(self._admin(HEARTBEAT, [(112, message.text(112))], now))
        elif kind == RESEND_REQUEST:
            effects += self._resend(message, now)
        elif kind == LOGOUT:
            if self._logout_s is None:
                effects.append(self._admin(LOGOUT, [], now))
            effects += self._end_by_peer(message)
        self._store.received(following)
        return effects

    def done(self, message: FixMessage) -> None:
        """Count a delivered message as processed. Until `settled` is called, a restart delivers it again."""
        self._store.received(message.sequence + 1)

    def settled(self) -> None:
        """Persist the incoming sequence number. Call it once the effects of all processed messages are durable."""
        self._store.keep_received()

    @property
    def is_resending(self) -> bool:
        return self._resending is not None

    def resend_more(self, now: float) -> list[Effect]:
        """Resend the next batch of messages. Call it while `is_resending`, whenever the last batch has been written."""
        return [] if self._resending is None else self._resend_slice(*self._resending, now)

    def _resend(self, message: FixMessage, now: float) -> list[Effect]:
        """Handle a ResendRequest: resend stored application messages as possible duplicates, and gap-fill the rest."""
        first, last = message.integer(7), message.integer(16)
        newest = self._store.next_out - 1
        return self._resend_slice(max(1, first), newest if last == 0 else min(last, newest), now)

    def _resend_slice(self, first: int, last: int, now: float) -> list[Effect]:
        kept = self._store.messages(first, last, RESEND_SLICE)
        effects: list[Effect] = []
        at = first
        for sequence, kind, sent, fields in kept:
            if sequence > at:
                effects.append(self._gap_fill(at, sequence, now))
            effects.append(self._encoded(kind, sequence, fields, now, originally=sent))
            at = sequence + 1
        if len(kept) == RESEND_SLICE:
            self._resending = (at, last)
            return effects
        if at <= last:
            effects.append(self._gap_fill(at, last + 1, now))
        held, self._held = self._held, 0
        self._resending = (held, self._store.next_out - 1) if held else None
        return effects

    def _gap_fill(self, sequence: int, following: int, now: float) -> Effect:
        fields: Fields = [(123, "Y"), (36, following)]
        return self._encoded(SEQUENCE_RESET, sequence, fields, now, originally=timestamp(now))

    def _logon(self, now: float, reset: bool) -> Effect:
        sent = timestamp(now)
        fields: list[tuple[int, str | int]] = [(98, 0), (108, self._heartbeat_s)]
        if reset:
            fields.append((141, "Y"))
        if self._logon_fields is not None:
            fields += self._logon_fields(self._store.next_out, sent)
        return self._admin(LOGON, fields, now)

    def _admin(self, kind: str, fields: Fields, now: float) -> Effect:
        return self._encoded(kind, self._store.sent(kind, None, timestamp(now)), fields, now)

    def _encoded(self, kind: str, sequence: int, fields: Fields, now: float, originally: str = "") -> Effect:
        self._sent_s = now
        sent, identity = timestamp(now), self._identity
        return SendBytes(
            encode(kind, sequence, identity.sender, identity.target, fields, sent, originally_sent=originally)
        )

    def _end(self, reason: str) -> list[Effect]:
        self._is_linked = self.is_logged_on = False
        self._resending = None
        return [Disconnect(reason)]

    def _end_by_peer(self, logout: FixMessage) -> list[Effect]:
        self.peer_logout_text = text = logout.get(58) or ""
        return self._end("the other side logged out" + (f": {text}" if text else ""))


COMP_ID: Final = "TRADETUI"
"""The venue's CompID."""

ADVANCE, ADVANCED, STEP_TAG = "UAD", "UAE", 5001


def logon_signature(secret: str, sender: str, target: str, sequence: int, sent: str) -> str:
    """Return the HMAC signature that a Logon carries in RawData (96)."""
    text = "\x01".join((LOGON, sender, target, str(sequence), sent))
    return hmac.digest(secret.encode(), text.encode(), "sha256").hex()
