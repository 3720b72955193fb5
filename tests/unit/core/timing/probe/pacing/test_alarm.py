"""The timer with which punctual cycles keep the probe's thread asleep."""

import os
import sys
from contextlib import closing

import pytest

from core.timing.probe.agent.pacing import alarm as module
from core.timing.probe.agent.pacing.alarm import Alarm

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="only Linux has timer descriptors")
MS = 1_000_000


@pytest.fixture
def alarm(monkeypatch):
    monkeypatch.setattr(module, "now_ns", lambda: 0)
    with closing(Alarm()) as alarm:
        assert alarm.arm(latest_ns=45 * MS)
        yield alarm


@pytest.mark.parametrize(
    ("starts_ms", "due_ms"),
    [((), 20), ((1,), 20), ((10, 20), 40), ((10, 20, 30, 40), 45), ((10, 31), 30)],
    ids=["no cycle", "too soon", "punctual", "until the limit", "already due"],
)
def test_only_punctual_cycles_postpone_the_alarm(alarm, starts_ms, due_ms):
    for start_ms in starts_ms:
        alarm.postpone(start_ms * MS, process_ns=start_ms * MS)
    resumed_ns = (due_ms - 20) * MS
    assert alarm.wait(0.02) == ((resumed_ns, resumed_ns) if resumed_ns else None)
    assert alarm.due_ns == due_ms * MS


@pytest.mark.parametrize("is_armed_again", [False, True])
def test_a_descriptor_that_the_program_has_reused_is_neither_read_nor_closed(alarm, is_armed_again):
    reader, writer = os.pipe()
    reused = os.dup2(reader, alarm._descriptor)
    os.write(writer, b"fill")
    alarm.wait(0.02)
    if is_armed_again:
        assert not alarm.arm(latest_ns=45 * MS)
    alarm.close()
    os.close(reader)
    os.close(writer)
    with open(reused, "rb") as file:
        assert file.read() == b"fill"
