"""The rate of cycles that benches compare."""

from __future__ import annotations

import asyncio
from contextlib import asynccontextmanager
from dataclasses import replace

import pytest

from core.model.toggles import Toggles
from core.session.store import SessionError
from tests.bench.overhead.blocks import rate_between, switched
from tests.support.sessions.interleaved import record

MS = 1_000_000


def test_a_rate_is_of_what_began_in_the_time_and_not_of_how_the_time_was_cut() -> None:
    cycles = [replace(record(k, 20.0, Toggles()), started_ns=k * 25 * MS) for k in range(1, 201)]
    for began_ms, ended_ms in ((0, 1_000), (3, 1_021), (999, 3_456)):
        assert rate_between(cycles, began_ms * MS, ended_ms * MS) == pytest.approx(40.0)
    assert rate_between(reversed(cycles), 0, 900 * MS) == pytest.approx(40.0), "a former leader's come behind"


def test_a_steady_drift_falls_on_both_sides_of_a_block_alike() -> None:
    """Without, with, with, without: 40, 38, 36, 34 and so on."""
    rates, events = iter(range(40, 0, -2)), []

    @asynccontextmanager
    async def feature():
        events.append("(")
        yield "on"
        events.append(")")

    async def measure(active: str | None) -> dict[str, float]:
        events.append(active or "off")
        return {"rate": next(rates)}

    on, off = asyncio.run(switched(feature, measure, 2))
    assert on == off == [{"rate": 37.0}, {"rate": 29.0}]
    assert " ".join(events) == "off ( on on ) off off ( on on ) off"


def test_of_one_cycle_there_is_no_rate() -> None:
    cycles = [replace(record(1, 20.0, Toggles()), started_ns=5 * MS)]
    with pytest.raises(SessionError, match="only 1 cycles ran in 1"):
        rate_between(cycles, 0, 1_000 * MS)
