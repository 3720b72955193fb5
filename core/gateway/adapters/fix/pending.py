"""The orders, cancels and queries of a FIX session that await a response."""

from __future__ import annotations

import asyncio
from asyncio import Future
from collections.abc import Callable
from dataclasses import dataclass
from typing import Final

from core.gateway.connector import Answer, ConnectorError, fail
from core.protocols.fix_message import FixMessage

ANSWER_BYTES_MAX: Final = 64 << 20
"""Size of all messages that answer one request."""
ANSWER_FIELDS_MAX: Final = 3_000_000
"""Fields in them: about 100,000 trade reports."""


@dataclass(frozen=True, slots=True)
class Placed:
    """An order or a cancel."""

    answered: Callable[[Answer], None]
    timer: asyncio.TimerHandle
    ends_at_once: bool
    """It never rests."""
    number: int
    """MsgSeqNum of its message."""

    def answer(self, answer: Answer) -> None:
        self.timer.cancel()
        self.answered(answer)


class Refused(ConnectorError):
    """A question that the venue does not answer; `is_unknown`: as it knows nothing of that name."""

    def __init__(self, text: str, is_unknown: bool) -> None:
        super().__init__(text)
        self.is_unknown = is_unknown


class Question:
    """A request whose answer is one message or several. Needs a running loop."""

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
