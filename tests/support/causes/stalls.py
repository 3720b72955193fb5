"""Stalls of each cause, built from the standard library alone. Each one is logged as a line of JSON.

Run as a script, this is the helper process, which responds late, resumes its parent or keeps a processor busy.
"""

import gc
import json
import os
import signal
import socket
import subprocess
import sys
import threading
import time
from contextlib import contextmanager

RIVALS = 3


def queued_ns():
    """Return how long the calling thread has waited for a processor so far, according to the kernel."""
    with open("/proc/thread-self/schedstat", "rb", buffering=0) as file:
        return int(file.read(100).split()[1])


def stolen_ns():
    """Return how long a hypervisor has withheld this machine's processors so far."""
    with open("/proc/stat", "rb", buffering=0) as file:
        return int(file.read(200).split()[8]) * 10**9 // os.sysconf("SC_CLK_TCK")


def spin(seconds, clock):
    end = clock() + seconds
    while clock() < end:
        pass


def hog(seconds):
    end = time.perf_counter() + seconds
    while time.perf_counter() < end:
        pass


def hog_in_c(count):
    sum(range(count))


def blocker(seconds):
    time.sleep(seconds)


class Stalls:
    """Each method in `KINDS` stalls the calling thread for about the given number of seconds."""

    KINDS = {  # noqa: RUF012
        "compute": ("computing", "spin"),
        "compute_in_c": ("computing", "compute_in_c"),
        "collect": ("garbage_collection", None),
        "yield_to_thread": ("gil", "hog"),
        "yield_to_c_call": ("gil", "hog_in_c"),
        "yield_to_processes": ("cpu_queue", None),
        "sync": ("disk", "sync"),
        "receive": ("network", "receive"),
        "sleep": ("lock_or_sleep", "sleep"),
        "acquire": ("lock_or_sleep", "acquire"),
        "freeze": ("stopped", None),
    }
    """For each method, the cause and the function that an explanation should name."""

    clock = time.thread_time
    """Measures the length of the stalls that compute."""

    def __init__(self, folder, process):
        self.folder = folder
        self.process = process
        self.rivals_queued_ns = 0
        self.heap = [[] for _ in range(300_000)]
        self.helpers = [self._helper() for _ in range(RIVALS)]
        began = time.thread_time()
        sum(range(10**6))
        self.sums_per_s = 10**6 / (time.thread_time() - began)

    def _helper(self):
        ours, theirs = socket.socketpair()
        subprocess.Popen([sys.executable, "-I", __file__], stdin=theirs, stdout=subprocess.DEVNULL)
        theirs.close()
        ours.recv(1)
        return ours

    @contextmanager
    def logged(self, cause, function, seconds):
        """Log the block as a stall, with its interval and the time that the machine's load took from it."""
        start_ns = time.time_ns()
        queued_before_ns = queued_ns()
        rivals_before_ns = self.rivals_queued_ns
        stolen_before_ns = stolen_ns()
        yield
        row = {
            "cause": cause,
            "function": function,
            "process": self.process,
            "ms": seconds * 1e3,
            "stolen_ms": (stolen_ns() - stolen_before_ns) / 1e6,
            "rival_queued_ms": (self.rivals_queued_ns - rivals_before_ns) / 1e6,
            "queued_ms": (queued_ns() - queued_before_ns) / 1e6,
            "start_ns": start_ns,
            "end_ns": time.time_ns(),
        }
        with open(os.path.join(self.folder, "planted.jsonl"), "a", encoding="utf-8") as file:
            print(json.dumps(row), file=file)

    def plant(self, kind, seconds):
        with self.logged(*self.KINDS[kind], seconds):
            getattr(self, kind)(seconds)

    def plant_task(self, seconds):
        """Block the event loop; schedule this as a callback or a task of its own."""
        with self.logged("event_loop", "blocker", seconds):
            blocker(seconds)

    def compute(self, seconds):
        spin(seconds, self.clock)

    def compute_in_c(self, seconds):
        sum(range(int(seconds * self.sums_per_s)))

    def collect(self, seconds):
        end = self.clock() + seconds
        gc.unfreeze()
        while self.clock() < end:
            gc.collect()

    def yield_to_thread(self, seconds, work=hog):
        has_started = threading.Event()

        def rival():
            has_started.wait()  # While the caller is in `start`, it waits for this thread and not for the lock.
            work(seconds)
            self.rivals_queued_ns += queued_ns()

        thread = threading.Thread(target=rival, name="rival")
        thread.start()
        has_started.set()
        while thread.is_alive():
            os.stat(self.folder)  # Each system call gives the interpreter lock away.

    def yield_to_c_call(self, seconds):
        self.yield_to_thread(int(seconds * self.sums_per_s), hog_in_c)

    def yield_to_processes(self, seconds):
        allowed, end = os.sched_getaffinity(0), time.perf_counter() + seconds
        os.sched_setaffinity(0, {min(allowed)})
        for helper in self.helpers:
            helper.send(f"busy {end}\n".encode())
        while time.perf_counter() < end:
            os.sched_yield()
        os.sched_setaffinity(0, allowed)

    def sync(self, seconds):
        end, data = time.perf_counter() + seconds, bytes(1 << 18)
        file = os.open(os.path.join(self.folder, f"{self.process}.bin"), os.O_WRONLY | os.O_CREAT)
        while time.perf_counter() < end:
            os.write(file, data)
            os.fsync(file)
        os.close(file)

    def receive(self, seconds):
        self.helpers[0].send(f"respond {seconds}\n".encode())
        self.helpers[0].recv(1)

    def sleep(self, seconds):
        time.sleep(seconds)

    def acquire(self, seconds):
        lock = threading.Lock()
        lock.acquire()
        threading.Timer(seconds, lock.release).start()
        lock.acquire()

    def freeze(self, seconds):
        self.helpers[0].send(f"freeze {seconds}\n".encode())
        self.helpers[0].recv(1)


def serve():
    parent = socket.socket(fileno=0)
    os.sched_setaffinity(0, {min(os.sched_getaffinity(0))})
    parent.send(b".")
    for line in parent.makefile(encoding="utf-8"):
        command, value = line.split()
        if command == "busy":
            hog(float(value) - time.perf_counter())
            continue
        if command == "freeze":
            os.kill(os.getppid(), signal.SIGSTOP)
        time.sleep(float(value))
        if command == "freeze":
            os.kill(os.getppid(), signal.SIGCONT)
        parent.send(b".")


if __name__ == "__main__":
    serve()
