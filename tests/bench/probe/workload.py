"""The program that `python -m tests.bench probe` times: `workload.py STYLE SPANS WORK WARM_UP CYCLES`.

Each cycle has SPANS stages of WORK loop iterations. STYLE is `functions` or `coroutines` (neither is
instrumented), `marks` (`tradetui.probe`), `otel` or `pyinstrument`. It prints the wall time and the process's CPU time
per cycle, in seconds. If CYCLES is 0, it instead runs WARM_UP cycles for each line of input.
"""

from __future__ import annotations

import os
import sys
import time
from collections.abc import Callable
from contextlib import suppress
from importlib import import_module
from typing import Any

SEND_S = 0.1
"""Time to wait for the probe's thread to send the last cycles, because sending is part of their cost."""


def work(iterations: int) -> None:
    total = 0
    while iterations:
        iterations -= 1
        total ^= iterations


def stage(iterations: int) -> None:
    if iterations:
        work(iterations)


def step(spans: int, iterations: int) -> None:
    for _ in range(spans):
        stage(iterations)


async def async_stage(iterations: int) -> None:
    if iterations:
        work(iterations)


async def async_step(spans: int, iterations: int) -> None:
    for _ in range(spans):
        await async_stage(iterations)


def awaiting_step(spans: int, iterations: int) -> None:
    with suppress(StopIteration):
        async_step(spans, iterations).send(None)


def marked(cycle: Callable[[str], Any], span: Callable[[str], Any]) -> Callable[[int, int], None]:
    def marked_step(spans: int, iterations: int) -> None:
        with cycle("cycle"):
            for _ in range(spans):
                with span("stage"):
                    stage(iterations)

    return marked_step


def otel_provider() -> Any:
    """Return an OpenTelemetry tracer provider that batches spans as usual, and then discards them."""
    export = import_module("opentelemetry.sdk.trace.export")

    class Discard(export.SpanExporter):  # type: ignore[misc, name-defined]
        def export(self, spans: object) -> Any:
            return export.SpanExportResult.SUCCESS

    provider = import_module("opentelemetry.sdk.trace").TracerProvider()
    provider.add_span_processor(export.BatchSpanProcessor(Discard(), max_queue_size=1 << 20))
    return provider


def main(style: str, spans: int, iterations: int, warm_up: int, cycles: int) -> None:
    run: Callable[[int, int], None] = awaiting_step if style == "coroutines" else step
    if style == "marks":
        probe = import_module("tradetui.probe")
        run = marked(probe.cycle, probe.span)
    elif style == "otel":
        start = otel_provider().get_tracer("bench").start_as_current_span
        run = marked(start, start)
    elif style == "pyinstrument":
        import_module("pyinstrument").Profiler().start()
    if not cycles:
        if hasattr(os, "sched_setaffinity"):  # Cores differ in speed. The probe's thread stays free to move.
            try:
                os.sched_setaffinity(0, {max(os.sched_getaffinity(0))})
            except OSError as error:
                print(f"cannot pin the workload to a core ({error.strerror}), so timings vary more", file=sys.stderr)
        while os.write(1, b"\0\n") and sys.stdin.readline():
            for _ in range(warm_up):
                run(spans, iterations)
        return
    for _ in range(warm_up):
        run(spans, iterations)
    time.sleep(SEND_S)
    began_s, cpu_began_s = time.perf_counter(), time.process_time()
    for _ in range(cycles):
        run(spans, iterations)
    wall_s = time.perf_counter() - began_s
    time.sleep(SEND_S)
    print(wall_s / cycles, (time.process_time() - cpu_began_s) / cycles)


if __name__ == "__main__":
    main(sys.argv[1], *map(int, sys.argv[2:]))
