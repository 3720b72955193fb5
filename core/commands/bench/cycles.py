"""`tradetui bench orders`, `timers`, `cycles` and `monitor`."""

from __future__ import annotations

import argparse
import asyncio
import itertools
from typing import Any

from rich.console import Console

from core.commands.bench.rounds import check_rounds
from core.commands.settings_flags import add_settings_flags, settings_of
from core.commands.usage.parser import Commands
from core.runtime.output_file import add_json_flag
from core.runtime.settings import ConfigError, load_settings


def add_order_benchmark(subjects: Any) -> None:
    """Add `tradetui bench orders`."""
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


def add_bench_timers(subjects: Any) -> None:
    """Add `tradetui bench timers`."""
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
    """Add `tradetui bench cycles`."""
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
        check_rounds(arguments.rounds)
    sizes = arguments.instruments + arguments.patterns + [arguments.rounds]
    if min(sizes) < 1 or arguments.seconds <= 0 or not 0 <= arguments.load <= 64:
        raise ConfigError(
            "--instruments, --patterns and --rounds must be at least 1, --seconds must be above 0, and --load must be "
            "0 to 64"
        )
    transport_settings(load_settings(**settings))  # Rejects an unknown QUIC library, and qh3 if it is not installed.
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


def add_monitor_bench(subjects: Commands) -> None:
    """Add `tradetui bench monitor`."""
    monitor = subjects.add_parser(
        "monitor", help="measure the overhead of an attached monitor, by alternating runs with and without it"
    )
    monitor.add_argument(
        "--replicates",
        type=int,
        default=6,
        metavar="N",
        help="number of repetitions, 6 or more; each has four timed segments, the middle two with the monitor attached",
    )
    monitor.add_argument(
        "--recorder",
        action="store_true",
        help="measure the overhead of recording the session instead of the overhead of the monitor",
    )
    monitor.add_argument(
        "--soak-s",
        type=float,
        default=0.0,
        metavar="S",
        help="run a soak test instead of the comparison: keep the monitor attached for this many seconds",
    )
    monitor.add_argument(
        "--seconds", type=float, default=10.0, metavar="S", help="length of each timed segment, in seconds"
    )
    add_json_flag(monitor)
    add_settings_flags(monitor)
    monitor.set_defaults(run=_bench_monitor)


def _bench_monitor(arguments: argparse.Namespace, console: Console) -> int:
    from core.bench.rows import ROUNDS_MIN

    settings = settings_of(arguments)
    if arguments.soak_s:
        from core.bench.monitor import soak_monitor

        asyncio.run(soak_monitor(settings, arguments.soak_s, arguments.json, console))
        return 0
    if arguments.replicates < ROUNDS_MIN:
        raise ConfigError(
            f"--replicates {arguments.replicates}: must be {ROUNDS_MIN} or more for a confidence interval"
        )
    if arguments.recorder:
        from core.bench.recorder import bench_recorder as measure
    else:
        from core.bench.monitor import bench_monitor as measure
    asyncio.run(measure(settings, arguments.replicates, arguments.seconds, arguments.json, console))
    return 0
