"""Runs `workload.py` without a tracer, under the probe and with OpenTelemetry's SDK, in alternating processes.

The probe is connected to a real listener that decodes everything, so its cost includes sampling and sending. Every
run is a new process, because two processes with the same code can differ by more than the cost that is measured.
"""

from __future__ import annotations

import os
import statistics
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Mapping
from dataclasses import dataclass
from importlib.metadata import PackageNotFoundError, version
from pathlib import Path

from core.bench.probe import workload
from core.bench.rows import Row, row_of_pairs
from core.profiling.wire import Config, Cycles, Listener
from core.runtime.session import SessionError

OTEL = "OpenTelemetry SDK"
PLAIN = "no probe"
POLL_S = 0.05
NAMED = Config(cycles=("workload:step",), spans=("workload:stage",), find=False)
AWAITED = Config(cycles=("workload:async_step",), spans=("workload:async_stage",), find=False)
SEARCHING = Config(cycles=("workload:step",), spans=("workload:stage",))
"""Configuration with the search for stages on: the probe samples at a high rate during its first two seconds."""
SPANS_PER_LONG_CYCLE = 4_000
SPANS_PER_CYCLE = 20
SPANS_PER_FAST_CYCLE = 4


@dataclass(frozen=True, slots=True)
class Run:
    """The arguments of `workload.py`, and the probe's configuration or None."""

    style: str
    spans: int
    work: int
    warm_up: int
    cycles: int
    config: Config | None = None


@dataclass(frozen=True, slots=True)
class Times:
    wall_s: float
    cpu_s: float


def has_otel() -> bool:
    try:
        return bool(version("opentelemetry-sdk"))
    except PackageNotFoundError:
        return False


def measure(run: Run) -> Times:
    """Return the times per cycle. Raises SessionError unless the probe reported all the cycles and calls."""
    # -P keeps the workload's folder off sys.path.
    argv = [
        sys.executable,
        "-P",
        workload.__file__,
        run.style,
        *map(str, (run.spans, run.work, run.warm_up, run.cycles)),
    ]
    with tempfile.TemporaryDirectory(prefix="tradetui-bench-") as folder:
        listener = Listener(Path(folder), run.config or Config())
        environment = listener.environment(os.environ) if run.config else None
        total, complete = 0, True
        with subprocess.Popen(argv, env=environment, stdout=subprocess.PIPE, text=True) as process:
            try:
                while process.poll() is None or listener.programs:
                    time.sleep(POLL_S)
                    for _, message in listener.poll():
                        if isinstance(message, Cycles):
                            total = message.total - message.dropped
                            complete &= all(len(cycle.intervals) >= run.spans for cycle in message.cycles)
                            complete &= not message.skipped or run.spans == SPANS_PER_FAST_CYCLE
            finally:
                process.kill()
                listener.close()
            output = process.communicate()[0]
    if process.returncode or (run.config and not (complete and total == run.warm_up + run.cycles)):
        raise SessionError(f"the benchmark's program ({run.style}) failed, or the probe did not time all of it")
    return Times(*map(float, output.split()))


def _alternating(runs: Mapping[str, Run], rounds: int) -> dict[str, list[Times]]:
    times: dict[str, list[Times]] = {name: [] for name in runs}
    for turn in range(rounds):
        for name in list(runs)[:: -1 if turn % 2 else 1]:
            times[name].append(measure(runs[name]))
    return times


def span_rows(rounds: int, seconds: float, otel: bool) -> list[Row]:
    """Measure the CPU time that one span adds, in cycles that consist of empty spans."""
    spans, cycles = SPANS_PER_LONG_CYCLE, max(round(100 * seconds), 1)
    runs = {
        PLAIN: Run("functions", spans, 0, 1, cycles),
        "function": Run("functions", spans, 0, 1, cycles, NAMED),
        "plain_coroutine": Run("coroutines", spans, 0, 1, cycles),
        "coroutine": Run("coroutines", spans, 0, 1, cycles, AWAITED),
        "mark": Run("marks", spans, 0, 1, cycles, Config(find=False)),
        "idle_mark": Run("marks", spans, 0, 1, cycles),
    } | ({OTEL: Run("otel", spans, 0, 1, max(cycles // 30, 1))} if otel else {})
    times = _alternating(runs, rounds)
    added = {}
    for name, values in times.items():
        pairs = zip(values, times["plain_coroutine" if name == "coroutine" else PLAIN], strict=True)
        added[name] = [(each.cpu_s - plain.cpu_s) * 1e6 / spans for each, plain in pairs]
    rows = []
    for name in ("function", "coroutine", "mark", "idle_mark"):
        if otel and name != "idle_mark":
            rows.append(row_of_pairs(f"probe.span.{name}", "µs per span", added[name], OTEL, added[OTEL]))
        else:
            rows.append(Row(f"probe.span.{name}", "µs per span", statistics.median(added[name])))
    return rows


def _work_for(cycle_s: float, spans: int) -> int:
    """Return the iterations per stage that make a cycle last about `cycle_s` on this machine."""
    work = 1_000
    for _ in range(2):
        cpu_s = measure(Run("functions", spans, work, 3, max(200_000 // (spans * work), 5))).cpu_s
        work = max(round(work * cycle_s / cpu_s), 1)
    return work


def cycle_rows(rounds: int, seconds: float, otel: bool) -> list[Row]:
    """Measure a cycle of 10 ms with 20 spans."""
    shape = (SPANS_PER_CYCLE, _work_for(0.01, SPANS_PER_CYCLE), 3, max(round(100 * seconds), 1))
    runs = {
        PLAIN: Run("functions", *shape),
        "probe": Run("functions", *shape, NAMED),
        "searching": Run("functions", *shape[:3], min(shape[3], 150), SEARCHING),
    } | ({OTEL: Run("otel", *shape)} if otel else {})
    times = _alternating(runs, rounds)
    wall = {name: [each.wall_s * 1e3 for each in values] for name, values in times.items()}
    added = statistics.median(100 * (ours / plain - 1) for ours, plain in zip(wall["probe"], wall[PLAIN], strict=True))
    rows = [
        row_of_pairs("probe.cycle", "ms per cycle", wall["probe"], PLAIN, wall[PLAIN]),
        Row("probe.cycle.added", "%", added),
        row_of_pairs("probe.cycle.searching", "ms per cycle", wall["searching"], PLAIN, wall[PLAIN]),
    ]
    return rows + ([row_of_pairs("probe.cycle.otel", "ms per cycle", wall["probe"], OTEL, wall[OTEL])] if otel else [])


def fast_rows(rounds: int, seconds: float, otel: bool) -> list[Row]:
    """Measure a cycle of 10 µs with 4 spans, which the probe times in bursts."""
    shape = (SPANS_PER_FAST_CYCLE, _work_for(1e-5, SPANS_PER_FAST_CYCLE), 5_000, max(round(100_000 * seconds), 1))
    times = _alternating({PLAIN: Run("functions", *shape), "probe": Run("functions", *shape, NAMED)}, rounds)
    wall = {name: [each.wall_s * 1e6 for each in values] for name, values in times.items()}
    return [row_of_pairs("probe.fast_cycle", "µs per cycle", wall["probe"], PLAIN, wall[PLAIN])]


CASES: dict[str, Callable[[int, float, bool], list[Row]]] = {"span": span_rows, "cycle": cycle_rows, "fast": fast_rows}
