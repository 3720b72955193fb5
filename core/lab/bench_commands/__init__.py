"""Arguments and handlers of the benchmarks under `tradetui bench`."""

from __future__ import annotations

from core.commands.arguments import Commands, add_command
from core.lab.bench_commands.parts import (
    add_backtest_bench,
    add_consensus_benches,
    add_kernel_bench,
    add_order_benchmark,
    add_probe_bench,
    add_transport_benches,
)
from core.lab.bench_commands.published import add_bench_all
from core.lab.bench_commands.swarms import (
    add_against_bench,
    add_bench_cycles,
    add_bench_timers,
    add_calls_bench,
    add_idle_bench,
    add_latency_bench,
    add_memory_bench,
    add_monitor_bench,
)


def add_bench_command(commands: Commands) -> None:
    bench = add_command(
        commands, "bench", "benchmark parts of tradetui on this machine", example="tradetui bench toggles --short"
    )
    subjects = bench.add_subparsers(dest="subject", metavar="SUBJECT", required=True)
    add_bench_all(subjects)
    add_bench_timers(subjects)
    add_bench_cycles(subjects)
    add_calls_bench(subjects)
    add_idle_bench(subjects)
    add_memory_bench(subjects)
    add_against_bench(subjects)
    add_latency_bench(subjects)
    add_probe_bench(subjects)
    add_consensus_benches(subjects)
    add_kernel_bench(subjects)
    add_transport_benches(subjects)
    add_order_benchmark(subjects)
    add_backtest_bench(subjects)
    add_monitor_bench(subjects)
