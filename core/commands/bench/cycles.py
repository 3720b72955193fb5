"""`tradetui bench orders`, `timers`, `cycles` and `monitor`."""

from __future__ import annotations

import argparse
import asyncio
import itertools

from rich.console import Console

from core.commands.arguments import ROUNDS_MIN, Commands, add_number, add_rounds_flag
from core.commands.settings_flags import add_settings_flags, settings_of
from core.runtime.output_file import add_json_flag
from core.runtime.settings import ConfigError, load_settings


def add_order_benchmark(subjects: Commands) -> None:
    orders = subjects.add_parser(
        "orders", help="measure the gain from parallel orders and asynchronous confirmation at several venue latencies"
    )
    add_number(
        orders, "--latency-ms", [0.0, 1.0, 3.0, 10.0], "venue latencies to measure, in milliseconds", low=0, high=10_000
    )
    add_rounds_flag(orders, 12)
    add_json_flag(orders)
    orders.set_defaults(run=_bench_orders)


def _bench_orders(arguments: argparse.Namespace, console: Console) -> int:
    from core.bench.orders import bench_orders

    bench_orders(arguments.latency_ms, arguments.rounds, arguments.json, console)
    return 0


def add_bench_timers(subjects: Commands) -> None:
    said = (
        "measure the overhead of timing and exporting spans, and compare the spans' shares of time with sampling "
        "profilers"
    )
    timers = subjects.add_parser("timers", help=said)
    add_number(
        timers,
        "--replicates",
        12,
        "number of repetitions (each runs four blocks of cycles: span timers on, off, off, on); 6 or more "
        "give confidence intervals",
        low=1,
    )
    add_number(timers, "--block N", 20, "number of trading cycles in each measured block", low=1)
    add_number(
        timers,
        "--seconds",
        10.0,
        "how many seconds to profile the leader with perf (where permitted) and with pyinstrument",
        above=0,
    )
    _add_toggles_flag(timers)
    add_json_flag(timers)
    timers.set_defaults(run=_timers)


def _add_toggles_flag(parser: argparse.ArgumentParser) -> None:
    text = "optimisation toggles with which the measured swarm runs"
    parser.add_argument("--toggles", default="optimised", help=text)


def _timers(arguments: argparse.Namespace, console: Console) -> int:
    from core.bench.timers import bench_timers
    from core.tracing.sampling import SECONDS_MAX

    if arguments.seconds > SECONDS_MAX:
        raise ConfigError(f"--seconds {arguments.seconds:g}: must be at most {SECONDS_MAX:g}")
    settings = load_settings(toggles=arguments.toggles)
    work = bench_timers(settings, arguments.replicates, arguments.block, arguments.seconds, arguments.json, console)
    asyncio.run(work)
    return 0


def add_bench_cycles(subjects: Commands) -> None:
    cycles = subjects.add_parser(
        "cycles", help="measure wall time and CPU time per cycle, by size of market, swarm and pattern library"
    )
    add_number(cycles, "--instruments N", [20, 100], "numbers of instruments with which to benchmark the cycle", low=1)
    add_number(cycles, "--nodes N", [4], "numbers of nodes with which to benchmark the cycle")
    add_number(cycles, "--patterns N", [1_000], "pattern library sizes with which to benchmark the cycle", low=1)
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
    add_number(
        cycles,
        "--rounds",
        6,
        "number of measurement rounds; medians are shown, and 6 or more give confidence intervals",
        low=1,
    )
    add_number(cycles, "--seconds", 3.0, "seconds for which each configuration is measured in each round", above=0)
    add_number(cycles, "--load N", 0, "number of CPU-bound processes to run as background load", low=0, high=64)
    _add_toggles_flag(cycles)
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
    if against is not None and arguments.rounds < ROUNDS_MIN:
        raise ConfigError(f"--rounds {arguments.rounds}: must be at least {ROUNDS_MIN} to compute a 95 % interval")
    transport_settings(load_settings(**settings))  # Rejects an unknown QUIC library, and qh3 if it is not installed.
    cases = [Case(*size) for size in itertools.product(arguments.instruments, arguments.nodes, arguments.patterns)]
    work = bench_cycles(
        cases, against, arguments.rounds, arguments.seconds, arguments.load, settings, arguments.json, console
    )
    asyncio.run(work)
    return 0


def add_monitor_bench(subjects: Commands) -> None:
    monitor = subjects.add_parser(
        "monitor", help="measure the overhead of an attached monitor, by alternating runs with and without it"
    )
    add_number(
        monitor,
        "--replicates N",
        6,
        "number of repetitions, 6 or more; each has four timed segments, the middle two with the monitor attached",
        low=ROUNDS_MIN,
    )
    monitor.add_argument(
        "--recorder",
        action="store_true",
        help="measure the overhead of recording the session instead of the overhead of the monitor",
    )
    add_number(
        monitor,
        "--soak-s S",
        0.0,
        "run a soak test instead of the comparison: keep the monitor attached for this many seconds",
        low=0,
    )
    add_number(monitor, "--seconds S", 10.0, "length of each timed segment, in seconds", above=0)
    add_json_flag(monitor)
    add_settings_flags(monitor)
    monitor.set_defaults(run=_bench_monitor)


def _bench_monitor(arguments: argparse.Namespace, console: Console) -> int:
    settings = settings_of(arguments)
    if arguments.soak_s:
        from core.bench.monitor import soak_monitor

        asyncio.run(soak_monitor(settings, arguments.soak_s, arguments.json, console))
        return 0
    if arguments.recorder:
        from core.bench.recorder import bench_recorder as measure
    else:
        from core.bench.monitor import bench_monitor as measure
    asyncio.run(measure(settings, arguments.replicates, arguments.seconds, arguments.json, console))
    return 0
