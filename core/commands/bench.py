"""Arguments and handlers of the benchmarks under `tradetui bench`."""

from __future__ import annotations

import argparse
import asyncio
import itertools
import os
import sys
from pathlib import Path
from typing import Any, Final

from rich.console import Console

from core.runtime.consoles import print_error, remarks
from core.runtime.output_file import add_json_flag, output_file
from core.runtime.settings import ConfigError, load_settings


def add_consensus_benches(subjects: Any) -> None:
    """Add the benchmarks of consensus, the log and past orders to the subjects of `tradetui bench`."""
    consensus = subjects.add_parser(
        "consensus", help="measure consensus decisions per second and latency, on real processes over QUIC"
    )
    consensus.add_argument(
        "--modes",
        nargs="+",
        choices=("raft", "bft", "auto"),
        default=["raft", "bft"],
        help="consensus modes to measure",
    )
    consensus.add_argument(
        "--nodes", nargs="+", type=int, default=[4, 7], metavar="N", help="cluster sizes to measure, in nodes"
    )
    consensus.add_argument(
        "--in-flight",
        nargs="+",
        type=int,
        default=[1, 16, 64],
        metavar="N",
        help="how many proposals to keep in flight at once; each value is measured separately",
    )
    consensus.add_argument(
        "--batch",
        nargs="+",
        type=int,
        default=[1, 16],
        metavar="N",
        help="how many payloads to batch into each proposal; each value is measured separately",
    )
    consensus.add_argument(
        "--durability",
        nargs="+",
        choices=("strict", "none"),
        default=["strict", "none"],
        help="durability modes to measure: `strict` syncs the log to disk, `none` does not",
    )
    consensus.add_argument(
        "--seconds", type=float, default=2.0, help="seconds for which each benchmark case runs in each repetition"
    )
    consensus.add_argument(
        "--repetitions",
        type=int,
        default=6,
        help="number of interleaved repetitions of the benchmark; 6 or more give confidence intervals",
    )
    consensus.add_argument(
        "--fast-path",
        action="store_true",
        help="also measure the one-round fast path of Byzantine consensus, with 4 or 5 nodes",
    )
    consensus.add_argument(
        "--qh3",
        action="store_true",
        help="also measure node links that use the QUIC library qh3 (installed with the `fast` extra)",
    )
    consensus.add_argument(
        "--failovers",
        type=int,
        default=0,
        metavar="N",
        help="also kill the leader N times in each consensus mode, and measure the time until the next decision",
    )
    add_json_flag(consensus)
    consensus.set_defaults(run=_consensus)
    log = subjects.add_parser(
        "log",
        help="measure the latency of a synced append in tradetui's log, SQLite and LMDB (if installed), with one and "
        "four processes",
    )
    log.add_argument(
        "--rounds",
        type=int,
        default=15,
        help="number of times to repeat the benchmark, alternating between its variants; medians are shown",
    )
    add_json_flag(log)
    log.set_defaults(run=_log)
    history = subjects.add_parser(
        "history",
        help="measure how a long order history affects the gateway's start-up time, `tradetui verify` and disk space",
    )
    history.add_argument(
        "--orders",
        nargs="+",
        type=int,
        default=[100_000, 1_000_000],
        metavar="N",
        help="sizes of the order history to benchmark, in orders; a million need about 1 GB of temporary disk space",
    )
    add_json_flag(history)
    history.set_defaults(run=_history)


def _consensus(arguments: argparse.Namespace, console: Console) -> int:
    from core.bench.cluster import ClusterError
    from core.bench.consensus import bench_consensus, cases_of
    from core.bench.consensus_peers import PeerError

    durable = [durability == "strict" for durability in arguments.durability]
    modes = [mode.upper() for mode in arguments.modes]
    cases = cases_of(
        modes, arguments.nodes, arguments.in_flight, arguments.batch, durable, arguments.fast_path, arguments.qh3
    )
    work = bench_consensus(
        cases, arguments.repetitions, arguments.seconds, arguments.failovers, arguments.json, console
    )
    try:
        asyncio.run(work)
    except (ClusterError, PeerError) as error:
        print_error(error, console)
        return 1
    return 0


def _log(arguments: argparse.Namespace, console: Console) -> int:
    from core.bench.log import LogBenchError, bench_log
    from core.bench.rows import ROUNDS_MIN

    if arguments.rounds < ROUNDS_MIN:
        raise ConfigError(f"--rounds {arguments.rounds}: must be at least {ROUNDS_MIN}")
    try:
        bench_log(arguments.rounds, arguments.json, console)
    except LogBenchError as error:
        print_error(error, console)
        return 1
    return 0


def _history(arguments: argparse.Namespace, console: Console) -> int:
    from core.bench.history.measure import bench_history

    if min(arguments.orders) < 1:
        raise ConfigError(f"--orders {min(arguments.orders)}: must be at least 1")
    bench_history(load_settings(toggles="optimised", pace="1/s"), arguments.orders, arguments.json, console)
    return 0


GROUPS: Final = ("batch", "nearest", "topk", "sliding", "pair", "path", "subsequence", "risk")

ONE_THREAD: Final = ("OMP_NUM_THREADS", "OPENBLAS_NUM_THREADS", "MKL_NUM_THREADS")
"""Without them numpy's matrix products have a thread a core."""


def add_kernel_bench(subjects: Any) -> None:
    """Add it to the subjects of `tradetui bench`; it sets `run`."""
    kernels = subjects.add_parser(
        "kernels",
        help="compare tradetui's dynamic time warping (DTW) and risk kernels with other libraries, on one core",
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
    kernels.add_argument(
        "--rounds",
        type=int,
        default=15,
        help="number of interleaved measurement rounds, at least 6; their medians are shown",
    )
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
    """Exit code 1 where two sides disagree or aeon's process fails, 2 for too few rounds."""
    if any(os.environ.get(name) != "1" for name in ONE_THREAD):
        # numpy reads them when it is loaded, and it may be loaded already: begin again, in the same process
        environment = os.environ | dict.fromkeys(ONE_THREAD, "1")
        os.execve(sys.executable, [sys.executable, *sys.orig_argv[1:]], environment)
    from core.bench.kernels import bench_kernels
    from core.bench.rows import ROUNDS_MIN, DisagreementError

    if arguments.rounds < ROUNDS_MIN:
        print_error(f"--rounds {arguments.rounds}: must be at least {ROUNDS_MIN}", console)
        return 2
    try:
        bench_kernels(
            arguments.groups,
            arguments.rounds,
            not arguments.no_python,
            arguments.aeon_python,
            arguments.json,
            console,
        )
    except (DisagreementError, OSError) as error:
        print_error(error, console)
        return 1
    return 0


def add_order_benchmark(subjects: Any) -> None:
    """Add `bench orders` to the benchmarks' sub-parser collection."""
    orders = subjects.add_parser(
        "orders", help="measure the gain from parallel orders and asynchronous confirmation at several venue latencies"
    )
    orders.add_argument(
        "--latency-ms",
        nargs="+",
        type=float,
        default=[0.0, 1.0, 3.0, 10.0],
        help="venue latencies to measure, in milliseconds",
    )
    orders.add_argument(
        "--rounds",
        type=int,
        default=12,
        help="number of times to repeat the benchmark, alternating between its variants; medians are shown",
    )
    add_json_flag(orders)
    orders.set_defaults(run=_bench_orders)


def _bench_orders(arguments: argparse.Namespace, console: Console) -> int:
    from core.bench.orders import bench_orders
    from core.bench.rows import ROUNDS_MIN

    if arguments.rounds < ROUNDS_MIN or not all(0 <= latency <= 10_000 for latency in arguments.latency_ms):
        raise ConfigError(f"--rounds must be at least {ROUNDS_MIN}, and each --latency-ms must be 0 to 10,000")
    bench_orders(arguments.latency_ms, arguments.rounds, arguments.json, console)
    return 0


def add_bench_all(subjects: Any) -> None:
    """Add `all`, `table` and `toggles` to the subjects of `tradetui bench`; each sets `run`."""
    every = subjects.add_parser(
        "all", help="measure everything that docs/bench.md shows, in one interleaved run that can be resumed"
    )
    every.add_argument(
        "--json",
        type=output_file,
        metavar="FILE",
        required=True,
        help="JSON file for the results; give the same file again to resume an interrupted run",
    )
    every.add_argument(
        "--md", type=Path, metavar="FILE", help="also write the benchmark results to this file as Markdown"
    )
    every.add_argument(
        "--short",
        action="store_true",
        help="run a shorter benchmark: about 18 minutes on two idle cores, with wider confidence intervals",
    )
    every.add_argument(
        "--only", metavar="TEXT", default="", help="run only the benchmark tasks with this text in their name"
    )
    every.set_defaults(run=_all)
    table = subjects.add_parser("table", help="print the results of `tradetui bench all` as Markdown")
    table.add_argument("json", type=Path, metavar="FILE", help="the JSON file that `tradetui bench all` wrote")
    table.add_argument(
        "--md",
        type=Path,
        metavar="FILE",
        help="write the Markdown table of results to this file instead of standard output",
    )
    table.add_argument(
        "--readme",
        type=Path,
        metavar="FILE",
        help="also write the headline benchmark figures into this README file, between its `bench` comment markers",
    )
    table.set_defaults(run=_table)
    toggles = subjects.add_parser(
        "toggles", help="measure each toggle under the condition that it is designed for, such as a slow link or venue"
    )
    toggles.add_argument(
        "keys",
        nargs="*",
        metavar="KEY",
        help="toggles to measure, each named by the key that switches it in the monitor; default: all nine",
    )
    toggles.add_argument(
        "--short", action="store_true", help="run a shorter benchmark, with wider confidence intervals"
    )
    add_json_flag(toggles)
    toggles.set_defaults(run=_toggles)


def _toggles(arguments: argparse.Namespace, console: Console) -> int:
    from core.bench.cluster import ClusterError
    from core.bench.toggles.measure import KEYS, bench_toggles

    if unknown := [key for key in arguments.keys if key not in KEYS]:
        raise ConfigError(f"bench toggles: {unknown[0]!r} is not the key of a toggle; choose from {' '.join(KEYS)}")
    keys = list(dict.fromkeys(arguments.keys or KEYS))
    try:
        asyncio.run(bench_toggles(keys, arguments.short, arguments.json, console))
    except ClusterError as error:
        print_error(error, console)
        return 1
    return 0


def _all(arguments: argparse.Namespace, console: Console) -> int:
    from core.bench.all import run_bench_all
    from core.bench.published import read_document, to_markdown

    _, failed = run_bench_all(arguments.short, arguments.json, arguments.only, console)
    if arguments.md is not None:
        arguments.md.write_text(to_markdown(read_document(arguments.json)), encoding="utf-8")
    for each in failed:
        print_error(each, console)
    if failed:
        remarks(console).print("run the same command again to retry the failed benchmark tasks", style="dim")
    return 1 if failed else 0


def _table(arguments: argparse.Namespace, console: Console) -> int:
    from core.bench.published import PublishError, read_document, to_markdown, write_readme

    try:
        document = read_document(arguments.json)
        if arguments.readme is not None:
            write_readme(arguments.readme, document)
    except PublishError as error:
        raise ConfigError(str(error)) from None
    text = to_markdown(document)
    if arguments.md is not None:
        arguments.md.write_text(text, encoding="utf-8")
    if arguments.md is None and arguments.readme is None:
        console.print(text, highlight=False, soft_wrap=True)
    return 0


QUIC_CASES = ("rounds", "qh3", "multiplexing", "batching", "strangers", "reconnects")


def add_transport_benches(subjects: Any) -> None:
    """Add both to the subjects of `tradetui bench`; each sets `run`."""
    wire = subjects.add_parser(
        "wire", help="measure encoding and decoding time by message kind and batch size, compared with MessagePack maps"
    )
    wire.add_argument(
        "--rounds",
        type=int,
        default=15,
        help="number of times to repeat the benchmark, alternating between its variants; medians are shown",
    )
    add_json_flag(wire)
    wire.set_defaults(run=_wire)
    quic = subjects.add_parser(
        "quic",
        help="measure the QUIC transport: message rounds, round trips, batching, lossy links, unknown clients "
        "and reconnects",
    )
    quic.add_argument(
        "--cases", nargs="+", choices=(*QUIC_CASES, "none"), default=list(QUIC_CASES), help="what to measure"
    )
    quic.add_argument(
        "--soak-s",
        type=float,
        default=0.0,
        metavar="S",
        help="after the selected benchmark cases, run a soak test at full message rate for this many seconds",
    )
    quic.add_argument(
        "--rounds",
        type=int,
        default=11,
        help="number of times to repeat the benchmark, alternating between its variants; medians are shown",
    )
    add_json_flag(quic)
    quic.set_defaults(run=_quic)


def _wire(arguments: argparse.Namespace, console: Console) -> int:
    from core.bench.wire import bench_wire

    _check_rounds(arguments.rounds)
    bench_wire(arguments.rounds, arguments.json, console)
    return 0


def _quic(arguments: argparse.Namespace, console: Console) -> int:
    from core.bench.cluster import ClusterError
    from core.bench.quic import bench_quic

    _check_rounds(arguments.rounds)
    cases = [name for name in arguments.cases if name != "none"]
    try:
        asyncio.run(bench_quic(cases, arguments.rounds, arguments.soak_s, arguments.json, console))
    except ClusterError as error:
        print_error(error, console)
        return 1
    return 0


def _check_rounds(rounds: int) -> None:
    from core.bench.rows import ROUNDS_MIN

    if rounds < ROUNDS_MIN:
        raise ConfigError(f"--rounds {rounds}: must be at least {ROUNDS_MIN} to compute a 95 % interval")


def add_bench_timers(subjects: Any) -> None:
    """Add it to the subjects of `tradetui bench`."""
    said = (
        "measure the overhead of timing and exporting spans, and compare the spans' shares of time with sampling "
        "profilers"
    )
    timers = subjects.add_parser("timers", help=said)
    timers.add_argument(
        "--replicates",
        type=int,
        default=12,
        help="number of repetitions (each runs four blocks of cycles: span timers on, off, off, on); 6 or more "
        "give confidence intervals",
    )
    timers.add_argument(
        "--block", type=int, default=20, metavar="N", help="number of trading cycles in each measured block"
    )
    timers.add_argument(
        "--seconds",
        type=float,
        default=10.0,
        help="how many seconds to profile the leader with perf (where permitted) and with pyinstrument",
    )
    timers.add_argument(
        "--toggles", default="optimised", help="optimisation toggles with which the measured swarm runs"
    )
    add_json_flag(timers)
    timers.set_defaults(run=_timers)


def _timers(arguments: argparse.Namespace, console: Console) -> int:
    from core.bench.timers import bench_timers
    from core.tracing.sampling import SECONDS_MAX

    if min(arguments.replicates, arguments.block) < 1 or not 0 < arguments.seconds <= SECONDS_MAX:
        raise ConfigError(
            f"--replicates and --block must be at least 1, and --seconds must be above 0 and at most {SECONDS_MAX:g}"
        )
    settings = load_settings(toggles=arguments.toggles)
    work = bench_timers(settings, arguments.replicates, arguments.block, arguments.seconds, arguments.json, console)
    asyncio.run(work)
    return 0


def add_bench_cycles(subjects: Any) -> None:
    """Add it to the subjects of `tradetui bench`."""
    cycles = subjects.add_parser(
        "cycles", help="measure wall time and CPU time per cycle, by size of market, swarm and pattern library"
    )
    cycles.add_argument(
        "--instruments",
        nargs="+",
        type=int,
        default=[20, 100],
        metavar="N",
        help="numbers of instruments with which to benchmark the cycle",
    )
    cycles.add_argument(
        "--nodes",
        nargs="+",
        type=int,
        default=[4],
        metavar="N",
        help="numbers of nodes with which to benchmark the cycle",
    )
    cycles.add_argument(
        "--patterns",
        nargs="+",
        type=int,
        default=[1_000],
        metavar="N",
        help="pattern library sizes with which to benchmark the cycle",
    )
    others = cycles.add_mutually_exclusive_group()
    others.add_argument(
        "--against",
        metavar="PYTHON",
        help="Python interpreter of another tradetui installation, to be measured alternately with this installation",
    )
    others.add_argument(
        "--qh3",
        action="store_true",
        help="compare the QUIC libraries qh3 (installed with the `fast` extra) and aioquic by measuring them "
        "alternately",
    )
    cycles.add_argument(
        "--rounds",
        type=int,
        default=6,
        help="number of measurement rounds; medians are shown, and 6 or more give confidence intervals",
    )
    cycles.add_argument(
        "--seconds", type=float, default=3.0, help="seconds for which each configuration is measured in each round"
    )
    cycles.add_argument(
        "--load", type=int, default=0, metavar="N", help="number of CPU-bound processes to run as background load"
    )
    cycles.add_argument(
        "--toggles", default="optimised", help="optimisation toggles with which the measured swarm runs"
    )
    add_json_flag(cycles)
    cycles.set_defaults(run=_cycles)


def _cycles(arguments: argparse.Namespace, console: Console) -> int:
    from core.bench.cycles import Against, Case, bench_cycles
    from core.runtime.endpoints import transport_settings

    against = None if arguments.against is None else Against("other installation", arguments.against)
    settings = {"toggles": arguments.toggles}
    if arguments.qh3:
        against = Against("aioquic", settings={"quic": "aioquic"})
        settings["quic"] = "qh3"
    if against is not None:
        _check_rounds(arguments.rounds)
    sizes = arguments.instruments + arguments.patterns + [arguments.rounds]
    if min(sizes) < 1 or arguments.seconds <= 0 or not 0 <= arguments.load <= 64:
        raise ConfigError(
            "--instruments, --patterns and --rounds must be at least 1, --seconds must be above 0, and --load must be "
            "0 to 64"
        )
    transport_settings(load_settings(**settings))  # refuses what is none, and qh3 where it is not installed
    cases = [Case(*size) for size in itertools.product(arguments.instruments, arguments.nodes, arguments.patterns)]
    work = bench_cycles(
        cases,
        against,
        arguments.rounds,
        arguments.seconds,
        arguments.load,
        settings,
        arguments.json,
        console,
    )
    asyncio.run(work)
    return 0
