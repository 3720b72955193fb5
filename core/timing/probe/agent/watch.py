"""Gathers the evidence from which the causes of a slow cycle are found, in a profiled program or a swarm's process.

A watched thread reads its own counters about once per millisecond. A watchdog thread wakes every `TICK_S`, and samples
the stack and system call of a thread that has not done so. Pauses with a known cause are recorded as intervals.
`core/timing/causes/evidence.py` describes the rows, and `core/timing/causes/timeline.py` interprets them.
"""

from __future__ import annotations

import gc
import os
import sys
import time
from _thread import get_ident, get_native_id
from collections import deque
from enum import IntEnum
from functools import partial
from itertools import repeat
from time import process_time_ns, sleep, thread_time_ns

from .spans import now_ns
from .stacks import Frame, stack_of, thread_ids
from .system.descriptors import read_keeping_lock
from .waits import Places, Wait, awaits_worker, callers, read_task_file, shows_system_calls, thread_wait

TYPE_CHECKING = False
if TYPE_CHECKING:
    from collections.abc import Callable
    from typing import Any

TICK_S = 0.01
OVERDUE_NS = 3_000_000
"""A thread is sampled once its last reading is this old."""
LATE_NS = 8_000_000
"""A watchdog that wakes this late was held up: the process was frozen, or a thread kept the interpreter lock."""
OFF_CORE_MIN_NS = 20_000
"""Reading the scheduler's counters takes microseconds, so it is skipped if the thread was off its core for less."""
NOTABLE_NS = 1_000_000
WAKE_NS = 100_000
"""The most that a thread usually waits for a processor after a sleep, on a machine with one to spare."""
WARY_READINGS = 16
"""After a notable wait for a processor, this many readings of the scheduler's counters must show no further one."""
ALONE_NS = 50_000_000
"""How long the other threads are taken to stay idle, if they have been idle and this thread keeps running."""
DISK_BYTES_MIN = 100_000
SWITCH_INTERVAL_MAX_S = 0.02
"""With a longer switch interval, a cycle's readings release the interpreter lock, so that the probe's thread runs."""
SCHEDSTAT_BYTES = 96
ROWS_KEPT = 6_000
THREADS_MAX = 1_000
_USER_CLOCK, _WHOLE_CLOCK = 5, 6
"""The low bits of the ids of a thread's clocks on Linux: time in user space, and all processor time."""


class Pause(IntEnum):
    """The kind of a recorded interval."""

    COLLECTION = 0
    DISK = 1
    STOPPED = 2
    JOB = 3
    """A thread worked on behalf of the cycle's thread."""


class ThreadLog:
    """Reads the counters of the thread that created it, and appends them to `rows`."""

    def __init__(self, rows: deque[tuple[Any, ...]], keeps_file: bool) -> None:
        """If `keeps_file`, a descriptor stays open for faster readings. A profiled program must not see one."""
        self.id = get_ident()
        self.native_id = get_native_id()
        self.last: tuple[Any, ...] = (0, self.id, 0, 0, 0, 0)
        """The latest reading or sample."""
        self.read_ns = 0
        """The time of the thread's latest own reading."""
        self.has_queue = False
        """Whether the system reports the time that the thread waits for a processor."""
        self.tolerance_ns = OFF_CORE_MIN_NS
        """The time off its core that the thread may gather before the scheduler's counters are read again."""
        self._rows = rows
        self._wary_readings = WARY_READINGS
        self._own = (0, 0)
        """The time and the thread's processor time at its latest reading for a cycle."""
        self._others = (0, 0)
        """The time and the other threads' processor time when that was last read for a cycle."""
        self._alone_until_ns = 0
        self._off_core_ns = -OFF_CORE_MIN_NS
        self._counters = self._sampled_ns = self._disk_bytes = (0, 0)
        self._read_file: Callable[[], bytes] = partial(read_task_file, self.native_id, "schedstat")
        if keeps_file and self._read_file():
            descriptor = os.open("/proc/thread-self/schedstat", os.O_RDONLY)
            self._read_file = partial(os.pread, descriptor, SCHEDSTAT_BYTES, 0)

    def read(self) -> int:
        """Take a reading in the thread itself. Return how long the thread has waited for a processor so far, in ns."""
        self.read_ns = now = now_ns()
        cpu_ns, process_ns = thread_time_ns(), process_time_ns()
        if abs(now - cpu_ns - self._off_core_ns) >= self.tolerance_ns:
            self._off_core_ns, self._counters = now - cpu_ns, self.scheduler_counters()
        self.last = row = (now, self.id, cpu_ns, *self._counters, process_ns)
        self._rows.append(row)
        return self._counters[0]

    def read_for_cycle(self, is_start: bool = False) -> int:
        """Take a reading like `read`, but repeat the costly counters where they can hardly have changed.

        After a cycle's work the caches are cold. Opening a file in /proc then takes about 80 µs, and the process's
        clock 20 µs for every 100 threads.
        """
        now = now_ns()
        cpu_ns = thread_time_ns()
        ran_ns = cpu_ns - self._own[1]
        paused_ns = now - self._own[0] - ran_ns
        has_only_slept = is_start and ran_ns < NOTABLE_NS and not self._wary_readings and self.read_ns == self._own[0]
        self.read_ns = now
        self._own = now, cpu_ns
        if now >= self._alone_until_ns or paused_ns > NOTABLE_NS // 2:
            others_ns = process_time_ns() - cpu_ns
            is_alone = 30 * (others_ns - self._others[1]) < now - self._others[0]
            self._alone_until_ns = now + ALONE_NS if is_alone else 0
            self._others = now, others_ns
        if has_only_slept:
            self._off_core_ns += max(paused_ns - WAKE_NS, 0)
        elif abs(now - cpu_ns - self._off_core_ns) >= self.tolerance_ns:
            self._off_core_ns = now - cpu_ns
            self._update_counters()
        self.last = row = (now, self.id, cpu_ns, *self._counters, cpu_ns + self._others[1])
        self._rows.append(row)
        return self._counters[0]

    def _update_counters(self) -> None:
        queue_before_ns = self._counters[0]
        # If a cycle released the interpreter lock here, the probe's thread would get it at once or only after a whole
        # switch interval. Its samples would then miss the first milliseconds of the next cycle.
        text = None
        if sys.getswitchinterval() <= SWITCH_INTERVAL_MAX_S:
            text = read_keeping_lock(f"/proc/self/task/{self.native_id}/schedstat", SCHEDSTAT_BYTES)
        self._counters = self.scheduler_counters() if text is None else self._parse_counters(text)
        has_queued = self._counters[0] - queue_before_ns > 2 * NOTABLE_NS
        self._wary_readings = WARY_READINGS if has_queued else max(self._wary_readings - 1, 0)

    @property
    def queue_ns(self) -> int:
        """The result of the latest `read`."""
        return self._counters[0]

    def is_in_kernel(self, cpu_ns: int) -> bool:
        """Return whether most of the thread's processor time since the previous call was spent in system calls."""
        before, self._sampled_ns = self._sampled_ns, (cpu_ns, _cpu_ns(self.native_id, _USER_CLOCK))
        return 2 * (self._sampled_ns[1] - before[1]) < cpu_ns - before[0]

    def is_using_disk(self) -> bool:
        """Return whether the thread has read or written many blocks since a call at most three ticks ago."""
        fields = read_task_file(self.native_id, "io").split()
        (before_ns, before), self._disk_bytes = self._disk_bytes, (now_ns(), sum(map(int, fields[9:12:2])))
        return self._disk_bytes[0] - before_ns < 3e9 * TICK_S and self._disk_bytes[1] - before > DISK_BYTES_MIN

    def scheduler_counters(self) -> tuple[int, int]:
        """Return the thread's total wait for a processor in ns, and how often it got one; zeros if unknown."""
        return self._parse_counters(self._read_file())

    def _parse_counters(self, schedstat: bytes) -> tuple[int, int]:
        fields = schedstat.split()
        self.has_queue = len(fields) == 3 and fields[2] != b"0"
        return (int(fields[1]), int(fields[2])) if self.has_queue else (0, 0)


def available_evidence() -> dict[str, bool]:
    """Return which of a thread's files in /proc this process can use, as fields of its evidence."""
    log = ThreadLog(deque(), keeps_file=False)
    log.scheduler_counters()
    return {"has_schedstat": log.has_queue, "has_syscall": shows_system_calls(log.native_id)}


def clock_of(native_id: int, clock: int = _WHOLE_CLOCK) -> int:
    """Return the id of a thread's clock on Linux. `pthread_getcpuclockid` may crash if the thread has just ended."""
    return ~native_id << 3 | clock


def _cpu_ns(native_id: int, clock: int = _WHOLE_CLOCK) -> int:
    """Return another thread's processor time, or -1 if the thread has ended or the system is not Linux."""
    try:
        return time.clock_gettime_ns(clock_of(native_id, clock)) if sys.platform == "linux" else -1
    except OSError:
        return -1


def _collection_callback(events: deque[tuple[bool, int, int]]) -> Callable[..., Any]:
    """Return a callback for `gc.callbacks` that appends (is start, time, thread) to `events`.

    It is built from C functions only. In a Python function, a pending signal's handler would run, and the collector
    would swallow its exception: Ctrl-C during a collection would be lost.
    """

    def appender(is_start: bool) -> property:
        rows = zip(repeat(is_start), iter(now_ns, None), iter(get_ident, None))
        return property(partial(next, map(events.append, rows)))

    # The collector calls `callback(phase, info)`, which reads the property named by the phase.
    return partial(getattr, type("Phases", (), {"start": appender(True), "stop": appender(False)})())


def _voluntary_switches() -> Callable[[], int]:
    """Return a function that counts how often the calling thread has blocked; it returns 0 except on Linux."""
    was_loaded = "resource" in sys.modules
    resource = __import__("resource")
    if not was_loaded:
        del sys.modules["resource"]  # It would hide a module of that name in a profiled program's folder.
    kind = getattr(resource, "RUSAGE_THREAD", None)
    return int if kind is None else lambda: resource.getrusage(kind).ru_nvcsw


class Watch:
    """The evidence of one process. Only the watchdog thread may call `tick` and `sample`."""

    def __init__(self, places: Places, keeps_files: bool, readings_kept: int = ROWS_KEPT) -> None:
        self.places = places
        self.readings: deque[tuple[Any, ...]] = deque(maxlen=readings_kept)
        self.intervals: deque[tuple[Any, ...]] = deque(maxlen=ROWS_KEPT)
        self.threads: dict[int, ThreadLog] = {}
        self.alarm: Any = None
        """In a profiled program, the `pacing.alarm.Alarm` that its cycles postpone."""
        self.is_sampling = False
        """Whether the watchdog holds stacks of other threads at the moment."""
        self._keeps_files = keeps_files
        self._collections: deque[tuple[bool, int, int]] = deque(maxlen=ROWS_KEPT)
        self._collection_start_ns = 0
        self._callback = _collection_callback(self._collections)
        self._switches = _voluntary_switches()
        self._watchdog: ThreadLog | None = None
        self._looked = (0, 0, 0)
        """The time, the process's processor time and the watchdog's switches at the last `_look_for_freeze`."""
        self._freezes: list[tuple[int, int, int]] = []
        """Start, end and length of apparent freezes. The watchdog may only have been waiting for a processor."""
        self._watchdog_queue = (0, 0)
        """When the watchdog's own wait for a processor was last read, and its value."""
        self._earlier_queue_ns = 0
        """The value before that one."""
        self._unfinished: list[tuple[ThreadLog, list[Frame], list[Any]]] = []
        self._cpu_by_thread: dict[int, int] = {}
        self._used_by_thread: dict[int, int] | None = None

    def forget_watchdog(self) -> None:
        """Call this in a forked child, which has lost the watchdog's thread."""
        self._watchdog, self._looked, self._watchdog_queue = None, (0, 0, 0), (0, 0)

    def release(self) -> None:
        """Drop all references to the sampled code and its globals."""
        self.places = Places(lambda frame: (-1, ""))
        self._unfinished.clear()

    def time_collections(self, is_on: bool) -> None:
        if is_on and self._callback not in gc.callbacks:
            gc.callbacks.append(self._callback)
        elif not is_on and self._callback in gc.callbacks:
            gc.callbacks.remove(self._callback)

    def thread(self) -> ThreadLog:
        """Return the log of the calling thread."""
        log = self.threads.get(get_ident())
        if log is None or log.native_id != get_native_id():  # Python reuses the ids of ended threads.
            if len(self.threads) >= THREADS_MAX:
                self.threads.clear()
            log = self.threads[get_ident()] = ThreadLog(self.readings, self._keeps_files)
        return log

    def begin_job(self) -> int:
        """Note that the calling thread starts to work for a cycle, and return the time to pass to `end_job`."""
        log = self.thread()
        if now_ns() - log.read_ns > NOTABLE_NS:
            log.read()
        return now_ns()

    def end_job(self, start_ns: int, cycle: int = 0) -> None:
        """Record the calling thread's work since `start_ns`, unless it was too short to matter."""
        if (end_ns := now_ns()) - start_ns > NOTABLE_NS // 4:
            log = self.thread()
            log.read()
            self.intervals.append((end_ns, start_ns, Pause.JOB, log.id, _thread_name(log.id), cycle))

    def tick(
        self,
        seconds: float,
        take_samples: Callable[[bool], None],
        wait: Callable[[float], tuple[int, int] | None] = sleep,
    ) -> bool:
        """Sleep, call `take_samples(is_late)`, and record the whole process's pauses. Return whether this woke late.

        `take_samples` calls `sample`. Files are read only afterwards, because that lets the other threads run on.
        If `wait` sleeps longer on purpose, it returns the time and processor time from which `seconds` count.
        """
        if self._watchdog is None:
            # A new thread has hardly waited yet. No file is opened now, when a daemon may be closing all descriptors.
            self._watchdog_queue = now_ns(), 0
            self._earlier_queue_ns = 0
        watchdog = self._watchdog = self._watchdog or ThreadLog(self.readings, self._keeps_files)
        if now_ns() - self._looked[0] > NOTABLE_NS // 4:
            self._look_for_freeze(0.0)  # The process may also have been frozen while the watchdog was awake.
        if resumed := wait(seconds):
            self._looked = *resumed, self._looked[2]
        is_late = self._look_for_freeze(seconds)
        self.is_sampling = True
        try:
            take_samples(is_late)
            while self._unfinished:
                self._finish_sample(*self._unfinished.pop(0))
        except Exception:  # The program changed the data being read; skip this sample.
            pass
        self._unfinished.clear()
        self.is_sampling = False
        self._used_by_thread = None
        read_at, queued_before_ns = self._watchdog_queue
        # While a program's cycles postpone the ticks, the watchdog seldom wakes, and so it seldom queues.
        age_max_ticks = 100 if resumed and self.alarm else 25
        if self._freezes or now_ns() - read_at > age_max_ticks * TICK_S * 1e9:
            self._watchdog_queue = now_ns(), watchdog.scheduler_counters()[0]
            for start, end, frozen_ns in self._freezes if watchdog.has_queue else ():
                # If the delay was in the previous reading itself, that reading already includes the wait.
                baseline_ns = self._earlier_queue_ns if start <= read_at else queued_before_ns
                if frozen_ns - (self._watchdog_queue[1] - baseline_ns) > LATE_NS:
                    self.intervals.append((end, start, Pause.STOPPED, 0))
            self._freezes.clear()
            self._earlier_queue_ns = queued_before_ns
        if self._collections:
            self.take_collections()
        return is_late

    def _look_for_freeze(self, slept_s: float) -> bool:
        """Note whether the process stood still since the previous call. Return whether this call is late."""
        start, process_ns, switches = self._looked
        self._looked = end, process_after_ns, switches_after = now_ns(), process_time_ns(), self._switches()
        late_ns = end - start - int(slept_s * 1e9)
        frozen_ns = min(late_ns, end - start - (process_after_ns - process_ns))
        # A thread that waits for the interpreter lock wakes at every switch interval, and a frozen one does not.
        if start and frozen_ns > LATE_NS and switches_after - switches <= (3 if slept_s else 5) + frozen_ns / 20e6:
            # The lock's holder may have waited for a processor, so that nothing ran during the watchdog's timed waits.
            lock_waits = max(0, switches_after - switches - 2)
            self._freezes.append((end - late_ns, end, frozen_ns - int(lock_waits * sys.getswitchinterval() * 1e9)))
        return late_ns > LATE_NS

    def take_collections(self) -> None:
        """Record the finished garbage collections as intervals. The short ones are summed into a single interval."""
        short_ns = end = thread = 0
        for _ in range(len(self._collections)):
            is_start, time_ns, collector = self._collections.popleft()
            start, self._collection_start_ns = self._collection_start_ns, time_ns if is_start else 0
            if start and not is_start and time_ns - start >= NOTABLE_NS:
                self.intervals.append((time_ns, start, Pause.COLLECTION, collector))
            elif start and not is_start:
                short_ns, end, thread = short_ns + time_ns - start, time_ns, collector
        if short_ns > NOTABLE_NS // 10:
            self.intervals.append((end, end - short_ns, Pause.COLLECTION, thread))

    def sample(self, log: ThreadLog, frames: list[Frame], wait: Wait | None = None, *details: Any) -> None:
        """Record a sample of a watched thread, whose stack is `frames`.

        `wait` is what its event loop is waiting for, if the loop is idle. `details` are the last fields of a `Reading`.
        """
        last, now, cpu_ns, process_ns = log.last, now_ns(), _cpu_ns(log.native_id), process_time_ns()
        has_rival = cpu_ns >= 0 and process_ns - last[5] - (cpu_ns - last[2]) > NOTABLE_NS
        rival = self._busiest_thread(log.id) if has_rival else ("", "")
        row = [now, log.id, cpu_ns, last[3], last[4], process_ns, wait, self.places.name(frames), *rival]
        row += (log.is_in_kernel(cpu_ns), *details)
        # Beside a computing thread, reading the files takes six switch intervals, in which no stack is sampled. A
        # program's samples are far enough apart for the probe's own interruptions to exceed `NOTABLE_NS`.
        tolerance_ns = min(max((now - last[0]) // 8, NOTABLE_NS), OVERDUE_NS) if self.alarm else NOTABLE_NS
        if cpu_ns >= 0 and now - last[0] - (cpu_ns - last[2]) < tolerance_ns:
            row[6] = wait or Wait.RUNNING
        elif wait is None and awaits_worker(frames):
            row[4], row[6] = -1, Wait.WORKER
        elif wait is None or has_rival:
            self._unfinished.append((log, frames, row))
            return
        self._add_sample(log, row)

    def _finish_sample(self, log: ThreadLog, frames: list[Frame], row: list[Any]) -> None:
        # After each read, another thread may keep the interpreter lock for long. Later values would mislead.
        stale_ns = row[0] + 2e9 * TICK_S
        unknown = (row[3], -1)
        counters = log.scheduler_counters() if now_ns() < stale_ns else unknown
        # Opening the file gives the lock away too, so a read that began in time may have happened late.
        row[3:5] = counters if now_ns() < stale_ns else unknown
        blocked = Wait.RUNNING
        if now_ns() < stale_ns and log.read_ns < row[0]:
            blocked = thread_wait(log.native_id, frames)
            # A fast disk blocks the thread so briefly that most samples find it running in the kernel.
            if blocked is Wait.RUNNING and row[10] and log.is_using_disk():
                blocked = Wait.DISK
        if row[6] is None or blocked is Wait.LOCK:
            row[6] = blocked
        self._add_sample(log, row)

    def _add_sample(self, log: ThreadLog, row: list[Any]) -> None:
        self.readings.append(sample := tuple(row))
        if log.read_ns < row[0]:
            log.last = sample

    def _busiest_thread(self, except_id: int) -> tuple[str, str]:
        """Return the name and place of the other thread that has recently used the most processor time."""
        tops = thread_ids()
        if self._used_by_thread is None:  # All samples of a tick share one measurement.
            threads, before = getattr(sys.modules.get("threading"), "_active", {}), self._cpu_by_thread
            native_ids = {key: getattr(threads.get(key), "native_id", None) for key in tops if key != get_ident()}
            now = self._cpu_by_thread = {native: _cpu_ns(native) for native in native_ids.values() if native}
            self._used_by_thread = {key: now[each] - before.get(each, 0) for key, each in native_ids.items() if each}
        used = ((ns, key) for key, ns in self._used_by_thread.items() if key != except_id and key in tops)
        used_ns, key = max(used, default=(0, 0))
        if used_ns <= NOTABLE_NS:
            return "", ""
        place = self.places.name(callers(stack_of(key)))
        return _thread_name(key), "" if place.startswith("threading:") else place  # There, its work has ended.


def _thread_name(thread_id: int) -> str:
    thread = getattr(sys.modules.get("threading"), "_active", {}).get(thread_id)
    return str(getattr(thread, "name", thread_id))
