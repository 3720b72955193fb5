"""The toggle keys whose effect the monitor cannot show yet."""

from __future__ import annotations

import asyncio

from tui.view import View

NEWS_NS = 300_000_000
"""Delay after a key's response until snapshots reflect the change. The leader reports it with its next push."""


class PendingKeys:
    def __init__(self) -> None:
        self.keys: list[str] = []
        """The keys that await a response, oldest first."""
        self.order = asyncio.Lock()
        """Held while a change is sent, so that changes take effect in the order of their keys."""
        self.answered_ns: int | None = None
        """When the response to the last key arrived."""

    def why_unknown(self, live: View) -> str:
        """Return why the toggles of `live` may not reflect the latest key presses yet; empty if they do."""
        if self.keys:
            return f"no response to {self.keys[-1]} yet"
        if self.answered_ns is not None and live.snapshot.taken_ns - self.answered_ns < NEWS_NS:
            return "the last toggle change is not confirmed yet"
        return ""
