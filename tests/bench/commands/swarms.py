"""The subjects that measure a trading swarm."""

from __future__ import annotations

import argparse
from functools import partial
from typing import Final

from core.commands.arguments import ROUNDS_MIN, Commands, add_command, add_number
from core.commands.settings_flags import add_settings_flags, settings_of
from core.lab.bench_commands.benchmark import Benchmark, measured_by
from core.lab.bench_commands.swarms import INSTALLATION, NAME_HELP, open_latency_exchange
from core.session.process.output_file import add_json_flag

DEFAULT_CASES: Final = ("20", "500", "pruned", "links", "warm")
CASES: Final = (
    *DEFAULT_CASES,
    "cold",
    "cpu",
    "alone",
    "bft",
    "bft10",
    "bft-links",
    "live",
    "bft-live",
    "latency",
    "monitor",
    "backtest",
)
BLOCK_S_MAX: Final = 10
"""Upper limit of `--seconds`, because a client keeps the records of only a limited number of cycles."""


def add_bench_timers(subjects: Commands) -> None:
    said = (
        "measure the overhead of timing and exporting spans, and compare the spans' shares of time with sampling "
        "profilers"
    )
    timers = add_command(subjects, "timers", said, example="python -m tests.bench timers --toggles optimised")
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
    measured_by(timers, "tests.bench.overhead.timers:bench_timers")


def _add_toggles_flag(parser: argparse.ArgumentParser) -> None:
    text = "optimisation toggles with which the measured swarm runs"
    parser.add_argument("--toggles", default="optimised", help=text)


def add_bench_cycles(subjects: Commands) -> None:
    cycles = add_command(
        subjects,
        "cycles",
        "measure wall time and CPU time per cycle, by size of market, swarm and pattern library",
        example="python -m tests.bench cycles --instruments 20 100 --nodes 4",
    )
    add_number(cycles, "--instruments N", [20, 100], "numbers of instruments with which to benchmark the cycle", low=1)
    add_number(cycles, "--nodes N", [4], "numbers of nodes with which to benchmark the cycle")
    add_number(cycles, "--patterns N", [1_000], "pattern library sizes with which to benchmark the cycle", low=1)
    cycles.add_argument(
        "--against",
        metavar="PYTHON",
        help="Python interpreter of another tradetui installation, to be measured alternately with this installation",
    )
    add_number(
        cycles,
        "--rounds",
        6,
        "number of repetitions; medians are shown, and 6 or more give confidence intervals",
        low=1,
    )
    add_number(cycles, "--seconds", 3.0, "seconds for which each repetition measures a configuration", above=0)
    add_number(cycles, "--load N", 0, "number of CPU-bound processes to run as background load", low=0, high=64)
    _add_toggles_flag(cycles)
    measured_by(cycles, "tests.bench.speed.cycles:bench_cycles")


def add_monitor_bench(subjects: Commands) -> None:
    monitor = add_command(
        subjects,
        "monitor",
        "measure the overhead of an attached monitor, by alternating runs with and without it",
        example="python -m tests.bench monitor --recorder",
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
    monitor.set_defaults(run=Benchmark("tests.bench.overhead.monitor:bench_monitor", {"settings": settings_of}))


def add_against_bench(subjects: Commands) -> None:
    against = add_command(
        subjects,
        "against",
        "compare cycles per second, CPU time and start-up time with another installation of tradetui",
        example="python -m tests.bench against ../older/.venv",
    )
    against.add_argument("installation", metavar="PATH", help=f"the other installation: {INSTALLATION}")
    against.add_argument(
        "--cases",
        nargs="+",
        choices=CASES,
        default=list(DEFAULT_CASES),
        metavar="CASE",
        help="what to measure: cycles with `20` or `500` instruments, with 500 and the `pruned` DTW search on "
        "both sides, or over `links` with 4 ms of injected delay; cycles per `cpu` second of swarms that trade at "
        "the same time; start-up with the compiled kernels cached (`warm`) or not (`cold`); "
        "the cycle rate and the time to the fill of "
        "one swarm at a time, with all optimisations (`alone`), or in Byzantine mode with four nodes (`bft`), with ten "
        "(`bft10`), or over 20 ms and 60 ms links (`bft-links`); the message delays from a live bar to the fill, in "
        "auto mode (`live`) or Byzantine mode (`bft-live`); the `latency` from a bar's close to the order; the "
        "`monitor` until it draws a cycle; the `backtest` command",
    )
    add_number(against, "--rounds N", 12, "number of blocks of cycles for each installation", low=ROUNDS_MIN)
    add_number(
        against, "--seconds S", 1.5, "length of the slower installation's blocks, in seconds", above=0, high=BLOCK_S_MAX
    )
    text = "number of fresh starts of each installation, in cases without blocks; 6 or more give confidence intervals"
    add_number(against, "--pairs N", ROUNDS_MIN, text, low=1)
    against.add_argument("--name", default="other installation", help=NAME_HELP)
    measured_by(against, "tests.bench.speed.against:bench_against", open_venue=lambda given: open_latency_exchange)


def add_idle_bench(subjects: Commands) -> None:
    idle = add_command(
        subjects,
        "idle",
        "measure the CPU time of a swarm that waits for an hourly bar",
        example="python -m tests.bench idle --monitor",
    )
    idle.add_argument("--against", metavar="PATH", help=f"run another installation at the same time: {INSTALLATION}")
    idle.add_argument("--name", default="other installation", help=NAME_HELP)
    add_number(idle, "--rounds N", 6, "number of measured periods", low=ROUNDS_MIN)
    add_number(idle, "--seconds S", 10.0, "length of each period, in seconds", low=1)
    idle.add_argument("--monitor", action="store_true", help="attach each installation's monitor to its swarm")
    _add_toggles_flag(idle)
    measured_by(
        idle, "tests.bench.unattended:bench_idle", open_venue=lambda given: partial(open_latency_exchange, bar="1h")
    )


def add_memory_bench(subjects: Commands) -> None:
    memory = add_command(
        subjects,
        "memory",
        "trade one-second bars with a monitor attached, and measure the memory of the swarm and of each process",
        example="python -m tests.bench memory --minutes 10",
    )
    add_number(memory, "--minutes M", 60.0, "length of the run; memory is compared at its middle and its end", above=0)
    memory.add_argument("--pace", help="trade the bundled prices at this pace instead, such as `3/s`")
    _add_toggles_flag(memory)
    measured_by(memory, "tests.bench.unattended:bench_memory", open_venue=lambda given: open_latency_exchange)
