"""Runs `workload.py` without a tracer, under the probe and under other profilers, in alternating processes.

The probe is connected to a real listener that decodes everything, so its cost includes sampling and sending. Every
run is a new process, because two processes with the same code can differ by more than the cost that is measured.
"""

from __future__ import annotations

import asyncio
import os
import shutil
import signal
import statistics
import sys
import tempfile
import time
from collections import defaultdict
from collections.abc import Callable, Iterator, Mapping, Sequence
from contextlib import ExitStack, closing, contextmanager
from dataclasses import dataclass
from functools import partial
from importlib.metadata import PackageNotFoundError, version
from pathlib import Path
from subprocess import PIPE, Popen

from core.lab.bench.harness import Rows, Run, alternate
from core.lab.bench.rows import Figure, Row, row_of_pairs
from core.observe.program.messages import Cycles
from core.observe.program.wire import Config, Listener
from core.session.store import SessionError
from tests.bench.probe import workload
from tests.bench.probe.overhead import overhead_rows

OTEL = "OpenTelemetry SDK"
PLAIN = "no probe"
POLL_S = 0.05
NAMED = Config(cycles=("workload:step",), spans=("workload:stage",), find=False)
AWAITED = Config(cycles=("workload:async_step",), spans=("workload:async_stage",), find=False)
SEARCHING = Config(cycles=("workload:step",), spans=("workload:stage",), chooses=True)
"""Configuration as from a recipe: the probe searches for stages, and samples at a high rate for `SEARCH_S`."""
SEARCH_S = 2.0
CYCLES_PER_TURN = 5
SPANS_PER_LONG_CYCLE = 4_000
SPANS_PER_CYCLE = 20
SPANS_PER_FAST_CYCLE = 4


@dataclass(frozen=True, slots=True)
class Job:
    """One run of `workload.py`: its arguments, and the probe's configuration (None to run without the probe)."""

    style: str
    spans: int
    work: int
    warm_up: int
    cycles: int
    config: Config | None = None


def has_otel() -> bool:
    try:
        return bool(version("opentelemetry-sdk"))
    except PackageNotFoundError:
        return False


def measure(job: Job) -> dict[str, float]:
    """Return wall and CPU time per cycle. Raises SessionError unless the probe reported all cycles and calls."""
    numbers = map(str, (job.spans, job.work, job.warm_up, job.cycles))
    argv = [sys.executable, "-P", workload.__file__, job.style, *numbers]  # -P keeps its folder off sys.path.
    with tempfile.TemporaryDirectory(prefix="tradetui-bench-", dir="/tmp") as folder:  # short enough for a socket
        listener = Listener(Path(folder), job.config or Config())
        environment = listener.environment(os.environ) if job.config else None
        total, complete = 0, True
        with Popen(argv, env=environment, stdout=PIPE, text=True) as process:
            try:
                while process.poll() is None or listener.programs:
                    time.sleep(POLL_S)
                    for _, message in listener.poll():
                        if isinstance(message, Cycles):
                            total = message.total - message.dropped
                            complete &= all(len(cycle.intervals) >= job.spans for cycle in message.cycles)
                            complete &= not message.skipped or job.spans == SPANS_PER_FAST_CYCLE
            finally:
                process.kill()
                listener.close()
            output = process.communicate()[0]
    if process.returncode or (job.config and not (complete and total == job.warm_up + job.cycles)):
        raise SessionError(f"the benchmark's program ({job.style}) failed, or the probe did not time all of it")
    wall_s, cpu_s = map(float, output.split())
    return {"wall_us": wall_s * 1e6, "cpu_s": cpu_s}


async def _alternating(jobs: Mapping[str, Job], rounds: int) -> dict[str, list[dict[str, float]]]:
    sides = {name: partial(asyncio.to_thread, measure, job) for name, job in jobs.items()}
    return await alternate(sides, rounds, warm_up=False)  # Each process warms up by itself.


async def span_rows(rounds: int, seconds: float, otel: bool) -> list[Row]:
    """Measure the CPU time that one span adds, in cycles that consist of empty spans."""
    spans, cycles = SPANS_PER_LONG_CYCLE, max(round(100 * seconds), 1)
    jobs = {
        PLAIN: Job("functions", spans, 0, 1, cycles),
        "function": Job("functions", spans, 0, 1, cycles, NAMED),
        "plain_coroutine": Job("coroutines", spans, 0, 1, cycles),
        "coroutine": Job("coroutines", spans, 0, 1, cycles, AWAITED),
        "mark": Job("marks", spans, 0, 1, cycles, Config(find=False)),
        "idle_mark": Job("marks", spans, 0, 1, cycles),
    } | ({OTEL: Job("otel", spans, 0, 1, max(cycles // 30, 1))} if otel else {})
    times = await _alternating(jobs, rounds)
    added = {}
    for name, values in times.items():
        pairs = zip(values, times["plain_coroutine" if name == "coroutine" else PLAIN], strict=True)
        added[name] = [(each["cpu_s"] - plain["cpu_s"]) * 1e6 / spans for each, plain in pairs]
    peer = {name: added.get(OTEL, []) for name in ("function", "coroutine", "mark")} | {"idle_mark": []}
    return [row_of_pairs(f"probe.span.{name}", "µs per span", added[name], OTEL, peer[name]) for name in peer]


def _work_for(cycle_s: float, spans: int) -> int:
    """Return the iterations per stage that make a cycle last about `cycle_s` on this machine."""
    work = 1_000
    for _ in range(2):
        cpu_s = measure(Job("functions", spans, work, 3, max(200_000 // (spans * work), 5)))["cpu_s"]
        work = max(round(work * cycle_s / cpu_s), 1)
    return work


@contextmanager
def _taking_turns(name: str, work: int) -> Iterator[Callable[[], float]]:
    """Start the workload under the profiler `name`. Yield a function that runs one turn and returns ms per cycle."""
    numbers = map(str, (SPANS_PER_CYCLE, work, CYCLES_PER_TURN, 0))
    argv = [sys.executable, "-P", workload.__file__, {OTEL: "otel", "pyinstrument": name}.get(name, "functions")]
    spy = ["py-spy", "record", "--output", os.devnull, "--"] if name == "py-spy" else []
    with ExitStack() as stack:
        folder = stack.enter_context(tempfile.TemporaryDirectory(prefix="tradetui-bench-", dir="/tmp"))
        listener = stack.enter_context(closing(Listener(Path(folder), SEARCHING)))
        environment = listener.environment(os.environ) if name == "probe" else None
        process = Popen([*spy, *argv, *numbers], 0, stdin=PIPE, stdout=PIPE, env=environment)
        stack.callback(process.communicate)
        stack.callback(process.send_signal, signal.SIGCONT)
        timed: list[Cycles] = []

        def turn(request: bytes = b"run\n") -> float:
            assert process.stdin and process.stdout  # noqa: PT018
            began_s = time.perf_counter()
            process.send_signal(signal.SIGCONT)
            process.stdin.write(request)
            if b"\0\n" not in process.stdout:  # Skips py-spy's own lines.
                raise SessionError(f"the benchmark's program failed under {name}")
            cycle_ms = (time.perf_counter() - began_s) * 1e3 / CYCLES_PER_TURN
            if not spy:  # The probe's thread must not do its work between turns. py-spy would catch up afterwards.
                process.send_signal(signal.SIGSTOP)
            timed.extend(message for _, message in listener.poll() if isinstance(message, Cycles))
            return cycle_ms

        turn(b"")
        yield turn
    if environment and min((len(one.intervals) for each in timed for one in each.cycles), default=0) < SPANS_PER_CYCLE:
        raise SessionError("the probe did not time all of the benchmark's program")


async def cycle_rows(rounds: int, seconds: float, otel: bool) -> list[Row]:
    """Measure a cycle of 10 ms with 20 spans. A round's processes take short turns, because a machine's speed drifts.

    The probe runs for only half of its first two seconds, so what it does once at the start counts double.
    """
    work = _work_for(0.01, SPANS_PER_CYCLE)
    peers = ["pyinstrument"] + ["py-spy"] * bool(shutil.which("py-spy")) + [OTEL] * otel
    early, later, beside = (defaultdict[str, list[float]](list) for _ in range(3))
    phases = [(early, [], SEARCH_S), (later, [], 4 * seconds), (beside, peers, 2 * seconds)]
    for _ in range(rounds):
        with ExitStack() as stack:
            turns = {name: stack.enter_context(_taking_turns(name, work)) for name in (*peers, PLAIN, "probe")}
            for means, others, length_s in phases:
                names, until_s = ["probe", *(others or [PLAIN])], time.monotonic() + length_s
                times: list[dict[str, float]] = []
                while not times or time.monotonic() < until_s:
                    times.append({name: turns[name]() for name in names})
                    await asyncio.sleep(0)  # Ctrl+C takes effect here.
                for name in names:
                    means[name].append(statistics.mean(each[name] for each in times))
    added = statistics.median(100 * (a / b - 1) for a, b in zip(later["probe"], later[PLAIN], strict=True))
    compared = [("", later, PLAIN), (".searching", early, PLAIN)]
    compared += [(".otel" if peer == OTEL else f".{peer}", beside, peer) for peer in peers]
    rows = [row_of_pairs(f"probe.cycle{end}", "ms per cycle", ms["probe"], to, ms[to]) for end, ms, to in compared]
    return [rows[0], Row("probe.cycle.added", "%", added), *rows[1:]]


async def fast_rows(rounds: int, seconds: float, otel: bool) -> list[Row]:
    """Measure the probe's overhead on a 10 µs cycle with 4 spans. It times such short cycles only in bursts."""
    shape = (SPANS_PER_FAST_CYCLE, _work_for(1e-5, SPANS_PER_FAST_CYCLE), 5_000, max(round(100_000 * seconds), 1))
    times = await _alternating({PLAIN: Job("functions", *shape), "probe": Job("functions", *shape, NAMED)}, rounds)
    return [Figure("wall_us", "µs per cycle").row("probe.fast_cycle", times["probe"], PLAIN, times[PLAIN])]


CASES = {"span": span_rows, "cycle": cycle_rows, "fast": fast_rows, "overhead": overhead_rows}


async def bench_probe(run: Run, cases: Sequence[str], rounds: int, seconds: float) -> Rows:
    run.title = "The cost of the probe (ratio above 1: faster with the probe)"
    run.settings = {"rounds": rounds, "seconds": seconds}
    if not has_otel():
        run.say("OpenTelemetry's SDK is not measured: install tradetui's extra `peers`")
    if not shutil.which("py-spy"):
        run.say("py-spy is not measured: it is not on PATH")
    for case in dict.fromkeys(cases):
        run.say(f"measuring case {case}")
        yield await CASES[case](rounds, seconds, has_otel())
