"""The events that monitors and the recorder derive from a node's hangs."""

from __future__ import annotations

import time
from dataclasses import replace
from unittest.mock import MagicMock

import pytest

from core.model.hangs import Hang, HangState
from core.model.records import EventRow
from core.model.traced_cycles import CycleCause
from core.observe.client.hangs.swarm import SwarmHangs

HANG = Hang("node-1", cycle=73, started_ns=10**18, ms=1_500.0, cause=CycleCause.UNKNOWN)


def event_of_new_observer(hang: Hang) -> EventRow:
    events: list[EventRow] = []
    SwarmHangs(events.extend).hear(1, MagicMock(hangs=(hang,)), 0.0)
    (event,) = events
    return event


@pytest.mark.parametrize("state", [HangState.ENDED, HangState.FAILED])
def test_a_restarted_recorder_derives_the_event_that_it_has_already_recorded(state: HangState) -> None:
    hang = replace(HANG, state=state)
    recorded = event_of_new_observer(hang)
    assert event_of_new_observer(hang) == recorded
    assert recorded.time_ns == hang.started_ns + 1_500_000_000


def test_an_absurd_duration_puts_no_event_into_the_future() -> None:
    assert event_of_new_observer(replace(HANG, ms=1e308)).time_ns <= time.time_ns()
