"""The watchdog may lose the interpreter lock between a sample and the reading of that sample's counters."""

from __future__ import annotations

import pytest

from core.timing.causes.evidence import Reading
from core.timing.probe.agent import watch as watch_module
from core.timing.probe.agent.waits import Places
from core.timing.probe.agent.watch import Watch
from tests.support.causes.evidence import MS


@pytest.mark.parametrize(("delay_ms", "wakeups"), [(1, 37), (180, -1)])
def test_counters_that_were_read_late_are_unknown(delay_ms, wakeups, monkeypatch):
    """Late counters would move the wake-ups that reveal a wait for the lock to the time before that wait."""
    times_ns = [10**15]

    def read_after_a_delay():
        times_ns.append(times_ns[-1] + delay_ms * MS)
        return 0, 37

    watch = Watch(Places(lambda frame: (-1, "")), keeps_files=False)
    log = watch.thread()
    monkeypatch.setattr(watch_module, "now_ns", lambda: times_ns[-1])
    monkeypatch.setattr(log, "scheduler_counters", read_after_a_delay)

    watch.tick(0, lambda is_late: watch.sample(log, []))

    assert [Reading(*row).wakeups for row in watch.readings] == [wakeups]
