"""The subjects that measure one part of tradetui, without a trading swarm."""

from __future__ import annotations

import argparse
import os
import sys
from pathlib import Path
from typing import Final

from rich.console import Console

from core.commands.arguments import ROUNDS_MIN, Commands, add_command, add_number
from core.commands.exit_codes import report_failure
from core.lab.bench_commands.benchmark import Benchmark, measured_by
from core.session.process.consoles import print_error
from core.session.process.output_file import add_json_flag

QUIC_CASES = ("rounds", "multiplexing", "batching", "strangers", "reconnects")
PROBE_CASES: Final = ("span", "cycle", "fast")
GPU_CASES: Final = ("dtw", "risk", "commands", "swarm")
GROUPS: Final = ("batch", "nearest", "topk", "sliding", "pair", "path", "subsequence", "risk")

ONE_THREAD: Final = ("OMP_NUM_THREADS", "OPENBLAS_NUM_THREADS", "MKL_NUM_THREADS")
"""Environment variables that limit numpy's matrix products to one thread; the default is one thread per core."""


def add_kernel_bench(subjects: Commands) -> None:
    kernels = add_command(
        subjects,
        "kernels",
        "compare tradetui's dynamic time warping (DTW) and risk kernels with other libraries, on one core",
        example="python -m tests.bench kernels --no-python",
    )
    kernels.add_argument(
        "--groups",
        nargs="+",
        choices=(*GROUPS, "start"),
        default=list(GROUPS),
        metavar="GROUP",
        help=f"which kernels to measure: {', '.join(GROUPS)}; or `start`, which measures the start-up of whole swarms "
        "and takes minutes",
    )
    add_number(kernels, "--rounds", 15, "number of interleaved repetitions, at least 6; their medians are shown")
    kernels.add_argument(
        "--no-python", action="store_true", help="skip the plain Python version of the kernels, which takes minutes"
    )
    kernels.add_argument(
        "--aeon-python",
        type=Path,
        metavar="PYTHON",
        help="Python interpreter of a separate environment with the library aeon to compare with (aeon pins its "
        "own numba version)",
    )
    add_json_flag(kernels)
    kernels.set_defaults(run=run_kernel_bench)


def run_kernel_bench(arguments: argparse.Namespace, console: Console) -> int:
    """Run the benchmark. Return exit code 1 if results disagree or aeon's process fails, 2 for too few rounds."""
    if any(os.environ.get(name) != "1" for name in ONE_THREAD):
        # numpy reads these variables on import and may already be imported, so re-execute this process.
        environment = os.environ | dict.fromkeys(ONE_THREAD, "1")
        os.execve(sys.executable, [sys.executable, *sys.orig_argv[1:]], environment)
    if arguments.rounds < ROUNDS_MIN:
        print_error(f"--rounds {arguments.rounds}: must be at least {ROUNDS_MIN}", console)
        return 2
    try:
        return Benchmark("tests.bench.kernels.measure:bench_kernels")(arguments, console)
    except Exception as error:
        report_failure(error, console)
        return 1


def add_gpu_bench(subjects: Commands) -> None:
    gpu = add_command(
        subjects,
        "gpu",
        "check the GPU's results and commands, and compare its speed with the CPU and with CuPy",
        example="python -m tests.bench gpu --cases dtw",
    )
    gpu.add_argument(
        "--cases",
        nargs="+",
        choices=GPU_CASES,
        default=list(GPU_CASES),
        help=f"what to run (default: `{' '.join(GPU_CASES)}`)",
    )
    _add_rounds_flag(gpu, 9)
    measured_by(gpu, "tests.bench.gpu:bench_gpu")


def add_storage_benches(subjects: Commands) -> None:
    log = add_command(
        subjects,
        "log",
        "measure the latency of a synced append in tradetui's log, SQLite and LMDB (if installed), with one and "
        "four processes",
        example="python -m tests.bench log --json log.json",
    )
    _add_rounds_flag(log, 15)
    measured_by(log, "tests.bench.log:bench_log")
    history = add_command(
        subjects,
        "history",
        "measure how a long order history affects the gateway's start-up time, `tradetui verify` and disk space",
        example="python -m tests.bench history --orders 10000",
    )
    add_number(
        history,
        "--orders N",
        [100_000, 1_000_000],
        "sizes of the order history to benchmark, in orders; a million need about 1 GB of temporary disk space",
        low=1,
    )
    measured_by(history, "tests.bench.history.measure:bench_history")


def add_transport_benches(subjects: Commands) -> None:
    wire = add_command(
        subjects,
        "wire",
        "measure encoding and decoding time by message kind and batch size, compared with MessagePack maps",
        example="python -m tests.bench wire --json wire.json",
    )
    _add_rounds_flag(wire, 15)
    measured_by(wire, "tests.bench.wire:bench_wire")
    quic = add_command(
        subjects,
        "quic",
        "measure the QUIC transport: message rounds, round trips, batching, lossy links, unknown clients "
        "and reconnects",
        example="python -m tests.bench quic --json quic.json",
    )
    quic.add_argument(
        "--cases", nargs="+", choices=(*QUIC_CASES, "none"), default=list(QUIC_CASES), help="what to measure"
    )
    add_number(
        quic,
        "--soak-s S",
        0.0,
        "after the selected benchmark cases, run a soak test at full message rate for this many seconds",
        low=0,
    )
    _add_rounds_flag(quic, 11)
    measured_by(quic, "tests.bench.quic.measure:bench_quic")


def add_order_benchmark(subjects: Commands) -> None:
    orders = add_command(
        subjects,
        "orders",
        "measure the gain from parallel orders and asynchronous confirmation at several venue latencies",
        example="python -m tests.bench orders --latency-ms 1 20",
    )
    add_number(
        orders, "--latency-ms", [0.0, 1.0, 3.0, 10.0], "venue latencies to measure, in milliseconds", low=0, high=10_000
    )
    _add_rounds_flag(orders, 12)
    measured_by(orders, "tests.bench.orders.measure:bench_orders")


def add_probe_bench(subjects: Commands) -> None:
    probe = add_command(
        subjects,
        "probe",
        "measure what `tradetui profile` costs the profiled program, compared with other profilers",
        example="python -m tests.bench probe --rounds 6",
    )
    probe.add_argument(
        "--cases",
        nargs="+",
        choices=(*PROBE_CASES, "overhead"),
        default=list(PROBE_CASES),
        help="what to measure: one `span`, a `cycle` of 10 ms, a `fast` cycle of 10 µs, or the precise `overhead` "
        "on cycles of 10 ms and 1 ms",
    )
    add_number(probe, "--rounds N", 20, "number of runs of each variant", low=ROUNDS_MIN)
    add_number(probe, "--seconds S", 0.5, "approximate length of a run, in seconds", above=0, high=10)
    measured_by(probe, "tests.bench.probe.cost:bench_probe")


def _add_rounds_flag(parser: argparse.ArgumentParser, default: int) -> None:
    text = "number of times to repeat the benchmark, alternating between its variants; medians are shown"
    add_number(parser, "--rounds", default, text, low=ROUNDS_MIN)
