"""The program whose overhead `python -m tests.bench probe` measures: `sliced.py CYCLE_MS PAUSE_MS IDLE_THREADS`.

A machine's speed can vary by half within a second, which would hide an overhead of 1 %. So each stage does its work in
equal slices of about 10 µs, and reads the clock between them. A slice that takes far longer than its stage's median was
interrupted. That excess, and all time between stages, is time in which the program did not work.

Each line of input has two durations in seconds: of a lead-in, and of a measured turn. The response has the turn's wall
time and its working time, both in ms per cycle, and the number of all cycles so far.
"""

from __future__ import annotations

import sys
import threading
from array import array
from collections.abc import MutableSequence, Sequence
from itertools import pairwise
from statistics import median
from time import perf_counter_ns, sleep

STAGES = 20
SLICES_PER_MS = 100
INTERRUPTED = 2.5
"""A slice counts as interrupted from this multiple of the median. The machine's own speed varies by less."""
IDLE_DEPTH = 10


def stage(slices: int, iterations: int, times_ns: MutableSequence[int]) -> None:
    for _ in range(slices):
        times_ns.append(perf_counter_ns())
        total = 0
        for number in range(iterations):
            total ^= number
    times_ns.append(perf_counter_ns())


def step(slices: int, iterations: int, times_ns: MutableSequence[int]) -> None:
    for _ in range(STAGES):
        stage(slices, iterations, times_ns)


def listen(depth: int) -> None:
    """Wait for ever, like the thread of a silent connection."""
    if depth:
        listen(depth - 1)
    threading.Event().wait()


def working_ns(times_ns: Sequence[int], slices: int) -> float:
    """Return the time of the stages that recorded `times_ns`, without their interruptions."""
    total_ns = 0.0
    for first in range(0, len(times_ns), slices + 1):
        lengths_ns = [end - start for start, end in pairwise(times_ns[first : first + slices + 1])]
        usual_ns = median(lengths_ns)
        total_ns += sum([ns if ns < INTERRUPTED * usual_ns else usual_ns for ns in lengths_ns[1:-1]])
        total_ns += 2 * usual_ns  # The first and last slices include the hooks of lines, however brief those are.
    return total_ns


def run(seconds: float, slices: int, iterations: int, pause_s: float) -> tuple[int, float, Sequence[int]]:
    """Run at least one cycle. Return their number, the ns beyond the requested pauses, and the slices' times."""
    times_ns = array("q")
    cycles = 0
    start_ns = perf_counter_ns()
    while not cycles or times_ns[-1] < start_ns + seconds * 1e9:
        step(slices, iterations, times_ns)
        cycles += 1
        if pause_s:
            sleep(pause_s)
    return cycles, perf_counter_ns() - start_ns - cycles * pause_s * 1e9, times_ns


def main(cycle_ms: float, pause_ms: float, idle_threads: int) -> None:
    for _ in range(idle_threads):
        threading.Thread(target=listen, args=(IDLE_DEPTH,), daemon=True).start()
    slices = round(cycle_ms * SLICES_PER_MS / STAGES)
    iterations = 300
    all_cycles = 0
    for line in sys.stdin:
        lead_in_s, turn_s = map(float, line.split())
        lead_in_cycles, _, times_ns = run(lead_in_s, slices, iterations, pause_ms / 1e3)
        last_cycle_ns = working_ns(times_ns[-STAGES * (slices + 1) :], slices)
        iterations = max(round(iterations * cycle_ms * 1e6 / last_cycle_ns), 1)  # The machine's speed drifts.
        cycles, wall_ns, times_ns = run(turn_s, slices, iterations, pause_ms / 1e3)
        all_cycles += lead_in_cycles + cycles
        print(wall_ns / cycles / 1e6, working_ns(times_ns, slices) / cycles / 1e6, all_cycles, flush=True)


if __name__ == "__main__":
    main(float(sys.argv[1]), float(sys.argv[2]), int(sys.argv[3]))
