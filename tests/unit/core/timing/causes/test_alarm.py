import sys
import threading
import time

import pytest

from core.timing.causes import alarm as module
from core.timing.causes.alarm import Alarm

pytestmark = pytest.mark.skipif(sys.platform != "linux", reason="needs timer descriptors")


def waited(monkeypatch, ahead_ns, sleep_max_ns=10**10):
    """Return the result of a wait of 10 ms, during which progress is reported at `ahead_ns` after its start."""
    monkeypatch.setattr(module, "SLEEP_MAX_NS", sleep_max_ns)
    monkeypatch.setattr(module.time, "perf_counter_ns", lambda: 1_000)
    alarm, read = Alarm(), module.os.read

    def report_and_read(descriptor, size):
        alarm.postpone(1_000 + ahead_ns, 77)
        return read(descriptor, size)

    monkeypatch.setattr(module.os, "read", report_and_read)
    try:
        return alarm.wait(0.01)
    finally:
        monkeypatch.undo()


def test_progress_postpones_the_alarm(monkeypatch):
    due_ns = 1_000 + 4_000_000 + module.SILENCE_NS
    assert waited(monkeypatch, 4_000_000) == (due_ns - 10_000_000, 77)


def test_an_alarm_that_is_due_is_not_postponed_so_a_freeze_is_seen(monkeypatch):
    assert waited(monkeypatch, 50_000_000) is None


def test_the_alarm_is_not_postponed_beyond_its_longest_sleep(monkeypatch):
    assert waited(monkeypatch, 4_000_000, sleep_max_ns=module.SILENCE_NS) is None


def test_the_watchdog_wakes_despite_constant_progress():
    alarm = Alarm()
    watchdog = threading.Thread(target=alarm.wait, args=(0.01,), daemon=True)
    watchdog.start()
    for _ in range(10_000):
        alarm.postpone(time.perf_counter_ns(), 0)
        watchdog.join(0.001)
    assert not watchdog.is_alive()


@pytest.mark.parametrize(
    ("late_ns", "seconds", "is_set_again"), [(1_000, 0.01, False), (module.PROMPT_NS, 0.01, True), (1_000, 0.02, True)]
)
def test_only_a_prompt_wait_of_the_same_length_leaves_the_timer_running(monkeypatch, late_ns, seconds, is_set_again):
    now_ns = 10**9
    monkeypatch.setattr(module.time, "perf_counter_ns", lambda: now_ns)
    alarm = Alarm()
    alarm.wait(0.01)
    now_ns += 10_000_000 + late_ns
    settings = []
    set_timer = alarm._set
    monkeypatch.setattr(alarm, "_set", lambda *times: settings.append(set_timer(*times)))
    assert alarm.wait(seconds) is None
    assert bool(settings) == is_set_again
