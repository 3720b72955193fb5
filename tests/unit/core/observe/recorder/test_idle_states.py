"""Between long bars, the recording holds only the states that differ."""

from contextlib import closing
from dataclasses import replace

import pytest

from core.model.node_status import MarketStatus
from core.observe.recorder.process import Recorder
from core.observe.recorder.recording import SessionRecording, pack_snapshot
from core.session.settings import Settings
from tests.support.tui.fixtures import FakeSession

FIRST = FakeSession(seed=3, cycles=5).snapshot()
BYTES_MAX = Settings.model_fields["recording_mb_max"].default * 1_000_000


def state_at(second, step_ms=3_600_000, **changes):
    market = MarketStatus(step_ms, second % 7 * 100.0, 0, 0, 0)
    nodes = tuple(replace(node, market=market) for node in FIRST.nodes)
    return replace(FIRST, taken_ns=FIRST.taken_ns + second * 10**9, nodes=nodes, **changes)


@pytest.fixture
def recording(tmp_path):
    with closing(SessionRecording(tmp_path / "recording.duckdb")) as opened:
        yield opened


def recorded_seconds(recording, states):
    recorder = Recorder(recording, BYTES_MAX)
    for state in states:
        recorder.take(state)
    recorder.take_last()
    recorder.write()
    return [(taken_ns - FIRST.taken_ns) // 10**9 for taken_ns, _ in recording.captions(0)]


def test_changes_and_the_last_state_are_recorded(recording):
    states = (state_at(second, trading="halted" if second >= 4 else "active") for second in range(10))
    assert recorded_seconds(recording, states) == [0, 4, 9]


def test_every_state_is_recorded_on_short_bars(recording):
    assert recorded_seconds(recording, (state_at(second, 1_000) for second in range(3))) == [0, 1, 2]


def test_a_change_is_written_without_waiting_for_further_changes(recording):
    recorder = Recorder(recording, BYTES_MAX)
    recorder.take(state_at(0))
    assert not recorder.is_write_due
    recorder.take(state_at(1))
    assert recorder.is_write_due


def test_the_idle_states_of_a_month_take_a_small_part_of_the_default_limit(recording):
    seconds = recorded_seconds(recording, map(state_at, range(0, 3_601, 30)))
    assert seconds == list(range(0, 3_601, 600))
    state_bytes = len(pack_snapshot(state_at(0, events=(), orders=())))
    assert 31 * 24 * len(seconds) * state_bytes < BYTES_MAX / 5
