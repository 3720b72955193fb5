"""A cycle's readings leave out the costly counters only where those can hardly have changed."""

import sys
import threading
import time
from collections import deque

import pytest

from core.timing.probe.agent import watch

MS = 1_000_000


class Machine:
    """Simulates the clocks and counters of a thread, and counts the costly readings."""

    def __init__(self, monkeypatch):
        self.now_ns = 1_000 * MS
        self.cpu_ns = self.others_ns = self.queue_ns = 0
        self.file_reads = self.process_reads = 0
        monkeypatch.setattr(watch, "now_ns", lambda: self.now_ns)
        monkeypatch.setattr(watch, "thread_time_ns", lambda: self.cpu_ns)
        monkeypatch.setattr(watch, "process_time_ns", self._process_ns)
        monkeypatch.setattr(watch, "read_keeping_lock", self._schedstat)
        self.log = watch.ThreadLog(deque(), keeps_file=False)
        self.log.tolerance_ns = MS

    def _process_ns(self):
        self.process_reads += 1
        return self.cpu_ns + self.others_ns

    def _schedstat(self, path, size):
        self.file_reads += 1
        return f"{self.cpu_ns} {self.queue_ns} 1".encode()

    def cycle(self, pause_ms=0, queued_in_pause_ms=0, queued_ms=0, rival_ms=0):
        """Pause, compute for 10 ms, and return the cycle's measured wait for a processor in ms."""
        self.now_ns += (pause_ms + queued_in_pause_ms) * MS
        self.queue_ns += queued_in_pause_ms * MS
        before_ns = self.log.read_for_cycle(is_start=True)
        self.now_ns += (10 + queued_ms + rival_ms) * MS
        self.cpu_ns += 10 * MS
        self.queue_ns += queued_ms * MS
        self.others_ns += rival_ms * MS
        return (self.log.read_for_cycle() - before_ns) / MS


@pytest.fixture
def quiet(monkeypatch):
    machine = Machine(monkeypatch)
    for _ in range(watch.WARY_READINGS):
        machine.cycle(pause_ms=20)
    machine.file_reads = machine.process_reads = 0
    return machine


@pytest.mark.parametrize(("pause_ms", "file_reads", "process_reads"), [(0, 0, 20), (20, 10, 100)])
def test_undisturbed_cycles_seldom_read_the_costly_counters(quiet, pause_ms, file_reads, process_reads):
    for _ in range(100):
        quiet.cycle(pause_ms=pause_ms)
    assert (quiet.file_reads, quiet.process_reads) == (file_reads, process_reads)


def test_a_sudden_wait_for_a_processor_is_measured_and_later_pauses_are_kept_apart(quiet):
    assert quiet.cycle(pause_ms=20, queued_ms=5) == 5
    assert quiet.cycle(pause_ms=20, queued_in_pause_ms=7, queued_ms=3) == 3


def test_a_sudden_rival_thread_is_measured(quiet):
    quiet.cycle(rival_ms=5)
    assert quiet.log.last[5] == quiet.cpu_ns + 5 * MS


@pytest.mark.parametrize(("queued_ms", "freezes"), [(500, 0), (0, 1)])
def test_a_watchdog_that_queues_while_it_reads_its_counters_is_not_frozen(monkeypatch, queued_ms, freezes):
    machine = Machine(monkeypatch)
    delays_ms = [500]

    def delayed_schedstat(native_id, name):
        if delays_ms:
            machine.now_ns += delays_ms.pop() * MS
        return f"0 {queued_ms * MS} 1".encode()

    def sleep(seconds):
        machine.now_ns += int(seconds * 1e9)

    monkeypatch.setattr(watch, "read_task_file", delayed_schedstat)
    monkeypatch.setattr(watch, "_voluntary_switches", lambda: int)
    watchdog = watch.Watch(watch.Places(None), keeps_files=False)
    for _ in range(30):
        watchdog.tick(watch.TICK_S, bool, sleep)
    assert (delays_ms, len(watchdog.intervals)) == ([], freezes)


@pytest.mark.parametrize(("off_core_ms", "needs_files"), [(2, False), (4, True)])
def test_a_sample_of_a_program_that_mostly_ran_reads_no_files(monkeypatch, off_core_ms, needs_files):
    machine = Machine(monkeypatch)
    monkeypatch.setattr(watch, "_cpu_ns", lambda *_: machine.cpu_ns)
    watcher = watch.Watch(watch.Places(lambda frame: (-1, "")), keeps_files=False)
    watcher.alarm = object()
    machine.log.read()
    machine.now_ns += 25 * MS
    machine.cpu_ns += (25 - off_core_ms) * MS
    watcher.sample(machine.log, [])
    assert bool(watcher._unfinished) is needs_files


@pytest.mark.skipif(sys.platform != "linux", reason="only Linux has the scheduler's counters")
def test_a_cycles_readings_let_no_other_thread_run(monkeypatch):
    monkeypatch.setattr(watch, "SWITCH_INTERVAL_MAX_S", 600)
    log = watch.ThreadLog(deque(maxlen=1), keeps_file=False)
    log.tolerance_ns = 0
    turns = 0
    is_over = False

    def take_turns():
        nonlocal turns
        while not is_over:
            turns += 1
            time.sleep(0)

    interval_s = sys.getswitchinterval()
    sys.setswitchinterval(600)
    rival = threading.Thread(target=take_turns)
    rival.start()
    try:
        turns_before = turns
        for _ in range(2_000):
            log.read_for_cycle()
        assert turns == turns_before
    finally:
        is_over = True
        rival.join()
        sys.setswitchinterval(interval_s)
    assert log.has_queue == watch.available_evidence()["has_schedstat"]


@pytest.mark.parametrize(("interval_s", "releases_lock"), [(0.005, False), (1.0, True)])
def test_readings_release_the_lock_if_nothing_else_would_for_long(monkeypatch, interval_s, releases_lock):
    reads = []
    monkeypatch.setattr(watch, "read_task_file", lambda native_id, name: reads.append(name) or b"1 2 3")
    monkeypatch.setattr(watch, "read_keeping_lock", lambda path, size: b"1 2 3")
    monkeypatch.setattr(sys, "getswitchinterval", lambda: interval_s)
    assert watch.ThreadLog(deque(), keeps_file=False).read_for_cycle() == 2
    assert bool(reads) is releases_lock
