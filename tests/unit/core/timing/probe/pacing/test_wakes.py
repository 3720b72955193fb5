"""The time of a stack sample depends on the schedule alone, and not on where the program's cycle is."""

import sys
from types import SimpleNamespace

import pytest

from core.timing.probe.agent.pacing import wakes
from core.timing.probe.agent.pacing.alarm import DELAY_NS
from core.timing.probe.agent.points import Points

MS = 1_000_000


class ComputingProgram:
    """Stands in for the watch, the alarm and the overdue sampler beside long cycles that never release the lock."""

    def __init__(self, cycle_ms):
        self.now_ns = 1_000 * MS
        self.due_ns = 0
        self.switch_interval_ns = round(1e9 * sys.getswitchinterval())
        self._cycle_ns = cycle_ms * MS

    @property
    def is_calm(self):
        return self.now_ns % self._cycle_ns < 15 * MS

    def arm(self, latest_ns):
        self.due_ns = self.now_ns + DELAY_NS
        return True

    def tick(self, seconds, take_samples, wait=None):
        self.now_ns += round(1e9 * seconds) + self.switch_interval_ns + 10
        return False

    sample = wait = None


@pytest.mark.parametrize("cycle_ms", [24, 35, 60])
def test_a_computing_program_is_sampled_one_switch_interval_after_the_due_time(monkeypatch, cycle_ms):
    program = ComputingProgram(cycle_ms)
    monkeypatch.setattr(wakes, "now_ns", lambda: program.now_ns)
    monkeypatch.setattr(wakes, "Alarm", lambda: program)
    points = Points(())
    pacing = wakes.Wakes(SimpleNamespace(pid=1, open=(), points=points, watch=program), program)
    for _ in range(200):
        points.next_ns = program.now_ns + int(100 * MS * points.jitter())
        while program.now_ns < points.next_ns:
            pacing.sleep(min((points.next_ns - program.now_ns) / 1e9, 0.1), program.now_ns + 400 * MS)
        assert program.now_ns - points.next_ns == pytest.approx(program.switch_interval_ns, abs=1_000)
