"""Arguments and handlers of the benchmarks under `tradetui bench`."""

from core.commands.bench.consensus import add_consensus_benches
from core.commands.bench.cycles import add_bench_cycles, add_bench_timers, add_order_benchmark
from core.commands.bench.kernels import GROUPS, ONE_THREAD, add_kernel_bench, run_kernel_bench
from core.commands.bench.published import add_bench_all
from core.commands.bench.speed import add_speed_benches
from core.commands.bench.transport import QUIC_CASES, add_transport_benches

__all__ = [
    "GROUPS",
    "ONE_THREAD",
    "QUIC_CASES",
    "add_bench_all",
    "add_bench_cycles",
    "add_bench_timers",
    "add_consensus_benches",
    "add_kernel_bench",
    "add_order_benchmark",
    "add_speed_benches",
    "add_transport_benches",
    "run_kernel_bench",
]
