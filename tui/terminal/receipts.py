"""Tracks whether the terminal has received the monitor's output. It does no I/O.

A successful write proves little, because ssh and TCP buffer many seconds of frames. So the monitor requests the
cursor's position after a frame. The terminal responds once it has processed all earlier output, which makes the
response a receipt. A terminal that never responds is never waited for.
"""

from __future__ import annotations

from typing import Final

REQUEST: Final = "\x1b[6n"
WINDOW_CHARACTERS: Final = 4_000
"""Output of this size needs no receipt, so that a small update does not wait for a round trip."""
RETRY_S: Final = 5.0
"""A request is repeated after this time, because the response may have been lost."""


class Receipts:
    """Decides when to request a receipt. Only one is awaited at a time."""

    def __init__(self) -> None:
        self._characters = WINDOW_CHARACTERS
        """The size of the output since the last request. The first request is due at once."""
        self._requested_s: float | None = None
        """When the open request was sent; None if there is none."""
        self._is_overdue = False
        self._terminal_responds = False

    @property
    def is_awaited(self) -> bool:
        return self._terminal_responds and self._requested_s is not None

    def is_request_due(self, now_s: float) -> bool:
        requested_s = self._requested_s
        if requested_s is None:
            return self._characters >= WINDOW_CHARACTERS
        return self._terminal_responds and now_s - requested_s >= RETRY_S

    def note_output(self, characters: int) -> None:
        self._characters += characters

    def note_request(self, now_s: float) -> None:
        self._is_overdue = self._requested_s is not None
        self._requested_s = now_s
        self._characters = 0

    def note_receipt(self) -> None:
        self._requested_s = None
        self._is_overdue = False
        self._terminal_responds = True

    def note_key(self) -> None:
        """Stop waiting for an overdue receipt. The key shows that the link works, so the screen must not freeze."""
        if self._is_overdue:
            self._terminal_responds = False
