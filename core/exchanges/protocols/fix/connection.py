"""A FIX connection as an asyncio protocol: passes received messages to a `FixSession`, and does the I/O it asks for."""

from __future__ import annotations

import asyncio
import time
from collections.abc import Callable
from typing import Final, Protocol, cast

from core.exchanges.protocols.fix.message import FixError, FixMessage, FixParser, TagError
from core.exchanges.protocols.fix.session import Deliver, Disconnect, Effect, FixSession, LoggedOn, SendBytes
from net.transport.socket_tuning import set_no_delay

TICK_S: Final = 0.5
WRITE_BUFFER_BYTES_MAX: Final = 24 << 20
RESEND_BUFFER_BYTES_MAX: Final = 1 << 20
"""A resend pauses while the write buffer holds more than this."""
RESEND_PAUSE_S: Final = 0.01
LOGON_WAIT_S: Final = 5.0
"""Time within which a connecting client must send its Logon."""


class FixHandler(Protocol):
    """Receives the events of a FIX connection."""

    def session_of(self, connection: FixConnection, first: FixMessage) -> FixSession | None:
        """Return the session that a connection's first message opens, or None to refuse it. Only for acceptors."""

    def logged_on(self, connection: FixConnection) -> None:
        """Handle a completed logon, after which application messages may be sent."""

    def message(self, connection: FixConnection, message: FixMessage) -> None:
        """Handle an application message. Each is delivered once and in order, and counts as processed on return."""

    def drained(self, connection: FixConnection) -> None:
        """Make the effects of the messages from one read durable; after this call they are never delivered again."""

    def closed(self, connection: FixConnection, reason: str) -> None:
        """Handle the end of the connection. Called exactly once."""


class FixConnection(asyncio.Protocol):
    """The initiator's or the acceptor's end of one FIX connection."""

    def __init__(
        self,
        handler: FixHandler,
        session: FixSession | None = None,
        clock_s: Callable[[], float] = time.time,
        write: Callable[[FixConnection, bytes], None] | None = None,
    ) -> None:
        """An acceptor passes no `session`; the first message selects it. `write` can intercept and delay output."""
        self._handler = handler
        self._clock_s = clock_s
        self._parser = FixParser()
        self._transport: asyncio.Transport | None = None
        self._write = write
        self._timer: asyncio.TimerHandle | None = None
        self._resend_timer: asyncio.TimerHandle | None = None
        self._reason = ""
        self._linked_s = 0.0
        self.session = session

    def connection_made(self, transport: asyncio.BaseTransport) -> None:
        self._transport = cast(asyncio.Transport, transport)
        set_no_delay(self._transport.get_extra_info("socket"))
        self._linked_s = self._clock_s()
        if self.session is not None:
            self._perform(self.session.connected(self._linked_s))
        self._timer = asyncio.get_running_loop().call_later(TICK_S, self._tick)

    def data_received(self, data: bytes) -> None:
        try:
            for message in self._parser.feed(data):
                self._receive(message)
                if self._transport is None or self._transport.is_closing():
                    break
        except FixError as error:
            self.abort(str(error))
        self._handler.drained(self)
        if self.session is not None:
            self.session.settled()
            self._resend_later()

    def connection_lost(self, exc: Exception | None) -> None:
        self._transport = None
        for timer in (self._timer, self._resend_timer):
            if timer is not None:
                timer.cancel()
        if self.session is not None:
            self.session.lost()
        self._handler.closed(self, self._reason or (str(exc) if exc else "closed by the other side"))

    @property
    def is_logged_on(self) -> bool:
        return self.session is not None and self.session.is_logged_on

    def send(self, kind: str, fields: list[tuple[int, str | int]]) -> None:
        if self.session is not None:
            self._perform(self.session.send(kind, fields, self._clock_s()))

    def reject(self, message: FixMessage, error: TagError) -> None:
        """Send a Reject for a delivered application message that violates the standard."""
        if self.session is not None:
            self._perform(self.session.reject(message, error, self._clock_s()))

    def logout(self, reason: str) -> None:
        """Send a Logout. The connection closes when the peer responds, or after a short timeout."""
        if self.session is not None:
            self._perform(self.session.logout(reason, self._clock_s()))

    def abort(self, reason: str) -> None:
        """Close the connection immediately, discarding unsent data."""
        self._reason = self._reason or reason
        if self._transport is not None:
            self._transport.abort()

    def close(self, reason: str) -> None:
        """Close the connection once all buffered data is written."""
        self._close(reason)

    def write_now(self, data: bytes) -> None:
        """Write to the transport, bypassing the `write` hook. Abort if the peer leaves too much unread."""
        transport = self._transport
        if transport is None or transport.is_closing():
            return
        transport.write(data)
        if transport.get_write_buffer_size() > WRITE_BUFFER_BYTES_MAX:
            self.abort("the other side is not reading")

    def _receive(self, message: FixMessage) -> None:
        if self.session is None:
            self.session = self._handler.session_of(self, message)
            if self.session is None:
                self.abort("unknown FIX session")
                return
            self._perform(self.session.connected(self._clock_s()))
        self._perform(self.session.receive(message, self._clock_s()))
        while (early := self.session.receive_early(self._clock_s())) is not None:
            self._perform(early)

    def _perform(self, effects: list[Effect]) -> None:
        for effect in effects:
            if isinstance(effect, SendBytes):
                self._put(effect.data)
            elif isinstance(effect, Deliver):
                self._handler.message(self, effect.message)
                if self.session is not None:
                    self.session.done(effect.message)
            elif isinstance(effect, LoggedOn):
                self._handler.logged_on(self)
            elif isinstance(effect, Disconnect):
                self._close(effect.reason)

    def _resend_later(self) -> None:
        """Schedule the next batch of resent messages, so that other work can run and the peer can keep up."""
        if self.session is None or not self.session.is_resending or self._resend_timer is not None:
            return
        waiting = self._transport.get_write_buffer_size() if self._transport is not None else 0
        pause_s = RESEND_PAUSE_S if waiting > RESEND_BUFFER_BYTES_MAX else 0.0
        self._resend_timer = asyncio.get_running_loop().call_later(pause_s, self._resend)

    def _resend(self) -> None:
        self._resend_timer = None
        transport = self._transport
        if self.session is None or transport is None:
            return
        if transport.get_write_buffer_size() <= RESEND_BUFFER_BYTES_MAX:
            self._perform(self.session.resend_more(self._clock_s()))
        self._resend_later()

    def _put(self, data: bytes) -> None:
        if self._write is not None:
            self._write(self, data)
        else:
            self.write_now(data)

    def _close(self, reason: str) -> None:
        self._reason = self._reason or reason
        if self._transport is not None:
            self._transport.close()

    def _tick(self) -> None:
        if self.session is not None:
            self._perform(self.session.tick(self._clock_s()))
        elif self._clock_s() - self._linked_s > LOGON_WAIT_S:
            self.abort("no Logon")
        if self._transport is not None:
            self._timer = asyncio.get_running_loop().call_later(TICK_S, self._tick)
