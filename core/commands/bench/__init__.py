"""Arguments and handlers of the benchmarks under `tradetui bench`."""

from __future__ import annotations

from core.commands.arguments import Commands
from core.commands.bench.consensus import add_consensus_benches
from core.commands.bench.cycles import add_bench_cycles, add_bench_timers, add_monitor_bench, add_order_benchmark
from core.commands.bench.kernels import GROUPS, ONE_THREAD, add_kernel_bench, run_kernel_bench  # noqa: F401  released
from core.commands.bench.published import add_bench_all
from core.commands.bench.speed import add_backtest_bench, add_speed_benches
from core.commands.bench.transport import QUIC_CASES, add_transport_benches  # noqa: F401  released


def add_bench_command(commands: Commands) -> None:
    bench = commands.add_parser("bench", help="benchmark parts of tradetui on this machine")
    subjects = bench.add_subparsers(dest="subject", metavar="SUBJECT", required=True)
    add_bench_all(subjects)
    add_bench_timers(subjects)
    add_bench_cycles(subjects)
    add_speed_benches(subjects)
    add_consensus_benches(subjects)
    add_kernel_bench(subjects)
    add_transport_benches(subjects)
    add_order_benchmark(subjects)
    add_backtest_bench(subjects)
    add_monitor_bench(subjects)
