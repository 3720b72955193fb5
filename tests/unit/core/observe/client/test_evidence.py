"""A client fetches the trace of a node whose clock is an hour ahead of its own."""

from __future__ import annotations

import asyncio
import time
from unittest.mock import Mock

import pytest

from core.model.messages import application, unpack
from core.observe.client.evidence import MemberEvidence
from core.session.store import SessionError
from core.timing.causes.chosen_cycles import ChosenCycles
from core.timing.causes.flight_recorder import FLIGHT_RECORDER
from core.timing.cycle_trace import CycleTrace, SwarmTrace
from core.timing.event_log import EventLog
from core.timing.events import Event, EventKind
from net.messages import Channel

NODE = 1
MS = 1_000_000
HOUR_NS = 3_600_000 * MS


class OtherHost:
    """Each request takes 1 ms to arrive, and its response 1 ms to return."""

    def __init__(self) -> None:
        self.now_ns = 100 * MS
        self.changes: dict[str, object] = {}
        """Values that replace those of the node's responses."""
        snapshot = Mock(nodes=[Mock(node=NODE, reachable=True)], gateway_connected=False)
        self._evidence = MemberEvidence(Mock(snapshot=lambda: snapshot), self)
        self._marks: dict[int, int] = {}

    async def ask(self, member, kind, values, timeout_s):
        self.now_ns += MS + HOUR_NS
        response = ChosenCycles().response(application(Channel.CONTROL, kind, values))
        self.now_ns += MS - HOUR_NS
        return unpack(response.body) | self.changes

    def fetch(self) -> SwarmTrace:
        return asyncio.run(self._evidence.trace_after(self._marks))


@pytest.fixture
def host(monkeypatch: pytest.MonkeyPatch) -> OtherHost:
    made = OtherHost()
    monkeypatch.setattr(time, "perf_counter_ns", lambda: made.now_ns)
    monkeypatch.setattr(FLIGHT_RECORDER, "log", EventLog())
    return made


def test_a_trace_is_put_on_our_clock(host: OtherHost) -> None:
    def cycle(at_ns: int) -> CycleTrace:
        return CycleTrace(
            7, NODE, at_ns + 5, at_ns + 9, ((3, at_ns + 6, at_ns + 8),), 6, (("mine", at_ns + 6, at_ns + 7),)
        )

    FLIGHT_RECORDER.log.cycles.append(cycle(HOUR_NS))
    FLIGHT_RECORDER.log.events.append(Event(EventKind.JUDGING, HOUR_NS + 5, HOUR_NS + 8, step=6))
    assert host.fetch() == SwarmTrace((cycle(0),), (Event(EventKind.JUDGING, 5, 8, step=6, node=NODE),))


def test_consecutive_traces_have_each_event_once(host: OtherHost) -> None:
    ends_ns = range(HOUR_NS + 90 * MS, HOUR_NS + 110 * MS, MS // 2)
    FLIGHT_RECORDER.log.events += [
        Event(EventKind.JUDGING, 0, end_ns, step=step) for step, end_ns in enumerate(ends_ns)
    ]
    steps = [each.step for _ in range(8) for each in host.fetch().work]
    assert steps == list(range(len(ends_ns)))


def test_an_unreadable_trace_names_its_member(host: OtherHost) -> None:
    host.changes = {"excerpts": [b""]}
    with pytest.raises(SessionError, match="cannot read the trace of node 1"):
        host.fetch()
