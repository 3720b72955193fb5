from __future__ import annotations

from collections import deque
from types import SimpleNamespace
from unittest.mock import Mock

import msgspec
import pytest

from core.market.live.quiet_period import QUIET
from core.timing.causes import flight_recorder
from core.timing.causes.critical_path import CriticalPath, ProcessRecord
from core.timing.causes.evidence import NO_CYCLE, Excerpt
from core.timing.cycle_trace import SwarmTrace
from core.timing.events import EventKind
from core.timing.probe.agent.waits import Wait
from core.timing.probe.agent.watch import Pause
from tests.support.causes.evidence import MS, Thread

GATEWAY = 100
REQUEST, REPORT, RESPONSE, LATER = range(4)
CYCLE_END_MS = 304
WINDOW_END_MS = 309


@pytest.fixture
def excerpt(monkeypatch) -> Excerpt:
    """The excerpt of a gateway that is blocked for 300 ms, responds, and loses its processor in that system call."""
    gateway = Thread()
    monkeypatch.setattr(flight_recorder, "perf_counter_ns", lambda: gateway.at_ms * MS)
    recorder = flight_recorder.FlightRecorder()
    recorder._loop = SimpleNamespace(id=gateway.number, read_ns=1_000 * MS, read=lambda: 0)

    recorder._watch.readings.append(msgspec.structs.astuple(gateway.readings[0]))

    gateway.idle(2)
    recorder.received(2 * MS, 0, REQUEST)
    gateway.step(blocked=300, wait=Wait.SLEEP, task="blocker")
    gateway.step(queue=20)
    recorder.sent(302 * MS, [REPORT, RESPONSE])
    gateway.step(cpu=1)
    recorder.sent(322 * MS, [LATER])

    recorder._watch.readings.extend(map(msgspec.structs.astuple, gateway.readings[1:]))
    (packed,) = recorder.excerpts([(1, 1, WINDOW_END_MS * MS)])
    return msgspec.msgpack.decode(packed, type=Excerpt)


def test_an_excerpt_has_the_transmissions_that_began_in_its_window(excerpt):
    assert [each.key for each in excerpt.events] == [REQUEST, REPORT, RESPONSE]


def test_the_path_reaches_a_sender_that_is_descheduled_until_after_the_cycle(excerpt):
    leader = Thread().step(cpu=2).event(EventKind.SENT, REQUEST).idle(301)
    leader.event(EventKind.RECEIVED, RESPONSE, GATEWAY).event(EventKind.SUSPENDED, since_ms=2).step(cpu=1)
    records = {0: leader.record("node-0"), GATEWAY: ProcessRecord("gateway", excerpt, 0)}
    names = {peer: record.name for peer, record in records.items()}
    path = CriticalPath(records, names, leader=0, gateway=GATEWAY, start_ns=0).until(CYCLE_END_MS * MS)
    longest = max(path, key=lambda each: each.end_ns - each.start_ns)
    assert (longest.process, longest.cause) == ("gateway", "event_loop")
    assert longest.end_ns - longest.start_ns == 300 * MS


def test_an_excerpt_has_rows_that_were_recorded_out_of_order_and_collections_that_the_watchdog_has_not_seen():
    recorder = flight_recorder.FlightRecorder()
    recorder._loop = SimpleNamespace(id=1, read_ns=60 * MS, read=lambda: 0)
    watch = recorder._watch
    watch.readings.extend((at_ms * MS, 1, 0, 0, 0, 0) for at_ms in (0, 10, 30, 60))
    watch.readings.append((15 * MS, 1, 0, 0, 0, 0, Wait.SLEEP))
    watch.intervals.extend([(25 * MS, 22 * MS, Pause.DISK, 1), (9 * MS, 0, Pause.STOPPED, 0)])
    watch._collections.extend([(True, 40 * MS, 1), (False, 45 * MS, 1)])

    (packed,) = recorder.excerpts([(1, 20 * MS, 50 * MS)])
    excerpt = msgspec.msgpack.decode(packed, type=Excerpt)
    assert [each.time_ns // MS for each in excerpt.readings] == [10, 15, 30, 60]
    assert [each.kind for each in excerpt.intervals] == [Pause.DISK, Pause.COLLECTION]


def test_only_the_excerpts_of_the_cycles_that_a_leader_offers_are_kept():
    recorder = flight_recorder.FlightRecorder()
    recorder._loop = SimpleNamespace(id=1, read_ns=60 * MS, read=lambda: 0)
    recorder._watch.readings.extend((at_ms * MS, 1, 0, 0, 0, 0) for at_ms in (0, 60))
    for cycle in range(flight_recorder.CYCLES_KEPT + 1):
        recorder.excerpts([(cycle, 20 * MS, 50 * MS)])

    recorder._watch.readings.popleft()
    dropped, kept = recorder.excerpts([(0, 20 * MS, 50 * MS), (1, 20 * MS, 50 * MS)])
    assert not dropped
    assert kept


def test_evidence_is_kept_only_as_far_back_as_an_excerpt_can_begin(monkeypatch):
    second_ns = 1_000 * MS
    recorder = flight_recorder.FlightRecorder()
    watch = recorder._watch
    watch.readings = deque(maxlen=10)
    loop = SimpleNamespace(id=1, read_ns=0, read=lambda: 0, last=(0,) * 6)
    recorder._loop = loop
    recorder._alarm = Mock()
    for second in range(1, 101):
        now_ns = second * second_ns
        monkeypatch.setattr(flight_recorder, "perf_counter_ns", lambda now_ns=now_ns: now_ns)
        watch.readings.append((now_ns, 1, 0, 0, 0, 0))
        watch.intervals.append((now_ns, now_ns - MS, Pause.DISK, 1))
        recorder.received(now_ns, 0, second)
    assert (len(recorder.log.events), len(watch.intervals)) == (10, 12)

    loop.read_ns = 100 * second_ns
    (packed,) = recorder.excerpts([(1, 91 * second_ns + 1, 100 * second_ns)])
    excerpt = msgspec.msgpack.decode(packed, type=Excerpt)
    assert [each.key for each in excerpt.events] == list(range(92, 100))
    assert [each.end_ns // second_ns for each in excerpt.intervals] == list(range(92, 101))


def test_between_long_bars_only_work_is_recorded_with_a_bounded_error_text(monkeypatch):
    recorder = flight_recorder.FlightRecorder()
    monkeypatch.setattr(QUIET, "was_resting", True)
    recorder.received(1, 0, REQUEST)
    recorder.add(EventKind.EXECUTE, 1, step=7, problem="x" * 5_000)
    (packed,) = recorder.excerpts([(NO_CYCLE, 0, 1 << 62)])
    (work,) = msgspec.msgpack.decode(packed, type=SwarmTrace).work
    assert recorder.log.events == [work]
    assert (work.step, len(work.problem)) == (7, flight_recorder.PROBLEM_CHARACTERS_MAX)
