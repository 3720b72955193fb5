"""The exchange's timer publishes every close on time."""

import asyncio
from unittest.mock import Mock

import pytest

from core.exchanges.local.process import Venue


def test_a_beat_that_starts_before_a_close_and_ends_after_it_is_followed_at_once(monkeypatch):
    now_ms, beats_ms = 900, []

    async def sleep_a_little_too_briefly(delay_s):
        nonlocal now_ms
        now_ms += max(0, round(delay_s * 1e3) - 1)

    def publish_slowly(at_ms):
        nonlocal now_ms
        now_ms += 3
        beats_ms.append(at_ms)
        if at_ms >= 1_000:
            raise EOFError

    venue = Mock(_live=None, _clock_ms=lambda: now_ms, now_ms=lambda: now_ms)
    venue.server.streams.beat = publish_slowly
    monkeypatch.setattr(asyncio, "sleep", sleep_a_little_too_briefly)
    with pytest.raises(EOFError):
        asyncio.run(Venue._beat(venue))
    assert beats_ms == [999, 1_002]
