"""The orders, cancels and queries of a FIX session that await a response."""

from __future__ import annotations

import asyncio
from asyncio import Future
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from core.exchanges.connectors.connector import Answer, ConnectorError, fail
from core.exchanges.protocols.fix.message import FixMessage

ANSWER_BYTES_MAX: Final = 64 << 20
"""Maximum total size of the messages in one response."""
ANSWER_FIELDS_MAX: Final = 3_000_000
"""Maximum total number of fields in one response: about 100,000 trade reports."""


@dataclass(frozen=True, slots=True)
class Placed:
    """An order or cancel request that awaits its response."""

    answered: Callable[[Answer], None]
    timer: asyncio.TimerHandle
    ends_at_once: bool
    """True for an IOC or FOK order, which never rests in the book."""
    number: int
    """MsgSeqNum of the request."""

    def answer(self, answer: Answer) -> None:
        self.timer.cancel()
        self.answered(answer)


class Refused(ConnectorError):
    """The venue rejected a query. `is_unknown` means that it does not know the requested id."""

    def __init__(self, text: str, is_unknown: bool) -> None:
        super().__init__(text)
        self.is_unknown = is_unknown


class Question:
    """A pending query whose response is one or several messages. Needs a running loop."""

    def __init__(self, is_last: Callable[[FixMessage], bool], number: int) -> None:
        self.number = number
        self.future: Future[list[FixMessage]] = asyncio.get_running_loop().create_future()
        self._is_last = is_last
        self._found: list[FixMessage] = []
        self._bytes = self._fields = 0

    def hear(self, message: FixMessage) -> None:
        if self.future.done():
            return
        self._bytes += sum(len(value) for _, value in message.pairs)
        self._fields += len(message.pairs)
        if self._bytes > ANSWER_BYTES_MAX or self._fields > ANSWER_FIELDS_MAX:
            self.fail(f"the venue's response exceeds {ANSWER_BYTES_MAX >> 20} MiB or {ANSWER_FIELDS_MAX:,} fields")
            return
        self._found.append(message)
        if self._is_last(message):
            self.future.set_result(self._found)

    def fail(self, reason: str) -> None:
        fail(self.future, ConnectorError(reason))
